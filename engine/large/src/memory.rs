//! The limit on indexes and filters in memory. When it is reached, the least useful ones go first,
//! and gets read more blocks.

use crate::file::LayerFile;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

/// Bytes of memory of a machine that does not tell.
const RESIDENT_GUESS: u64 = 2 << 30;

/// What is kept in memory, from the least useful on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    /// A filter in the oldest layer. It only helps gets of missing keys.
    LastFilter,
    Filter,
    Index,
}

/// A value that counts towards the limit until it is dropped.
#[derive(Debug)]
pub(crate) struct Charged<T> {
    pub value: T,
    pub bytes: u64,
    used: Arc<AtomicU64>,
}

impl<T> Drop for Charged<T> {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Relaxed);
    }
}

#[derive(Debug)]
pub(crate) struct Memory {
    /// The limit of all shards. Finding the default takes a few system calls.
    limit: OnceLock<u64>,
    /// Upper bound of the default.
    default_max: u64,
    shards: u64,
    used: Arc<AtomicU64>,
    /// For each kind of [`Kept`], the files in the order in which they loaded it.
    loaded: Mutex<[VecDeque<Weak<LayerFile>>; 3]>,
}

impl Memory {
    pub(crate) fn new(limit: Option<u64>, default_max: u64, shards: u64) -> Self {
        Self {
            limit: limit.map_or_else(OnceLock::new, OnceLock::from),
            default_max,
            shards,
            used: Arc::default(),
            loaded: Mutex::default(),
        }
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Makes room for `bytes` by unloading what is less useful. Only indexes displace their own
    /// kind, because a get cannot do without them. Returns whether there is room.
    pub(crate) fn make_room(&self, wanted: Kept, bytes: u64) -> bool {
        let limit = self.limit.get_or_init(|| {
            self.default_max.min(slotcask_io::resident_limit().unwrap_or(RESIDENT_GUESS) / 2)
        });
        let has_room = || self.used() + bytes <= limit / self.shards;
        let kinds = [Kept::LastFilter, Kept::Filter, Kept::Index].into_iter();
        for kind in kinds.take_while(|kind| *kind != wanted || wanted == Kept::Index) {
            while !has_room() {
                let Some(file) = self.loaded.lock()[kind as usize].pop_front() else { break };
                file.upgrade().into_iter().for_each(|file| file.unload(kind));
            }
        }
        has_room()
    }

    pub(crate) fn charge<T>(
        &self,
        (file, kind): (&Arc<LayerFile>, Kept),
        value: T,
        bytes: u64,
    ) -> Arc<Charged<T>> {
        let loaded = &mut self.loaded.lock()[kind as usize];
        if loaded.len() == loaded.capacity() {
            loaded.retain(|file| file.strong_count() > 0);
        }
        loaded.push_back(Arc::downgrade(file));
        self.used.fetch_add(bytes, Relaxed);
        Arc::new(Charged { value, bytes, used: Arc::clone(&self.used) })
    }
}
