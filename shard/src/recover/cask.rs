//! Recovers cask tables: loads the keydirs from hints, then applies the log.

use crate::apply::{follow_range_delete, follow_record};
use crate::context::{ShardContext, is_on_shard};
use crate::error::{Error, Result};
use crate::file_usage::{FileUsage, FileUse};
use slotcask_cask::{Cache, KeyHash, KeyPlace, Keydir, Location, TableToLoad, row_of};
use slotcask_format::file_name::ShardFile;
use slotcask_format::hint::HintTables;
use slotcask_format::manifest::{DataFileState, ManifestState};
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{Record, RecordKind, deadline_of};
use slotcask_format::schema::TableKind;
use slotcask_format::{Reason, mutants};
use slotcask_io::File;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The cask tables of a shard during recovery.
#[derive(Debug)]
pub struct CaskRedo {
    pub keydirs: BTreeMap<u32, Arc<Keydir>>,
    pub usage: FileUsage,
    /// Expiry times of records. They are listed after all logs were read, when the current time of the store is known.
    pub deadlines: BTreeMap<u32, Vec<(u64, KeyPlace)>>,
    pub files: Vec<(DataFileState, Arc<dyn File>)>,
    /// Rebuilt hints, which are written when the shard is started.
    pub rebuilt: Vec<(DataFileState, HintTables)>,
    /// The value cache, whose limit also covers the values in the pages of ordered tables.
    pub cache: Cache,
    hash_seed: u64,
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
                table.schema.kind == TableKind::Cask && is_on_shard(&table.schema, shard)
            })
            .map(|table| {
                let (void_until, ordered) = (table.clear_sequence, table.schema.ordered);
                (table.table, TableToLoad { void_until, ordered, huge_pages })
            })
            .collect();
        let history = |epoch, sequence| context.history.holds(shard, epoch, sequence);
        let (env, ident, threads) = (&context.env, context.cask_ident(shard), context.load_threads);
        let cache = Cache::new(context.value_cache, huge_pages);
        let seed = (hash_seed, &cache);
        let loaded =
            slotcask_cask::load(env, &ident, &manifest.data, &tables, seed, &history, threads)
                .map_err(|error| Error::of_cask(error, u32::from(shard)))?;
        slotcask_io::give_back(manifest.data.iter().map(|file| file.end).sum());
        let mut redo = Self {
            keydirs: BTreeMap::new(),
            usage: FileUsage::default(),
            deadlines: loaded.deadlines,
            files: Vec::new(),
            rebuilt: loaded.rebuilt,
            cache,
            hash_seed,
        };
        for (table, keydir) in loaded.keydirs {
            redo.keydirs.insert(table, Arc::new(keydir));
        }
        for (generation, (file, found)) in loaded.files {
            if let Some(state) = manifest.data.iter().find(|state| state.generation == generation) {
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
            &mut |deadline_ms, at| {
                self.deadlines.entry(record.table).or_default().push((deadline_ms, at));
            },
            self.hash_seed,
            record,
            (generation, offset),
        )
    }

    /// Removes stale keys, whose removal was logged only by hash, from the pages of ordered tables.
    pub(crate) fn tidy(&self) {
        let ordered = self.keydirs.values().filter_map(|keydir| keydir.ordered());
        ordered.for_each(|rows| rows.tidy(&[], None));
    }

    /// Removes all keys of a table.
    pub(crate) fn clear(&mut self, table: u32) {
        if let Some(keydir) = self.keydirs.get(&table) {
            self.usage.forget_keys(keydir);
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
