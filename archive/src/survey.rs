//! Finds out which times an archive can restore.
//!
//! A **chain** is a line together with the lines whose log it continues. It restores the times from its oldest base to
//! its last chunk. The chain of the newest line counts first. An older chain serves only the times before that, so the
//! later chunks of a writer that was replaced have no effect. That rule holds within each [era](crate::eras).

use crate::bucket::Bucket;
use crate::eras::Doubt;
use crate::error::{Error, Result};
use crate::lines::End;
use crate::names::{self, LOG, LineId, NodeId, RETIRED};
use crate::objects::{Base, Floor, Kind, Line};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The lines of an archive at one moment.
#[derive(Debug)]
pub struct Survey {
    pub(crate) bucket: Bucket,
    pub(crate) lines: BTreeMap<LineId, Found>,
    /// The chains that restores use by default, newest first.
    pub(crate) chains: Vec<Chain>,
    /// The marks of retention with their times, oldest first.
    pub(crate) floors: Vec<(u64, Floor)>,
    /// The objects that cannot be read, each with its line.
    pub(crate) troubles: Vec<(LineId, Error)>,
    /// Plans and spans need the parts of their bases.
    pub(crate) needs_parts: bool,
}

/// A line with its objects.
#[derive(Debug)]
pub(crate) struct Found {
    pub line: Line,
    pub end: End,
    pub bases: Vec<(u64, Base)>,
    /// The number of its [era](crate::eras).
    pub era: u32,
}

/// Lines that continue each other.
#[derive(Debug, Clone)]
pub(crate) struct Chain {
    /// The lines, oldest first, each with the number of its first chunk that does not count.
    pub links: Vec<(LineId, u64)>,
    /// The usable bases, oldest first: line, number and time. Never empty.
    pub bases: Vec<(LineId, u64, u64)>,
    /// The newest time.
    pub to_ms: u64,
    /// The times that other eras contradict. Empty if the caller has named the line.
    pub doubts: Vec<Doubt>,
}

/// The content of an archive.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Listing {
    /// The times that can be restored, in the order in which they were archived. There is a gap between two spans.
    pub spans: Vec<Span>,
    /// All lines, oldest first.
    pub lines: Vec<LineInfo>,
    /// The objects that the listing could not read, or that a base or the newest time lacks.
    pub troubles: Vec<Error>,
}

/// Times that can be restored, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Span {
    /// The oldest time.
    pub from: Time,
    /// The newest time.
    pub to: Time,
}

/// One run of an archiver, or a take-over.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LineInfo {
    /// Name of the line.
    pub id: LineId,
    /// The kind of its writer.
    pub kind: Kind,
    /// The writer.
    pub node: NodeId,
    /// The store's epoch, or the leader's term.
    pub epoch: u64,
    /// When the line began.
    pub began: Time,
    /// The time of its last chunk or base.
    pub end: Option<Time>,
    /// The line that it continues.
    pub continues: Option<LineId>,
    /// Its complete bases, oldest first.
    pub bases: Vec<BaseInfo>,
}

/// A complete base.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct BaseInfo {
    /// The moment that it shows.
    pub time: Time,
    /// Bytes of its records before compression.
    pub bytes: u64,
}

impl Found {
    pub(crate) fn end_ms(&self) -> Option<u64> {
        self.end.last.map(|last| last.time_ms).max(self.bases.last().map(|(_, base)| base.time_ms))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.end.next == self.line.first && self.bases.is_empty()
    }
}

impl Chain {
    pub(crate) fn head(&self) -> LineId {
        self.links[self.links.len() - 1].0
    }

    pub(crate) fn oldest_ms(&self) -> u64 {
        self.bases[0].2
    }
}

impl Survey {
    /// Lists the archive, and reads its small objects.
    ///
    /// # Errors
    /// If the back end fails, or the keys do not fit the newest line.
    pub fn of(bucket: &Bucket) -> Result<Self> {
        Ok(Self { bucket: bucket.first_look(false), ..Self::read(bucket, false)? })
    }

    /// As [`Survey::of`], but with the bases that are retired and not deleted yet.
    pub(crate) fn with_retired(bucket: &Bucket) -> Result<Self> {
        Ok(Self { bucket: bucket.first_look(false), ..Self::read(bucket, true)? })
    }

    fn read(bucket: &Bucket, has_retired: bool) -> Result<Self> {
        let bucket = &bucket.listing_twice();
        let (lines, chains, floors, troubles) = Default::default();
        let mut survey =
            Self { bucket: bucket.clone(), lines, chains, floors, troubles, needs_parts: true };
        // A line is put before its chunks, so this order finds the line of each chunk.
        let logged = bucket.lines_in(LOG)?;
        let ids = bucket.line_ids()?;
        for id in ids.iter().rev() {
            match survey.read_line(*id) {
                Ok(found) => drop(survey.lines.insert(*id, found)),
                // The loser of a race, or retention, has just removed it.
                Err(Error::Missing { .. }) => {}
                Err(error) if error.is_loss() => survey.troubles.push((*id, error)),
                // An old line may have a key that was retired.
                Err(error) if error.is_about_keys() && !survey.lines.is_empty() => {
                    survey.troubles.push((*id, error));
                }
                Err(error) => return Err(error),
            }
        }
        // Retention marks objects before it removes them, so read the marks last.
        for time_ms in bucket.list_of(RETIRED, names::number)? {
            match bucket.read(&retired(time_ms), Floor::decode) {
                // The mark of another archive names a line that this one never had.
                Ok(floor) if ids.binary_search(&floor.line).is_err() => {}
                Ok(floor) => survey.floors.push((time_ms, floor)),
                Err(error @ Error::Unavailable { .. }) => return Err(error),
                // The next pass of retention makes a new mark.
                Err(_) => {}
            }
        }
        let floor = survey.floor().filter(|_| !has_retired);
        let is_kept = |id: &LineId| floor.is_none_or(|floor| *id >= floor.line);
        let parents =
            survey.lines.iter().filter(|(id, _)| is_kept(id)).filter_map(|(_, it)| it.line.parent);
        let lost: BTreeSet<LineId> =
            parents.chain(logged).filter(|id| ids.binary_search(id).is_err()).collect();
        survey.troubles.extend(lost.into_iter().map(|id| (id, bucket.missing(&id.object()))));
        survey.troubles.retain(|(id, _)| is_kept(id));
        for (id, found) in &mut survey.lines {
            found
                .bases
                .retain(|(number, _)| floor.is_none_or(|it| (*id, *number) >= (it.line, it.base)));
        }
        survey.find_eras();
        survey.find_chains()?;
        survey.troubles.sort_by_key(|(id, _)| *id);
        Ok(survey)
    }

    /// Makes the plans leave out the parts of their bases, for a reader of the log alone.
    #[must_use]
    pub fn without_parts(self) -> Self {
        Self { needs_parts: false, ..self }
    }

    /// The oldest base and chunk that retention has not given up.
    pub(crate) fn floor(&self) -> Option<Floor> {
        self.floors.iter().map(|(_, floor)| *floor).max()
    }

    fn read_line(&mut self, id: LineId) -> Result<Found> {
        let (line, mut bases) = (self.bucket.line(id)?, Vec::new());
        for (number, base) in self.bucket.bases_of(id)? {
            match base {
                Ok(base) => bases.push((number, base)),
                Err(error) => self.troubles.push((id, error)),
            }
        }
        // A base is put after its chunks, so this order finds the chunks of each base.
        let mut end = self.bucket.end_of(id, line.first)?;
        if let Some(until) =
            bases.iter().map(|(_, base)| base.until).max().filter(|it| *it > end.next)
        {
            end = End { next: until, last: None };
        }
        Ok(Found { line, end, bases, era: 0 })
    }

    fn find_chains(&mut self) -> Result<()> {
        let mut seen = BTreeSet::new();
        let heads: Vec<LineId> =
            self.lines.iter().rev().filter(|(_, it)| !it.is_empty()).map(|(id, _)| *id).collect();
        for head in heads {
            if seen.contains(&head) {
                continue;
            }
            let Some(mut chain) = self.chain_of(head) else {
                self.look_for_lost_base(head)?;
                continue;
            };
            seen.extend(chain.links.iter().map(|(id, _)| *id));
            let newer = self.chains.iter().rfind(|it| self.era_of(it) == self.era_of(&chain));
            let limit_ms = newer.map_or(u64::MAX, Chain::oldest_ms);
            chain.bases.retain(|(.., time_ms)| *time_ms < limit_ms);
            if !chain.bases.is_empty() {
                chain.to_ms = chain.to_ms.min(limit_ms - 1);
                chain.doubts = self.doubts_of(&chain);
                self.chains.push(chain);
            }
        }
        Ok(())
    }

    /// Notes a trouble if the newest line has lost its base. A line whose first base is not complete yet is no trouble.
    fn look_for_lost_base(&mut self, head: LineId) -> Result<()> {
        let is_newest = self.chains.is_empty() && self.troubles.is_empty();
        let Some(last) = self.lines[&head].end.last.filter(|_| is_newest) else { return Ok(()) };
        match self.bucket.head_of(last) {
            Ok(chunk) if chunk.has_base => {
                self.troubles.push((head, self.missing_base(self.links_of(head)[0].0)));
            }
            Ok(_) => {}
            Err(error) if error.is_loss() => self.troubles.push((head, error)),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(crate) fn links_of(&self, head: LineId) -> Vec<(LineId, u64)> {
        let (mut links, mut next) = (Vec::new(), Some((head, self.lines[&head].end.next)));
        while let Some((found, link)) = next.and_then(|link| Some((self.lines.get(&link.0)?, link)))
        {
            links.push(link);
            next = found.line.parent.map(|parent| (parent, found.line.first));
        }
        links.reverse();
        links
    }

    /// The chain that ends with the line `head`; `None` if it has no base.
    pub(crate) fn chain_of(&self, head: LineId) -> Option<Chain> {
        let (found, mut bases) = (self.lines.get(&head)?, Vec::new());
        let links = self.links_of(head);
        for (id, until) in &links {
            let usable = self.lines[id].bases.iter().filter(|(_, base)| base.until <= *until);
            bases.extend(usable.map(|(number, base)| (*id, *number, base.time_ms)));
        }
        let to_ms = bases.last()?.2.max(found.end_ms().unwrap_or(0));
        Some(Chain { links, bases, to_ms, doubts: Vec::new() })
    }

    /// Returns an error if two stores have written the archive, and no take-over has decided between them.
    pub(crate) fn check_unmixed(&self) -> Result<()> {
        let mut lines = self.lines.iter().rev().filter(|(_, found)| !found.is_empty());
        let Some((own, newest)) = lines.next() else { return Ok(()) };
        let Line { store, mut taken_ms, .. } = newest.line;
        // Only the last line of each store counts, because an earlier one may have had a clock that was ahead.
        let mut stores = BTreeSet::from([store]);
        let foreign = lines.find(|(_, it)| {
            let is_foreign = stores.insert(it.line.store) && it.line.time_ms > taken_ms;
            // The take-over of a replaced store still holds against those before it.
            taken_ms = taken_ms.max(it.line.taken_ms);
            is_foreign
        });
        match foreign {
            None => Ok(()),
            Some((other, _)) => Err(Error::Options {
                reason: format!("{} has lines of two stores, {other} and {own}", self.bucket.url()),
                advice: "name the last line of the right store with --line, or remove the objects of the other one",
            }),
        }
    }

    pub(crate) fn base(&self, line: LineId, number: u64) -> &Base {
        let found = self.lines[&line].bases.iter().find(|(it, _)| *it == number);
        &found.expect("chains name only bases of the survey").1
    }

    /// Returns the spans of all chains, and joins those that touch.
    fn joined(&self, of: impl Fn(&Chain) -> Result<Vec<Span>>) -> Result<Vec<Span>> {
        let mut spans: Vec<Span> = Vec::new();
        for chain in self.chains.iter().rev() {
            for span in of(chain)? {
                match spans.last_mut().filter(|last| last.to.ms() + 1 == span.from.ms()) {
                    Some(last) => last.to = span.to,
                    None => spans.push(span),
                }
            }
        }
        Ok(spans)
    }

    /// Returns the times that can be restored if no chunk or part is lost. Makes no request.
    #[must_use]
    pub fn outline(&self) -> Vec<Span> {
        let whole =
            |it: &Chain| Span { from: Time::from_ms(it.oldest_ms()), to: Time::from_ms(it.to_ms) };
        self.joined(|chain| Ok(chain.certain_parts(whole(chain)))).unwrap_or_default()
    }

    /// Describes the archive. Lists all chunks and parts.
    ///
    /// # Errors
    /// Errors of the back end.
    pub fn listing(&self) -> Result<Listing> {
        let spans = self.joined(|chain| self.spans_of(chain, Time::from_ms(0)))?;
        let info = |(id, found): (&LineId, &Found)| LineInfo {
            id: *id,
            kind: found.line.kind,
            node: found.line.node,
            epoch: found.line.epoch,
            began: Time::from_ms(found.line.time_ms),
            end: found.end_ms().map(Time::from_ms),
            continues: found.line.parent,
            bases: Vec::from_iter(
                found
                    .bases
                    .iter()
                    .map(|(_, it)| BaseInfo { time: Time::from_ms(it.time_ms), bytes: it.bytes }),
            ),
        };
        let mut troubles = self.losses()?;
        for (line, number, _) in self.chains.iter().rev().flat_map(|chain| &chain.bases) {
            match self.parts_of(*line, *number) {
                Err(error) if error.is_loss() => troubles.push(error),
                parts => drop(parts?),
            }
        }
        if troubles.is_empty() {
            troubles.extend(
                self.plan(None, None, None).err().filter(|it| !matches!(it, Error::Empty { .. })),
            );
        }
        troubles
            .extend(self.chains.first().and_then(|it| self.doubt_at(it, Time::from_ms(it.to_ms))));
        Ok(Listing { spans, lines: self.lines.iter().map(info).collect(), troubles })
    }

    /// The highest epoch or term of all lines, and the latest time.
    #[must_use]
    pub fn highest(&self) -> (u64, Time) {
        let found = self.lines.values().filter(|found| found.line.kind != Kind::TakeOver);
        let (epoch, time_ms) = found.fold((0, 0), |(epoch, time_ms), it| {
            (it.line.epoch.max(epoch), it.end_ms().unwrap_or(it.line.time_ms).max(time_ms))
        });
        (epoch, Time::from_ms(time_ms))
    }
}

/// Name of the mark that retention has made at this time.
pub(crate) fn retired(time_ms: u64) -> String {
    format!("{RETIRED}/{}", names::padded(time_ms))
}
