//! The common path of all writes to a shard, and the wait for their durability.

use crate::options::{Durability, WriteOptions};
use crate::store::StoreInner;
use slotcask_format::schema::TableKind;
use slotcask_shard::{
    Blocked, Change, HashedKey, Result, Shard, ShardGuard, Turn, WaitPolicy, WriteBlocked,
};
use std::time::Duration;

impl StoreInner {
    /// Calls `write` under the lock of a shard, and retries while the write is blocked. Begins the epoch of this
    /// opening if no write has done so.
    #[inline]
    pub(crate) fn accept<T>(
        &self,
        shard: usize,
        policy: WaitPolicy,
        write: impl FnMut(&mut ShardGuard<'_>) -> std::result::Result<T, WriteBlocked>,
    ) -> Result<T> {
        let shard = &self.shards[shard];
        self.accept_locked((shard, shard.lock()), policy, write)
    }

    /// Applies a put, and the puts that other writers have posted meanwhile. If another writer has the lock, that
    /// writer may apply this put. See [`Shard::lock_or_post`] for `touch`. Returns the sequence.
    #[inline(always)]
    pub(crate) fn accept_put(
        &self,
        kind: TableKind,
        (shard, key, change): (usize, HashedKey<'_>, &Change<'_>),
        policy: WaitPolicy,
        touch: impl FnOnce(),
    ) -> Result<u64> {
        let shard = &self.shards[shard];
        match shard.lock_or_post(key, (change, policy), touch) {
            Turn::Locked(guard) => self.accept_locked((shard, guard), policy, move |guard| {
                let sequence = guard.write_inline((kind, key), change)?;
                guard.serve_posts();
                Ok(sequence)
            }),
            Turn::Served(sequence) => {
                if policy != WaitPolicy::None && shard.log.take_pace() {
                    shard.wait(
                        WriteBlocked::Behind(matches!(key, HashedKey::Cask(..))),
                        0,
                        policy,
                    )?;
                }
                Ok(sequence)
            }
        }
    }

    #[inline(always)]
    fn accept_locked<'a, T>(
        &self,
        (shard, mut guard): (&'a Shard, ShardGuard<'a>),
        policy: WaitPolicy,
        mut write: impl FnMut(&mut ShardGuard<'_>) -> std::result::Result<T, WriteBlocked>,
    ) -> Result<T> {
        loop {
            let state = guard.state_ref();
            if !state.accepts_records() {
                drop(guard);
                // Returns an error if the store was closed.
                self.begin_epoch()?;
                guard = shard.lock();
                continue;
            }
            match write(&mut guard) {
                Ok(done) => {
                    let over = guard.over();
                    let behind = match policy {
                        WaitPolicy::None => {
                            drop(guard);
                            None
                        }
                        WaitPolicy::Until(_) => guard.finish(),
                    };
                    if let Some(table) = over {
                        shard.make_room(table, policy);
                    }
                    if let Some(behind) = behind {
                        shard.wait(behind, 0, policy)?;
                    }
                    return Ok(done);
                }
                Err(blocked) => {
                    let made = guard.made();
                    drop(guard);
                    shard.wait(blocked, made, policy)?;
                    guard = shard.lock();
                }
            }
        }
    }

    /// As [`StoreInner::accept`], under the locks of several shards, which ascend.
    pub(crate) fn accept_all<T>(
        &self,
        shards: &[usize],
        policy: WaitPolicy,
        mut write: impl FnMut(&mut [ShardGuard<'_>]) -> std::result::Result<T, Blocked>,
    ) -> Result<T> {
        loop {
            let mut guards = Vec::from_iter(shards.iter().map(|at| self.shards[*at].lock()));
            if !guards.iter().all(|guard| guard.state_ref().accepts_records()) {
                drop(guards);
                // Returns an error if the store was closed.
                self.begin_epoch()?;
                continue;
            }
            match write(&mut guards) {
                Ok(done) => return release_all(guards, policy).map(|()| done),
                Err((at, blocked)) => {
                    let (shard, made) = (guards[at].shard(), guards[at].made());
                    drop(guards);
                    shard.wait(blocked, made, policy)?;
                }
            }
        }
    }

    /// Waits for durability if the write's options or the store's default require it.
    #[inline(always)]
    pub(crate) fn finish(
        &self,
        shard: usize,
        sequence: u64,
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        match options.durability.unwrap_or(self.durability) {
            Durability::Buffered => Ok(()),
            Durability::Sync => {
                self.shards[shard].log.note_waiter();
                self.await_write(shard, sequence, deadline)
            }
        }
    }

    /// As [`StoreInner::finish`], for a transaction that has only read. If it has seen only durable records, it does not
    /// count as a waiting writer.
    pub(crate) fn finish_reads(
        &self,
        shard: usize,
        sequence: u64,
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        match options.durability.unwrap_or(self.durability) {
            Durability::Sync if self.shards[shard].log.durable() >= sequence => {
                let demand = self.role.replicas.demand();
                demand.map_or(Ok(()), |demand| demand.wait(shard, sequence, demand.timeout))
            }
            _ => self.finish(shard, sequence, options, deadline),
        }
    }

    /// As [`StoreInner::finish`], for a sequence on each of several shards.
    pub(crate) fn finish_on(
        &self,
        ends: &[(u8, u64)],
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        if options.durability.unwrap_or(self.durability) == Durability::Buffered {
            return Ok(());
        }
        let logs = ends.iter().map(|(shard, end)| (&self.shards[usize::from(*shard)].log, *end));
        logs.filter(|(log, end)| log.durable() < *end).for_each(|(log, _)| log.note_waiter());
        self.await_writes(self.role.replicas.demand().as_deref(), ends, deadline)
    }

    /// As [`StoreInner::finish`], for the last of many writes to each shard. The log goes on streaming.
    pub(crate) fn finish_all(
        &self,
        last: &[Option<u64>],
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<()> {
        if options.durability.unwrap_or(self.durability) == Durability::Buffered {
            return Ok(());
        }
        let written = last.iter().enumerate();
        let written =
            Vec::from_iter(written.filter_map(|(shard, last)| Some((shard as u8, (*last)?))));
        self.await_writes(self.role.replicas.demand().as_deref(), &written, deadline)
    }
}

/// Releases the locks of a write over several shards, and then does what the writer owes to each.
pub(crate) fn release_all(guards: Vec<ShardGuard<'_>>, policy: WaitPolicy) -> Result<()> {
    let owed = guards.into_iter().map(|guard| (guard.shard(), guard.over(), guard.finish()));
    let owed = owed.filter(|(_, over, behind)| over.is_some() || behind.is_some());
    for (shard, over, behind) in Vec::from_iter(owed) {
        over.into_iter().for_each(|table| _ = shard.make_room(table, policy));
        behind.map_or(Ok(()), |behind| shard.wait(behind, 0, policy))?;
    }
    Ok(())
}
