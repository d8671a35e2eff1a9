//! Fills the pages of ordered tables when a store is opened.
//!
//! Hints contain no keys, so every file with live records of an ordered table is read in full,
//! newest first. Values are cached while the cache has room, so that the first scan of a small
//! table needs no disk reads.

use crate::CaskIdent;
use crate::cache::Cache;
use crate::compression::row_of;
use crate::data::{Frames, walk_buffer, walk_prepared};
use crate::error::Result;
use crate::hash::KeyHash;
use crate::keydir::Keydir;
use crate::load::{ENTRIES_MIN, parts_of};
use crate::location::Location;
use slotcask_format::record::{Record, RecordKind};
use slotcask_io::side_by_side;
use slotcask_ordered::{Budget, Row, Value, sorted};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Size at which a block of rows is full.
const BLOCK_MAX: usize = 1 << 30;
/// Value length that marks a row whose value is not cached.
const NO_VALUE: u16 = u16::MAX;
/// Prefetch distance, in rows, while rows are copied to their pages.
const AHEAD: usize = 8;

/// The rows of a table that were found in data files.
#[derive(Default)]
struct Found {
    /// Packed rows. Each holds the key, the expiry time if there is one, and the sequence and value
    /// if the value is cached.
    blocks: Vec<Vec<u8>>,
    places: Vec<Place>,
}

/// Position of a row in the blocks.
#[derive(Clone, Copy)]
struct Place {
    at: u32,
    block: u16,
    key_len: u16,
    value_len: u16,
    expires: bool,
}

impl Found {
    fn push(&mut self, row: &Row<'_>) {
        if self.blocks.last().is_none_or(|block| block.len() >= BLOCK_MAX) {
            self.blocks.push(Vec::new());
        }
        let block = self.blocks.len() - 1;
        let bytes = &mut self.blocks[block];
        self.places.push(Place {
            at: bytes.len() as u32,
            block: block as u16,
            key_len: row.key.len() as u16,
            value_len: row.value.map_or(NO_VALUE, |value| value.bytes.len() as u16),
            expires: row.expires_ms.is_some(),
        });
        bytes.extend_from_slice(row.key);
        if let Some(expires_ms) = row.expires_ms {
            bytes.extend_from_slice(&expires_ms.to_le_bytes());
        }
        if let Some(value) = row.value {
            bytes.extend_from_slice(&value.sequence.to_le_bytes());
            bytes.extend_from_slice(value.bytes);
        }
    }

    /// Adds the rows of other files.
    fn append(&mut self, mut other: Self) {
        let first = self.blocks.len() as u16;
        self.blocks.append(&mut other.blocks);
        let moved = |place: Place| Place { block: first + place.block, ..place };
        self.places.extend(other.places.into_iter().map(moved));
    }

    fn bytes(&self, place: Place) -> &[u8] {
        &self.blocks[usize::from(place.block)][place.at as usize..]
    }

    fn key(&self, place: Place) -> &[u8] {
        &self.bytes(place)[..place.key_len.into()]
    }

    fn row(&self, place: Place) -> Row<'_> {
        fn word(bytes: &mut &[u8]) -> u64 {
            let (word, rest) = bytes.split_first_chunk().expect("rows are read as written");
            *bytes = rest;
            u64::from_le_bytes(*word)
        }
        let (key, mut rest) = self.bytes(place).split_at(place.key_len.into());
        let expires_ms = place.expires.then(|| word(&mut rest));
        let value = (place.value_len != NO_VALUE).then(|| {
            let sequence = word(&mut rest);
            Value { sequence, bytes: &rest[..place.value_len.into()] }
        });
        Row { key, expires_ms, value }
    }

    /// Returns all rows in key order.
    fn sorted(&self, threads: usize) -> impl Iterator<Item = Row<'_>> {
        let mut places = sorted(&self.places, threads, |place| self.key(place));
        let mut next = std::collections::VecDeque::with_capacity(AHEAD);
        std::iter::from_fn(move || {
            for place in places.by_ref().take(AHEAD - next.len()) {
                slotcask_io::prefetch_at(self.bytes(place).as_ptr());
                next.push_back(place);
            }
            next.pop_front().map(|place| self.row(place))
        })
    }
}

/// Reads `files`, which are sorted newest first, and fills the pages of the ordered tables among
/// `keydirs`.
pub(crate) fn load_pages(
    ident: &CaskIdent,
    files: &[Frames<'_>],
    (hash_seed, cache): (u64, &Cache),
    keydirs: &BTreeMap<u32, Keydir>,
    threads: usize,
) -> Result<()> {
    let ordered = |table: &u32| keydirs.get(table).filter(|keydir| keydir.ordered().is_some());
    let prepare = |record: &Record<'_>| {
        let keydir = ordered(&record.table).filter(|_| record.kind == RecordKind::Put)?;
        let hash = KeyHash::of(hash_seed, record.key);
        keydir.prefetch(hash);
        Some(hash)
    };
    let room = AtomicUsize::new(cache.room_for_pages());
    let takes_room = |row: &Row<'_>| {
        // One more byte, because the cost is rounded down.
        room.fetch_update(Relaxed, Relaxed, |room| room.checked_sub(Budget::cost(row) + 1)).is_ok()
    };
    let find = |files: &[Frames<'_>]| -> Result<BTreeMap<u32, Found>> {
        let (mut buf, mut found) = (walk_buffer(), BTreeMap::<u32, Found>::new());
        let mut value = Vec::new();
        for frames in files {
            walk_prepared(ident, *frames, &mut buf, prepare, |record, offset, bytes, hash| {
                if let Some(hash) = hash
                    && let Some(keydir) = ordered(&record.table)
                    && let Some(at) = Location::new(frames.generation, offset, bytes.len())
                    && keydir.get(hash) == Some(at)
                {
                    let row = row_of(record, &mut value);
                    let value = row.value.filter(|_| takes_room(&row));
                    found.entry(record.table).or_default().push(&Row { value, ..row });
                }
                Ok(())
            })?;
        }
        Ok(found)
    };
    let mut all: BTreeMap<u32, Found> = BTreeMap::new();
    for part in side_by_side(parts_of(files, threads), find) {
        part?.into_iter().for_each(|(table, found)| all.entry(table).or_default().append(found));
    }
    for (table, found) in all {
        let Some(rows) = keydirs.get(&table).and_then(Keydir::ordered) else { continue };
        rows.load(found.sorted(if found.places.len() < ENTRIES_MIN { 1 } else { threads }));
    }
    Ok(())
}
