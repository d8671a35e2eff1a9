//! The cache of the blocks that gets have read. Scans and merges bypass it.
//!
//! Each partition has a young and an old half. A hit moves a block to the young half. When that is
//! full, it replaces the old one.

use parking_lot::Mutex;
use std::collections::HashMap;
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

#[derive(Debug)]
pub(crate) struct Blocks {
    half_max: u64,
    partitions: [Mutex<[Half; 2]>; PARTITIONS],
}

impl Blocks {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { half_max: bytes / PARTITIONS as u64 / 2, partitions: Default::default() }
    }

    fn partition(&self, (generation, block): Place) -> &Mutex<[Half; 2]> {
        &self.partitions[(generation as usize).wrapping_add(block) % PARTITIONS]
    }

    pub(crate) fn get(&self, place: Place) -> Option<Arc<[u8]>> {
        let body = {
            let [young, old] = &mut *self.partition(place).lock();
            if let Some(body) = young.blocks.get(&place) {
                return Some(Arc::clone(body));
            }
            let body = old.blocks.remove(&place)?;
            old.bytes -= body.len() as u64 + ENTRY_SIZE;
            body
        };
        self.insert(place, &body);
        Some(body)
    }

    pub(crate) fn insert(&self, place: Place, body: &Arc<[u8]>) {
        let size = body.len() as u64 + ENTRY_SIZE;
        if size > self.half_max {
            return;
        }
        let mut halves = self.partition(place).lock();
        let [young, old] = &mut *halves;
        let evicted = (young.bytes + size > self.half_max)
            .then(|| std::mem::replace(old, std::mem::take(young)));
        if young.blocks.insert(place, Arc::clone(body)).is_none() {
            young.bytes += size;
        }
        drop(halves);
        drop(evicted);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.partitions
            .iter()
            .map(|halves| halves.lock().iter().map(|it| it.bytes).sum::<u64>())
            .sum()
    }
}
