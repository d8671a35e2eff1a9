//! The cache of the blocks that gets have read. Scans and merges bypass it.
//!
//! Each partition has a young and an old half. A hit moves a block to the young half. When that is
//! full, it replaces the old one. From the first eviction on, a block enters only at its second read
//! in a short time, so that scattered gets neither pay for the cache nor empty it.

use slotcask_format::BLOCK_SIZE;
use slotcask_io::BiasedLock;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

const PARTITIONS: usize = 16;
/// Estimated bytes of an entry without its block.
const ENTRY_SIZE: u64 = 96;

/// Generation of the file, and number of the block.
type Place = (u64, usize);

#[derive(Debug, Default)]
struct Half {
    blocks: HashMap<Place, Arc<[u8]>>,
    bytes: u64,
}

#[derive(Debug, Default)]
struct Partition {
    young: Half,
    old: Half,
    has_evicted: bool,
    /// Recently refused blocks, at most as many as the partition has room for.
    refused: HashSet<Place>,
}

impl Partition {
    fn admits(&mut self, place: Place, blocks_max: u64) -> bool {
        if self.refused.len() as u64 > blocks_max {
            self.refused.clear();
        }
        !self.has_evicted || !self.refused.insert(place)
    }
}

#[derive(Debug)]
pub(crate) struct Blocks {
    half_max: u64,
    partitions: [BiasedLock<Partition>; PARTITIONS],
}

impl Blocks {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { half_max: bytes / PARTITIONS as u64 / 2, partitions: Default::default() }
    }

    fn partition(&self, (generation, block): Place) -> &BiasedLock<Partition> {
        &self.partitions[(generation as usize).wrapping_add(block) % PARTITIONS]
    }

    pub(crate) fn get(&self, place: Place) -> Option<Arc<[u8]>> {
        let body = {
            let Partition { young, old, .. } = &*self.partition(place).read();
            if let Some(body) = young.blocks.get(&place) {
                return Some(Arc::clone(body));
            }
            Arc::clone(old.blocks.get(&place)?)
        };
        self.insert(place, &body);
        Some(body)
    }

    /// Keeps a block that was read from disk, if it deserves the room.
    pub(crate) fn offer(&self, place: Place, body: &Arc<[u8]>) {
        let blocks_max = 2 * self.half_max / BLOCK_SIZE as u64;
        let is_admitted = self.partition(place).write().admits(place, blocks_max);
        if is_admitted {
            self.insert(place, body);
        }
    }

    fn insert(&self, place: Place, body: &Arc<[u8]>) {
        let size = body.len() as u64 + ENTRY_SIZE;
        if size > self.half_max {
            return;
        }
        let mut partition = self.partition(place).write();
        let Partition { young, old, has_evicted, .. } = &mut *partition;
        if old.blocks.remove(&place).is_some() {
            old.bytes -= size;
        }
        let evicted = (young.bytes + size > self.half_max)
            .then(|| std::mem::replace(old, std::mem::take(young)));
        *has_evicted |= evicted.as_ref().is_some_and(|half| half.bytes > 0);
        if young.blocks.insert(place, Arc::clone(body)).is_none() {
            young.bytes += size;
        }
        drop(partition);
        drop(evicted);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.partitions.iter().map(BiasedLock::read).map(|it| it.young.bytes + it.old.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_keeps_only_blocks_that_are_read_again() {
        let (blocks, body) = (Blocks::new(4 << 20), Arc::from([0; 4000]));
        let hits = |generation, count| {
            let is_hit = |block: &usize| {
                let is_hit = blocks.get((generation, *block)).is_some();
                if !is_hit {
                    blocks.offer((generation, *block), &body);
                }
                is_hit
            };
            (0..count).filter(is_hit).count()
        };
        assert_eq!([hits(1, 300), hits(1, 300)], [0, 300]);
        assert_eq!(hits(2, 10_000), 0);
        assert_eq!([hits(3, 300), hits(3, 300)], [0, 0]);
        // The list of refused blocks may have been cleared between their first two reads.
        hits(3, 300);
        assert_eq!(hits(4, 10_000), 0);
        assert_eq!(hits(3, 300), 300);
        assert!(blocks.bytes() <= 4 << 20);
    }
}
