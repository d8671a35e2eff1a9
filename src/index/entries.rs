//! The entries that a row has in some indexes.

use super::declared::{Declarations, WriteKey};
use super::stored::Stored;
use slotcask_typed::Malformed;
use std::collections::BTreeMap;

/// Bytes that most rows need for their entries.
pub(super) const USUAL_LEN: usize = 256;
/// [`SeenRows`] keeps the rows with at least this many entries, and at most this many bytes.
const MANY: usize = 16;
const SEEN_MAX: usize = 16 << 20;

/// Some indexes: their stored forms, and their positions among the declared ones.
#[derive(Default)]
pub(super) struct Indexes {
    pub stored: Vec<Stored>,
    pub declared: Vec<usize>,
}

/// The entries of a row. Those from [`Indexes::entries`] are distinct and sorted.
#[derive(Default)]
pub(super) struct Entries {
    bytes: Vec<u8>,
    /// Start and end of each key in `bytes`, and the position of its index in [`Indexes`].
    places: Vec<(usize, usize, usize)>,
    is_sorted: bool,
}

/// The entries of rows with many keys. A pass over an index meets such a row once for each key, and would take quadratic
/// time if it computed them each time. The rows must not change meanwhile.
#[derive(Default)]
pub(super) struct SeenRows {
    by_row: BTreeMap<Vec<u8>, Entries>,
    bytes: usize,
}

/// The key of an entry, and the position of its index in [`Indexes`].
pub(super) type Entry<'a> = (&'a [u8], usize);

impl Indexes {
    pub(super) fn one(stored: &Stored, declared: usize) -> Self {
        Self { stored: vec![stored.clone()], declared: vec![declared] }
    }

    pub(super) fn entries(
        &self,
        declared: &Declarations,
        row: &[u8],
        value: &[u8],
    ) -> Result<Entries, Malformed> {
        let mut entries = Entries::with_capacity(self.stored.len());
        (declared.keys)(value, &self.declared, &mut |at, write_key| {
            entries.push((&self.stored[at], at), row, write_key);
        })?;
        entries.sort();
        Ok(entries)
    }
}

impl Entries {
    pub(super) fn with_capacity(count: usize) -> Self {
        let (bytes, places) = (Vec::with_capacity(USUAL_LEN), Vec::with_capacity(count));
        Self { bytes, places, is_sorted: false }
    }

    /// Adds the entry of `row` for a key in the index at position `at`.
    #[inline]
    pub(super) fn push(&mut self, (index, at): (&Stored, usize), row: &[u8], key: WriteKey<'_>) {
        let start = self.bytes.len();
        self.bytes.push(index.number);
        key(&mut self.bytes);
        if !index.is_unique {
            self.bytes.extend_from_slice(row);
        }
        self.places.push((start, self.bytes.len(), at));
    }

    #[inline]
    fn sort(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            let key = |(start, end, _): &(usize, usize, usize)| &self.bytes[*start..*end];
            self.places.sort_unstable_by_key(key);
            self.places.dedup_by_key(|place| key(place));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> + Clone {
        self.places.iter().map(|(start, end, at)| (&self.bytes[*start..*end], *at))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.places.binary_search_by_key(&key, |(start, end, _)| &self.bytes[*start..*end]).is_ok()
    }
}

impl SeenRows {
    /// Returns whether a row has an entry. `compute` returns all its entries.
    pub(super) fn has<E>(
        &mut self,
        (row, entry): (&[u8], &[u8]),
        compute: impl FnOnce() -> Result<Entries, E>,
    ) -> Result<bool, E> {
        if let Some(entries) = self.by_row.get_mut(row) {
            // Only now, because a lookup of one key meets each row once.
            entries.sort();
            return Ok(entries.contains(entry));
        }
        let entries = compute()?;
        let has = entries.iter().any(|(own, _)| own == entry);
        if entries.places.len() >= MANY {
            if self.bytes > SEEN_MAX {
                *self = Self::default();
            }
            self.bytes += row.len() + entries.bytes.capacity() + size_of_val(&entries.places[..]);
            self.by_row.insert(row.to_vec(), entries);
        }
        Ok(has)
    }
}
