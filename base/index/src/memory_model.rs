//! A replacement for `memory.rs` in loom models: a few words and buckets on the heap.

use crate::bucket::Bucket;
use crate::error::{IndexError, Refused};
use crate::sync::AtomicU64;

pub(crate) const ARENA: usize = 0;
pub(crate) const BUCKETS: usize = 1;
pub(crate) const OVERFLOW: usize = 2;

pub(crate) struct Memory {
    arena: Box<[AtomicU64]>,
    buckets: Box<[Bucket]>,
    overflow: Box<[Bucket]>,
}

pub(crate) fn slots_possible(_slot_size: usize) -> u32 {
    u32::MAX
}

impl Memory {
    pub(crate) fn check(_arena_words: u64) -> Result<(), Refused> {
        Ok(())
    }

    pub(crate) fn reserve(
        arena_words: u64,
        bucket_max: u32,
        overflow_max: u32,
        _huge_pages: bool,
    ) -> Result<Self, Refused> {
        // Loom tracks every atomic, so allocate only the first few slots. The models use no more.
        const WORDS_MAX: u64 = 64;
        const BUCKETS_MAX: u32 = 3;
        Ok(Self {
            arena: (0..arena_words.min(WORDS_MAX)).map(|_| AtomicU64::new(0)).collect(),
            buckets: (0..bucket_max.min(BUCKETS_MAX)).map(|_| Bucket::new()).collect(),
            overflow: (0..overflow_max.min(1)).map(|_| Bucket::new()).collect(),
        })
    }

    pub(crate) fn arena(&self) -> &[AtomicU64] {
        &self.arena
    }

    pub(crate) fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    pub(crate) fn overflow(&self) -> &[Bucket] {
        &self.overflow
    }

    pub(crate) fn open(&self, _region: usize, _used: usize) -> Result<(), Refused> {
        Ok(())
    }

    pub(crate) fn arena_bytes(&mut self, _len: usize) -> &mut [u8] {
        unreachable!("models load no files")
    }

    pub(crate) fn is_advice_due(&self, _region: usize, _used: usize) -> bool {
        false
    }

    pub(crate) fn advise(&self, _region: usize) {}

    pub(crate) fn populate(&self, _region: usize, _used: usize) -> bool {
        false
    }

    pub(crate) fn release(&self, _region: usize, _from: usize, _to: usize) {}

    pub(crate) fn trim(&self, _region: usize, _used: usize) -> bool {
        false
    }
}

pub(crate) fn refused((bytes, source): Refused, slot_max: u32, slot_size: usize) -> IndexError {
    IndexError::Memory { bytes, slot_max, slot_size, source }
}

pub(crate) fn not_promised((bytes, source): Refused, slot_count: u32) -> IndexError {
    IndexError::NotPromised { bytes, slot_count, source }
}
