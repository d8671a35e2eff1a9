//! Finds out which keys an archive needs. An archiver never changes its key, so the small object of each line tells the
//! key of all its chunks and bases.

use crate::bucket::Bucket;
use crate::envelope;
use crate::error::{Error, Result};
use crate::names::LineId;
use crate::survey::{Span, Survey};
use crate::time::Time;
use slotcask_crypt::EncryptionKeys;

/// The use that an archive has for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyUse {
    /// Position of the key among the given ones, from 1. `None` stands for the keys that were not given.
    pub number: Option<usize>,
    /// Why the archive needs the key.
    pub need: KeyNeed,
    /// The times whose restores read records with this key. For keys that were not given, the times of their chunks.
    pub spans: Vec<Span>,
    /// The lines that it encrypts, oldest first.
    pub lines: Vec<LineId>,
}

/// Why an archive needs a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum KeyNeed {
    /// No line has the key.
    Unused,
    /// Only lines that wait for their deletion have it.
    Retired,
    /// Lines that retention keeps have it.
    Needed,
    /// The newest line has it, so every restore and the next archiver need it.
    Current,
}

impl KeyNeed {
    /// The name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unused => "unused",
            Self::Retired => "retired",
            Self::Needed => "needed",
            Self::Current => "current",
        }
    }
}

impl Bucket {
    /// Returns the use of each given key, and then that of the missing keys, if any. Empty for a plain archive.
    ///
    /// # Errors
    /// [`Error::Empty`]; errors of the back end; if no key fits the newest line, or the object of a kept line is lost.
    pub fn key_uses(&self) -> Result<Vec<KeyUse>> {
        let survey = Survey::of(self)?;
        let Some(newest) = survey.lines.keys().next_back() else {
            let empty = || Error::Empty { url: self.url().to_owned() };
            return Err(survey.troubles.last().map_or_else(empty, |(_, error)| error.clone()));
        };
        let Some(keys) = &self.keys else { return Ok(Vec::new()) };
        // A line whose key is unknown must not let a key pass for unused.
        let mut unread = survey.troubles.iter().filter(|(id, _)| !survey.lines.contains_key(id));
        if let Some((_, error)) = unread.find(|(_, error)| error.is_loss()) {
            return Err(error.clone());
        }
        let keys = Vec::from_iter(keys.each());
        let unused =
            |number| KeyUse { number, need: KeyNeed::Unused, spans: vec![], lines: vec![] };
        let mut uses = Vec::from_iter((1..=keys.len()).map(Some).chain([None]).map(unused));
        for id in self.listing_twice().line_ids()? {
            let Some(object) = self.repeat(|| self.get(&id.object()))? else { continue };
            let key = fitting(&keys, id, &object);
            let need = match survey.floor() {
                Some(floor) if id < floor.line => KeyNeed::Retired,
                _ if id < *newest => KeyNeed::Needed,
                _ => KeyNeed::Current,
            };
            let used = &mut uses[key.unwrap_or(keys.len())];
            used.need = used.need.max(need);
            used.lines.push(id);
            match (need, key) {
                (KeyNeed::Retired, _) => {}
                (_, Some(_)) => used.spans.extend(survey.spans_that_read(id)),
                (_, None) => used.spans.extend(self.span_of_chunks(id)?),
            }
        }
        // A repeated key has the use of its first copy.
        for (at, key) in keys.iter().enumerate() {
            if let Some(first) = keys[..at].iter().position(|it| it == key) {
                uses[at] = KeyUse { number: Some(at + 1), ..uses[first].clone() };
            }
        }
        uses.pop_if(|missing| missing.lines.is_empty());
        uses.iter_mut().for_each(|used| join(&mut used.spans));
        Ok(uses)
    }

    /// Returns a bucket that encrypts with the key of the newest line, so that its writer can read the objects.
    pub(crate) fn sealing_as_writer(&self) -> Result<Self> {
        let mut bucket = self.clone();
        if let Some(all) = &self.keys
            && let Some(id) = self.listing_twice().line_ids()?.pop()
            && let Some(object) = self.repeat(|| self.get(&id.object()))?
        {
            let keys = Vec::from_iter(all.each());
            bucket.keys = Some(keys[fitting(&keys, id, &object).unwrap_or(0)].or(all));
        }
        Ok(bucket)
    }

    /// The times in the names of a line's first and last chunk.
    fn span_of_chunks(&self, line: LineId) -> Result<Option<Span>> {
        let (groups, mut times) = (self.groups(line)?, Vec::new());
        for group in groups.first().into_iter().chain(groups.last()) {
            times
                .extend(self.chunks_in(line, *group)?.iter().map(|it| Time::from_ms(it.0.time_ms)));
        }
        Ok(times.first().zip(times.last()).map(|(from, to)| Span { from: *from, to: *to }))
    }
}

impl Survey {
    /// Restores read a line from the end of its parent until the first base of a later line.
    fn spans_that_read(&self, line: LineId) -> impl Iterator<Item = Span> {
        self.chains.iter().filter_map(move |chain| {
            chain.links.binary_search_by_key(&line, |(id, _)| *id).ok()?;
            let own = &self.lines[&line].line;
            let parent_ms = own.parent.and_then(|parent| self.lines.get(&parent)?.end_ms());
            let from_ms = parent_ms.map_or(0, |end_ms| own.time_ms.min(end_ms + 1));
            let later = chain.bases.iter().find(|(id, ..)| *id > line);
            let to = Time::from_ms(later.map_or(chain.to_ms, |base| base.2.saturating_sub(1)));
            let from = Time::from_ms(from_ms.max(chain.oldest_ms()));
            (from <= to).then_some(Span { from, to })
        })
    }
}

/// Returns the index of the key that opens the object of a line.
fn fitting(keys: &[EncryptionKeys], line: LineId, object: &[u8]) -> Option<usize> {
    keys.iter().position(|key| envelope::open(&line.object(), object.to_vec(), Some(key)).is_ok())
}

/// Sorts spans, and joins those that overlap or touch.
fn join(spans: &mut Vec<Span>) {
    spans.sort_unstable_by_key(|span| span.from);
    spans.dedup_by(|next, last| {
        let touches = next.from.ms() <= last.to.ms().saturating_add(1);
        if touches {
            last.to = last.to.max(next.to);
        }
        touches
    });
}
