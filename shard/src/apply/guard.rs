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
    log: Guard<'a, ShardState>,
    pub(super) written: Written,
    /// The most recently written cask table that exceeds its cache limits.
    pub(super) over: Option<u32>,
}

/// The kinds of tables that a writer has changed since it took the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Written {
    Nothing,
    Fixed,
    /// Cask tables, and perhaps fixed ones. Writers to cask tables pause while merges are behind.
    Cask,
}

impl Shard {
    /// Takes the shard lock.
    #[inline]
    pub fn lock(&self) -> ShardGuard<'_> {
        ShardGuard { shard: self, log: self.log.lock(), written: Written::Nothing, over: None }
    }
}

impl ShardGuard<'_> {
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
        let is_due = written != Written::Nothing && shard.log.take_pace();
        is_due.then_some(WriteBlocked::Behind(written == Written::Cask))
    }
}

impl<'a> Deref for ShardGuard<'a> {
    type Target = Guard<'a, ShardState>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.log
    }
}

impl DerefMut for ShardGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.log
    }
}
