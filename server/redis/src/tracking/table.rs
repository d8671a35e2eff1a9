//! The keys that clients may have cached.

use crate::client::pushes::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use tokio::time::Instant;

/// Maximum bytes of the table. The limit on keys alone would not bound long keys, or keys with many readers.
const SIZE_MAX: usize = 256 << 20;

/// Estimated bytes of an entry in addition to its key and its readers.
const ENTRY_REST: usize = 176;

#[derive(Debug, Default)]
struct Entry {
    /// Ids of trackers in ascending order. Some may have ended.
    readers: Vec<u64>,
    /// The time at which the value expires.
    deadline: Option<Instant>,
}

/// The readers of each key.
#[derive(Debug, Default)]
pub struct Table {
    entries: BTreeMap<Key, Entry>,
    deadlines: BTreeSet<(Instant, Key)>,
    /// The last evicted key. Evictions go round the table, so that they do not always hit the same keys.
    cursor: Key,
    key_bytes: usize,
    /// Number of readers of all keys.
    pub items: usize,
}

impl Table {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Adds a reader. `is_alive` tells which of the other readers to keep.
    pub fn add(
        &mut self,
        key: &[u8],
        reader: u64,
        deadline: Option<Instant>,
        is_alive: impl Fn(&u64) -> bool,
    ) {
        let name = self.entries.get_key_value(key).map(|(name, _)| Key::clone(name));
        self.key_bytes += if name.is_none() { key.len() } else { 0 };
        let name = name.unwrap_or_else(|| key.into());
        let entry = self.entries.entry(Key::clone(&name)).or_default();
        if entry.readers.binary_search(&reader).is_err() {
            self.items -= entry.readers.len();
            if entry.readers.len() == entry.readers.capacity() {
                entry.readers.retain(is_alive);
            }
            entry.readers.insert(entry.readers.partition_point(|other| *other < reader), reader);
            self.items += entry.readers.len();
        }
        // Keys of this name in several databases share the entry, so the earliest deadline counts.
        if let Some(deadline) = deadline
            && entry.deadline.is_none_or(|known| deadline < known)
        {
            if let Some(known) = entry.deadline.replace(deadline) {
                self.deadlines.remove(&(known, Key::clone(&name)));
            }
            self.deadlines.insert((deadline, name));
        }
    }

    /// Removes a key, and returns its readers.
    pub fn remove(&mut self, key: &[u8]) -> Option<(Key, Vec<u64>)> {
        let (name, Entry { readers, deadline }) = self.entries.remove_entry(key)?;
        if let Some(deadline) = deadline {
            self.deadlines.remove(&(deadline, Key::clone(&name)));
        }
        self.key_bytes -= name.len();
        self.items -= readers.len();
        Some((name, readers))
    }

    /// The earliest deadline, and its key.
    pub fn next_deadline(&self) -> Option<&(Instant, Key)> {
        self.deadlines.first()
    }

    /// Returns a key to evict if the table exceeds its size or `keys_max` keys; 0 allows any number.
    pub fn next_excess(&mut self, keys_max: usize) -> Option<Key> {
        let size = self.key_bytes + self.len() * ENTRY_REST + self.items * 2 * size_of::<u64>();
        if size <= SIZE_MAX && (keys_max == 0 || self.len() <= keys_max) {
            return None;
        }
        let after = (Bound::Excluded(&*self.cursor), Bound::Unbounded);
        let next = self.entries.range::<[u8], _>(after).next();
        self.cursor = Key::clone(next.or_else(|| self.entries.first_key_value())?.0);
        Some(Key::clone(&self.cursor))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn ended_readers_do_not_pile_up_and_the_earliest_deadline_counts() {
        let (mut table, now) = (Table::default(), Instant::now());
        for reader in 0..1000 {
            let deadline = now + Duration::from_secs(1 + reader % 7);
            table.add(b"hot", reader, Some(deadline), |other| *other == 0);
        }
        assert!(table.items <= 4, "{}", table.items);
        assert_eq!(table.next_deadline().unwrap().0, now + Duration::from_secs(1));
        let (_, readers) = table.remove(b"hot").unwrap();
        assert!(readers.contains(&0) && readers.contains(&999));
        assert_eq!((table.items, table.key_bytes, table.next_deadline()), (0, 0, None));
    }

    #[test]
    fn many_readers_count_towards_the_size() {
        let mut table = Table::default();
        table.add(b"key", 1, None, |_| true);
        assert_eq!(table.next_excess(0), None);
        table.items = SIZE_MAX / 16;
        assert_eq!(table.next_excess(0).as_deref(), Some(&b"key"[..]));
    }
}
