//! Sorted runs: a merge buffers the records of ordered tables, and writes them sorted by table and
//! key.
//!
//! The records of neighbouring keys then lie in one contiguous range per run, so a scan can fetch
//! many of them with one read.

use crate::hash::KeyHash;
use crate::location::Location;
use slotcask_format::checksum::Seed;
use slotcask_format::record::{Record, RecordHeader};
use slotcask_ordered::word_of;
use std::num::NonZeroU64;

/// A run is written when its records have this many bytes.
const RUN_SIZE: usize = 16 << 20;
/// Maximum size of a record in a run. Larger records gain nothing from being sorted.
pub(crate) const GATHERED_MAX: usize = slotcask_format::sorted::ROW_SIZE_MAX;

/// A live put that is to be copied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Live {
    pub hash: KeyHash,
    pub from: Location,
    pub deadline_ms: Option<NonZeroU64>,
    /// Whether the record was read from the log's memory.
    pub is_in_memory: bool,
}

#[derive(Debug)]
struct Item {
    table: u32,
    /// The first bytes of the key.
    head: u64,
    /// Offsets of the record and its key in the run.
    start: u32,
    key_start: u32,
    key_end: u32,
    end: u32,
    live: Live,
}

/// A buffer that collects records until it is closed, and then returns them in sorted order.
#[derive(Debug, Default)]
pub(crate) struct Run {
    bytes: Vec<u8>,
    /// The records. Closing sorts them in descending order, so that `pop` takes from the end.
    items: Vec<Item>,
    is_closed: bool,
}

impl Run {
    /// Adds a record, which was decoded from `bytes`. A row of a sorted file has no bytes, and is encoded with `seed`.
    pub(crate) fn push(&mut self, record: &Record<'_>, (bytes, seed): (&[u8], Seed), live: Live) {
        let start = self.bytes.len() as u32;
        let key_start = start + (RecordHeader::SIZE + record.extension.len()) as u32;
        let (key_end, end) = (key_start + record.key.len() as u32, start + record.size() as u32);
        let (table, head) = (record.table, word_of(record.key));
        self.bytes.extend_from_slice(bytes);
        if bytes.is_empty() {
            self.bytes.resize(end as usize, 0);
            record.encode(seed, &mut self.bytes[start as usize..]);
        }
        self.items.push(Item { table, head, start, key_start, key_end, end, live });
    }

    /// Memory of the records in bytes.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.items)
    }

    /// Size of the records in bytes, until the last one was returned.
    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.bytes.len() >= RUN_SIZE
    }

    pub(crate) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Sorts the records, if there are any.
    pub(crate) fn close(&mut self) {
        let key = |item: &Item| &self.bytes[item.key_start as usize..item.key_end as usize];
        self.items.sort_unstable_by(|a, b| {
            (b.table, b.head).cmp(&(a.table, a.head)).then_with(|| key(b).cmp(key(a)))
        });
        self.is_closed = !self.items.is_empty();
    }

    /// Returns the next record of a closed run. After the last one, the run is empty and accepts
    /// records again.
    pub(crate) fn pop(&mut self) -> Option<(&[u8], Live)> {
        let Some(item) = self.items.pop() else {
            self.bytes.clear();
            self.is_closed = false;
            return None;
        };
        if let Some(soon) = self.items.iter().rev().nth(4) {
            slotcask_io::prefetch(&self.bytes[soon.start as usize]);
        }
        Some((&self.bytes[item.start as usize..item.end as usize], item.live))
    }
}
