//! The reads of long transactions. Each write checks whether it changes one of them, so that a transaction learns of a
//! conflict without comparing its reads again.

use crate::apply::ShardGuard;
use crate::state::ShardState;
use crate::versions::{KeySpan, KeySpans, Past};
use std::collections::{BTreeMap, HashSet};

/// Identifies a read set on its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadSetId(u64);

/// The keys and ranges that a transaction has read.
#[derive(Debug, Default)]
pub struct ReadSet {
    tables: BTreeMap<u32, TableReads>,
    is_outdated: bool,
}

#[derive(Debug, Default)]
struct TableReads {
    /// Hashes of the keys, whether they had a value or not.
    keys: HashSet<u64>,
    /// Ranges in which a new key is a conflict. Their existing keys are in `keys`.
    spans: KeySpans,
}

impl ReadSet {
    /// Adds a key by its hash. For a cask table, this is the stored part of the hash.
    pub fn add_key(&mut self, table: u32, hash: u64) {
        self.tables.entry(table).or_default().keys.insert(hash);
    }

    /// Adds a range.
    pub fn add_span(&mut self, table: u32, span: KeySpan) {
        self.tables.entry(table).or_default().spans.insert(span);
    }
}

/// The read sets of a shard.
#[derive(Debug, Default)]
pub(super) struct ReadSets {
    next: u64,
    open: BTreeMap<ReadSetId, ReadSet>,
}

impl ReadSets {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Outdates the sets with reads of a table that is being cleared or dropped.
    pub(super) fn forget_table(&mut self, table: u32) {
        for set in self.open.values_mut() {
            set.is_outdated |= set.tables.contains_key(&table);
        }
    }
}

impl Past {
    /// Outdates the read sets that contain a changed key. `inserted` is the key, if the table did not have it.
    pub(crate) fn note_changed(
        &mut self,
        table: u32,
        hash: impl Fn() -> u64,
        inserted: Option<&[u8]>,
    ) {
        for set in self.read_sets.open.values_mut().filter(|set| !set.is_outdated) {
            set.is_outdated = set.tables.get(&table).is_some_and(|reads| {
                reads.keys.contains(&hash())
                    || inserted.is_some_and(|key| reads.spans.contains(key))
            });
        }
    }
}

impl ShardState {
    /// Returns whether no write has changed a read since the read was added to this set.
    #[must_use]
    pub fn reads_hold(&self, id: ReadSetId) -> bool {
        let set = self.past.as_ref().and_then(|past| past.read_sets.open.get(&id));
        set.is_some_and(|set| !set.is_outdated)
    }

    /// The read set `id`, unless it was closed.
    pub fn read_set(&mut self, id: ReadSetId) -> Option<&mut ReadSet> {
        self.past.as_mut()?.read_sets.open.get_mut(&id)
    }
}

impl ShardGuard<'_> {
    /// Opens an empty read set. The caller must close it.
    pub fn open_read_set(&mut self) -> ReadSetId {
        let sets = &mut self.state().past.get_or_insert_default().read_sets;
        sets.next += 1;
        sets.open.insert(ReadSetId(sets.next), ReadSet::default());
        ReadSetId(sets.next)
    }

    /// Closes a read set. Returns it, so that the caller can free it without the lock.
    pub fn close_read_set(&mut self, id: ReadSetId) -> Option<ReadSet> {
        let state = self.state();
        let set = state.past.as_mut()?.read_sets.open.remove(&id);
        state.past.take_if(|past| past.is_idle());
        set
    }
}
