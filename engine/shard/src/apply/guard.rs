//! The guard of the shard lock.

use crate::apply::WriteBlocked;
use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_log::Guard;
use std::ops::{Deref, DerefMut};

/// Guard of the shard lock. All changes to the shard's tables go through it. Dereferences to the
/// log's [`Guard`].
pub struct ShardGuard<'a> {
    pub(crate) shard: &'a Shard,
    log: Changing<'a>,
    pub(super) written: Written,
    /// The most recently written cask table that exceeds its cache limits.
    pub(super) over: Option<u32>,
}

/// The shard lock, during a change that [`crate::between_writes`] must notice.
struct Changing<'a>(Guard<'a, ShardState>);

impl Drop for Changing<'_> {
    #[inline(always)]
    fn drop(&mut self) {
        self.0.changes().end(self.0.last_sequence());
    }
}

/// What a writer has written since it took the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Written {
    Nothing,
    /// Removals. They may use the reserved segment, and pause only there.
    Removal,
    /// Puts to fixed tables, and perhaps removals. These writers pause for a nearly full log.
    FixedPut,
    /// Puts to cask tables, and perhaps more. These writers also pause while merges are behind.
    CaskPut,
}

impl Shard {
    /// Takes the shard lock.
    #[inline]
    pub fn lock(&self) -> ShardGuard<'_> {
        self.guard_of(self.log.lock())
    }

    /// Takes the shard lock if it is free.
    #[inline]
    pub(super) fn try_lock(&self) -> Option<ShardGuard<'_>> {
        self.log.try_lock().map(|log| self.guard_of(log))
    }

    #[inline]
    fn guard_of<'a>(&'a self, mut log: Guard<'a, ShardState>) -> ShardGuard<'a> {
        log.changes().begin();
        if log.changes().is_alert() {
            self.open_views(log.end_place(), log.state());
        }
        ShardGuard { shard: self, log: Changing(log), written: Written::Nothing, over: None }
    }
}

impl<'a> ShardGuard<'a> {
    /// The locked shard.
    #[inline]
    #[must_use]
    pub const fn shard(&self) -> &'a Shard {
        self.shard
    }

    /// Returns the table that this writer pushed over its cache limits, if any. The writer must
    /// release the lock and then call [`Shard::make_room`].
    #[inline]
    pub const fn over(&self) -> Option<u32> {
        self.over
    }

    /// Releases the lock. Returns a reason if the writer must pause before its next write.
    #[inline]
    pub fn finish(self) -> Option<WriteBlocked> {
        let Self { shard, log, written, .. } = self;
        drop(log);
        let may_pause = match written {
            Written::Nothing => false,
            Written::Removal => shard.log.fill_permille() > 1000,
            Written::FixedPut | Written::CaskPut => true,
        };
        let is_due = may_pause && shard.log.take_pace();
        is_due.then_some(WriteBlocked::Behind(written == Written::CaskPut))
    }
}

impl<'a> Deref for ShardGuard<'a> {
    type Target = Guard<'a, ShardState>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.log.0
    }
}

impl DerefMut for ShardGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.log.0
    }
}
