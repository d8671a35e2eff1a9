//! The common path of all writes to a shard, and the wait for their durability.

use crate::options::{Durability, WriteOptions};
use crate::store::StoreInner;
use slotcask_shard::{Blocked, Result, ShardGuard, WaitPolicy, WriteBlocked};
use std::time::Duration;

impl StoreInner {
    /// Calls `write` under the lock of a shard, and retries while the write is blocked.
    #[inline]
    pub(crate) fn accept<T>(
        &self,
        shard: usize,
        policy: WaitPolicy,
        write: impl FnMut(&mut ShardGuard<'_>) -> std::result::Result<T, WriteBlocked>,
    ) -> Result<T> {
        self.accept_locked(self.shards[shard].lock(), policy, write)
    }

    /// As [`StoreInner::accept`], for a caller that has the lock. Begins the epoch of this opening if no write has done so.
    /// Returns without the lock, after any pause or eviction that the write has made due.
    #[inline(always)]
    pub(crate) fn accept_locked<T>(
        &self,
        mut guard: ShardGuard<'_>,
        policy: WaitPolicy,
        mut write: impl FnMut(&mut ShardGuard<'_>) -> std::result::Result<T, WriteBlocked>,
    ) -> Result<T> {
        let shard = guard.shard();
        let done = loop {
            if guard.state_ref().accepts_records() {
                let blocked = match write(&mut guard) {
                    Ok(done) => break done,
                    Err(blocked) => blocked,
                };
                let made = guard.made();
                drop(guard);
                shard.wait(blocked, made, policy)?;
            } else {
                drop(guard);
                // Returns an error if the store was closed.
                self.begin_epoch()?;
            }
            guard = shard.lock();
        };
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
        Ok(done)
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
