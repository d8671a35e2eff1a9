//! The cache of the blocks that gets and short ranges have read. Long scans and merges bypass it.
//! Spills and merges add the blocks that readers are likely to need, but only to free room.
//!
//! Each partition has a young and an old half. A hit moves a block to the young half. When that is
//! full, it replaces the old one. From the first eviction on, a block enters only at its second read
//! in a short time, so that scattered gets neither pay for the cache nor empty it.
//!
//! A cache with a share of the process's pool starts empty, and tries to grow before a young half is replaced.

use slotcask_format::BLOCK_SIZE;
use slotcask_io::{BiasedLock, Share};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const PARTITIONS: usize = 16;
/// Estimated bytes of an entry without its block.
const ENTRY_SIZE: u64 = 96;

/// Number of halves in all partitions.
const HALVES: u64 = 2 * PARTITIONS as u64;
/// A shared cache grows by this part of its size.
const GROWTH_PART: u64 = 8;

/// Generation of the file, and number of the block.
type Place = (u64, usize);

#[derive(Debug, Default)]
struct Half {
    blocks: HashMap<Place, Arc<[u8]>>,
    bytes: u64,
}

impl Half {
    fn remove(&mut self, place: Place) -> Option<Arc<[u8]>> {
        let body = self.blocks.remove(&place)?;
        self.bytes -= body.len() as u64 + ENTRY_SIZE;
        Some(body)
    }

    /// Drops arbitrary blocks until at most `bytes` are left.
    fn shrink(&mut self, bytes: u64) {
        self.blocks.retain(|_, body| {
            let stays = self.bytes <= bytes;
            self.bytes -= if stays { 0 } else { body.len() as u64 + ENTRY_SIZE };
            stays
        });
        self.blocks.shrink_to_fit();
    }
}

#[derive(Debug, Default)]
struct Partition {
    young: Half,
    old: Half,
    /// The limit of a half at the last eviction. A cache that has grown since admits all blocks again.
    evicted_at: Option<u64>,
    /// Recently refused blocks, at most as many as the partition has room for.
    refused: HashSet<Place>,
}

impl Partition {
    fn admits(&mut self, place: Place, half_max: u64) -> bool {
        if self.refused.len() as u64 > 2 * half_max / BLOCK_SIZE as u64 {
            self.refused.clear();
        }
        self.evicted_at.is_none_or(|limit| limit < half_max) || !self.refused.insert(place)
    }
}

#[derive(Debug)]
pub(crate) struct Blocks {
    half_max: AtomicU64,
    /// The share of the pool, and its maximum size.
    pub share: Option<(Arc<Share>, u64)>,
    partitions: [BiasedLock<Partition>; PARTITIONS],
}

impl Blocks {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { half_max: (bytes / HALVES).into(), share: None, partitions: Default::default() }
    }

    pub(crate) fn shared(share: Arc<Share>, bytes_max: u64) -> Self {
        Self { half_max: 0.into(), share: Some((share, bytes_max)), partitions: Default::default() }
    }

    /// Makes each half of a shared cache larger by at least `size` bytes, if the pool has the memory.
    fn grow(&self, size: u64) -> bool {
        let Some((share, bytes_max)) = &self.share else { return false };
        let step = size.max(self.half_max.load(Relaxed) / GROWTH_PART);
        let grows = share.size() as u64 + step * HALVES <= *bytes_max
            && share.grow((step * HALVES) as usize);
        if grows {
            self.half_max.fetch_add(step, Relaxed);
        }
        grows
    }

    /// Shrinks a shared cache to `bytes`.
    pub(crate) fn shrink(&self, bytes: usize) {
        let Some((share, _)) = &self.share else { return };
        let half_max = bytes as u64 / HALVES;
        let before = self.half_max.fetch_min(half_max, Relaxed);
        for mut partition in self.partitions.iter().map(BiasedLock::write) {
            partition.young.shrink(half_max);
            partition.old.shrink(half_max);
            partition.evicted_at = Some(half_max);
        }
        share.release((before.saturating_sub(half_max) * HALVES) as usize);
    }

    /// Drops the first `count` blocks of a deleted file, so that new blocks find free room.
    pub(crate) fn forget(&self, generation: u64, count: usize) {
        for place in (0..count).map(|at| (generation, at)) {
            let Partition { young, old, .. } = &mut *self.partition(place).write();
            drop((young.remove(place), old.remove(place)));
        }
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

    /// Returns whether the cache has a block. It does not count as a hit.
    pub(crate) fn has(&self, place: Place) -> bool {
        let Partition { young, old, .. } = &*self.partition(place).read();
        young.blocks.contains_key(&place) || old.blocks.contains_key(&place)
    }

    /// Keeps a block that was written, unless that takes memory from another block or cache.
    pub(crate) fn fill(&self, place: Place, body: &[u8]) {
        let (size, half_max) = (body.len() as u64 + ENTRY_SIZE, self.half_max.load(Relaxed));
        let partition = self.partition(place).read();
        let fits = partition.young.bytes + size <= half_max;
        let has_room = match &self.share {
            Some((share, _)) if !fits => {
                let growth = size.max(half_max / GROWTH_PART) * HALVES;
                share.size() + growth as usize <= share.room() && self.grow(size)
            }
            _ => fits || partition.old.bytes == 0,
        };
        drop(partition);
        if has_room {
            self.insert(place, &body.into());
        }
    }

    /// Keeps a block that was read from disk, if it deserves the room.
    pub(crate) fn offer(&self, place: Place, body: &Arc<[u8]>) {
        let is_admitted = self.partition(place).write().admits(place, self.half_max.load(Relaxed));
        if is_admitted || self.grow(body.len() as u64 + ENTRY_SIZE) {
            self.insert(place, body);
        }
    }

    fn insert(&self, place: Place, body: &Arc<[u8]>) {
        let size = body.len() as u64 + ENTRY_SIZE;
        let mut partition = self.partition(place).write();
        let Partition { young, old, evicted_at, .. } = &mut *partition;
        old.remove(place);
        if young.bytes + size > self.half_max.load(Relaxed) {
            self.grow(size);
        }
        let half_max = self.half_max.load(Relaxed);
        if size > half_max {
            return;
        }
        let evicted =
            (young.bytes + size > half_max).then(|| std::mem::replace(old, std::mem::take(young)));
        if evicted.as_ref().is_some_and(|half| half.bytes > 0) {
            *evicted_at = Some(half_max);
        }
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

impl Drop for Blocks {
    /// The allocator would keep the memory of so many small blocks.
    fn drop(&mut self) {
        let bytes = self.bytes();
        self.partitions = Default::default();
        slotcask_io::give_back(bytes);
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
