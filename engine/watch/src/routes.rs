//! Index of watchers by key and range.

use crate::intervals::Intervals;
use crate::prefixes::Prefixes;
use crate::scope::{KeyRange, Scope};
use slotcask_cask::{ByHash, KeyHash};
use slotcask_format::mutants;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The watchers of one table. The cost of a lookup grows with the number of matching watchers, not with the total
/// number of watchers.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// Watched keys by hash, because expiry records may contain hashes only.
    keys: HashMap<KeyHash, Watched, ByHash>,
    /// The same keys in key order, for range deletes.
    ordered: BTreeSet<(Arc<[u8]>, KeyHash)>,
    prefixes: Prefixes,
    /// The ranges of the entries of `prefixes`, for range deletes.
    of_prefixes: Intervals,
    /// All other ranges.
    ranges: Intervals,
    /// Ids of the watchers of ranges.
    of_ranges: BTreeSet<u32>,
}

/// A key and its watchers.
#[derive(Debug)]
struct Watched {
    key: Arc<[u8]>,
    by: Vec<u32>,
}

impl Routes {
    pub(crate) fn insert(&mut self, seed: u64, scope: &Scope, id: u32) {
        match scope {
            Scope::Key(key) => {
                let hash = KeyHash::of(seed, key);
                let new = || Watched { key: key.clone(), by: Vec::new() };
                self.keys.entry(hash).or_insert_with(new).by.push(id);
                self.ordered.insert((key.clone(), hash));
            }
            Scope::Range(range) => {
                let is_prefix = KeyRange::prefix(&range.start) == *range;
                if is_prefix && self.prefixes.insert(&range.start, id) {
                    self.of_prefixes.insert(range.clone(), id);
                } else {
                    self.ranges.insert(range.clone(), id);
                }
                self.of_ranges.insert(id);
            }
        }
    }

    pub(crate) fn remove(&mut self, seed: u64, scope: &Scope, id: u32) {
        match scope {
            Scope::Key(key) => {
                let hash = KeyHash::of(seed, key);
                let Some(watched) = self.keys.get_mut(&hash) else { return };
                watched.by.retain(|by| *by != id);
                if watched.by.is_empty() {
                    self.keys.remove(&hash);
                    self.ordered.remove(&(key.clone(), hash));
                }
            }
            Scope::Range(range) => {
                let is_prefix = KeyRange::prefix(&range.start) == *range;
                if is_prefix && self.prefixes.remove(&range.start, id) {
                    self.of_prefixes.remove(range, id);
                } else {
                    self.ranges.remove(range, id);
                }
                self.of_ranges.remove(&id);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.of_ranges.is_empty()
    }

    /// Calls `found` with each watcher of `key`.
    #[inline]
    pub(crate) fn of_key(&self, seed: u64, key: &[u8], found: &mut impl FnMut(u32)) {
        if !self.keys.is_empty()
            && let Some(watched) = self.keys.get(&KeyHash::of(seed, key))
            && *watched.key == *key
        {
            watched.by.iter().for_each(|id| found(*id));
        }
        self.prefixes.containing(key, found);
        self.ranges.containing(key, found);
    }

    /// Calls `found` with each watcher whose keys overlap a range.
    pub(crate) fn of_range(&self, start: &[u8], end: Option<&[u8]>, found: &mut impl FnMut(u32)) {
        let from = (start.into(), KeyHash { stripe: 0, stored: 0 });
        let keys = self.ordered.range(from..);
        for (_, hash) in keys.take_while(|(key, _)| end.is_none_or(|end| **key < *end)) {
            self.keys[hash].by.iter().for_each(|id| found(*id));
        }
        if !mutants::active("watch_range_delete_misses_ranges") {
            self.of_prefixes.overlapping(start, end, found);
            self.ranges.overlapping(start, end, found);
        }
    }

    /// Calls `found` with each watcher of the single key with this hash. Watchers of ranges are not included, because a
    /// hash cannot be matched to a range.
    pub(crate) fn of_hash(&self, hash: KeyHash, found: &mut impl FnMut(u32)) {
        if let Some(watched) = self.keys.get(&hash) {
            watched.by.iter().for_each(|id| found(*id));
        }
    }

    /// All watchers of ranges.
    pub(crate) fn of_ranges(&self) -> impl Iterator<Item = u32> {
        self.of_ranges.iter().copied()
    }

    /// All watchers.
    pub(crate) fn all(&self) -> impl Iterator<Item = u32> {
        let by_key = self.keys.values().flat_map(|watched| watched.by.iter().copied());
        by_key.chain(self.of_ranges())
    }
}
