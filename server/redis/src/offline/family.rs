//! Finds the tables that belong together, and removes the parts of keys that a verb has removed.

use crate::keyspace::owners::{Owner, owner_id, owner_key, part_key, summary_of};
use crate::keyspace::tables::{BOOKMARK_KEY, MAPPING_KEY, Mapping, Slot};
use crate::keyspace::timers::timer_key;
use crate::types::value::lifetime;
use slotcask::{CaskTable, Durability, Error, Store, WriteOptions};
use slotcask_collections::{self as collections, Source, Summary};
use slotcask_format::superblock::{FEATURE_REDIS_TYPES, REDIS_TYPES_TABLE};
use slotcask_io::Env;
use std::path::Path;

/// The tables of one `--table`: those of its databases, its parts and its owner rows. A table that has held only strings
/// and short lists of database 0 has no family.
#[derive(Debug, Clone)]
pub struct Family {
    pub(super) store: Store,
    /// The name of the first table, which a verb may have dropped.
    pub first: String,
}

/// Returns whether a table has the name of the parts or the owner rows of a family.
#[must_use]
pub fn holds_no_keys(table: &str) -> bool {
    [Slot::PARTS, Slot::META].iter().any(|slot| table.ends_with(&slot.name("")))
}

/// Returns whether this is the row that gives each database its table.
#[must_use]
pub fn maps_databases(table: &str, key: &[u8]) -> bool {
    table.ends_with(&Slot::META.name("")) && key == MAPPING_KEY
}

impl Family {
    /// Returns whether the store in `dir` may have a family. Reads only its superblock.
    pub fn may_be_in(env: &Env, dir: &Path) -> bool {
        let found = slotcask_directory::look(env, dir).and_then(|found| found.store(dir));
        found.is_ok_and(|(superblock, _)| {
            superblock.features_required.get() & FEATURE_REDIS_TYPES != 0
        })
    }

    /// All families of a store.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn all(store: &Store) -> Result<Vec<Self>, Error> {
        let (tables, suffix) = (store.tables()?, Slot::PARTS.name(""));
        let firsts = tables.iter().filter_map(|table| table.name.strip_suffix(&suffix));
        Ok(firsts.filter_map(|first| Self::with_first(store, first)).collect())
    }

    fn with_first(store: &Store, first: &str) -> Option<Self> {
        store.open_cask(REDIS_TYPES_TABLE).ok()?;
        let parts = store.open_cask(&Slot::PARTS.name(first)).ok()?;
        // A program's own table may have such a name too.
        let sample = parts.iter().next_key().unwrap_or_default();
        let is_family = sample.is_none_or(|key| key.len() == part_key(0, 0).len());
        is_family.then(|| Self { store: store.clone(), first: first.to_owned() })
    }

    /// The family that has a table of this name, or would create it.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn of(store: &Store, table: &str) -> Result<Option<Self>, Error> {
        // The store may have loaded only this table and its parts, so it cannot list all.
        let mut firsts =
            Vec::from_iter(table.rsplit_once('.').map(|it| it.0).into_iter().chain([table]));
        firsts.sort_by_key(|first| Slot::PARTS.name(first));
        let mut families = firsts.into_iter().filter_map(|first| Self::with_first(store, first));
        Ok(families.find(|family| family.slot_of(table).is_some()))
    }

    fn slots() -> impl Iterator<Item = Slot> {
        Slot::all_of_keys().chain([Slot::PARTS, Slot::META])
    }

    fn slot_of(&self, table: &str) -> Option<Slot> {
        Self::slots().find(|slot| slot.name(&self.first) == table)
    }

    pub(super) fn table(&self, slot: Slot) -> Option<CaskTable> {
        self.store.open_cask(&slot.name(&self.first)).ok()
    }

    /// The names of all tables, including those that do not exist yet.
    pub fn names(&self) -> impl Iterator<Item = String> {
        Self::slots().map(|slot| slot.name(&self.first))
    }

    /// Returns whether a table holds parts or owner rows, and a table of keys exists that may need them.
    pub fn needs(&self, table: &str) -> bool {
        matches!(self.slot_of(table), Some(Slot::PARTS | Slot::META))
            && Slot::all_of_keys().any(|slot| self.table(slot).is_some())
    }

    /// Returns whether a table is database 0, and no other database has keys.
    pub fn has_only(&self, table: &str) -> bool {
        let row = self.table(Slot::META).and_then(|meta| meta.get(MAPPING_KEY).ok()?);
        let first = Mapping::decode(row.as_deref()).slot(0);
        let mut others = Slot::all_of_keys().filter(|slot| *slot != first);
        self.slot_of(table) == Some(first)
            && others.all(|slot| self.table(slot).is_none_or(|it| it.is_empty()))
    }

    /// Deletes the parts of all keys of a table, which the caller has cleared or dropped. After a crash, the server's sweeper
    /// deletes the rest.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn sweep(&self, table: &str) -> Result<(), Error> {
        let (Some(parts), Some(meta)) = (self.table(Slot::PARTS), self.table(Slot::META)) else {
            return Ok(());
        };
        let (slot, mut owners) = (self.slot_of(table), Vec::new());
        for row in meta.iter() {
            let (key, row) = row?;
            let owner = Owner::decode(&row).filter(|owner| Some(owner.slot) == slot);
            owners.extend(owner_id(&key).zip(owner).map(|(id, owner)| (key, id, owner.extent)));
        }
        for (key, id, extent) in owners {
            for number in extent.numbers() {
                parts.delete_with(part_key(id, number), &buffered())?;
            }
            meta.delete_with(key, &buffered())?;
        }
        if parts.is_empty() {
            meta.delete_with(BOOKMARK_KEY, &buffered())?;
        }
        self.store.sync()
    }

    /// Completes `aside`, which has only the last records of `whole`, with the other rows that its keys need.
    ///
    /// # Errors
    /// Errors of either store.
    pub fn complete(whole: &Store, aside: &Store) -> Result<(), Error> {
        for from in Self::all(whole)? {
            let to = Self { store: aside.clone(), first: from.first.clone() };
            let get = |slot, key: &[u8]| from.table(slot).map_or(Ok(None), |it| it.get(key));
            let copy = |slot, key: &[u8]| match get(slot, key)?.zip(to.table(slot)) {
                Some((row, table)) => table.put_with(key, row, &buffered()),
                None => Ok(()),
            };
            copy(Slot::META, MAPPING_KEY)?;
            for (slot, heads) in Slot::all_of_keys().filter_map(|it| Some((it, to.table(it)?))) {
                for row in heads.iter() {
                    let (key, head) = row?;
                    let (summary, has_times) = (summary_of(&head), lifetime(&head).is_some());
                    // `aside` omits a flush, but has the sweeper's deletes after it.
                    if (summary.is_some() || has_times) && get(slot, &key)? != Some(head) {
                        heads.delete_with(&key, &buffered())?;
                        continue;
                    }
                    for spread in [None, Some(whole)].into_iter().filter(|_| has_times) {
                        copy(Slot::META, &timer_key(spread, slot, &key))?;
                    }
                    if let Some(Summary { id, extent, .. }) = summary {
                        copy(Slot::META, &owner_key(id))?;
                        extent.numbers().try_for_each(|at| copy(Slot::PARTS, &part_key(id, at)))?;
                    }
                }
            }
        }
        Ok(())
    }
}

pub(super) fn buffered() -> WriteOptions {
    WriteOptions::new().durability(Durability::Buffered)
}

/// The stored parts, for reading.
pub(super) struct StoredParts(pub Option<CaskTable>);

impl Source for StoredParts {
    fn read(&self, id: u64, number: u32) -> collections::Result<Option<Vec<u8>>> {
        let part = self.0.as_ref().map_or(Ok(None), |parts| parts.get(part_key(id, number)));
        part.map_err(|error| collections::Error::Source(error.into()))
    }

    fn may_split(&self) -> bool {
        true
    }

    /// Only writes need a secret.
    fn secret(&self) -> u64 {
        0
    }
}
