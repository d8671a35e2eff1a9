//! The memory budget for the cached values in all pages of a shard, and the eviction of those values.
//!
//! The policy is CLOCK. The clock hand sweeps the pages, table by table. It drops the values that
//! were not read since its last sweep, and packs pages that have become sparse.

use super::row::Row;
use super::table::Pages;
use parking_lot::Mutex;
use slotcask_io::BlockPool;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// The memory that the ordered cask tables of a shard share.
#[derive(Debug, Default)]
pub struct Budget {
    pub(super) pool: Arc<BlockPool>,
    /// Bytes of the values and their sequences.
    pub(super) values: AtomicUsize,
    hand: Mutex<Hand>,
}

#[derive(Debug, Default)]
struct Hand {
    tables: Vec<Weak<Pages>>,
    /// Position of the clock hand: the index of a table, and a key within the next page to sweep.
    table: usize,
    key: Vec<u8>,
}

/// Returns the memory charged for `size` bytes of values, assuming that pages are two thirds full. Random inserts leave
/// pages 69 % full.
pub(super) const fn charged(size: usize) -> usize {
    size + size / 2
}

impl Budget {
    /// Creates a budget without tables. `huge_pages` requests huge pages.
    #[must_use]
    pub fn new(huge_pages: bool) -> Self {
        Self { pool: Arc::new(BlockPool::new(huge_pages)), ..Self::default() }
    }

    /// Memory of the values in bytes, with their share of the free space in pages.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> usize {
        charged(self.values.load(Ordering::Relaxed))
    }

    /// The amount by which the value of a row raises [`Budget::bytes`].
    #[must_use]
    #[inline]
    pub fn cost(row: &Row<'_>) -> usize {
        charged(row.value_size())
    }

    /// Returns the bytes of memory that the process needs if the pages of all tables grow by `bytes`.
    #[must_use]
    pub fn growth_for(&self, bytes: usize) -> u64 {
        self.pool.growth_for(bytes) as u64
    }

    /// The memory of the pages.
    #[must_use]
    pub fn pool(&self) -> &BlockPool {
        &self.pool
    }

    pub(super) fn add(&self, pages: &Arc<Pages>) {
        let mut hand = self.hand.lock();
        if hand.tables.len() == hand.tables.capacity() {
            hand.tables.retain(|table| table.strong_count() > 0);
        }
        hand.tables.push(Arc::downgrade(pages));
    }

    /// Evicts values until they take at most `room` bytes. Stops after `steps` steps of a few
    /// microseconds each. Returns whether the target was reached. The caller must not hold any page
    /// or tree lock.
    #[cold]
    pub fn evict(&self, room: usize, steps: usize) -> bool {
        // Another thread is evicting.
        let Some(mut hand) = self.hand.try_lock() else { return false };
        for _ in 0..steps {
            if self.bytes() <= room {
                break;
            }
            let table = hand.tables.get(hand.table).and_then(Weak::upgrade);
            match table.and_then(|table| table.evict_from(&hand.key)) {
                Some(next) => hand.key = next,
                None => {
                    hand.key.clear();
                    hand.table = (hand.table + 1) % hand.tables.len().max(1);
                }
            }
        }
        self.bytes() <= room
    }
}
