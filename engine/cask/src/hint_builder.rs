//! Collects the hint and the manifest entry of a data file, record by record.

use crate::error::{CaskError, Result};
use crate::hash::{KeyHash, STRIPE_BITS};
use crate::location::Location;
use crate::sorting::Sorting;
use slotcask_format::hint::{HintEntry, HintTables};
use slotcask_format::hint_keys::{ListedKey, keys_size};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::mutants;
use slotcask_format::record::{Record, RecordKind, deadline_of};
use std::collections::BTreeMap;

/// The properties of a record that a hint stores.
#[derive(Debug, Clone, Copy)]
pub struct Listed<'a> {
    /// Table id.
    pub table: u32,
    /// Put, delete, expire or range delete.
    pub kind: RecordKind,
    /// Sequence of the record.
    pub sequence: u64,
    /// Epoch of the record.
    pub epoch: u32,
    /// Hash of the record's key, or the hashes of all keys that a range delete removed.
    pub hashes: &'a [KeyHash],
    /// The key, if the record is a put of an ordered table.
    pub key: Option<&'a [u8]>,
    /// Expiry time of a put, if it has one.
    pub deadline_ms: Option<u64>,
    /// Location of the record.
    pub at: Location,
}

/// Entries are grouped by the first bits of their hash, so that each group is sorted in the CPU cache.
const PARTS: usize = 1 << PART_BITS;
const PART_BITS: u32 = 5;
/// Groups with this many entries grow by an eighth, because memory limits count unused capacity.
const DOUBLED_MAX: usize = 4096;

/// From this many bytes of a file for each key on, an opening leaves the values unread.
pub(crate) const LONG_FROM: u64 = 512;
/// A key list takes at most this part of its data file.
const KEYS_PART: u64 = 8;
/// A key list is given up early if it would be too large even after this many more bytes of values.
const KEYS_UNCHECKED: u64 = 1 << 20;

/// A hint in memory.
#[derive(Debug, Default)]
pub struct Hint {
    /// Its entries.
    pub tables: HintTables,
    /// The body of its key list; empty if it has none.
    pub(crate) keys: Vec<u8>,
}

/// Builds the hint and the manifest entry of a data file.
#[derive(Debug)]
pub struct HintBuilder {
    state: DataFileState,
    tables: BTreeMap<u32, [Vec<HintEntry>; PARTS]>,
    entries: usize,
    /// The body of the key list and its number of keys; `None` once it was given up.
    keys: Option<(Vec<u8>, u64)>,
}

/// True if the values in `size` bytes of a file are long enough for this key list.
fn is_worth((keys, count): &(Vec<u8>, u64), size: u64) -> bool {
    count * LONG_FROM <= size && keys_size(keys.len()) as u64 * KEYS_PART <= size
}

impl HintBuilder {
    /// Creates a builder for an empty file.
    #[must_use]
    pub fn new(generation: u64, origin: DataOrigin) -> Self {
        let state = DataFileState {
            generation,
            origin,
            end: 0,
            frame_checksum: 0,
            records: 0,
            sequence_min: u64::MAX,
            sequence_max: 0,
            epoch_min: u32::MAX,
            epoch_max: 0,
        };
        Self { state, tables: BTreeMap::new(), entries: 0, keys: Some(Default::default()) }
    }

    /// Adds a record of a file, and returns its location. With `lists_key`, a put also enters the key list.
    pub(crate) fn add(
        &mut self,
        record: &Record<'_>,
        offset: u64,
        size: usize,
        hash_seed: u64,
        lists_key: bool,
    ) -> Result<Location> {
        let generation = self.state.generation;
        let at = Location::of(self.state.origin, generation, offset, size)
            .ok_or(CaskError::Place { generation, offset, size })?;
        let corrupt = |reason| CaskError::corrupt(std::path::Path::new(""), offset, reason);
        let one = [KeyHash::of(hash_seed, record.key)];
        let many: Vec<KeyHash>;
        let hashes = match record.kind {
            RecordKind::Put | RecordKind::Delete | RecordKind::Expire => &one[..],
            RecordKind::RangeDelete => match KeyHash::removed_by(record).map_err(corrupt)? {
                Some(removed) => {
                    many = removed.collect();
                    &many
                }
                None => return Ok(at),
            },
            _ => return Ok(at),
        };
        let deadline_ms = deadline_of(record.extension).map_err(corrupt)?;
        let Record { table, kind, sequence, epoch, .. } = *record;
        let key = (lists_key && kind == RecordKind::Put).then_some(record.key);
        self.list(&Listed { table, kind, sequence, epoch, hashes, key, deadline_ms, at });
        Ok(at)
    }

    /// Adds a record.
    pub fn list(&mut self, listed: &Listed<'_>) {
        let Listed { table, kind, sequence, epoch, hashes, key, deadline_ms, at } = *listed;
        if kind == RecordKind::RangeDelete && mutants::active("hint_omits_range_deletes") {
            return;
        }
        let state = &mut self.state;
        state.records += 1;
        state.sequence_min = state.sequence_min.min(sequence);
        state.sequence_max = state.sequence_max.max(sequence);
        state.epoch_min = state.epoch_min.min(epoch);
        state.epoch_max = state.epoch_max.max(epoch);
        self.entries += hashes.len();
        if let Some(key) = key
            && let Some(list) = &mut self.keys
        {
            ListedKey { table, offset: at.offset(), expires_ms: deadline_ms, key }
                .push_to(&mut list.0);
            list.1 += 1;
            self.keys.take_if(|list| !is_worth(list, at.offset() + KEYS_UNCHECKED));
        }
        let parts = self.tables.entry(table).or_default();
        for hash in hashes {
            let part = &mut parts[usize::from(hash.stripe >> (STRIPE_BITS - PART_BITS)) % PARTS];
            if part.len() == part.capacity() && part.len() >= DOUBLED_MAX {
                part.reserve_exact(part.len() / 8);
            }
            part.push(HintEntry {
                stored: hash.stored.into(),
                sequence: sequence.into(),
                deadline_ms: deadline_ms.unwrap_or(HintEntry::NO_DEADLINE).into(),
                offset_8: ((at.offset() / 8) as u32).into(),
                stripe: hash.stripe.into(),
                kind: kind as u8,
                size_code: at.code(),
            });
        }
    }

    /// Returns the size in bytes that the hint would have after adding `listed`.
    #[must_use]
    pub fn bytes_with(&self, listed: &Listed<'_>) -> usize {
        (self.entries + listed.hashes.len()) * HintEntry::SIZE
    }

    /// Size of the entries so far in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.entries * HintEntry::SIZE
    }

    /// Bytes of the entries and the key list so far.
    pub(crate) fn memory(&self) -> usize {
        self.size() + self.keys.as_ref().map_or(0, |list| list.0.capacity())
    }

    /// The manifest entry so far.
    #[must_use]
    pub fn state(&self) -> &DataFileState {
        &self.state
    }

    /// Tables with records in the file.
    pub fn tables(&self) -> impl Iterator<Item = u32> + '_ {
        self.tables.keys().copied()
    }

    /// Returns the manifest entry and the hint. The last frame of the file ends at `end` and has this checksum.
    #[must_use]
    pub fn finish(mut self, end: u64, frame_checksum: u64) -> (DataFileState, Hint) {
        self.state.end = end;
        self.state.frame_checksum = frame_checksum;
        if self.state.records == 0 {
            self.state.sequence_min = 0;
            self.state.epoch_min = 0;
        }
        let mut sorting = Sorting::default();
        let bits = |entry: &HintEntry| {
            // All entries of a group share these bits, so they are left out.
            u64::from(entry.stripe.get()) << (u64::BITS - STRIPE_BITS + PART_BITS)
                | entry.stored.get() >> (STRIPE_BITS - PART_BITS)
        };
        let sorted = self.tables.into_iter().map(|(table, parts)| {
            let mut entries = Vec::with_capacity(parts.iter().map(Vec::len).sum());
            for mut part in parts {
                sorting.sort(&mut part, bits, HintEntry::rank);
                entries.append(&mut part);
            }
            (table, entries)
        });
        let keys = self.keys.filter(|list| is_worth(list, end)).unwrap_or_default().0;
        (self.state, Hint { tables: sorted.collect(), keys })
    }
}
