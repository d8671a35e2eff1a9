//! Chooses the base and the chunks of a restore, and reads them.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::lines::Chunk;
use crate::names::{self, GROUP, LineId, Series};
use crate::objects::{Base, ChunkHead, Kind, Line, Piece, PieceKind};
use crate::survey::{Chain, Span, Survey};
use crate::time::Time;
use slotcask_format::mutants;

/// The objects that restore one time. All of them were listed when the plan was made.
#[derive(Debug)]
pub struct Plan {
    bucket: Bucket,
    /// The time of the restore.
    pub time: Time,
    /// The newest line of the chain.
    pub line: Line,
    /// The base.
    pub base: Base,
    /// Name of the object that completes the base, for messages.
    pub base_name: String,
    pub(crate) base_line: LineId,
    pub(crate) base_number: u64,
    /// Names and sizes of the base's parts.
    parts: Vec<(String, u64)>,
    chunks: Vec<Chunk>,
    /// The latest date of a piece. The newest state has all pieces, because a clock may have been set back after them.
    until_ms: u64,
}

/// Gets the pieces of one object, and the object's stored bytes.
type Visit<'a> = &'a mut dyn FnMut(&[Piece<'_>], u64) -> Result<()>;

impl Survey {
    /// As [`Survey::of`] and [`Survey::plan`], but does not wait for unreadable objects that the plan does not need.
    /// With `line`, also uses retired bases: their writer may be gone before it has corrected a wrong setting.
    ///
    /// # Errors
    /// As those two.
    pub fn for_restore(
        bucket: &Bucket,
        at: Option<Time>,
        line: Option<LineId>,
    ) -> Result<(Self, Plan)> {
        let survey =
            Self { bucket: bucket.first_look(false), ..Self::of(&bucket.skipping_unreadable())? };
        // A line of an earlier era may contradict the time.
        let needs_all = at.is_some() && survey.lines.keys().any(|id| id.begins_era());
        match (survey.plan(at, line, None), survey.troubles.last().map(|(id, _)| *id)) {
            (Ok(plan), last) if last.is_none_or(|id| id <= plan.base_line && !needs_all) => {
                return Ok((survey, plan));
            }
            // A second plan may find an object that a cut listing has lacked.
            (Err(error), None) if !error.is_loss() && line.is_none() => return Err(error),
            _ => {}
        }
        let survey = if line.is_some() { Self::with_retired(bucket) } else { Self::of(bucket) }?;
        survey.plan(at, line, None).map(|plan| (survey, plan))
    }

    /// Returns the chains to choose from, newest first.
    fn choices(&self, line: Option<LineId>) -> Result<Vec<Chain>> {
        let chains = match line {
            Some(line) if !self.lines.contains_key(&line) => {
                let reason = format!("{} has no line {line} that can be read", self.bucket.url());
                return Err(Error::Options {
                    reason,
                    advice: "`slotcask archive list` prints its lines",
                });
            }
            Some(line) => self.chain_of(line).into_iter().collect(),
            None => self.check_unmixed().map(|()| self.chains.clone())?,
        };
        match self.troubles.last() {
            _ if !chains.is_empty() => Ok(chains),
            Some((_, trouble)) => Err(trouble.clone()),
            None => Err(Error::Empty { url: self.bucket.url().to_owned() }),
        }
    }

    /// Returns the spans in which no chunk is missing, oldest first. Omits most times before `from`.
    ///
    /// # Errors
    /// As [`Survey::plan`].
    pub fn stretches(&self, line: Option<LineId>, from: Time) -> Result<Vec<Span>> {
        let chains = self.choices(line)?;
        Ok(chains
            .iter()
            .rev()
            .map(|chain| self.spans_of(chain, from))
            .collect::<Result<Vec<_>>>()?
            .concat())
    }

    /// Lists the chunks of a chain from the last base before `from` on. A missing one ends a span, and the next base
    /// that has all its parts begins another.
    pub(crate) fn spans_of(&self, chain: &Chain, from: Time) -> Result<Vec<Span>> {
        let first =
            chain.bases.iter().rposition(|(.., time_ms)| *time_ms <= from.ms()).unwrap_or(0);
        let mut spans: Vec<Span> = Vec::new();
        for (line, number, time_ms) in &chain.bases[first..] {
            if chain.to_ms >= from.ms() && spans.last().is_none_or(|last| last.to.ms() < *time_ms) {
                match self.parts_of(*line, *number) {
                    Err(error) if error.is_loss() => continue,
                    parts => parts?,
                };
                let to = match self.chunks_of(chain, self.base(*line, *number), chain.to_ms) {
                    Err(Error::Missing { before: Some(before), .. }) => before,
                    chunks => chunks.map(|_| Time::from_ms(chain.to_ms))?,
                };
                spans.push(Span { from: Time::from_ms(*time_ms), to });
            }
        }
        Ok(spans.into_iter().flat_map(|span| chain.certain_parts(span)).collect())
    }

    /// Returns the chain that restores `at`, and that time. The default is the newest time.
    fn choose(&self, at: Option<Time>, line: Option<LineId>) -> Result<(Chain, u64)> {
        let chains = self.choices(line)?;
        let newest = &chains[0];
        // An older state must not pass for the newest one.
        let trouble = self.troubles.last().filter(|(id, _)| line.is_none() && *id > newest.head());
        if let Some((_, trouble)) = trouble.filter(|_| at.is_none_or(|at| at.ms() > newest.to_ms)) {
            return Err(trouble.clone().after(newest.to_ms));
        }
        let end = self.lines[&newest.head()].end;
        if end.last.is_none() && end.next > self.lines[&newest.head()].line.first && at.is_none() {
            return Err(self
                .bucket
                .missing(&newest.head().some_chunk(end.next - 1))
                .after(newest.to_ms));
        }
        let Some(at) = at else { return Ok((newest.clone(), newest.to_ms)) };
        let mut around = chains.iter().filter(|it| (it.oldest_ms()..=it.to_ms).contains(&at.ms()));
        if let Some(chain) = around.clone().find(|chain| self.doubt_at(chain, at).is_none()) {
            return Ok((chain.clone(), at.ms()));
        }
        if at.ms() > newest.to_ms {
            return Err(Error::OutOfRange {
                at,
                before: Some(Time::from_ms(newest.to_ms)),
                after: None,
            });
        }
        Err(around.find_map(|chain| self.doubt_at(chain, at)).unwrap_or_else(|| {
            Error::OutOfRange {
                at,
                before: chains.iter().map(|it| Time::from_ms(it.to_ms)).filter(|to| *to < at).max(),
                after: chains
                    .iter()
                    .map(|it| Time::from_ms(it.oldest_ms()))
                    .filter(|from| *from > at)
                    .min(),
            }
        }))
    }

    /// Plans a restore to `at`; by default to the newest time. With `line`, uses the chain that ends with that line.
    /// Uses no base that is newer than `base_by`.
    ///
    /// # Errors
    /// [`Error::OutOfRange`], [`Error::Empty`], [`Error::Missing`], and errors of the back end.
    pub fn plan(
        &self,
        at: Option<Time>,
        line: Option<LineId>,
        base_by: Option<Time>,
    ) -> Result<Plan> {
        let (chain, at_ms) = self.choose(at, line)?;
        let mut by_ms = base_by.map_or(at_ms, |by| by.ms().min(at_ms));
        if mutants::active("base_used_before_its_end") {
            by_ms += 2000;
        }
        let mut bases = chain.bases.iter().rev().filter(|(.., time_ms)| *time_ms <= by_ms);
        let Some((line, number, _)) = bases.next() else {
            let (at, after) = (Time::from_ms(by_ms), Some(Time::from_ms(chain.oldest_ms())));
            return Err(Error::OutOfRange { at, before: None, after });
        };
        let until_ms = at.map_or(u64::MAX, Time::ms);
        let from = |base| self.plan_from(&chain, base, at_ms).map(|it| Plan { until_ms, ..it });
        let newest = from((*line, *number));
        if newest.as_ref().is_err_and(Error::is_loss) {
            // If only a part is lost, an older base and more log give the same state. A full archive gives up
            // several bases at once.
            let older = bases
                .find(|(line, number, _)| {
                    !self.parts_of(*line, *number).is_err_and(|it| it.is_loss())
                })
                .map(|(line, number, _)| from((*line, *number)));
            return older.filter(Result::is_ok).unwrap_or(newest);
        }
        newest
    }

    pub(crate) fn plan_from(
        &self,
        chain: &Chain,
        (line, number): (LineId, u64),
        at_ms: u64,
    ) -> Result<Plan> {
        let base = self.base(line, number).clone();
        let parts = self.parts_of(line, number)?;
        let chunks = match self.chunks_of(chain, &base, at_ms) {
            // A base restores its own time without any log.
            Err(Error::Missing { .. }) if at_ms <= base.time_ms => Vec::new(),
            chunks => chunks?,
        };
        let (bucket, time, base_name) =
            (self.bucket.clone(), Time::from_ms(at_ms), line.done(number));
        Ok(Plan {
            bucket,
            time,
            line: self.lines[&chain.head()].line.clone(),
            base,
            base_name,
            base_line: line,
            base_number: number,
            parts,
            chunks,
            until_ms: at_ms,
        })
    }

    /// Lists the parts of a base, with their sizes.
    pub(crate) fn parts_of(&self, line: LineId, number: u64) -> Result<Vec<(String, u64)>> {
        if !self.needs_parts {
            return Ok(Vec::new());
        }
        let entries = self.bucket.list(&line.base(number))?;
        let mut found: Vec<_> =
            entries.iter().filter_map(|it| Some((names::part(&it.name)?, it.size?))).collect();
        found.sort_unstable();
        let find = |part| match found.binary_search_by_key(&part, |(found, _)| *found) {
            Ok(at) if found[at].1 == 0 => {
                Err(self.bucket.damaged(&line.part(number, part), "it is empty"))
            }
            Ok(at) => Ok((line.part(number, part), found[at].1)),
            Err(_) => Err(self.bucket.missing(&line.part(number, part))),
        };
        let counts = [Series::Live, Series::Log].into_iter().zip(self.base(line, number).parts);
        counts
            .flat_map(|(series, count)| (0..count).map(move |part| (series, part)))
            .map(find)
            .collect()
    }

    /// Lists the chunks after `base`, up to the first one that is complete for `at_ms`.
    fn chunks_of(&self, chain: &Chain, base: &Base, at_ms: u64) -> Result<Vec<Chunk>> {
        let (mut chunks, mut next, mut reached_ms) = (Vec::new(), base.first, base.time_ms);
        for (line, until) in &chain.links {
            let mut group = Vec::<Chunk>::new();
            while next < *until {
                if group.last().is_none_or(|(last, _)| last.number / GROUP != next / GROUP) {
                    group = self.bucket.chunks_in(*line, next / GROUP)?;
                }
                let Ok(at) = group.binary_search_by_key(&next, |(name, _)| name.number) else {
                    return Err(self.bucket.missing(&line.some_chunk(next)).after(reached_ms));
                };
                chunks.push(group[at]);
                if group[at].0.time_ms >= at_ms {
                    return Ok(chunks);
                }
                (next, reached_ms) = (next + 1, reached_ms.max(group[at].0.time_ms));
            }
        }
        match reached_ms >= at_ms {
            true => Ok(chunks),
            false => Err(self.bucket.missing(&chain.head().some_chunk(next)).after(reached_ms)),
        }
    }
}

impl Plan {
    /// Stored bytes of the base's parts.
    #[must_use]
    pub fn base_size(&self) -> u64 {
        self.parts.iter().map(|(_, size)| size).sum()
    }

    /// Stored bytes of the chunks.
    #[must_use]
    pub fn log_size(&self) -> u64 {
        self.chunks.iter().map(|(_, size)| size).sum()
    }

    /// Returns the time of the restore by the archived store's own clock, to which its expiry times refer.
    ///
    /// # Errors
    /// Errors of keys, and of the back end.
    pub fn store_time(&self) -> Result<Time> {
        let last = self.chunks.last().filter(|_| self.line.kind == Kind::Store);
        let offset_ms = match last.map(|(name, _)| self.bucket.head_of(*name)).transpose() {
            // The restore reports the loss if it needs that chunk.
            Err(error) if error.is_loss() => 0,
            head => head?.map_or(0, |head| head.fingerprint.cast_signed()),
        };
        Ok(Time::from_ms(self.time.ms().saturating_add_signed(offset_ms.saturating_neg())))
    }

    /// Reads the parts of the base in order.
    ///
    /// # Errors
    /// Errors of objects, of the back end, and of `visit`.
    pub fn read_base(&self, visit: Visit<'_>) -> Result<()> {
        self.bucket.read_each(&self.parts, Clone::clone, |(_, size), name, content| {
            let content = content?;
            visit(&Piece::decode_all(&content).map_err(|it| self.bucket.damaged(name, it))?, *size)
        })
    }

    /// Reads the chunks in order. Passes on the pieces that belong to the plan's state, and that end after the base.
    /// The first piece of a stream may begin inside the base. No wave follows a piece that is left out.
    ///
    /// # Errors
    /// As [`Plan::read_base`].
    pub fn read_log(&self, visit: Visit<'_>) -> Result<()> {
        let (ends, mut reached_ms) = (&self.base.ends, self.base.time_ms);
        let mut has_ended = vec![false; ends.len()];
        let name_of = |(name, size): &Chunk| (name.object(), *size);
        self.bucket.read_each(&self.chunks, name_of, |(chunk, size), name, content| {
            let content = match content {
                // A base restores its own time without any log.
                Err(error) if error.is_loss() && self.time.ms() <= self.base.time_ms => {
                    has_ended.fill(true);
                    return Ok(());
                }
                content => content.map_err(|error| error.after(reached_ms))?,
            };
            let pieces =
                ChunkHead::decode(&content).and_then(|(_, pieces)| Piece::decode_all(pieces));
            let mut pieces =
                pieces.map_err(|reason| self.bucket.damaged(name, reason).after(reached_ms))?;
            if pieces.iter().any(|piece| usize::from(piece.stream) >= ends.len()) {
                return Err(self.bucket.damaged(name, "it has more shards than its base"));
            }
            pieces.retain(|piece| {
                // The clock of a new leader may lag, so a piece may be dated before the previous one.
                let stream = usize::from(piece.stream);
                has_ended[stream] |= piece.time_ms > self.until_ms && piece.last > ends[stream];
                let needs_all =
                    piece.kind == PieceKind::Wave && !mutants::active("restore_skips_late_wave");
                let is_late = if needs_all { has_ended.contains(&true) } else { has_ended[stream] };
                !is_late && piece.last > ends[stream]
            });
            reached_ms = reached_ms.max(chunk.time_ms);
            visit(&pieces, *size)
        })
    }

    /// The error for content that the reader of the pieces cannot use.
    #[must_use]
    pub fn damaged(&self, reason: impl ToString) -> Error {
        self.bucket.damaged(&self.base_name, reason)
    }
}
