//! Read-ahead for scans of cask tables.
//!
//! The records of neighbouring keys lie in a few runs of sorted files, or are scattered over former segments.
//! With one read per key, a scan would wait for the disk
//! each time. A scan that needs the disk twice in a row reads a batch instead:
//!
//!  1. take the locations of the next 16 keys from the keydir, except those with a value in memory;
//!  2. sort the locations by file and offset, and read near records together, with the gaps between them. Several
//!     threads share the reads of a large batch. Records that are not on disk yet are copied from the log's memory;
//!  3. use each record when the scan arrives at its key, if the keydir still points to the record. Its checksum, table,
//!     key and sequence are then verified, as in a get. The rows of sorted files are verified with their blocks.
//!
//! If the scan used most of a batch, the next batch has twice as many keys, up to 65,536 keys and 16 MiB of records.
//! Each scan holds at most one batch. A record that could not be read, or is invalid, is left to a get, which reports
//! the error.
//!
//! A scan at a snapshot reads the records that the snapshot sees, including records that have been replaced since.

use crate::cask::{CaskRoute, CaskTable, NEAR_MAX, is_near};
use crate::snapshot::Snapshot;
use slotcask_cask::{BlockReader, CacheKey, CachedRecord, KeyHash, Location, RecordImage};
use slotcask_format::record::{self, RecordKind};
use slotcask_format::{BLOCK_SIZE, mutants};
use slotcask_io::{AlignedBuf, File, side_by_side};
use slotcask_shard::scan::{Cursor, Hit};
use slotcask_shard::{RecordReader, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of keys in the first batch, and maximum number in any batch.
const KEYS_FIRST: usize = 16;
const KEYS_MAX: usize = 65_536;
/// Maximum total size of the records in a batch, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// Larger records are read one by one.
const RECORD_MAX: usize = 256 << 10;
/// Bytes of the longest read.
const RUN_MAX: usize = NEAR_MAX + RECORD_MAX + 2 * BLOCK_SIZE;
/// Maximum number of threads that read a batch, and minimum number of reads per thread.
const THREADS_MAX: usize = 8;
const READS_MIN: usize = 8;
/// Number of misses after which a batch is replaced, even if the scan has not reached the batch's end. A miss is a
/// value that must be read by itself.
const MISSED_MAX: usize = 16;
/// Number of records among which a scan looks for its key. It passes those of keys that were removed or cached since.
const PASSED_MAX: usize = 256;
/// Keydir entries and records are prefetched this many keys ahead.
const PREFETCHED: usize = 6;

/// The read-ahead of one scan.
#[derive(Debug, Default)]
pub struct Ahead {
    /// One plus the scan index of the last key whose value was not in memory. Detects two misses in a row.
    missed: usize,
    batch: Option<Box<Batch>>,
}

/// Records that were read together.
#[derive(Debug, Default)]
struct Batch {
    /// Number of keys that the batch was meant to cover.
    keys: usize,
    /// The last covered key; `None` if the scan ends within the batch.
    last: Option<Vec<u8>>,
    /// The records in the order of the scan, and the index of the first one that the scan has not passed.
    rows: Vec<Row>,
    next: usize,
    /// For each shard, the table's count of changes before the records were looked up.
    changes: Vec<u64>,
    /// Number of records that the scan has used.
    used: usize,
    /// Whether caching the batch's values may evict other values from the table's pages.
    evicts: bool,
    /// Number of values that the scan found neither in this batch nor in the cache.
    missed: usize,
    bytes: Vec<u8>,
}

/// Location of a record on disk, and its offset in the batch's buffer.
#[derive(Debug, Clone, Copy)]
struct Row {
    shard: u8,
    hash: KeyHash,
    at: Location,
    start: usize,
    /// The record was replaced after the scan's snapshot was taken. The snapshot holds the record's file open.
    is_past: bool,
}

/// Files that a snapshot holds, by shard and generation.
type HeldFiles = BTreeMap<(usize, u64), Arc<dyn File>>;

/// A record to be read.
#[derive(Debug, Clone, Copy)]
struct Wanted {
    shard: usize,
    at: Location,
    /// Index among the rows of the batch.
    row: usize,
}

/// Records that are fetched by one read, and their part of the batch's buffer.
struct Run<'a> {
    wanted: &'a [Wanted],
    room: &'a mut [u8],
}

impl Ahead {
    /// Copies the value of the scan's current key. Returns false if there is no value.
    pub(super) fn copy_value(
        &mut self,
        table: &CaskTable,
        scan: &Cursor,
        value: &mut Vec<u8>,
    ) -> Result<bool> {
        if let Some(batch) = &mut self.batch
            && let Some(is_live) = batch.copy_next(table, scan.hit(), value)
        {
            return Ok(is_live);
        }
        let (route, key) = (table.route_of(scan.hit()), scan.key());
        let Some(at) = table.keydir(route.shard).get(route.hash) else { return Ok(false) };
        if let Some(is_visible) = table.copy_cached(route, key, at, value)? {
            return Ok(is_visible);
        }
        match self.record(table, scan, route, at) {
            Some(record) => table.copy_visible(route, key, at, record.image(), value),
            None if self.batch.is_some() && mutants::active("ahead_skips_unflushed") => Ok(false),
            None => table.copy_to(route, key, value),
        }
    }

    /// Returns the record of the scan's current key, which the keydir locates at `at`. Reads the next batch if one is
    /// due. Returns `None` if the caller must read the record itself.
    pub(super) fn record(
        &mut self,
        table: &CaskTable,
        scan: &Cursor,
        route: CaskRoute,
        at: Location,
    ) -> Option<CachedRecord> {
        if let Some(batch) = &mut self.batch
            && let Some(found) = batch.take(table, route, at)
        {
            return Some(found);
        }
        let keys = self.keys_due(scan)?;
        self.read_batch(table, scan, keys, None).take(table, route, at)
    }

    /// Replaces the batch, and reuses its memory.
    fn read_batch(
        &mut self,
        table: &CaskTable,
        scan: &Cursor,
        keys: usize,
        snapshot: Option<&Snapshot>,
    ) -> &mut Batch {
        let batch = self.batch.get_or_insert_default();
        let Batch { mut rows, mut bytes, .. } = std::mem::take(&mut **batch);
        rows.clear();
        bytes.clear();
        **batch = Batch { keys, evicts: scan.is_short(), rows, bytes, ..Batch::default() };
        batch.read(table, scan, snapshot);
        batch
    }

    /// As [`Ahead::record`], for the record that a snapshot sees. That record never changes, so it is not compared with
    /// the keydir. If the key was added after the snapshot, the returned record is newer than the snapshot.
    pub(super) fn record_at(
        &mut self,
        table: &CaskTable,
        snapshot: &Snapshot,
        scan: &Cursor,
        route: CaskRoute,
    ) -> Option<CachedRecord> {
        if let Some(batch) = &mut self.batch
            && let Some(found) = batch.take_any(table, route)
        {
            return Some(found);
        }
        let keys = self.keys_due(scan)?;
        self.read_batch(table, scan, keys, Some(snapshot)).take_any(table, route)
    }

    /// Counts a miss. If a new batch is due, returns its number of keys.
    fn keys_due(&mut self, scan: &Cursor) -> Option<usize> {
        let number = scan.number();
        let is_second = number > 0 && self.missed == number;
        self.missed = number + 1;
        if let Some(batch) = &mut self.batch {
            batch.missed += 1;
            let is_over = batch.last.as_ref().is_some_and(|last| scan.is_behind(last));
            if !is_over && batch.missed <= MISSED_MAX {
                return None;
            }
            if batch.used > 0 && batch.used * 2 >= batch.rows.len() {
                return Some((batch.keys * 2).min(KEYS_MAX));
            }
        }
        is_second.then_some(KEYS_FIRST)
    }
}

impl Batch {
    /// Reads the records of the next keys of a scan, except cached ones.
    fn read(&mut self, table: &CaskTable, scan: &Cursor, snapshot: Option<&Snapshot>) {
        let keydirs = table.shared.keydirs.iter();
        self.changes = keydirs
            .map(|it| Some(it.as_ref()?.ordered()?.changes()))
            .map(Option::unwrap_or_default)
            .collect();
        let mut held = HeldFiles::new();
        let mut wanted = self.find(table, scan, snapshot, &mut held);
        wanted.sort_unstable_by_key(|wanted| (wanted.shard, wanted.at));
        let (first, mut end) = (self.bytes.len(), self.bytes.len());
        for wanted in &wanted {
            self.rows[wanted.row].start = end;
            end += wanted.at.size_max();
        }
        self.bytes.reserve_exact(end - first);
        self.bytes.resize(end, 0);
        read_all(table, runs_of(&wanted, &mut self.bytes[first..]), &held);
    }

    /// Lists the records to read from disk, and copies unflushed records from memory.
    fn find(
        &mut self,
        table: &CaskTable,
        scan: &Cursor,
        snapshot: Option<&Snapshot>,
        held: &mut HeldFiles,
    ) -> Vec<Wanted> {
        let (store, id) = (&table.store, table.shared.id);
        let (mut wanted, mut size) = (Vec::new(), 0);
        let mut upcoming = scan.upcoming();
        for _ in 0..self.keys {
            if !upcoming.advance() {
                return wanted;
            }
            if let Some(soon) = upcoming.ahead(PREFETCHED) {
                table.keydir(soon.shard).prefetch(table.route_of(soon).hash);
            }
            let hit = upcoming.hit();
            let sees =
                |sequence| snapshot.is_none_or(|snapshot| snapshot.sees(hit.shard, sequence));
            if upcoming.copied().row.sequence.is_some_and(sees) {
                continue;
            }
            let CaskRoute { shard, hash } = table.route_of(hit);
            let reader = &store.shelves[shard];
            let past = snapshot.and_then(|snapshot| snapshot.saved_record(shard, id, hash).ok()?);
            let is_past = past.is_some();
            let at = match past {
                Some((at, file)) => {
                    held.entry((shard, at.generation())).or_insert(file);
                    at
                }
                None => {
                    let Some(at) = table.keydir(shard).get(hash) else { continue };
                    if snapshot.is_some_and(|snapshot| snapshot.is_before(shard, at)) {
                        continue;
                    }
                    at
                }
            };
            if reader.cache.has(CacheKey::new(id, hash), at)
                || is_past && reader.cache.has(CacheKey::of_location(at), at)
            {
                continue;
            }
            size += at.size_max();
            if at.size_max() <= RECORD_MAX {
                let start = self.bytes.len();
                let copy = |bytes: &[u8]| {
                    self.bytes.extend_from_slice(&bytes[..at.size_max().min(bytes.len())]);
                };
                let in_log = || reader.files.images().read(at.generation(), at.offset(), copy);
                let copied = (!at.is_in_block()).then(in_log).flatten();
                if !mutants::active("ahead_skips_unflushed") && copied.is_some() {
                    self.bytes.resize(start + at.size_max(), 0);
                } else {
                    wanted.push(Wanted { shard, at, row: self.rows.len() });
                }
                self.rows.push(Row { shard: shard as u8, hash, at, start, is_past });
            }
            if size >= BYTES_MAX {
                break;
            }
        }
        self.last = Some(upcoming.key().to_vec());
        wanted
    }

    /// Moves past the row of a key, and returns it.
    #[inline]
    fn pass(&mut self, table: &CaskTable, route: CaskRoute) -> Option<Row> {
        let mut upcoming = self.rows[self.next..].iter().take(PASSED_MAX);
        self.next += upcoming.position(|row| row.hash == route.hash)? + 1;
        if let Some(soon) = self.prefetch() {
            table.keydir(soon.shard.into()).prefetch(soon.hash);
        }
        Some(self.rows[self.next - 1])
    }

    /// Prefetches the record of a later key, and returns its row.
    #[inline]
    fn prefetch(&self) -> Option<&Row> {
        let soon = self.rows.get(self.next + PREFETCHED)?;
        let record = &self.bytes[soon.start..][..soon.at.size_max()];
        record.chunks(64).take(4).for_each(|line| slotcask_io::prefetch(&line[0]));
        Some(soon)
    }

    /// Copies the value of the batch's next row without a look at the keydir. That row must be an uncompressed row of a
    /// sorted file with the key of `hit`, for which the cache has no room, in a table that has not changed since the
    /// batch began. Returns whether the value is live.
    #[inline]
    fn copy_next(&mut self, table: &CaskTable, hit: Hit<'_>, value: &mut Vec<u8>) -> Option<bool> {
        let row = self.rows.get(self.next).filter(|row| row.at.is_in_block() && !self.evicts)?;
        let record = RecordImage::of_log(&self.bytes[row.start..][..row.at.size_max()])?;
        let keydir = table.keydir(hit.shard);
        let is_unchanged = keydir.ordered()?.changes() == self.changes[hit.shard]
            || mutants::active("ahead_trusts_old_place");
        let is_passing = is_unchanged
            && (record.table(), record.key()) == (table.shared.id, hit.key)
            && keydir.is_for_pages(hit.key, record.value())
            && !table.store.shelves[hit.shard].cache.has_room_for(row.at.size_max());
        if !is_passing {
            return None;
        }
        value.clear();
        value.extend_from_slice(record.value());
        let is_live = table.is_live(record.deadline_ms());
        (self.used, self.next) = (self.used + 1, self.next + 1);
        self.prefetch();
        Some(is_live)
    }

    /// Passes and returns the record of a key, if the keydir still points to it.
    fn take(&mut self, table: &CaskTable, route: CaskRoute, at: Location) -> Option<CachedRecord> {
        let row = self.pass(table, route)?;
        if row.at != at && !mutants::active("ahead_trusts_old_place") {
            return None;
        }
        let record = self.decode(table, route, row)?;
        table.keep(route, row.at, &record, self.evicts);
        Some(record)
    }

    /// Passes and returns the record of a key, even if it has been replaced.
    fn take_any(&mut self, table: &CaskTable, route: CaskRoute) -> Option<CachedRecord> {
        let row = self.pass(table, route)?;
        let record = self.decode(table, route, row)?;
        if table.keydir(route.shard).get(route.hash) == Some(row.at) {
            table.keep(route, row.at, &record, self.evicts);
        } else if self.evicts {
            table.store.shelves[route.shard].keep_at(row.at, &record);
        }
        Some(record)
    }

    /// Decodes a buffered record. Returns `None` if it is invalid or belongs to another key.
    fn decode(&mut self, table: &CaskTable, route: CaskRoute, row: Row) -> Option<CachedRecord> {
        let reader = &table.store.shelves[route.shard];
        let bytes = &self.bytes[row.start..row.start + row.at.size_max()];
        // A row of a sorted file was verified with its block.
        let (found, _) = match row.at.is_in_block() {
            true => record::take_apart(bytes).ok()?,
            false => record::decode(reader.seed, bytes).ok()?,
        };
        let is_it = found.kind == RecordKind::Put
            && found.table == table.shared.id
            && KeyHash::of(table.store.hash_seed, found.key) == route.hash
            && (row.is_past || reader.files.can_hold(row.at.generation(), found.sequence));
        let record = is_it.then(|| CachedRecord::of(&found, bytes).ok()).flatten()?;
        self.used += 1;
        Some(record)
    }
}

/// Groups records, sorted by location, into runs that one read can fetch.
fn runs_of<'a>(mut wanted: &'a [Wanted], mut room: &'a mut [u8]) -> Vec<Run<'a>> {
    let mut runs = Vec::new();
    while let Some(first) = wanted.first() {
        let begin = first.at.span().start;
        let (mut end, mut size, mut count) = (begin, 0, 0);
        for next in wanted {
            let is_same =
                (next.shard, next.at.generation()) == (first.shard, first.at.generation());
            if !is_same || !is_near(begin, end, next.at.span().start) {
                break;
            }
            end = next.at.span().end;
            size += next.at.size_max();
            count += 1;
        }
        let (here, behind) = std::mem::take(&mut room).split_at_mut(size);
        let (these, others) = wanted.split_at(count);
        runs.push(Run { wanted: these, room: here });
        (wanted, room) = (others, behind);
    }
    runs
}

/// Does all reads, several at once if there are many.
fn read_all(table: &CaskTable, mut runs: Vec<Run<'_>>, held: &HeldFiles) {
    let threads = (runs.len() / READS_MIN).clamp(1, THREADS_MAX);
    let each = runs.len().div_ceil(threads).max(1);
    let parts = runs.chunks_mut(each).collect();
    side_by_side(parts, |runs: &mut [Run<'_>]| {
        let (mut buf, mut blocks) = (AlignedBuf::with_capacity(RUN_MAX), None);
        for run in runs {
            // Ignore errors: the scan falls back to a get, which reports them.
            let _ = run.read(&table.store.shelves, held, (&mut buf, &mut blocks));
        }
    });
}

impl Run<'_> {
    /// Reads the records into their part of the buffer. Returns `None` if the read fails.
    fn read(
        &mut self,
        readers: &[Arc<RecordReader>],
        held: &HeldFiles,
        (buf, blocks): (&mut AlignedBuf, &mut Option<BlockReader>),
    ) -> Option<()> {
        let (first, last) = (self.wanted.first()?, self.wanted.last()?);
        let generation = first.at.generation();
        let file = match held.get(&(first.shard, generation)) {
            Some(file) => Arc::clone(file),
            None => readers[first.shard].files.get(generation)?,
        };
        if first.at.is_in_block() {
            let (source, end) = ((&*file, readers[first.shard].seed), last.at.span().end);
            let (blocks, mut room) = (blocks.get_or_insert_default(), &mut *self.room);
            for Wanted { at, .. } in self.wanted {
                let (here, behind) = std::mem::take(&mut room).split_at_mut(at.size_max());
                RecordImage::write_stored(&blocks.row(source, *at, || end).ok()?, here);
                room = behind;
            }
            return Some(());
        }
        let block = BLOCK_SIZE as u64;
        let start = first.at.offset() / block * block;
        // Locations store rounded-up sizes, so the end may lie beyond the end of the file.
        let end = (last.at.offset() + last.at.size_max() as u64).next_multiple_of(block);
        let end = end.min(file.size().ok()? / block * block);
        buf.set_len(usize::try_from(end.checked_sub(start)?).ok()?);
        file.read_at(start, buf).ok()?;
        let mut room = &mut *self.room;
        for Wanted { at, .. } in self.wanted {
            let (here, behind) = std::mem::take(&mut room).split_at_mut(at.size_max());
            let there = buf.get((at.offset() - start) as usize..)?;
            let len = there.len().min(here.len());
            here[..len].copy_from_slice(&there[..len]);
            room = behind;
        }
        Some(())
    }
}
