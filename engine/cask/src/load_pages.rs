//! Fills the pages of ordered tables when a store is opened.
//!
//! The entries of hints have no keys, so every file with live records of an ordered table is visited, newest first. The
//! log has been replayed by then, so rows that it removes are never loaded. A file of short records is read in full. Its
//! values are cached while the cache has room, so that the first scan of a small table needs no disk reads. Of a file of
//! long records, only the key list is read: a sorted file has it at its end, and any other behind its hint. Without such a
//! list, only the [keys](crate::record_heads) are read from a file of very long or mostly dead records.

use crate::CaskIdent;
use crate::cache::Cache;
use crate::compression::row_of;
use crate::data::{Frames, frames_of, walk_prepared};
use crate::error::{CaskError, Result};
use crate::hash::KeyHash;
use crate::hint_builder::LONG_FROM;
use crate::hints::{hint_of, read_keys};
use crate::keydir::Keydir;
use crate::load::{ENTRIES_MIN, parts_of};
use crate::location::Location;
use crate::ordered::Ordered;
use crate::record_heads::{is_sparse, read_heads};
use crate::sorted::KeyList;
use slotcask_format::hint_keys::{ListedKey, decode_keys};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::{Record, RecordKind, deadline_of};
use slotcask_io::{AlignedBuf, Env, File, FreeMemory, check_memory, side_by_side};
use slotcask_ordered::{BATCH_PART, Batch, Budget, Row, Run};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Bytes of a short row in a batch.
const ROW_SIZE: usize = 40;
/// Minimum and maximum bytes of the rows that one thread sorts at once.
const BATCH_MIN: usize = 512 << 10;
const BATCH_MAX: usize = 1 << 30;
/// Minimum and maximum size of the read buffer of one thread.
const WINDOW_MIN: usize = 1 << 20;
const WINDOW_MAX: usize = 16 << 20;
const WHAT: &str = "the sorted keys of a table";

/// An open data file, and its number of live records.
pub type LiveFile<'a> = (&'a DataFileState, &'a dyn File, u64);

/// Reads `files`, which are sorted newest first, and adds their live rows to the pages of the ordered tables among
/// `keydirs`. Also removes the stale rows that replaying the log has left in those pages.
///
/// # Errors
/// Fails if a file is damaged or cannot be read, or if a limit leaves too little memory.
pub fn load_pages(
    (env, ident): (&Env, &CaskIdent),
    files: &[LiveFile<'_>],
    (hash_seed, cache): (u64, &Cache),
    keydirs: &BTreeMap<u32, Arc<Keydir>>,
    threads: usize,
) -> Result<()> {
    let ordered = |table: &u32| keydirs.get(table)?.ordered();
    let mut keys = 0;
    for rows in keydirs.keys().filter_map(ordered) {
        rows.tidy_replayed();
        keys += rows.keydir.len() as usize;
    }
    if files.is_empty() {
        return Ok(());
    }
    // A sorted file without dead records needs no look at the keydir.
    let prepare = |record: &Record<'_>, is_all_live: bool| {
        let rows = ordered(&record.table).filter(|_| record.kind == RecordKind::Put)?;
        let hash = (!is_all_live).then(|| KeyHash::of(hash_seed, record.key));
        hash.into_iter().for_each(|hash| rows.keydir.prefetch(hash));
        Some((rows, hash))
    };
    let room = AtomicUsize::new(cache.room_left_for_pages());
    let takes_room = |row: &Row<'_>| {
        // One more byte, because the cost is rounded down.
        room.try_update(Relaxed, Relaxed, |room| room.checked_sub(Budget::cost(row) + 1)).is_ok()
    };
    let states: BTreeMap<u64, (&DataFileState, u64)> =
        files.iter().map(|(state, _, live)| (state.generation, (*state, *live))).collect();
    // The values of a sorted file are read if they are short, and the cache has room for a quarter of them.
    let caches = |(state, live): (&DataFileState, u64)| {
        let size = (state.end / state.records.max(1)) as usize;
        !is_sparse(state, live) && !is_long(state) && room.load(Relaxed) >= size * live as usize / 4
    };
    let files: &[Frames<'_>] =
        &files.iter().map(|(state, file, _)| frames_of(state, *file)).collect::<Vec<_>>();
    let parts = parts_of(files, threads);
    let batch_max = (keys * ROW_SIZE / BATCH_PART / parts.len()).clamp(BATCH_MIN, BATCH_MAX);
    let window = window_for(files, keys, parts.len());
    // A vector may have twice the capacity that it uses, and each thread sorts its batches into pages.
    let check = || check_memory(WHAT, 3 * batch_max as u64 + cache.page_growth_for(batch_max));
    let find = |files: &[Frames<'_>]| -> Result<Vec<(u32, Run)>> {
        check_memory(WHAT, (window + 2 * batch_max) as u64)?;
        let (mut buf, mut value) = (AlignedBuf::on_huge_pages(window), Vec::new());
        let (mut batches, mut size, mut runs) = (BTreeMap::<u32, Batch>::new(), 0, Vec::new());
        let mut sort = |batches: BTreeMap<u32, Batch>| -> Result<()> {
            check()?;
            for (table, batch) in batches {
                let run = ordered(&table).map(|rows| rows.sort(&batch, keys < ENTRIES_MIN));
                runs.extend(run.map(|run| (table, run)));
            }
            Ok(())
        };
        let mut add = |table: u32, row: &Row<'_>| {
            size += batches.entry(table).or_default().push(row);
            if size < batch_max {
                return Ok(());
            }
            size = 0;
            sort(std::mem::take(&mut batches))
        };
        for frames in files {
            let (state, live) = states[&frames.generation];
            let prepare = |record: &Record<'_>| {
                prepare(record, live == state.records && frames.origin == DataOrigin::Sorted)
            };
            let is_sorted = frames.origin == DataOrigin::Sorted;
            if is_sorted
                && !caches((state, live))
                && let Some(keys) = key_list(ident, *frames)?
            {
                add_keys(&keys, 0, prepare, &mut add)?;
                continue;
            }
            if !is_sorted
                && let Some(bytes) = read_keys(env, ident, state)?
                && let Ok(keys) = decode_keys(&hint_of(ident, state), &bytes).inspect_err(damaged)
            {
                for ListedKey { table, offset, expires_ms, key } in keys {
                    let at = keydirs.get(&table).filter(|it| it.ordered().is_some());
                    let at = at.and_then(|keydir| keydir.get(KeyHash::of(hash_seed, key)));
                    if at.is_some_and(|at| {
                        (at.generation(), at.offset()) == (state.generation, offset)
                    }) {
                        add(table, &Row { key, expires_ms, value: None })?;
                    }
                }
                continue;
            }
            if !is_sorted
                && is_sparse(state, live)
                && let Some(heads) =
                    read_heads((env, ident), (state, frames.file), hash_seed, keydirs)?
            {
                heads.iter().try_for_each(|head| add(head.table, &head.row()))?;
                continue;
            }
            let mut next = 0;
            let walked =
                walk_prepared(ident, *frames, &mut buf, prepare, |record, offset, _, found| {
                    next = offset + 1;
                    let at = Location::of(frames.origin, frames.generation, offset, record.size());
                    if !is_live(found, at) {
                        return Ok(());
                    }
                    let row = row_of(record, &mut value);
                    add(record.table, &Row { value: row.value.filter(|_| takes_room(&row)), ..row })
                });
            // Damaged values fail when they are read, if the key list has their keys.
            if let Err(error) = walked {
                let is_listed = is_sorted && matches!(error, CaskError::Corrupt { .. });
                let keys = if is_listed { key_list(ident, *frames)? } else { None };
                add_keys(&keys.ok_or(error)?, next, prepare, &mut add)?;
            }
        }
        sort(batches)?;
        Ok(runs)
    };
    let mut all: BTreeMap<u32, Vec<Run>> = BTreeMap::new();
    for part in side_by_side(parts, find) {
        part?.into_iter().for_each(|(table, run)| all.entry(table).or_default().push(run));
    }
    for (table, runs) in all {
        ordered(&table).map_or(Ok(()), |rows| rows.load(runs))?;
    }
    cache.settle_pages();
    Ok(())
}

/// The table of a put, and the hash of its key if the put may be dead; `None` for any other record.
type Found<'a> = Option<(Ordered<'a>, Option<KeyHash>)>;

fn is_live(found: Found<'_>, at: Option<Location>) -> bool {
    let is_at = |rows: Ordered<'_>, hash| rows.keydir.get(hash) == at;
    at.is_some() && found.is_some_and(|(rows, hash)| hash.is_none_or(|hash| is_at(rows, hash)))
}

/// Passes the live rows of a key list from the position `first` on to `add`.
fn add_keys<'a>(
    keys: &KeyList,
    first: u64,
    prepare: impl Fn(&Record<'_>) -> Found<'a>,
    add: &mut impl FnMut(u32, &Row<'_>) -> Result<()>,
) -> Result<()> {
    keys.walk(prepare, |record, at, found| {
        let expires_ms = deadline_of(record.extension).ok().flatten();
        let row = Row { key: record.key, expires_ms, value: None };
        let is_wanted = is_live(found, at.filter(|at| at.offset() >= first));
        if is_wanted { add(record.table, &row) } else { Ok(()) }
    })
}

fn is_long(state: &DataFileState) -> bool {
    state.end / LONG_FROM >= state.records
}

fn damaged(error: &impl std::fmt::Display) {
    tracing::warn!(%error, "a key list cannot be read; the opening reads the rows of its file");
}

/// Visits the rows of a sorted file of long values without those values, with their locations. Returns false, and visits
/// none, if the values are short or the file has no intact key list.
///
/// # Errors
/// Errors of `visit`, and a lack of memory or descriptors.
pub fn walk_long_keys(
    ident: &CaskIdent,
    (state, file): (&DataFileState, &dyn File),
    mut visit: impl FnMut(&Record<'_>, Option<Location>) -> Result<()>,
) -> Result<bool> {
    let keys = if is_long(state) { key_list(ident, frames_of(state, file))? } else { None };
    keys.map_or(Ok(false), |keys| keys.walk(|_| (), |row, at, ()| visit(row, at)).map(|()| true))
}

/// Returns the key list of a sorted file, or `None` if the rows must be read instead.
fn key_list(ident: &CaskIdent, frames: Frames<'_>) -> Result<Option<KeyList>> {
    match KeyList::read(ident, frames) {
        Err(error @ (CaskError::Corrupt { .. } | CaskError::Io(_)))
            if !error.is_out_of_resources() =>
        {
            damaged(&error);
            Ok(None)
        }
        read => read,
    }
}

/// Returns the size of each thread's read buffer. Large buffers read faster, but must stay small beside the keys.
fn window_for(files: &[Frames<'_>], keys: usize, threads: usize) -> usize {
    let bytes = files.iter().map(|file| file.end as usize).sum::<usize>();
    let wanted = (2 * keys).max((bytes / 64).min(2 * WINDOW_MAX));
    let allowed = FreeMemory::now().map_or(usize::MAX, |free| free.bytes as usize / 32);
    (wanted.min(allowed) / threads).clamp(WINDOW_MIN, WINDOW_MAX)
}
