//! Commits layers. One manifest record lists the layers of all tables; readers get them afterwards.
//! A file that the manifest no longer lists is deleted once no reader holds it.

use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::layer::state::{FileState, LargeState};
use slotcask_format::manifest::MANIFEST_STATE_LEN_MAX;
use slotcask_format::mutants;
use slotcask_large::{LayerFile, Layers, Part, Piece};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Maximum bytes of a manifest's state that list layers.
const LISTED_MAX: usize = MANIFEST_STATE_LEN_MAX / 2;

/// Work that can wait shares a commit until it has this many times the size of the manifest record.
const WORK_PER_RECORD: u64 = 4;

/// The layer files of a shard.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The files in the manifest, by generation.
    pub listed: BTreeMap<u64, Arc<LayerFile>>,
    /// Bytes that they take in the manifest.
    pub listed_len: usize,
    /// The files that it no longer lists.
    pub retired: Vec<Arc<LayerFile>>,
}

/// New layers of a table.
pub(super) struct Edit<'a> {
    pub table: u32,
    pub part: &'a Part,
    /// See [`Layers::era`].
    pub era: u64,
    /// The files that were written and synced for it.
    pub written: &'a [Piece],
    /// Number of frozen memtables that they replace.
    pub memtables: usize,
    /// The time by which they have dropped expired rows.
    pub now_ms: u64,
    pub layers: Box<dyn Fn(&Layers) -> Layers + 'a>,
}

fn len_of(tables: &[LargeState]) -> usize {
    let len = |file: &FileState| {
        FileState::SIZE_MIN + file.span.start.len() + file.span.end.as_ref().map_or(0, Vec::len)
    };
    tables.iter().flat_map(LargeState::files).map(len).sum()
}

impl Shard {
    /// Commits new layers of some tables. Returns false if all of them were cleared or dropped meanwhile.
    /// Deletes the new files unless the manifest may list them.
    pub(super) fn commit_layers(&self, edits: &[Edit<'_>]) -> Result<bool> {
        let synced = match edits.iter().any(|edit| !edit.written.is_empty()) {
            true => self
                .env
                .disk
                .sync_dir(&self.log.ident().dir)
                .map_err(|it| Error::of_io(it, self.id())),
            false => Ok(()),
        };
        let listing = &mut *self.large.listing.lock();
        let committed = synced.and_then(|()| self.list_layers(listing, edits));
        if self.log.poison_cause().is_none() {
            let written = edits.iter().flat_map(|edit| edit.written).map(|piece| &piece.file);
            written
                .filter(|file| !listing.listed.contains_key(&file.generation))
                .for_each(|file| file.discard());
        }
        committed
    }

    /// Bytes of work that are worth a commit.
    pub(super) fn bytes_per_commit(&self) -> u64 {
        WORK_PER_RECORD * self.log.manifest_record_size()
    }

    /// Commits the clears and drops of large tables that only the log has, which frees their files.
    pub(super) fn commit_removals(&self) -> Result<bool> {
        let is_due = self.lock().state_ref().large.unlisted.is_some();
        if is_due { self.commit_layers(&[]) } else { Ok(false) }
    }

    fn list_layers(&self, listing: &mut Listing, edits: &[Edit<'_>]) -> Result<bool> {
        let (mut tables, unlisted, (unnamed, expired)): (Vec<_>, _, _) = {
            let mut guard = self.lock();
            guard.settle();
            let unnamed = &mut guard.state().unnamed;
            let expiries = (unnamed.list(), unnamed.logged);
            let large = &guard.state_ref().large;
            (
                large
                    .parts
                    .iter()
                    .map(|(id, part)| (*id, Arc::clone(part), part.layers()))
                    .collect(),
                large.unlisted,
                expiries,
            )
        };
        let (mut new, mut removed) = (Vec::new(), 0);
        for edit in edits {
            let at = tables.binary_search_by_key(&edit.table, |(id, ..)| *id);
            if let Some((.., layers)) =
                at.ok().map(|at| &mut tables[at]).filter(|(.., old)| old.era == edit.era)
            {
                let before = layers.bytes();
                let may_remove = edit.memtables > 0 || layers.has_removed_rows(edit.now_ms);
                *layers = Arc::new((edit.layers)(layers));
                // The log may still have the rows that have gone. Other steps of merges also free whole files.
                let written: u64 = edit.written.iter().map(|piece| piece.file.size).sum();
                let freed = before.saturating_sub(layers.bytes());
                removed += if may_remove && freed > 4 * written { freed } else { 0 };
                new.push((edit, Arc::clone(layers)));
            }
        }
        if new.is_empty() && !edits.is_empty() {
            return Ok(false);
        }
        let states: Arc<[LargeState]> =
            tables.iter().map(|(id, _, layers)| layers.state(*id)).collect();
        let len = len_of(&states);
        if len > LISTED_MAX && len > listing.listed_len {
            let reason = format!(
                "the list of the layer files of shard {} would exceed {LISTED_MAX} bytes; use more shards",
                self.number
            );
            return Err(Error::Limit { reason });
        }
        // After a crash, other records would get the sequences of rows that only the layers have.
        let spilled = states.iter().map(|table| table.spilled).max().unwrap_or(0);
        if !mutants::active("listed_before_log") {
            self.wait_durable(spilled.max(unlisted.unwrap_or(0)).max(expired), None)?;
        }
        let commit = || {
            self.log.commit_state(|state| {
                state.large = Arc::clone(&states);
                state.unnamed.extend(&unnamed);
                // A clock that is set back must not bring back the rows next to a dropped one.
                state.time_floor_ms =
                    edits.iter().map(|edit| edit.now_ms).fold(state.time_floor_ms, u64::max);
            })
        };
        let committed = match commit() {
            Err(error)
                if error.is_out_of_resources()
                    && self.lend_large_reserve(8 * len as u64 + (64 << 10), 0) =>
            {
                commit()
            }
            committed => committed,
        };
        committed.map_err(|error| Error::of_log(error, self.id()))?;
        let replaced: Vec<_> = {
            let mut guard = self.lock();
            guard.state().usage.removed_bytes += removed;
            guard.state().large.unlisted.take_if(|sequence| Some(*sequence) == unlisted);
            new.into_iter()
                .map(|(edit, layers)| {
                    guard.keep_large(edit.table, edit.part);
                    edit.part.publish(layers, edit.memtables)
                })
                .collect()
        };
        drop(replaced);
        self.large.spilled.lock().extend(edits.iter().map(|edit| edit.table));
        let pieces = tables.iter().flat_map(|(.., layers)| layers.pieces());
        let listed = pieces.map(|piece| (piece.file.generation, Arc::clone(&piece.file))).collect();
        let Listing { listed: current, listed_len, retired } = listing;
        let before = std::mem::replace(current, listed);
        retired.extend(before.into_values().filter(|file| !current.contains_key(&file.generation)));
        if unlisted.is_some() || !retired.is_empty() {
            self.large.has_shrunk.store(true, Relaxed);
        }
        self.large.commit_count.fetch_add(1, Relaxed);
        *listed_len = len;
        Ok(true)
    }

    /// Deletes the replaced files that no reader holds, or with `held`, all of them. Returns whether
    /// it has deleted any.
    pub(super) fn remove_retired(&self, held: bool) -> bool {
        let is_due = |file: &mut Arc<LayerFile>| held || Arc::strong_count(file) == 1;
        let due: Vec<_> = self.large.listing.lock().retired.extract_if(.., is_due).collect();
        due.iter().for_each(|file| file.discard());
        !due.is_empty()
    }

    /// Releases all files of a closed store. A handle of a table may outlive the store, and its
    /// descriptors would keep the space of the files that the next opening deletes.
    pub(crate) fn release_layers(&self) {
        let Listing { listed, retired, .. } = &*self.large.listing.lock();
        listed.values().chain(retired).for_each(|file| file.release());
    }

    /// Bytes of the replaced files that readers hold.
    pub(super) fn retired_bytes(&self) -> u64 {
        self.large.listing.lock().retired.iter().map(|file| file.size).sum()
    }
}
