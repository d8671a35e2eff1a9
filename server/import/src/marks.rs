//! Remembers facts about keys of the source, by 128-bit hashes of their names.

use std::collections::{BTreeMap, HashMap};
use xxhash_rust::xxh3::xxh3_128;

/// A fact about a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// The target lacks the key, because it is unsupported.
    Skipped,
    /// This import has written the key to a target that also has other keys.
    Own,
    /// This import has written the key, which may have fields with postponed expiry times.
    Expiring,
}

/// The marks, by the databases of the source.
#[derive(Debug, Clone, Default)]
pub struct Marks(BTreeMap<u64, HashMap<[u8; 16], Mark>>);

fn hash(name: &[u8]) -> [u8; 16] {
    xxh3_128(name).to_le_bytes()
}

impl Marks {
    pub fn get(&self, database: u64, name: &[u8]) -> Option<Mark> {
        self.0.get(&database)?.get(&hash(name)).copied()
    }

    /// Returns the previous mark.
    pub fn set(&mut self, database: u64, name: &[u8], mark: Option<Mark>) -> Option<Mark> {
        match mark {
            Some(mark) => self.0.entry(database).or_default().insert(hash(name), mark),
            None => self.0.get_mut(&database)?.remove(&hash(name)),
        }
    }

    pub fn is_own(&self, database: u64, name: &[u8]) -> bool {
        matches!(self.get(database, name), Some(Mark::Own | Mark::Expiring))
    }

    pub fn has_expiring(&self, database: u64) -> bool {
        self.0.get(&database).is_some_and(|all| all.values().any(|it| *it == Mark::Expiring))
    }

    pub fn has_database(&self, database: u64) -> bool {
        self.0.contains_key(&database)
    }

    /// Removes the marks of a database, and returns them.
    pub fn take(&mut self, database: u64) -> Self {
        Self(self.0.remove_entry(&database).into_iter().collect())
    }

    pub fn swap(&mut self, one: u64, other: u64) {
        let swapped = [(other, self.0.remove(&one)), (one, self.0.remove(&other))];
        self.0.extend(swapped.into_iter().filter_map(|(database, all)| Some((database, all?))));
    }
}
