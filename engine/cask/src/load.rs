//! Builds keydirs from the hints of all data files.
//!
//! The entries of all hints are merged in hash order, so that each stripe is filled once, at its final size. The hints
//! are read in rounds, each for a range of stripes, so only a small part of them is in memory at a time. Each shard
//! loads its own hints, independently of the other shards. The log is replayed afterwards.

use crate::CaskIdent;
use crate::cache::Cache;
use crate::data::{frames_of, small_walk_buffer, walk_buffer};
use crate::error::Result;
use crate::hash::{KeyHash, STRIPES};
use crate::hint_builder::Hint;
use crate::hint_excerpt::read_excerpt;
use crate::hint_stream::HintStream;
use crate::hints::{Contents, OpenHint, open_data, rebuild_hint};
use crate::key_place::KeyPlace;
use crate::keydir::Keydir;
use crate::location::Location;
use crate::sorting::Sorting;
use slotcask_format::hint::{HintEntry, HintTables};
use slotcask_format::manifest::DataFileState;
use slotcask_format::mutants;
use slotcask_format::record::{Record, RecordKind};
use slotcask_format::sorted::ROW_SIZE_MAX;
use slotcask_io::{Env, File, FreeMemory, OpenMode, check_memory, side_by_side};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Bytes of hints that a round reads: one for each loaded key, but at least this many.
const ROUND_MIN: usize = 1 << 20;
/// A parallel load reads hints on at least this many threads, because they mostly wait for the disk.
const READERS_MIN: usize = 4;

/// Statistics of a data file. All sizes are rounded up as in [`Location::size_max`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileFigures {
    /// Total size of all records.
    pub bytes: u64,
    /// Total size of the live records.
    pub live_bytes: u64,
    /// Number of records.
    pub records: u64,
    /// Number of live records, to which a keydir points.
    pub live_records: u64,
    /// Number of deletes and expiries.
    pub tombstones: u64,
    /// Total size of the deletes and expiries.
    pub tombstone_bytes: u64,
    /// Total size of the puts that a sorted file could hold.
    pub sortable_bytes: u64,
}

/// Result of [`load`].
#[derive(Debug, Default)]
pub struct Loaded {
    /// Keydirs by table. The pages of ordered tables are still empty; see [`crate::load_pages`].
    pub keydirs: BTreeMap<u32, Keydir>,
    /// Open data files with their statistics, by generation.
    pub files: BTreeMap<u64, (Arc<dyn File>, FileFigures)>,
    /// Summaries of their hints, by generation.
    pub contents: BTreeMap<u64, Contents>,
    /// Generations of the files with records of ordered tables.
    pub ordered: BTreeSet<u64>,
    /// Hints that were rebuilt and are not yet written to disk.
    pub rebuilt: Vec<(DataFileState, Hint)>,
}

/// Receives the live records with an expiry time.
pub trait Expiring {
    /// Adds a record.
    fn add(&mut self, table: u32, deadline_ms: u64, at: KeyPlace);
    /// Forgets all records, because a hint was damaged and loading begins again.
    fn clear(&mut self);
}

/// `None` ignores the records.
impl<T: Expiring> Expiring for Option<T> {
    fn add(&mut self, table: u32, deadline_ms: u64, at: KeyPlace) {
        self.iter_mut().for_each(|list| list.add(table, deadline_ms, at));
    }

    fn clear(&mut self) {
        self.iter_mut().for_each(T::clear);
    }
}

/// Properties of a table that [`load`] needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableToLoad {
    /// Records up to this sequence are void because of a clear.
    pub void_until: u64,
    /// The table keeps its keys sorted.
    pub ordered: bool,
    /// Request huge pages for the keydir.
    pub huge_pages: bool,
}

/// A data file whose hint is being read.
struct Listed<'a> {
    generation: u64,
    hint: HintStream<'a>,
    figures: FileFigures,
    /// Offsets of the range deletes that `figures` has counted.
    ranges: BTreeSet<u32>,
}

impl FileFigures {
    /// The statistics according to a file's hint, with all records counted as dead.
    #[must_use]
    pub fn of(generation: u64, hint: &HintTables) -> Self {
        let (mut figures, mut ranges) = (Self::default(), BTreeSet::new());
        hint.iter().for_each(|(_, entries)| figures.count(generation, entries, &mut ranges));
        figures
    }

    /// Total size of the puts among the entries of an ordered table that a sorted file could hold.
    #[must_use]
    pub fn sortable(entries: &[HintEntry]) -> u64 {
        let puts = entries.iter().filter(|entry| entry.kind == RecordKind::Put as u8);
        let sizes = puts.filter_map(|entry| place(1, entry)).map(Location::size_max);
        sizes.filter(|size| *size <= ROW_SIZE_MAX).sum::<usize>() as u64
    }

    /// Counts entries of a hint. A range delete has one entry per key, but counts once: `ranges` collects the offsets.
    fn count(&mut self, generation: u64, entries: &[HintEntry], ranges: &mut BTreeSet<u32>) {
        for entry in entries {
            if entry.kind == RecordKind::RangeDelete as u8 && !ranges.insert(entry.offset_8.get()) {
                continue;
            }
            self.records += 1;
            let size = place(generation, entry).map_or(0, |at| at.size_max() as u64);
            self.bytes += size;
            if entry.kind != RecordKind::Put as u8 {
                self.tombstones += 1;
                self.tombstone_bytes += size;
            }
        }
    }
}

/// Loads the given cask tables on `threads` threads. `history(epoch, sequence)` must return false
/// for records that a later epoch has discarded. Files with such records are read in full instead
/// of through their hints. Values in the pages of ordered tables count against `cache`. If the opening
/// `is_partial`, the statistics may lack the other tables.
///
/// # Errors
/// [`crate::CaskError::Corrupt`] when a data file is missing, or is damaged and has no valid hint, and
/// [`crate::CaskError::Memory`] if a limit leaves too little memory. Also returns I/O errors.
pub fn load(
    (env, ident): (&Env, &CaskIdent),
    data: &[DataFileState],
    (tables, is_partial): (&BTreeMap<u32, TableToLoad>, bool),
    (hash_seed, cache): (u64, &Cache),
    history: &(dyn Fn(u32, u64) -> bool + Sync),
    threads: usize,
    expiring: &mut impl Expiring,
) -> Result<Loaded> {
    let files = data.iter().map(|state| open_data(env, ident, state));
    let files: Vec<Arc<dyn File>> = files.collect::<Result<_>>()?;
    // A hint omits the records that were void when it was written. If a later epoch has voided
    // more, the hint cannot be used.
    let is_whole = |file: usize| history(data[file].epoch_max, data[file].sequence_max);
    let holds = |record: &Record<'_>| {
        tables.contains_key(&record.table) && history(record.epoch, record.sequence)
    };
    let is_ordered = |table| tables.get(&table).is_some_and(|table| table.ordered);
    let rebuild = |part: &[usize]| -> Result<Vec<(usize, Hint)>> {
        let mut buf = if FreeMemory::now().is_some() { small_walk_buffer() } else { walk_buffer() };
        let hint = |file: &usize| {
            let frames = frames_of(&data[*file], &*files[*file]);
            Ok((*file, rebuild_hint(ident, frames, &mut buf, hash_seed, holds, is_ordered)?.1))
        };
        part.iter().map(hint).collect()
    };
    let mut excerpts = BTreeMap::new();
    for file in (0..data.len()).filter(|file| is_partial && is_whole(*file)) {
        let Some(hint) = OpenHint::of(env, ident, &data[file], OpenMode::Read)? else { continue };
        let is_wanted = |table| tables.contains_key(&table);
        let excerpt = read_excerpt(ident, (&hint, &*files[file]), hash_seed, is_wanted);
        excerpts.extend(excerpt.map(|excerpt| (file, excerpt)));
    }
    let mut rebuilt: BTreeMap<usize, Hint> = BTreeMap::new();
    let mut unusable: Vec<usize> = (0..data.len()).filter(|file| !is_whole(*file)).collect();
    let mut loaded = loop {
        for part in side_by_side(parts_of(&unusable, threads), rebuild) {
            rebuilt.extend(part?);
        }
        unusable.clear();
        let mut listed = Vec::with_capacity(data.len());
        for (file, state) in data.iter().enumerate() {
            let hint = match rebuilt.get(&file).map(|hint| &hint.tables).or(excerpts.get(&file)) {
                Some(hint) => Some(HintStream::of(hint)),
                None => HintStream::open(env, ident, state)?,
            };
            let (generation, (figures, ranges)) = (state.generation, Default::default());
            match hint {
                Some(hint) => listed.push(Listed { generation, hint, figures, ranges }),
                None => unusable.push(file),
            }
        }
        if !unusable.is_empty() {
            continue;
        }
        let mut loaded = load_tables(&mut listed, tables, (hash_seed, cache), threads, expiring)?;
        for (file, Listed { generation, hint, figures, .. }) in listed.into_iter().enumerate() {
            loaded.files.insert(generation, (files[file].clone(), figures));
            if !hint.finish()? {
                unusable.push(file);
            }
        }
        if unusable.is_empty() {
            break loaded;
        }
        expiring.clear();
    };
    let to_write = rebuilt.into_iter().filter(|(file, _)| is_whole(*file));
    loaded.rebuilt = to_write.map(|(file, hint)| (data[file], hint)).collect();
    Ok(loaded)
}

/// Reads all hints to their ends, and builds the keydirs of `tables`.
fn load_tables(
    listed: &mut [Listed<'_>],
    tables: &BTreeMap<u32, TableToLoad>,
    (hash_seed, cache): (u64, &Cache),
    threads: usize,
    expiring: &mut impl Expiring,
) -> Result<Loaded> {
    let contents = listed.iter().map(|file| (file.generation, file.hint.contents())).collect();
    let mut loaded = Loaded { contents, ..Loaded::default() };
    // The entries of dropped tables are read too, for the checksums and the statistics.
    let listed_tables = listed.iter().flat_map(|file| file.hint.tables());
    let all: BTreeSet<u32> = listed_tables.chain(tables.keys().copied()).collect();
    let (file_count, mut keys_before) = (listed.len().max(1), 0);
    for table in all {
        let mut files: Vec<&mut Listed<'_>> =
            listed.iter_mut().filter(|file| file.hint.left_of(table).is_some()).collect();
        let entries: usize = files.iter().filter_map(|file| file.hint.left_of(table)).sum();
        let threads = if entries < ENTRIES_MIN { 1 } else { threads };
        let known = tables.get(&table).map(|known| {
            (Keydir::new(known.ordered.then_some((hash_seed, cache)), known.huge_pages), known)
        });
        let keys = || known.as_ref().map_or(0, |(keydir, _)| keydir.len() as usize);
        let (stripe_size, mut first) = ((entries * HintEntry::SIZE).div_ceil(STRIPES).max(1), 0);
        while first < STRIPES {
            // Each stripe is a random sample of the table, so the first ones predict its size.
            let size = (keys_before + keys() * STRIPES / first.max(1)).max(ROUND_MIN);
            let end = (first + (size / stripe_size).max(1)).min(STRIPES);
            check_memory("the keys of a cask table", 3 * size.max(stripe_size) as u64)?;
            let stripes = first as u16..end as u16;
            read_round(&mut files, table, &stripes, size / file_count, threads)?;
            if let Some((keydir, known)) = &known {
                for file in files.iter_mut().filter(|_| known.ordered) {
                    file.figures.sortable_bytes += FileFigures::sortable(file.hint.entries());
                }
                let add = |(deadline_ms, at)| expiring.add(table, deadline_ms, at);
                load_round(&mut files, (keydir, known.void_until), stripes, threads, add)?;
            }
            first = end;
        }
        keys_before += keys();
        if let Some((keydir, known)) = known {
            loaded
                .ordered
                .extend(files.iter().filter(|_| known.ordered).map(|file| file.generation));
            loaded.keydirs.insert(table, keydir);
        }
    }
    Ok(loaded)
}

/// Reads the entries of `stripes` from each hint, and counts them.
fn read_round(
    files: &mut [&mut Listed<'_>],
    table: u32,
    stripes: &Range<u16>,
    window: usize,
    threads: usize,
) -> Result<()> {
    let readers = if threads > 1 { threads.max(READERS_MIN) } else { 1 };
    let each = files.len().div_ceil(readers).max(1);
    let read = |part: &mut [&mut Listed<'_>]| {
        for file in part.iter_mut().filter(|file| file.hint.left_of(table).is_some()) {
            file.hint.advance(stripes, window)?;
            file.figures.count(file.generation, file.hint.entries(), &mut file.ranges);
        }
        Ok(())
    };
    side_by_side(files.chunks_mut(each).collect(), read).into_iter().collect()
}

/// Fills `stripes` of a keydir from the entries that were just read. `expires` receives the live records with an expiry
/// time.
fn load_round(
    files: &mut [&mut Listed<'_>],
    (keydir, void_until): (&Keydir, u64),
    stripes: Range<u16>,
    threads: usize,
    mut expires: impl FnMut((u64, KeyPlace)),
) -> Result<()> {
    let runs =
        files.iter().map(|file| Run { generation: file.generation, rest: file.hint.entries() });
    let (runs, stripes): (Vec<Run<'_>>, Vec<u16>) = (runs.collect(), stripes.collect());
    let parts = side_by_side(parts_of(&stripes, threads), |stripes| {
        load_stripes(keydir, runs.clone(), stripes, void_until)
    });
    for part in parts {
        let part = part?;
        part.deadlines.into_iter().for_each(&mut expires);
        for (file, (records, bytes)) in files.iter_mut().zip(part.live) {
            file.figures.live_records += records;
            file.figures.live_bytes += bytes;
        }
    }
    Ok(())
}

/// Minimum number of entries in a table to load it on several threads.
pub(crate) const ENTRIES_MIN: usize = 100_000;

/// Splits `items` into at most `threads` contiguous slices.
pub(crate) fn parts_of<T>(items: &[T], threads: usize) -> Vec<&[T]> {
    items.chunks(items.len().div_ceil(threads.max(1)).max(1)).collect()
}

pub(crate) fn place(generation: u64, entry: &HintEntry) -> Option<Location> {
    Location::with_code(generation, u64::from(entry.offset_8.get()) * 8, entry.size_code)
}

/// The entries of one table in one file.
#[derive(Clone)]
struct Run<'h> {
    generation: u64,
    /// Entries that were not processed yet.
    rest: &'h [HintEntry],
}

/// An entry in the current stripe.
#[derive(Clone, Copy)]
struct Candidate<'h> {
    stored: u64,
    /// The complement of the sequence, so that the newest entry sorts first.
    age: u64,
    run: usize,
    entry: &'h HintEntry,
}

/// The result of loading a range of stripes.
struct StripesLoaded {
    /// Count and total size of the live records, for each run.
    live: Vec<(u64, u64)>,
    deadlines: Vec<(u64, KeyPlace)>,
}

fn load_stripes(
    keydir: &Keydir,
    mut runs: Vec<Run<'_>>,
    stripes: &[u16],
    void_until: u64,
) -> Result<StripesLoaded> {
    let mut loaded = StripesLoaded { live: vec![(0, 0); runs.len()], deadlines: Vec::new() };
    let first = stripes.first().copied().unwrap_or(0);
    for run in &mut runs {
        run.rest = &run.rest[run.rest.partition_point(|entry| entry.stripe.get() < first)..];
    }
    let mut gathered: Vec<Candidate<'_>> = Vec::new();
    let mut sorting = Sorting::default();
    let mut sorted: Vec<(u64, Location)> = Vec::new();
    for &stripe in stripes {
        gathered.clear();
        for (run, listed) in runs.iter_mut().enumerate() {
            let here = listed.rest.iter().take_while(|entry| entry.stripe.get() <= stripe);
            let mut count = 0;
            gathered.extend(here.inspect(|_| count += 1).map(|entry| {
                let (stored, sequence) = (entry.stored.get(), entry.sequence.get());
                let oldest_first = mutants::active("load_lowest_sequence");
                let age = if oldest_first { sequence } else { !sequence };
                Candidate { stored, age, run, entry }
            }));
            listed.rest = &listed.rest[count..];
        }
        if void_until > 0 {
            gathered.retain(|candidate| candidate.entry.sequence.get() > void_until);
        }
        let rank = |candidate: &Candidate<'_>| (candidate.stored, candidate.age);
        sorting.sort(&mut gathered, |candidate| candidate.stored, rank);
        sorted.clear();
        let mut last = None;
        for candidate in &gathered {
            if last.replace(candidate.stored) == Some(candidate.stored) {
                continue;
            }
            let (entry, run) = (candidate.entry, &runs[candidate.run]);
            if entry.kind != RecordKind::Put as u8 {
                continue;
            }
            let Some(at) = place(run.generation, entry) else { continue };
            sorted.push((candidate.stored, at));
            if entry.deadline_ms.get() != HintEntry::NO_DEADLINE {
                let hash = KeyHash { stripe, stored: candidate.stored };
                loaded.deadlines.push((entry.deadline_ms.get(), KeyPlace::new(hash, at)));
            }
            let (records, bytes) = &mut loaded.live[candidate.run];
            *records += 1;
            *bytes += at.size_max() as u64;
        }
        keydir.load_stripe(stripe, &sorted)?;
    }
    Ok(loaded)
}
