//! Builds keydirs from the hints of all data files.
//!
//! The entries of all hints are merged in hash order, so that each stripe is filled once, at its
//! final size. Each shard loads its own hints, independently of the other shards. The log is
//! replayed afterwards.

use crate::CaskIdent;
use crate::cache::Cache;
use crate::data::{frames_of, walk_buffer};
use crate::error::Result;
use crate::hash::{KeyHash, STRIPES};
use crate::hints::{open_data, read_hint, rebuild_hint};
use crate::key_place::KeyPlace;
use crate::keydir::Keydir;
use crate::load_pages::load_pages;
use crate::location::Location;
use crate::sorting::Sorting;
use slotcask_format::hint::{HintEntry, HintTables};
use slotcask_format::manifest::DataFileState;
use slotcask_format::mutants;
use slotcask_format::record::{Record, RecordKind};
use slotcask_io::{AlignedBuf, Env, File, side_by_side};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
}

/// Result of [`load`].
#[derive(Debug, Default)]
pub struct Loaded {
    /// Keydirs by table.
    pub keydirs: BTreeMap<u32, Keydir>,
    /// Open data files with their statistics, by generation.
    pub files: BTreeMap<u64, (Arc<dyn File>, FileFigures)>,
    /// Hints that were rebuilt and are not yet written to disk.
    pub rebuilt: Vec<(DataFileState, HintTables)>,
    /// Number of records in the hints.
    pub records: u64,
    /// Highest sequence in the hints.
    pub sequence_max: u64,
    /// Expiry times of live records, by table.
    pub deadlines: BTreeMap<u32, Vec<(u64, KeyPlace)>>,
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

/// An open data file and its hint.
struct Listed {
    file: Arc<dyn File>,
    hint: HintTables,
    figures: FileFigures,
    /// Whether the hint was rebuilt and must be written to disk.
    is_rebuilt: bool,
}

impl FileFigures {
    /// The statistics according to a file's hint, with all records counted as dead.
    #[must_use]
    pub fn of(generation: u64, hint: &HintTables) -> Self {
        let mut figures = Self::default();
        // A range delete has one entry per key, but counts once.
        let mut ranges = BTreeSet::new();
        for entry in hint.iter().flat_map(|(_, entries)| entries) {
            if entry.kind == RecordKind::RangeDelete as u8 && !ranges.insert(entry.offset_8.get()) {
                continue;
            }
            figures.records += 1;
            let size = place(generation, entry).map_or(0, |at| at.size_max() as u64);
            figures.bytes += size;
            if entry.kind != RecordKind::Put as u8 {
                figures.tombstones += 1;
                figures.tombstone_bytes += size;
            }
        }
        figures
    }
}

/// Loads the given cask tables on `threads` threads. `history(epoch, sequence)` must return false
/// for records that a later epoch has discarded. Files with such records are read in full instead
/// of through their hints. Values in the pages of ordered tables count against `cache`.
///
/// # Errors
/// [`crate::CaskError::Corrupt`] when a data file is missing, or is damaged and has no valid hint. Also returns I/O
/// errors.
pub fn load(
    env: &Env,
    ident: &CaskIdent,
    data: &[DataFileState],
    tables: &BTreeMap<u32, TableToLoad>,
    (hash_seed, cache): (u64, &Cache),
    history: &(dyn Fn(u32, u64) -> bool + Sync),
    threads: usize,
) -> Result<Loaded> {
    let mut loaded = Loaded::default();
    let list = |part: &[DataFileState]| -> Result<Vec<Listed>> {
        let mut buf = walk_buffer();
        part.iter()
            .map(|state| list(env, ident, state, tables, hash_seed, history, &mut buf))
            .collect()
    };
    let mut listed = Vec::with_capacity(data.len());
    for part in side_by_side(parts_of(data, threads), list) {
        listed.append(&mut part?);
    }
    for state in data {
        loaded.records += state.records;
        loaded.sequence_max = loaded.sequence_max.max(state.sequence_max);
    }
    for (table, known) in tables {
        let keydir = Keydir::new(known.ordered.then_some((hash_seed, cache)), known.huge_pages);
        let runs: Vec<Run<'_>> = data
            .iter()
            .zip(&listed)
            .enumerate()
            .filter_map(|(file, (state, listed))| {
                let (_, entries) = listed.hint.iter().find(|(found, _)| found == table)?;
                Some(Run { file, generation: state.generation, rest: entries })
            })
            .collect();
        let entries: usize = runs.iter().map(|run| run.rest.len()).sum();
        let threads = if entries < ENTRIES_MIN { 1 } else { threads };
        let stripes: Vec<u16> = (0..STRIPES as u16).collect();
        let parts = side_by_side(parts_of(&stripes, threads), |stripes| {
            load_stripes(&keydir, runs.clone(), stripes, known.void_until)
        });
        let files: Vec<usize> = runs.iter().map(|run| run.file).collect();
        let mut deadlines = Vec::new();
        for part in parts {
            deadlines.extend(part.deadlines);
            for (file, (records, bytes)) in files.iter().zip(part.live) {
                let figures = &mut listed[*file].figures;
                figures.live_records += records;
                figures.live_bytes += bytes;
            }
        }
        if !deadlines.is_empty() {
            loaded.deadlines.insert(*table, deadlines);
        }
        loaded.keydirs.insert(*table, keydir);
    }
    if tables.values().any(|known| known.ordered) && !mutants::active("order_not_loaded") {
        let is_ordered = |table: &u32| tables.get(table).is_some_and(|known| known.ordered);
        let holds_ordered = |(_, listed): &(&DataFileState, &Listed)| {
            listed.figures.live_records > 0
                && listed.hint.iter().any(|(table, _)| is_ordered(table))
        };
        let files = data.iter().zip(&listed).filter(holds_ordered).rev();
        let files: Vec<_> = files.map(|(state, listed)| frames_of(state, &*listed.file)).collect();
        load_pages(ident, &files, (hash_seed, cache), &loaded.keydirs, threads)?;
    }
    for (state, Listed { file, hint, figures, is_rebuilt }) in data.iter().zip(listed) {
        loaded.files.insert(state.generation, (file, figures));
        if is_rebuilt {
            loaded.rebuilt.push((*state, hint));
        }
    }
    Ok(loaded)
}

/// Minimum number of entries in a table to load it on several threads.
pub(crate) const ENTRIES_MIN: usize = 100_000;

/// Splits `items` into at most `threads` contiguous slices.
pub(crate) fn parts_of<T>(items: &[T], threads: usize) -> Vec<&[T]> {
    items.chunks(items.len().div_ceil(threads.max(1)).max(1)).collect()
}

/// Opens a data file, and reads or rebuilds its hint.
fn list(
    env: &Env,
    ident: &CaskIdent,
    state: &DataFileState,
    tables: &BTreeMap<u32, TableToLoad>,
    hash_seed: u64,
    history: &dyn Fn(u32, u64) -> bool,
    buf: &mut AlignedBuf,
) -> Result<Listed> {
    let file = open_data(env, ident, state)?;
    // A hint omits the records that were void when it was written. If a later epoch has voided
    // more, the hint cannot be used.
    let whole = history(state.epoch_max, state.sequence_max);
    let known = if whole { read_hint(env, ident, state)? } else { None };
    let is_rebuilt = known.is_none() && whole;
    let hint = match known {
        Some(hint) => hint,
        None => {
            let holds = |record: &Record<'_>| {
                tables.contains_key(&record.table) && history(record.epoch, record.sequence)
            };
            rebuild_hint(ident, frames_of(state, &*file), buf, hash_seed, holds)?.1
        }
    };
    let figures = FileFigures::of(state.generation, &hint);
    Ok(Listed { file, hint, figures, is_rebuilt })
}

fn place(generation: u64, entry: &HintEntry) -> Option<Location> {
    Location::with_code(generation, u64::from(entry.offset_8.get()) * 8, entry.size_code)
}

/// The entries of one table in one file.
#[derive(Clone)]
struct Run<'h> {
    /// Index of the file.
    file: usize,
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
) -> StripesLoaded {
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
        keydir.load_stripe(stripe, &sorted);
    }
    loaded
}
