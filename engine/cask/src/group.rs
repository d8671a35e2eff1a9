//! Cache tables of one shard that share a size limit and a clock, so that eviction can compare their rows.
//!
//! A row may have *attached* bytes in another table, which the owner of the group deletes some time after the row's
//! removal. They count against the limit until that removal. The table's [`Observer`](crate::Observer) knows them.

use crate::recency::{START, STEPS};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

/// The tables of a [`CacheGroup`].
#[derive(Debug, Default)]
pub struct GroupMembers {
    /// Table ids.
    pub tables: BTreeSet<u32>,
}

/// The shared state of the tables.
#[derive(Debug)]
pub struct CacheGroup {
    members: Mutex<GroupMembers>,
    /// `u64::MAX` if there is no limit.
    size_max: AtomicU64,
    /// Upper bound on the size of all rows: puts raise it, and only a recount lowers it.
    size: AtomicU64,
    attached: AtomicU64,
    /// The groups of all shards, each of which counts an equal share of the attached bytes.
    sharers: OnceLock<Vec<Weak<Self>>>,
    now: AtomicU16,
    /// Bytes of new rows since the last tick.
    inserted: AtomicU64,
}

impl Default for CacheGroup {
    fn default() -> Self {
        let (members, size, attached, sharers, inserted) = Default::default();
        let (size_max, now) = (u64::MAX.into(), START.into());
        Self { members, size_max, size, attached, sharers, now, inserted }
    }
}

impl CacheGroup {
    /// Locks the members, before the shard lock. An eviction holds this lock, so that one excess causes only one.
    pub fn members(&self) -> MutexGuard<'_, GroupMembers> {
        self.members.lock()
    }

    /// The limit in bytes; `u64::MAX` if there is none.
    #[must_use]
    pub fn size_max(&self) -> u64 {
        self.size_max.load(Relaxed)
    }

    /// Changes the limit.
    pub fn set_size_max(&self, bytes: u64) {
        self.size_max.store(bytes, Relaxed);
    }

    /// Sets the exact size of all rows. The caller excludes writers.
    pub fn recount(&self, size: u64) {
        self.size.store(size, Relaxed);
    }

    /// Upper bound on the bytes above the limit. It is exact after [`CacheGroup::recount`].
    #[must_use]
    #[inline]
    pub fn excess(&self) -> u64 {
        (self.size.load(Relaxed) + self.attached()).saturating_sub(self.size_max())
    }

    /// Attached bytes that count against the limit.
    #[must_use]
    #[inline]
    pub fn attached(&self) -> u64 {
        self.attached.load(Relaxed)
    }

    /// Makes the groups of all shards share the attached bytes of each row. Later calls change nothing.
    pub fn share_attached(all: &[&Arc<Self>]) {
        for group in all {
            group.sharers.get_or_init(|| all.iter().copied().map(Arc::downgrade).collect());
        }
    }

    /// Subtracts the attached bytes of a row that has lost them.
    pub(crate) fn release(&self, bytes: u64) {
        let sharers = self.sharers.get().map_or(&[][..], Vec::as_slice);
        for group in sharers.iter().filter_map(Weak::upgrade) {
            let share = bytes.div_ceil(sharers.len() as u64);
            let _ =
                group.attached.try_update(Relaxed, Relaxed, |all| Some(all.saturating_sub(share)));
        }
    }

    /// Sets the attached bytes of all rows.
    pub fn set_attached(&self, bytes: u64) {
        if bytes.saturating_sub(self.attached.swap(bytes, Relaxed)) > self.size_max() / STEPS {
            self.now.fetch_add(1, Relaxed);
        }
    }

    /// Lowers the attached bytes to `bytes`, if they are higher.
    #[inline]
    pub fn cap_attached(&self, bytes: u64) {
        if self.attached() > bytes {
            self.attached.fetch_min(bytes, Relaxed);
        }
    }

    /// The time. It counts bytes and not rows, because the rows of the tables may differ greatly in size.
    #[inline]
    pub(crate) fn now(&self) -> u16 {
        self.now.load(Relaxed)
    }

    /// Records the sizes of a row before and after a put. The caller excludes other writers.
    #[inline]
    pub(crate) fn note_put(&self, old: Option<u64>, new: u64) {
        let size = (self.size.load(Relaxed) + new).saturating_sub(old.unwrap_or(0));
        self.size.store(size, Relaxed);
        if old.is_none() {
            let mut inserted = self.inserted.load(Relaxed) + new;
            if inserted > size / STEPS {
                self.now.fetch_add(1, Relaxed);
                inserted = 0;
            }
            self.inserted.store(inserted, Relaxed);
        }
    }
}
