//! The reads of long transactions. Each write checks whether it changes one of them, so that a transaction learns of a
//! conflict without comparing its reads again.

use crate::versions::{KeySpan, KeySpans, Past};
use std::collections::{BTreeMap, HashSet};

/// Identifies a read set on its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadSetId(u64);

/// The keys and ranges that a transaction has read.
#[derive(Debug, Default)]
pub struct ReadSet {
    tables: BTreeMap<u32, TableReads>,
    pub(crate) is_outdated: bool,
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
pub(crate) struct ReadSets {
    next: u64,
    pub(crate) open: BTreeMap<ReadSetId, ReadSet>,
}

impl ReadSets {
    pub(crate) fn open(&mut self) -> ReadSetId {
        self.next += 1;
        self.open.insert(ReadSetId(self.next), ReadSet::default());
        ReadSetId(self.next)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Outdates the sets with reads of a table that is being cleared or dropped, or loses a range without
    /// listing its keys.
    pub(crate) fn forget_table(&mut self, table: u32) {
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
