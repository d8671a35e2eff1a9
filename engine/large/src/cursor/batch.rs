//! Decoded rows: those of one block, or a few of a memtable.

use crate::memtable::head_of;
use slotcask_format::Reason;
use slotcask_format::layer::index::Index;
use slotcask_format::layer::rows::{Row, RowReader};

const DELETE: u32 = u32::MAX;
/// Bytes of the head of a key.
const HEAD: usize = 16;

/// For each length, the bits of a head that belong to so many leading bytes. A shift of 128 bits
/// would take longer.
const LEADING: [u128; HEAD + 1] = {
    let (mut masks, mut len) = ([u128::MAX; HEAD + 1], 0);
    while len < HEAD {
        masks[len] = !(u128::MAX >> (8 * len));
        len += 1;
    }
    masks
};

#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub head: u128,
    expires_ms: u64,
    key: (u32, u32),
    /// Offset in the bytes of the values, and length or [`DELETE`].
    value: (u32, u32),
}

impl Entry {
    #[inline(always)]
    pub(super) const fn value_at(&self) -> usize {
        self.value.0 as usize
    }

    #[inline(always)]
    pub(super) const fn is_live(&self, now_ms: u64) -> bool {
        self.value.1 != DELETE && (self.expires_ms == 0 || self.expires_ms > now_ms)
    }
}

/// Rows whose values lie in bytes that the owner keeps.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    keys: Vec<u8>,
    pub(super) entries: Vec<Entry>,
}

impl Batch {
    pub(super) fn clear(&mut self) {
        self.keys.clear();
        self.entries.clear();
    }

    /// Bytes of its buffers.
    pub(super) const fn capacity(&self) -> usize {
        self.keys.capacity() + self.entries.capacity() * size_of::<Entry>()
    }

    /// Adds a row, and appends its value to `values`.
    #[inline]
    pub(super) fn push(&mut self, row: &Row<'_>, values: &mut Vec<u8>) {
        let key = (self.keys.len() as u32, row.key.len() as u32);
        let value = (values.len() as u32, row.value.map_or(DELETE, |value| value.len() as u32));
        self.entries.push(Entry { head: head_of(row.key), expires_ms: row.expires_ms, key, value });
        self.keys.extend_from_slice(row.key);
        values.extend_from_slice(row.value.unwrap_or_default());
    }

    /// Replaces the rows by those of a block, whose body begins at `base` in the bytes of the values.
    pub(crate) fn decode(&mut self, body: &[u8], base: usize) -> Result<(), Reason> {
        self.clear();
        let (mut rows, mut head, mut previous) = (RowReader::new(body), 0, 0..0);
        while let Some(row) = rows.next_row()? {
            let (at, len) = (self.keys.len(), row.shared + row.suffix.len());
            // The first byte that is not shared must make the key the higher one. Gets rely on it.
            if row.suffix.first() <= self.keys[previous.clone()].get(row.shared)
                && !self.entries.is_empty()
            {
                let found = self.entries.len() as u64;
                return Err(Reason::Unknown { what: "order of row", found });
            }
            if row.shared < HEAD {
                // The shared bytes have all occurred in the block, so as many lie before the suffix.
                let suffix_at = row.suffix.as_ptr().addr() - body.as_ptr().addr();
                let (around, kept) =
                    (head_of(&body[suffix_at - row.shared..]), LEADING[row.shared]);
                head = (head & kept | around & !kept) & LEADING[len.min(HEAD)];
            }
            if len <= HEAD {
                // A copy of constant length needs no call.
                self.keys.extend_from_slice(&head.swap_bytes().to_le_bytes());
            } else {
                self.keys.extend_from_within(previous.start..previous.start + row.shared);
                self.keys.extend_from_slice(row.suffix);
            }
            let value =
                row.value.map_or((0, DELETE), |it| ((base + it.start) as u32, it.len() as u32));
            self.entries.push(Entry {
                head,
                expires_ms: row.expires_ms,
                key: (at as u32, len as u32),
                value,
            });
            previous = at..at + len;
        }
        Ok(())
    }

    /// Returns whether the keys lie between the separators of a block and of the next one.
    pub(super) fn belongs_to(&self, index: &Index, block: usize) -> bool {
        let Some((first, last)) = self.entries.first().zip(self.entries.last()) else {
            return true;
        };
        index.separator(block) <= self.key(first)
            && (block + 1 == index.blocks() || self.key(last) < index.separator(block + 1))
    }

    #[inline(always)]
    pub(super) fn key(&self, entry: &Entry) -> &[u8] {
        &self.keys[entry.key.0 as usize..][..entry.key.1 as usize]
    }

    #[inline(always)]
    pub(super) fn row<'a>(&'a self, entry: &Entry, values: &'a [u8]) -> Row<'a> {
        let (at, len) = entry.value;
        let value = (len != DELETE).then(|| &values[at as usize..][..len as usize]);
        Row { key: self.key(entry), value, expires_ms: entry.expires_ms }
    }

    /// All rows.
    pub(crate) fn rows<'a>(&'a self, values: &'a [u8]) -> impl Iterator<Item = Row<'a>> {
        self.entries.iter().map(move |entry| self.row(entry, values))
    }

    /// Number of leading rows whose keys meet a condition.
    pub(super) fn count_while(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        self.entries.partition_point(|entry| is_before(self.key(entry)))
    }
}
