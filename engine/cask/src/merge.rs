//! Merges: copies records that are still needed from data files, or from log segments that leave the log, into new
//! files.
//!
//! Rules for the input records:
//!  - A put is copied if the keydir points to it. If its value has expired, an expiry record is
//!    written instead.
//!  - Any other put is dropped. Before deleting the inputs, the caller must make the newer records of that key durable.
//!  - A delete or expiry is copied while a file outside the merge lists an older record with the same hash. Without the
//!    tombstone, that record would become live again.
//!  - A range delete counts as one delete per removed key. Its copy lists only the keys that still
//!    need it.
//!  - Only the hints of files with records of the tombstones' tables are read. If they are much larger than the
//!    tombstones, the caller may let the merge carry these forward unchecked: a copy is always safe.
//!
//! Puts of ordered tables are written in sorted runs (see `run.rs`), usually to [sorted files](crate::sorted).

use crate::CaskIdent;
use crate::data::{Frames, Walk, frames_of, small_walk_buffer};
use crate::error::{CaskError, Result};
use crate::hash::KeyHash;
use crate::hints::{Contents, open_data, read_hint, rebuild_hint, remove_data};
use crate::location::Location;
use crate::moves::{Move, Moves};
use crate::output::Output;
use crate::run::{GATHERED_MAX, Live, Run};
use crate::sorted::SortedWriter;
use crate::writer::{DataWriter, Frame};
use slotcask_format::checksum::Seed;
use slotcask_format::hint::HintTables;
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::mutants;
use slotcask_format::range_delete::{KeyMark, RangeDelete, Removed};
use slotcask_format::record::{Record, RecordKind, deadline_of, record_seed, take_apart};
use slotcask_io::{AlignedBuf, Env, File, check_memory};
use slotcask_ordered::Row;
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of tombstones to write in one step.
const TOMBSTONES_PER_STEP: usize = 4096;
/// Bytes of a run to write in one step.
const RUN_BYTES_PER_STEP: usize = 1 << 20;
/// A merge uses large pieces only for this many bytes of input.
pub const LARGE_FROM: u64 = 16 << 20;
/// Bytes of a large read, which holds the flush of a stream, and of a large write.
const LARGE_READ: usize = 4 << 20;
const LARGE_WRITE: usize = 2 << 20;
/// Bytes that the records of one step add to the lists: 100,000 keys of range deletes fit in its input.
const STEP_GROWTH: usize = 8 << 20;
/// A merge that may carry tombstones forward reads up to this many entries of hints for each of them.
pub const ENTRIES_PER_TOMBSTONE: u64 = 4;
/// It reads up to this many entries however few the tombstones are.
const ENTRIES_MIN: u64 = 1024;

/// A data file outside a merge.
#[derive(Debug, Clone)]
pub struct Other {
    /// The manifest entry of the file.
    pub state: DataFileState,
    /// Summary of its hint. Without one, the file may have records of any table.
    pub contents: Option<Contents>,
}

impl Other {
    fn may_have(&self, table: u32) -> bool {
        self.contents.as_ref().is_none_or(|it| it.tables.binary_search(&table).is_ok())
    }

    fn entries(&self) -> u64 {
        self.contents.as_ref().map_or(self.state.records, |it| it.entries)
    }
}

/// An input file of a merge.
#[derive(Debug, Clone)]
pub struct Input {
    /// Generation of the file.
    pub generation: u64,
    /// Origin of the file: a segment that leaves the log is `Sealed`.
    pub origin: DataOrigin,
    /// Offset after the last frame.
    pub end: u64,
    /// The open file.
    pub file: Arc<dyn File>,
}

/// The interface through which a merge queries its caller.
pub trait View {
    /// The location of a key's live record.
    fn location(&self, table: u32, hash: KeyHash) -> Option<Location>;
    /// Prefetches the memory for [`View::location`].
    fn prefetch(&self, table: u32, hash: KeyHash);
    /// True if the record belongs to an existing cask table, and neither a clear nor a later epoch has discarded it.
    fn holds(&self, record: &Record<'_>) -> bool;
    /// True if the table keeps its keys sorted.
    fn is_ordered(&self, table: u32) -> bool;
    /// True if the table has compression.
    fn is_compressed(&self, _table: u32) -> bool {
        false
    }
    /// The current time in milliseconds since 1970.
    fn now_ms(&self) -> u64;
    /// True if the merge must keep expired values of this table, because another task logs their expiry.
    fn keeps_expired(&self, table: u32) -> bool;
    /// Seed for the hashes of keys.
    fn hash_seed(&self) -> u64;
    /// Returns a new generation for an output file.
    fn generation(&self) -> u64;
    /// Returns whether any part of this byte range of a file is in memory. If so, the merge keeps
    /// its copies of those records in memory too.
    fn is_in_memory(&self, generation: u64, bytes: Range<u64>) -> bool;
}

/// Limits of a merge.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum size of an output file in bytes.
    pub file_size: u64,
    /// Write the first output into the space that is reserved for merges on a full disk.
    pub in_reserve: bool,
}

/// Limits of the sorted files of a merge.
#[derive(Debug, Clone, Copy)]
pub struct SortedLimits {
    /// A file ends when its rows have this many bytes.
    pub file_size: u64,
    /// A shorter run begins no sorted file.
    pub run_min: usize,
}

/// A put that was replaced by an expiry record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vanished {
    /// Table id.
    pub table: u32,
    /// Hash of the key.
    pub hash: KeyHash,
    /// The expired key.
    pub key: Box<[u8]>,
    /// Former location of the put.
    pub from: Location,
}

/// Result of a merge. It has no effect until the manifest lists the new files.
#[derive(Debug, Default)]
pub struct Merged {
    /// The new files.
    pub outputs: Vec<Output>,
    /// Records that have moved, for updating the keydirs.
    pub moves: Moves,
    /// Records that have expired, for updating the keydirs.
    pub vanished: Vec<Vanished>,
    /// Number of deletes and expiries that were copied.
    pub tombstones_kept: u64,
    /// The copied deletes and expiries were not checked against the hints of the other files.
    pub is_carried: bool,
    /// Number of deletes and expiries that were dropped.
    pub tombstones_dropped: u64,
    /// Highest sequence of a dropped delete or expiry. Deletes up to this sequence may no longer be known.
    pub dropped_sequence: u64,
    /// Number of bytes read.
    pub bytes_read: u64,
    /// Number of bytes written.
    pub bytes_written: u64,
}

/// A delete, an expiry or one key of a range delete, before the merge has decided whether to copy it.
struct Tombstone {
    table: u32,
    hash: KeyHash,
    sequence: u64,
    record: Remover,
}

/// The record that removed the key.
enum Remover {
    /// Place of a delete or expiry among the encoded ones.
    One(Range<usize>),
    /// Index in the list of range deletes.
    Range(usize),
}

impl Input {
    /// The frames of the file.
    #[must_use]
    pub fn frames(&self) -> Frames<'_> {
        let Self { generation, origin, end, .. } = *self;
        Frames { generation, origin, end, file: &*self.file }
    }
}

/// A running merge, which proceeds in small steps. It has no effect until the caller commits its
/// result. Dropping an unfinished merge deletes its output files.
pub struct Merge {
    env: Env,
    ident: CaskIdent,
    inputs: Vec<Input>,
    others: Vec<Other>,
    may_carry: bool,
    limits: Limits,
    stage: Stage,
    merged: Merged,
    writer: Option<DataWriter>,
    sorted_limits: Option<SortedLimits>,
    sorted: Option<SortedWriter>,
    /// Seed of the records' checksums.
    seed: Seed,
    run: Run,
    tombstones: Vec<Tombstone>,
    /// Encoded deletes and expiries of the inputs, one after the other.
    encoded: Vec<u8>,
    /// Encoded range deletes of the inputs.
    ranges: Vec<Vec<u8>>,
    /// Buffer for reading the current file.
    buf: Option<AlignedBuf>,
    /// Allocates the buffers, if the merge uses large pieces.
    large: Option<fn(usize) -> AlignedBuf>,
    /// Whether the records being copied were read from memory, so that their output frames stay in
    /// memory.
    keeps_frames: bool,
}

/// The next step of a merge.
enum Stage {
    /// Read the input with this index.
    Reading { input: usize, walk: Option<Walk> },
    /// Check which tombstones are needed by the file with this index in `others`.
    Judging { other: usize, needed: Vec<bool> },
    /// Write the needed tombstones from index `at` on, and collect the needed keys of range
    /// deletes.
    Settling { at: usize, needed: Vec<bool>, ranges: Vec<Vec<KeyHash>> },
    /// The merge is complete.
    Ended,
}

impl Merge {
    /// Creates a merge of `inputs`. `others` must contain all other data files.
    #[must_use]
    pub fn new(
        env: &Env,
        ident: &CaskIdent,
        inputs: Vec<Input>,
        others: Vec<Other>,
        limits: Limits,
    ) -> Self {
        Self {
            env: env.clone(),
            ident: ident.clone(),
            inputs,
            others,
            may_carry: false,
            limits,
            stage: Stage::Reading { input: 0, walk: None },
            merged: Merged::default(),
            writer: None,
            sorted_limits: None,
            sorted: None,
            seed: record_seed(ident.store, ident.shard),
            run: Run::default(),
            tombstones: Vec::new(),
            encoded: Vec::new(),
            ranges: Vec::new(),
            buf: None,
            large: None,
            keeps_frames: false,
        }
    }

    /// Writes the rows of ordered tables to sorted files. A merge into the reserve has only one output, which then
    /// takes the tombstones too: all its inputs must be sorted files.
    #[must_use]
    pub const fn with_sorted_files(mut self, limits: SortedLimits) -> Self {
        self.sorted_limits = Some(limits);
        self
    }

    /// With `may_carry`, copies tombstones unchecked if they are few beside the hints that could show them to be unneeded.
    #[must_use]
    pub const fn carrying(mut self, may_carry: bool) -> Self {
        self.may_carry = may_carry;
        self
    }

    /// Reads 4 MiB and writes 2 MiB at a time, if the inputs have [`LARGE_FROM`] bytes. That takes fewer system calls,
    /// and on huge pages fewer requests to the device. The files are the same.
    pub fn use_large_pieces(&mut self, huge_pages: bool) {
        if self.inputs.iter().map(|input| input.end).sum::<u64>() >= LARGE_FROM {
            self.large = Some(match huge_pages {
                true => AlignedBuf::on_huge_pages,
                false => AlignedBuf::with_capacity,
            });
        }
    }

    /// Takes the output frames that should stay in memory because their source records were in memory. Each frame is
    /// returned once.
    pub fn take_frames(&mut self) -> Vec<Frame> {
        let outputs = self.merged.outputs.iter_mut().map(|output| &mut output.frames);
        let writer = self.writer.as_mut().map(|writer| &mut writer.frames);
        outputs.chain(writer).flat_map(std::mem::take).collect()
    }

    /// Number of bytes read so far.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.merged.bytes_read
    }

    /// Number of inputs that were read completely.
    #[must_use]
    pub fn inputs_read(&self) -> usize {
        match self.stage {
            Stage::Reading { input, .. } => input,
            _ => self.inputs.len(),
        }
    }

    /// Runs one step: reads a window of input or one hint, or writes 1 MiB of a sorted run or a batch
    /// of tombstones. Returns false when the merge is complete.
    ///
    /// # Errors
    /// Fails on corruption or I/O errors, or if a limit leaves too little memory. The caller must then drop the merge,
    /// which has had no effect.
    pub fn step(&mut self, view: &dyn View) -> Result<bool> {
        check_memory("a merge", self.growth_max() as u64)?;
        if self.run.is_closed() {
            let mut run = std::mem::take(&mut self.run);
            self.write_run(view, &mut run)?;
            self.run = run;
            return Ok(true);
        }
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Reading { input, walk } => {
                self.stage = self.read(view, input, walk)?;
                let is_last = !matches!(self.stage, Stage::Reading { .. });
                if self.run.is_full() || is_last && !mutants::active("merge_loses_last_run") {
                    self.run.close();
                }
            }
            Stage::Judging { other, mut needed } => {
                self.judge(view, other, &mut needed)?;
                self.stage = self.judged(other + 1, needed);
            }
            Stage::Settling { at, needed, mut ranges } => {
                let end = self.tombstones.len().min(at + TOMBSTONES_PER_STEP);
                self.settle(view, at..end, &needed, &mut ranges)?;
                if end < self.tombstones.len() {
                    self.stage = Stage::Settling { at: end, needed, ranges };
                } else {
                    self.settle_ranges(view, ranges)?;
                    self.end()?;
                }
            }
            Stage::Ended => return Ok(false),
        }
        Ok(!matches!(self.stage, Stage::Ended))
    }

    /// Returns the most bytes that the next step allocates: each list may double, and the hint may be copied.
    fn growth_max(&self) -> usize {
        let lists = size_of_val(&*self.tombstones)
            + self.encoded.len()
            + size_of_val(&*self.merged.vanished);
        let hint = self.writer.as_ref().map_or(0, DataWriter::hint_size)
            + self.sorted.as_ref().map_or(0, SortedWriter::memory);
        lists + self.run.size() + self.merged.moves.size() + hint + STEP_GROWTH
    }

    /// Returns the result of a complete merge.
    ///
    /// # Panics
    /// Panics if the merge is not complete.
    #[must_use]
    pub fn finish(mut self) -> Merged {
        assert!(
            matches!(self.stage, Stage::Ended) && self.writer.is_none() && self.sorted.is_none()
        );
        std::mem::take(&mut self.merged)
    }

    /// Reads the next window of an input.
    fn read(&mut self, view: &dyn View, number: usize, walk: Option<Walk>) -> Result<Stage> {
        let Some(input) = self.inputs.get(number).cloned() else { return Ok(self.sorted()) };
        let mut walk = match walk {
            Some(walk) => walk,
            None => Walk::new(&self.ident, &input.frames())?,
        };
        let prepare = |record: &Record<'_>| {
            // Segments that leave the log also contain records of fixed tables, which are skipped.
            let hash = view.holds(record).then(|| KeyHash::of(view.hash_seed(), record.key))?;
            if record.kind == RecordKind::Put {
                view.prefetch(record.table, hash);
            }
            Some(hash)
        };
        let ident = self.ident.clone();
        let mut buf = self
            .buf
            .take()
            .or_else(|| Some(self.large?(LARGE_READ)))
            .unwrap_or_else(small_walk_buffer);
        let window = walk.offset()..walk.offset() + buf.capacity() as u64;
        self.keeps_frames = view.is_in_memory(input.generation, window);
        let visit =
            &mut |record: &Record<'_>, offset: u64, bytes: &[u8], hash: Option<KeyHash>| match hash
            {
                Some(hash) => self.record(view, &input, record, hash, offset, bytes),
                None => Ok(()),
            };
        let before = walk.offset();
        let more = walk.advance(&ident, &*input.file, &mut buf, &prepare, visit);
        self.buf = Some(buf);
        let more = more?;
        self.merged.bytes_read += walk.offset() - before;
        Ok(match more {
            true => Stage::Reading { input: number, walk: Some(walk) },
            false => Stage::Reading { input: number + 1, walk: None },
        })
    }

    /// Called after all inputs were read. Sorts the tombstones by key, and continues with checking them.
    fn sorted(&mut self) -> Stage {
        self.tombstones.sort_unstable_by_key(|tombstone| {
            (tombstone.table, tombstone.hash, tombstone.sequence)
        });
        let newest = self.tombstones.iter().map(|tombstone| tombstone.sequence).max().unwrap_or(0);
        let by_table: Vec<&[Tombstone]> =
            self.tombstones.chunk_by(|a, b| a.table == b.table).collect();
        self.others.retain(|other| {
            other.state.sequence_min < newest
                && by_table.iter().any(|it| other.may_have(it[0].table))
        });
        let entries: u64 = self.others.iter().map(Other::entries).sum();
        let worth = (self.tombstones.len() as u64 * ENTRIES_PER_TOMBSTONE).max(ENTRIES_MIN);
        if !self.may_carry || entries <= worth {
            return self.judged(0, vec![false; self.tombstones.len()]);
        }
        let mut needed = Vec::with_capacity(self.tombstones.len());
        for tombstones in by_table {
            let files = self.others.iter().filter(|other| other.may_have(tombstones[0].table));
            let oldest = files.map(|other| other.state.sequence_min).min().unwrap_or(u64::MAX);
            needed.extend(tombstones.iter().map(|tombstone| oldest < tombstone.sequence));
        }
        self.merged.is_carried = true;
        self.judged(self.others.len(), needed)
    }

    /// Continues with the next file in `others`, or with writing when all tombstones are decided.
    fn judged(&self, other: usize, mut needed: Vec<bool>) -> Stage {
        let is_known = other >= self.others.len() || needed.iter().all(|needed| *needed);
        if !is_known && !mutants::active("drop_tombstone_early") {
            return Stage::Judging { other, needed };
        }
        // Of several tombstones for the same key, only the newest is kept. Otherwise they would accumulate while the
        // record that they remove is in another file.
        let open = &self.tombstones;
        for at in 1..open.len() {
            if (open[at - 1].table, open[at - 1].hash) == (open[at].table, open[at].hash) {
                needed[at] |= needed[at - 1];
                needed[at - 1] = false;
            }
        }
        Stage::Settling { at: 0, needed, ranges: vec![Vec::new(); self.ranges.len()] }
    }

    /// Marks the tombstones that a file outside the merge still needs.
    fn judge(&mut self, view: &dyn View, other: usize, needed: &mut [bool]) -> Result<()> {
        let other = &self.others[other].state;
        let listed = match self.listed(view, other) {
            Err(error) if error.is_out_of_resources() => return Err(error),
            listed => listed.inspect_err(|error| {
                tracing::error!(%error, "a data file cannot be read: the merge keeps all deletes that may refer to it");
            }),
        };
        for (tombstone, needed) in self.tombstones.iter().zip(needed) {
            *needed = *needed
                || match &listed {
                    Ok(listed) => lists_older(listed, tombstone),
                    Err(_) => other.sequence_min < tombstone.sequence,
                };
        }
        Ok(())
    }

    /// Copies the needed tombstones of `range`, and collects the needed keys of range deletes.
    fn settle(
        &mut self,
        view: &dyn View,
        range: Range<usize>,
        needed: &[bool],
        ranges: &mut [Vec<KeyHash>],
    ) -> Result<()> {
        for at in range {
            let Tombstone { hash, sequence, .. } = self.tombstones[at];
            if !needed[at] {
                self.merged.tombstones_dropped += 1;
                self.merged.dropped_sequence = self.merged.dropped_sequence.max(sequence);
                continue;
            }
            self.merged.tombstones_kept += 1;
            match &self.tombstones[at].record {
                Remover::One(place) => {
                    let bytes = self.encoded[place.clone()].to_vec();
                    self.append_bytes(view, &bytes, &[])?;
                }
                Remover::Range(_) if mutants::active("merge_drops_range_deletes") => {}
                Remover::Range(number) => ranges[*number].push(hash),
            }
        }
        Ok(())
    }

    fn settle_ranges(&mut self, view: &dyn View, ranges: Vec<Vec<KeyHash>>) -> Result<()> {
        let met = std::mem::take(&mut self.ranges);
        for (bytes, mut keys) in met.iter().zip(ranges).filter(|(_, keys)| !keys.is_empty()) {
            keys.sort_unstable();
            if mutants::active("merge_shortens_range_deletes") {
                keys.truncate(1);
            }
            self.append_bytes(view, bytes, &keys)?;
        }
        Ok(())
    }

    /// Completes the last output file, and makes all output files durable.
    fn end(&mut self) -> Result<()> {
        if let Some(writer) = self.writer.take() {
            self.add_output(writer.finish()?);
        }
        if let Some(writer) = self.sorted.take()
            && !mutants::active("merge_loses_sorted_file")
        {
            self.add_output(writer.finish()?);
        }
        if !self.merged.outputs.is_empty() && !mutants::active("merge_skips_directory_sync") {
            self.env.disk.sync_dir(&self.ident.dir)?;
        }
        Ok(())
    }

    fn record(
        &mut self,
        view: &dyn View,
        input: &Input,
        record: &Record<'_>,
        hash: KeyHash,
        offset: u64,
        bytes: &[u8],
    ) -> Result<()> {
        match record.kind {
            RecordKind::Put => self.put(view, input, record, hash, offset, bytes),
            RecordKind::Delete | RecordKind::Expire => {
                let (table, sequence) = (record.table, record.sequence);
                let record = self.remover_of(record);
                self.tombstones.push(Tombstone { table, hash, sequence, record });
                Ok(())
            }
            RecordKind::RangeDelete => {
                let path = crate::data::path_of(&self.ident, input.generation, input.origin);
                let removed = KeyHash::removed_by(record)
                    .map_err(|reason| CaskError::corrupt(&path, offset, reason))?;
                let Some(removed) = removed else { return Ok(()) };
                let number = self.ranges.len();
                self.ranges.push(bytes.to_vec());
                let (table, sequence) = (record.table, record.sequence);
                self.tombstones.extend(removed.map(|hash| {
                    let record = Remover::Range(number);
                    Tombstone { table, hash, sequence, record }
                }));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Keeps a delete or expiry until the merge has decided about it.
    fn remover_of(&mut self, record: &Record<'_>) -> Remover {
        let start = self.encoded.len();
        self.encoded.resize(start + record.size(), 0);
        record.encode(self.seed, &mut self.encoded[start..]);
        Remover::One(start..self.encoded.len())
    }

    fn put(
        &mut self,
        view: &dyn View,
        input: &Input,
        record: &Record<'_>,
        hash: KeyHash,
        offset: u64,
        bytes: &[u8],
    ) -> Result<()> {
        let from = Location::of(input.origin, input.generation, offset, record.size());
        let Some(from) = from.filter(|from| {
            view.location(record.table, hash) == Some(*from) || mutants::active("merge_copies_dead")
        }) else {
            return Ok(());
        };
        let deadline_ms = deadline_of(record.extension).map_err(|reason| {
            let path = crate::data::path_of(&self.ident, input.generation, input.origin);
            CaskError::corrupt(&path, offset, reason)
        })?;
        let table = record.table;
        if deadline_ms.is_some_and(|deadline| deadline <= view.now_ms())
            && !view.keeps_expired(table)
        {
            let key = record.key.into();
            self.merged.vanished.push(Vanished { table, hash, key, from });
            if mutants::active("expired_vanishes") {
                return Ok(());
            }
            let expire = Record {
                kind: RecordKind::Expire,
                flags: 0,
                extension: &[],
                value: &[],
                ..*record
            };
            let (sequence, record) = (record.sequence, self.remover_of(&expire));
            self.tombstones.push(Tombstone { table, hash, sequence, record });
            return Ok(());
        }
        // An expiry time of 0 is always in the past, so a live record cannot have it.
        let deadline_ms = deadline_ms.and_then(NonZeroU64::new);
        let live = Live { hash, from, deadline_ms, is_in_memory: self.keeps_frames };
        if from.is_in_block() || bytes.len() <= GATHERED_MAX && view.is_ordered(table) {
            self.run.push(record, (bytes, self.seed), live);
            return Ok(());
        }
        let is_ordered = bytes.len() > GATHERED_MAX && view.is_ordered(table);
        let to = self.append(view, record, bytes, is_ordered)?;
        self.note_moved(table, live, to);
        Ok(())
    }

    fn note_moved(&mut self, table: u32, live: Live, to: Location) {
        let Live { hash, from, deadline_ms, .. } = live;
        self.merged.moves.push(&Move { table, hash, from, to, deadline_ms });
    }

    /// Writes the next records of a closed run.
    fn write_run(&mut self, view: &dyn View, run: &mut Run) -> Result<()> {
        let is_long = |limits: &SortedLimits| self.sorted.is_some() || run.len() >= limits.run_min;
        let (sorted, mut written) = (self.sorted_limits.filter(is_long), 0);
        while written < RUN_BYTES_PER_STEP
            && let Some((bytes, live)) = run.pop()
        {
            let (record, _) = take_apart(bytes)
                .map_err(|reason| CaskError::corrupt(&self.ident.dir, 0, reason))?;
            self.keeps_frames = live.is_in_memory;
            // Only a frame can keep a value in memory that is too large for a page.
            let stays = live.is_in_memory && !Row::fits(record.key.len(), record.value.len());
            let to = match sorted.filter(|_| !stays) {
                Some(limits) => self.append_sorted(view, &record, limits)?,
                None => self.append(view, &record, bytes, true)?,
            };
            self.note_moved(record.table, live, to);
            written += bytes.len();
        }
        Ok(())
    }

    fn append(
        &mut self,
        view: &dyn View,
        record: &Record<'_>,
        bytes: &[u8],
        is_ordered: bool,
    ) -> Result<Location> {
        if let Some(limits) = self.sorted_limits.filter(|_| self.limits.in_reserve) {
            return self.append_sorted(view, record, limits);
        }
        if let Some(writer) =
            self.writer.take_if(|writer| writer.len() + bytes.len() as u64 > self.limits.file_size)
        {
            self.add_output(writer.finish()?);
        }
        let reserved = self.limits.in_reserve && self.merged.outputs.is_empty();
        let writer = match &mut self.writer {
            Some(writer) => writer,
            empty => {
                let numbers = (view.generation(), view.hash_seed());
                let batch = self.large.map(|allocate| allocate(LARGE_WRITE));
                empty.insert(DataWriter::create(
                    (&self.env, &self.ident),
                    numbers,
                    reserved,
                    batch,
                )?)
            }
        };
        writer.keeps_frames = self.keeps_frames;
        writer.append(record, bytes, is_ordered)
    }

    fn append_sorted(
        &mut self,
        view: &dyn View,
        record: &Record<'_>,
        limits: SortedLimits,
    ) -> Result<Location> {
        if let Some(writer) = self.sorted.take_if(|writer| writer.len() >= limits.file_size) {
            self.add_output(writer.finish()?);
        }
        let reserved = self.limits.in_reserve && self.merged.outputs.is_empty();
        let writer = match &mut self.sorted {
            Some(writer) => writer,
            empty => {
                let numbers = (view.generation(), view.hash_seed());
                empty.insert(SortedWriter::create((&self.env, &self.ident), numbers, reserved)?)
            }
        };
        writer.append(record, view.is_compressed(record.table))
    }

    fn add_output(&mut self, output: Output) {
        self.merged.bytes_written += output.state.end;
        self.merged.outputs.push(output);
    }

    /// Copies a tombstone. A range delete is copied with only the given keys.
    fn append_bytes(&mut self, view: &dyn View, bytes: &[u8], keys: &[KeyHash]) -> Result<()> {
        let seed = self.seed;
        let corrupt = |reason| CaskError::corrupt(&self.ident.dir, 0, reason);
        let (record, _) = slotcask_format::record::decode(seed, bytes).map_err(corrupt)?;
        if record.kind != RecordKind::RangeDelete {
            self.append(view, &record, bytes, false)?;
            return Ok(());
        }
        let marks: Vec<KeyMark> = keys.iter().map(|hash| hash.mark()).collect();
        let end = RangeDelete::decode(record.value).map_err(corrupt)?.end;
        let value = RangeDelete { end, removed: Removed::Keys(&marks) }.encode();
        let record = Record { flags: 0, value: &value, ..record };
        let mut bytes = vec![0; record.size()];
        record.encode(seed, &mut bytes);
        self.append(view, &record, &bytes, false)?;
        Ok(())
    }

    /// Reads the hint of a file outside the merge, or rebuilds it.
    fn listed(&self, view: &dyn View, other: &DataFileState) -> Result<HintTables> {
        if let Some(hint) = read_hint(&self.env, &self.ident, other)? {
            return Ok(hint);
        }
        let file = open_data(&self.env, &self.ident, other)?;
        let frames = frames_of(other, &*file);
        let seed = view.hash_seed();
        let (_, hint) =
            rebuild_hint(&self.ident, frames, &mut small_walk_buffer(), seed, |_| true, |_| false)?;
        Ok(hint.tables)
    }
}

impl Drop for Merge {
    /// Deletes the output files that the caller has not taken over.
    fn drop(&mut self) {
        for output in &self.merged.outputs {
            if let Err(left) = remove_data(&self.env, &self.ident, &output.state) {
                tracing::warn!(%left, "could not remove an output of a merge; the next opening removes it");
            }
        }
    }
}

impl fmt::Debug for Merge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Merge").field("merged", &self.merged).finish_non_exhaustive()
    }
}

fn lists_older(listed: &HintTables, tombstone: &Tombstone) -> bool {
    let Ok(at) = listed.binary_search_by_key(&tombstone.table, |(table, _)| *table) else {
        return false;
    };
    let entries = &listed[at].1;
    let key = (tombstone.hash.stripe, tombstone.hash.stored);
    let first = entries.partition_point(|entry| (entry.stripe.get(), entry.stored.get()) < key);
    entries.get(first).is_some_and(|entry| {
        (entry.stripe.get(), entry.stored.get()) == key && entry.sequence.get() < tombstone.sequence
    })
}

impl Merged {
    /// The open output files by generation.
    #[must_use]
    pub fn files(&self) -> BTreeMap<u64, Arc<dyn File>> {
        self.outputs.iter().map(|output| (output.state.generation, output.file.clone())).collect()
    }
}
