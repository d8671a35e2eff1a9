//! Recovers cask tables: loads the keydirs from hints, then applies the log.

use crate::apply::{CHECK_BYTES, follow_range_delete, follow_record, growth_for};
use crate::context::ShardContext;
use crate::deadlines::exact::ExactDeadlines;
use crate::deadlines::{RecordDeadlines, stale_from};
use crate::error::{Error, Result};
use crate::file_usage::{FileUsage, FileUse};
use slotcask_cask::{
    Cache, CaskError, Expiring, FrameReader, Hint, KeyHash, KeyPlace, Keydir, Location,
    TableToLoad, row_of, walk_long_keys,
};
use slotcask_format::file_name::ShardFile;
use slotcask_format::manifest::{DataFileState, ManifestState};
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{Record, RecordKind, deadline_of};
use slotcask_format::schema::TableKind;
use slotcask_format::sorted::decode_load;
use slotcask_format::{Reason, mutants};
use slotcask_io::{File, FreeMemory};
use slotcask_ordered::Row;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// Under a memory limit, an opening caches values in at most this part of the free memory: the keys come first.
const CACHE_PART: u64 = 64;
/// Bytes of a loaded file that are replayed at once.
const LOAD_WINDOW: usize = 1 << 20;

/// The cask tables of a shard during recovery.
#[derive(Debug)]
pub struct CaskRedo {
    pub keydirs: BTreeMap<u32, Arc<Keydir>>,
    pub usage: FileUsage,
    /// Expiry times of records. `None` in a read-only store, which removes no rows.
    pub deadlines: Option<RecordDeadlines>,
    pub files: Vec<(DataFileState, Arc<dyn File>)>,
    /// Rebuilt hints, which are written when the shard is started.
    pub rebuilt: Vec<(DataFileState, Hint)>,
    /// The files of the load records in the log, with their sequences, and the sequence of the last such record.
    pub loaded: Vec<(u64, DataFileState)>,
    pub last_load: u64,
    /// The value cache, whose limit also covers the values in the pages of ordered tables.
    pub cache: Cache,
    hash_seed: u64,
    /// Generations of the data files with records of ordered tables.
    ordered: BTreeSet<u64>,
    /// Bytes of log since the last check of the memory limits.
    unchecked: usize,
}

impl CaskRedo {
    /// Loads the keydirs of the tables in the manifest.
    pub(crate) fn load(
        context: &ShardContext,
        shard: u8,
        manifest: &ManifestState,
    ) -> Result<Self> {
        let (hash_seed, huge_pages) = (context.hash_seed, context.huge_pages);
        let tables: BTreeMap<u32, TableToLoad> = manifest
            .tables
            .iter()
            .filter(|table| {
                table.schema.kind == TableKind::Cask
                    && context.loads(shard, table.table, &table.schema)
            })
            .map(|table| {
                let (void_until, ordered) =
                    (table.clear_sequence, context.selection.orders(&table.schema));
                (table.table, TableToLoad { void_until, ordered, huge_pages })
            })
            .collect();
        let history = |epoch, sequence| context.history.holds(shard, epoch, sequence);
        let (ident, threads) = (context.cask_ident(shard), context.threads_now());
        let cache = context.new_cache();
        if let Some(free) = FreeMemory::now() {
            cache.fit(0, (free.bytes / CACHE_PART) as isize);
        }
        let floor_ms = if context.reset_time { 0 } else { manifest.time_floor_ms };
        let wall_ms = context.env.clock.wall_ms();
        let mut deadlines =
            (!context.read_only).then(|| RecordDeadlines::of_opening(wall_ms, floor_ms));
        if let Some(deadlines) = deadlines.as_mut().filter(|_| context.is_time_driven) {
            deadlines.exact = Some(ExactDeadlines::default());
        }
        let (place, seed) = ((&context.env, &ident), (hash_seed, &cache));
        let (data, tables) = (&manifest.data, (&tables, context.selection.names.is_some()));
        let loaded =
            slotcask_cask::load(place, data, tables, seed, &history, threads, &mut deadlines)
                .map_err(|error| Error::of_cask(error, u32::from(shard)))?;
        deadlines.iter_mut().for_each(|deadlines| deadlines.kept = deadlines.len());
        slotcask_io::give_back(manifest.data.iter().map(|file| file.end).sum());
        let mut redo = Self {
            keydirs: BTreeMap::new(),
            usage: FileUsage::default(),
            deadlines,
            files: Vec::new(),
            rebuilt: loaded.rebuilt,
            loaded: Vec::new(),
            last_load: 0,
            cache,
            hash_seed,
            ordered: loaded.ordered,
            unchecked: CHECK_BYTES,
        };
        for (table, keydir) in loaded.keydirs {
            redo.keydirs.insert(table, Arc::new(keydir));
        }
        let states: BTreeMap<_, _> = data.iter().map(|state| (state.generation, *state)).collect();
        for (generation, (file, found)) in loaded.files {
            if let Some(state) = states.get(&generation) {
                redo.files.push((*state, file));
            }
            redo.usage.set(
                generation,
                FileUse {
                    bytes: found.bytes,
                    live_bytes: found.live_bytes,
                    records: found.records,
                    live_records: found.live_records,
                    tombstones: found.tombstones,
                    tombstone_bytes: found.tombstone_bytes,
                },
            );
            redo.usage.set_sortable(generation, found.sortable_bytes);
        }
        for (generation, contents) in loaded.contents {
            redo.usage.set_contents(generation, contents);
        }
        Ok(redo)
    }

    /// Applies a cask record that lies at `offset` in segment `generation`.
    pub(crate) fn apply(
        &mut self,
        record: &Record<'_>,
        generation: u64,
        offset: u64,
    ) -> Result<()> {
        let Some(keydir) = self.keydirs.get(&record.table) else { return Ok(()) };
        apply(
            (keydir, &self.cache),
            &mut self.usage,
            &mut |deadline_ms, at| self.deadlines.add(record.table, deadline_ms, at),
            self.hash_seed,
            record,
            (generation, offset),
        )
    }

    /// Applies a load record: puts the rows of the file that it names.
    pub(crate) fn apply_load(
        &mut self,
        (context, shard): (&ShardContext, u8),
        record: &Record<'_>,
    ) -> Result<()> {
        let Some(keydir) = self.keydirs.get(&record.table).cloned() else { return Ok(()) };
        let (ident, of_cask) =
            (context.cask_ident(shard), |error| Error::of_cask(error, u32::from(shard)));
        let state = decode_load(record.value).map_err(|reason| {
            Error::corrupt(&ident.dir, 0, format!("load record {}: {reason}", record.sequence))
        })?;
        let file = slotcask_cask::open_data(&context.env, &ident, &state).map_err(of_cask)?;
        let mut value = Vec::new();
        let mut put = |redo: &mut Self, row: &Record<'_>, at: Option<Location>, has_value: bool| {
            let at = at.filter(|_| (row.table, row.kind) == (record.table, RecordKind::Put));
            let Some(at) = at else {
                let path = ident.dir.join(ShardFile::Data(state.generation).name());
                return Err(CaskError::corrupt(&path, 0, "its rows are not those of a load"));
            };
            let place = (row.kind, KeyHash::of(redo.hash_seed, row.key), at);
            follow_record((&keydir, &redo.cache), &mut redo.usage, place, || {
                let row = row_of(row, &mut value);
                Row { value: row.value.filter(|_| has_value), ..row }
            });
            Ok(())
        };
        // A key list takes at most an eighth of its file.
        self.expect_flush(state.end as usize / 8)?;
        let put_key = |row: &Record<'_>, at| put(self, row, at, false);
        let is_done = walk_long_keys(&ident, (&state, &*file), put_key).map_err(of_cask)?;
        let mut reader = FrameReader::new(&ident, &state, file.clone()).map_err(of_cask)?;
        let mut size = if is_done { 0 } else { LOAD_WINDOW };
        while size > 0 {
            self.expect_flush(size.max(LOAD_WINDOW))?;
            size = 0;
            let has_more = reader.next(|row, position, _| {
                size += row.size();
                put(self, row, Location::in_block(state.generation, position, row.size()), true)
            });
            size = if has_more.map_err(of_cask)? { size.max(1) } else { 0 };
        }
        let rows = std::iter::once((record.table, state.records as usize));
        self.usage.set_contents(state.generation, slotcask_cask::Contents::of_counts(rows));
        self.loaded.push((record.sequence, state));
        self.files.push((state, file));
        Ok(())
    }

    /// Prepares the replay of a flush of `size` bytes. Drops the expiry times of overwritten records as a running shard
    /// does, and checks the memory limits.
    pub(crate) fn expect_flush(&mut self, size: usize) -> Result<()> {
        self.unchecked += size;
        if self.unchecked < CHECK_BYTES {
            return Ok(());
        }
        self.unchecked = 0;
        if let Some(deadlines) = &mut self.deadlines
            && deadlines.len() >= stale_from(deadlines.kept)
        {
            deadlines.retain_live(&self.keydirs);
        }
        if FreeMemory::now().is_some() {
            let bytes = growth_for((&self.keydirs, &self.cache), size)?;
            FreeMemory::now().map_or(Ok(()), |free| free.check("the rows in the log", bytes))?;
        }
        Ok(())
    }

    /// Adds the rows in data files to the pages of ordered tables, after the log was replayed.
    pub(crate) fn load_pages(&self, context: &ShardContext, shard: u8) -> Result<()> {
        let is_needed = |(state, _): &&(DataFileState, Arc<dyn File>)| {
            self.ordered.contains(&state.generation)
                && self.usage.of(state.generation).live_records > 0
                && !mutants::active("order_not_loaded")
        };
        let files = self.files.iter().filter(is_needed).rev();
        let live = |state: &DataFileState| self.usage.of(state.generation).live_records;
        let files: Vec<_> = files.map(|(state, file)| (state, &**file, live(state))).collect();
        let (ident, seed) = (context.cask_ident(shard), (self.hash_seed, &self.cache));
        slotcask_cask::load_pages(
            (&context.env, &ident),
            &files,
            seed,
            &self.keydirs,
            context.threads_now(),
        )
        .map_err(|error| Error::of_cask(error, u32::from(shard)))?;
        slotcask_io::give_back(files.iter().map(|(state, ..)| state.end).sum());
        if let Some(free) = FreeMemory::now() {
            // Writers adjust this share; see `apply::memory`.
            self.cache.fit(0, (free.bytes / 8) as isize);
        }
        Ok(())
    }

    /// Removes all keys of a table.
    pub(crate) fn clear(&mut self, table: u32) {
        if let Some(keydir) = self.keydirs.get(&table) {
            self.usage.forget_keys(keydir);
            self.deadlines.iter_mut().for_each(|deadlines| deadlines.forget(table));
        }
    }
}

/// Applies a record to a keydir and the file statistics. If the record has an expiry time, the callback `vanishes`
/// receives it.
pub fn apply(
    (keydir, cache): (&Keydir, &Cache),
    usage: &mut FileUsage,
    vanishes: &mut dyn FnMut(u64, KeyPlace),
    hash_seed: u64,
    record: &Record<'_>,
    (generation, offset): (u64, u64),
) -> Result<()> {
    let at = Location::new(generation, offset, record.size()).ok_or_else(|| Error::Limit {
        reason: format!("segment {generation} is outside the address range of a keydir"),
    })?;
    if record.kind == RecordKind::RangeDelete {
        return apply_range_delete(keydir, usage, record, at).map_err(|reason| {
            let path = PathBuf::from(ShardFile::Segment(generation).name());
            Error::corrupt(&path, offset, reason.to_string())
        });
    }
    if record.kind == RecordKind::Delete && mutants::active("cask_redo_forgets_deletes") {
        return Ok(());
    }
    let hash = KeyHash::of(hash_seed, record.key);
    let is_put = record.kind == RecordKind::Put;
    let expires_ms = deadline_of(record.extension).ok().flatten().filter(|_| is_put);
    if let Some(expires_ms) = expires_ms {
        vanishes(expires_ms, KeyPlace::new(hash, at));
    }
    let value = &mut Vec::new();
    follow_record((keydir, cache), usage, (record.kind, hash, at), move || row_of(record, value));
    Ok(())
}

/// Removes the keys that the record lists. Other keys of the range were put later.
fn apply_range_delete(
    keydir: &Keydir,
    usage: &mut FileUsage,
    record: &Record<'_>,
    at: Location,
) -> std::result::Result<(), Reason> {
    let range = RangeDelete::decode(record.value)?;
    let Removed::Keys(marks) = range.removed else {
        return Err(Reason::Unknown { what: "range delete of a cask table", found: 1 });
    };
    let forgets = mutants::active("cask_redo_forgets_range_deletes");
    let marks = if forgets { &[] } else { marks };
    let hashes = marks.iter().map(|mark| KeyHash::of_mark(*mark));
    follow_range_delete(keydir, usage, (record.key, record.extension, &range), hashes, at);
    Ok(())
}
