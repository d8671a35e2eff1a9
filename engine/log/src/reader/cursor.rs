//! The position of one reader in the log, and the steps that advance it.

use crate::config::LogConfig;
use crate::error::{LogError, Result};
use crate::reader::batches::next_unit;
use crate::reader::source::Source;
use crate::reader::window::Window;
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FlushHeader, flush_seed};
use slotcask_format::record::take_apart;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_format::{BLOCK_SIZE, Reason, mutants};
use std::sync::Arc;
use zerocopy::FromBytes;

/// The requested records are no longer in the log or its kept history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the log can be read from sequence {oldest} on; older records were removed")]
pub struct Gone {
    /// First sequence that can be read.
    pub oldest: u64,
}

/// Consecutive durable records: whole batches of a single epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// Sequence of the first record.
    pub first: u64,
    /// Sequence of the last record.
    pub last: u64,
    /// The epoch in which the records were written.
    pub epoch: u32,
    /// The writer's time when it flushed the last of these records, in milliseconds since 1970. Values with an expiry
    /// up to this time have expired on the writer.
    pub time_floor_ms: u64,
    /// Highest durable sequence when the run was read. The reader has caught up when `last` equals it.
    pub end: u64,
    /// The position of the wave that ends with these records: the last sequence of every shard. Only for
    /// [`Cursor::by_wave`], and only for flushes of waves.
    pub position: Option<Arc<[u64]>>,
}

/// A reader's position in the log of a shard. Valid only for the log that created it.
#[derive(Debug)]
pub struct Cursor {
    next: u64,
    /// Location of the record `next`, if known.
    at: Option<At>,
    window: Option<Window>,
    /// Never put records of two flushes into one run.
    by_flush: bool,
    /// Never split the part of a wave.
    by_wave: bool,
    /// Keeps recent flushes in memory while the cursor exists.
    _interest: Arc<()>,
}

/// A position in a segment: a flush, and the number of its record bytes already read.
#[derive(Debug, Clone, Copy)]
struct At {
    generation: u64,
    offset: u64,
    within: usize,
}

/// A run under construction.
struct Draft<'a> {
    run: Option<Run>,
    /// Maximum length of the run in bytes. Only the first batch may exceed it.
    max: usize,
    len: usize,
    out: &'a mut Vec<u8>,
}

/// Result of one step of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The flush was read to its end; continue with the next one.
    On,
    /// The next batch does not belong to this run.
    Full,
}

impl Cursor {
    pub(crate) fn new(next: u64, interest: Arc<()>) -> Self {
        Self { next, at: None, window: None, by_flush: false, by_wave: false, _interest: interest }
    }

    /// Makes each run end with its flush, so that [`Run::time_floor_ms`] applies to all of its records.
    #[must_use]
    pub const fn by_flush(mut self) -> Self {
        self.by_flush = true;
        self
    }

    /// Makes each run in waves end with a part, whatever its size, and name that wave's position. Such a run fits into one
    /// flush, and has a change of the catalogue only as its first record.
    #[must_use]
    pub const fn by_wave(mut self) -> Self {
        self.by_wave = true;
        self
    }

    /// First sequence of the next run.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Appends the next run to `out`. Returns `None` if there are no further durable records.
    pub(crate) fn read(
        &mut self,
        source: &dyn Source,
        max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Run>> {
        let end = source.durable();
        let mut draft = Draft { run: None, max, len: 0, out };
        while self.next <= end {
            match self.step(source, &mut draft) {
                Ok(Step::On) if self.by_flush && draft.run.is_some() => break,
                Ok(Step::On) => {}
                Ok(Step::Full) => break,
                // Return the records read so far. The next call hits the same error and reports it.
                Err(_) if draft.run.is_some() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(draft.run.map(|run| Run { end, ..run }))
    }

    fn step(&mut self, source: &dyn Source, draft: &mut Draft<'_>) -> Result<Step> {
        if let Some(flush) = source.recent(self.next) {
            self.window = None;
            let mut at = self.at_flush(&flush.header);
            return self.take(source, &flush.header, &flush.body, &mut at, draft);
        }
        let generation = source.find(self.next)?;
        let result = self.step_on_disk(source, generation, draft);
        // The segment may have left the log and been overwritten during the read. If the sequence
        // now maps to another segment, retry there.
        match result {
            Err(_) if source.find(self.next)? != generation => Ok(Step::On),
            result => result,
        }
    }

    /// Returns the cursor's position in the flush with this header: the end of the last run, or
    /// else the start of the flush.
    fn at_flush(&self, header: &FlushHeader) -> At {
        let (generation, offset) = (header.generation.get(), header.offset.get());
        let known = self.at.filter(|at| at.generation == generation && at.offset == offset);
        known.unwrap_or(At { generation, offset, within: 0 })
    }

    fn step_on_disk(
        &mut self,
        source: &dyn Source,
        generation: u64,
        draft: &mut Draft<'_>,
    ) -> Result<Step> {
        let first = At { generation, offset: SEGMENT_DATA_OFFSET, within: 0 };
        let mut at = self.at.filter(|at| at.generation == generation).unwrap_or(first);
        let place = (generation, at.offset);
        let ident = source.ident();
        let seed = flush_seed(ident.store, ident.shard, generation);
        let begun = at;
        let corrupt = |reason: Reason| corrupt(source, begun, &reason);
        // Taken out of `self`, so that its records can be borrowed while the cursor moves.
        let mut held = self.window.take();
        let window = Window::fill(&mut held, source, place, BLOCK_SIZE, self.next)?;
        let (header, _) = FlushHeader::read_from_prefix(window.at(at.offset, BLOCK_SIZE))
            .expect("a block has room for a header");
        let segment_size = source.segment_size();
        if let Some(reason) = header.invalid(seed, generation, at.offset, segment_size) {
            return Err(corrupt(reason));
        }
        let skips = mutants::active("reader_skips_flush") && draft.run.is_none();
        let is_passed = header.next_sequence() <= self.next;
        if is_passed || (skips && header.first_sequence.get() == self.next) {
            // These records were already read, or the flush holds none.
            self.next = self.next.max(header.next_sequence());
            at = At { offset: at.offset + header.size() as u64, within: 0, ..at };
            (self.at, self.window) = (Some(at), held);
            return Ok(Step::On);
        }
        if header.first_sequence.get() > self.next {
            let (expected, found) = (self.next, header.first_sequence.get());
            return Err(corrupt(Reason::Mismatch { what: "first sequence", expected, found }));
        }
        let window = Window::fill(&mut held, source, place, header.size(), self.next)?;
        let body = &window.at(at.offset, header.size())[FlushHeader::SIZE..];
        if window.checked != Some(at.offset) && !header.body_is_valid(seed, body) {
            return Err(corrupt(Reason::Checksum { what: "flush" }));
        }
        let step = self.take(source, &header, body, &mut at, draft)?;
        window.checked = Some(header.offset.get());
        self.window = held;
        Ok(step)
    }

    /// Adds whole batches of a flush to the run, until the flush ends or a batch belongs to the next run.
    fn take(
        &mut self,
        source: &dyn Source,
        header: &FlushHeader,
        body: &[u8],
        at: &mut At,
        draft: &mut Draft<'_>,
    ) -> Result<Step> {
        let (seed, records) = (source.ident().record_seed(), &body[..header.length.get() as usize]);
        let is_part = self.by_wave && header.count.get() > 0;
        let position = is_part.then(|| header.position(body)).flatten().map(Arc::from);
        if !draft.takes(source, records, position.as_deref()) {
            self.at = Some(*at);
            return Ok(Step::Full);
        }
        loop {
            let unit = next_unit(seed, records, at.within)
                .map_err(|reason| corrupt(source, *at, &reason))?;
            let Some(unit) = unit else {
                draft.run.iter_mut().for_each(|run| run.position.clone_from(&position));
                at.offset += header.size() as u64;
                at.within = 0;
                self.at = Some(*at);
                return Ok(Step::On);
            };
            if unit.last >= self.next {
                let run = Run {
                    first: unit.first,
                    last: unit.last,
                    epoch: unit.epoch,
                    time_floor_ms: header.time_floor_ms.get(),
                    end: 0,
                    position: None,
                };
                if !draft.add(run, &records[unit.bytes.clone()], position.is_some()) {
                    self.at = Some(*at);
                    return Ok(Step::Full);
                }
                self.next = unit.last + 1;
            }
            at.within = unit.bytes.end;
        }
    }
}

impl Draft<'_> {
    /// Returns whether the run may go on with a flush of these records, and with this position of its wave.
    fn takes(&self, source: &dyn Source, records: &[u8], position: Option<&[u64]>) -> bool {
        let Some(run) = self.run.as_ref().filter(|_| !records.is_empty()) else { return true };
        let Some(position) = position else { return run.position.is_none() };
        let max = LogConfig::new(source.segment_size(), 1).wave_len_max(position.len());
        let changes_catalogue = take_apart(records).is_ok_and(|(first, _)| first.kind.is_ddl());
        run.position.is_some()
            && self.len + records.len() <= self.max.min(max)
            && !changes_catalogue
    }

    /// Adds a batch, which may be of a flush that the run takes whole. Returns false if it belongs to the next run.
    fn add(&mut self, batch: Run, bytes: &[u8], is_taken: bool) -> bool {
        if let Some(run) = &self.run {
            let is_other = run.epoch != batch.epoch && !mutants::active("reader_crosses_epoch");
            if is_other || !is_taken && self.len + bytes.len() > self.max {
                return false;
            }
        }
        let first = self.run.as_ref().map_or(batch.first, |run| run.first);
        self.run = Some(Run { first, ..batch });
        self.len += bytes.len();
        self.out.extend_from_slice(bytes);
        true
    }
}

fn corrupt(source: &dyn Source, at: At, reason: &Reason) -> LogError {
    let path = source.ident().dir.join(ShardFile::Segment(at.generation).name());
    LogError::corrupt(&path, at.offset, reason.to_string())
}
