//! The demand for followers, and the waits that it causes.
//!
//! Under a demand, a call that may write succeeds only when enough followers have its result. That includes a call that
//! finds its work done, because the write that did the work may have failed for lack of followers.

use crate::options::{Durability, Options, WriteOptions};
use crate::pool::Pool;
use crate::store::StoreInner;
use crate::store::role::Role;
use parking_lot::RwLock;
use slotcask_format::mutants;
use slotcask_replication::progress::Progress;
use slotcask_shard::{Error, Result};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a writer relies on another writer's flush before it looks after its own record.
const RELY_FOR: Duration = Duration::from_millis(2);

/// A wait goes on for one or two of these after the store is closed, because followers may still get its last records.
const TURN: Duration = Duration::from_secs(1);

/// The followers of a store, and the demands for them.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// What the followers of all `Leader`s have acknowledged.
    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "leaders alone use it"))]
    pub progress: Arc<Progress>,
    /// The demand of [`Options::sync_replicas`]. Tickets wait only for this one.
    pub lasting: Option<Arc<Demand>>,
    /// Whether `demands` has any. Checked by every synced write, without a lock.
    wanted: AtomicBool,
    /// The lasting demand, and those of running `Leader`s.
    demands: RwLock<Vec<Arc<Demand>>>,
}

/// A number of followers that must confirm a write in time.
pub(crate) struct Demand {
    progress: Arc<Progress>,
    pub count: usize,
    pub timeout: Duration,
    /// Serves the timeouts of tickets, which do not keep their store.
    alarms: Pool,
    is_closed: AtomicBool,
}

impl Demand {
    /// Waits until enough followers have `sequence` of `shard`.
    pub(crate) fn wait(&self, shard: usize, sequence: u64, timeout: Duration) -> Result<()> {
        self.wait_all(&[(shard as u8, sequence)], timeout)
    }

    /// Waits until the same followers have all these sequences.
    fn wait_all(&self, ends: &[(u8, u64)], timeout: Duration) -> Result<()> {
        let (Self { progress, count, .. }, mut left) = (self, timeout);
        loop {
            let (turn, is_last) = self.next_turn(&mut left);
            let found = progress.wait_all(ends, *count, progress.level(), turn);
            if found.is_ok() || is_last {
                return found.map_err(too_few);
            }
        }
    }

    /// As [`Demand::wait`], with the demand's timeout and without a thread.
    pub(crate) async fn confirmed(self: Arc<Self>, shard: usize, sequence: u64) -> Result<()> {
        let (Self { progress, count, alarms, .. }, mut left) = (&*self, self.timeout);
        loop {
            let (turn, is_last) = self.next_turn(&mut left);
            let ends = vec![(shard as u8, sequence)];
            let confirmed = async {
                progress.confirmed(ends, *count, progress.level()).await;
                Ok::<_, Error>(())
            };
            match alarms.until(alarms.now().saturating_add(turn), confirmed).await? {
                Some(()) => return Ok(()),
                None if is_last => return self.wait(shard, sequence, Duration::ZERO),
                None => {}
            }
        }
    }

    /// Takes the next part of a wait from `left`. Also returns whether it is the last one.
    fn next_turn(&self, left: &mut Duration) -> (Duration, bool) {
        let turn = TURN.min(*left);
        *left -= turn;
        (turn, left.is_zero() || self.is_closed())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Demand").field("count", &self.count).finish_non_exhaustive()
    }
}

/// The store's error for a wait that has timed out.
pub(crate) fn too_few(few: slotcask_replication::progress::NotEnoughReplicas) -> Error {
    let (sequence, have, wanted) = (few.sequence, few.have, few.wanted);
    Error::NotEnoughReplicas { shard: few.shard.into(), sequence, have, wanted }
}

impl Role {
    /// Adds the demand of `options`. A copy has none, because it takes no writes before its promotion opens it again.
    pub(crate) fn demanding(mut self, options: &Options) -> Self {
        let progress = Arc::new(Progress::new(options.sync_level));
        self.replicas = Replicas { progress: Arc::clone(&progress), ..Replicas::default() };
        let (count, timeout) = options.sync_replicas;
        if !self.follows() && !options.read_only && options.origin.is_none() {
            self.replicas.lasting = self.replicas.want(progress, count, timeout);
        }
        self
    }
}

impl Replicas {
    /// Adds a demand, unless it is one for no followers.
    pub(crate) fn want(
        &self,
        progress: Arc<Progress>,
        count: usize,
        timeout: Duration,
    ) -> Option<Arc<Demand>> {
        let (alarms, is_closed) = (Pool::default(), false.into());
        let demand = (count > 0)
            .then(|| Arc::new(Demand { progress, count, timeout, alarms, is_closed }))?;
        let mut demands = self.demands.write();
        demands.push(Arc::clone(&demand));
        self.wanted.store(true, Ordering::Release);
        Some(demand)
    }

    #[cfg(feature = "replication")]
    pub(crate) fn forget(&self, demand: &Arc<Demand>) {
        let mut demands = self.demands.write();
        demands.retain(|other| !Arc::ptr_eq(other, demand));
        self.wanted.store(!demands.is_empty(), Ordering::Release);
    }

    /// Ends the waits for followers soon.
    pub(crate) fn close(&self) {
        self.demands.read().iter().for_each(|it| it.is_closed.store(true, Ordering::Relaxed));
    }

    /// The demand for the most followers; among equal ones, the newest.
    #[inline]
    pub(crate) fn demand(&self) -> Option<Arc<Demand>> {
        if self.wanted.load(Ordering::Acquire) { self.highest() } else { None }
    }

    #[cold]
    fn highest(&self) -> Option<Arc<Demand>> {
        self.demands.read().iter().max_by_key(|demand| demand.count).cloned()
    }
}

impl StoreInner {
    /// Returns the numbers of connected and of required followers, if writes wait for more than there are. A follower
    /// that makes a new copy has nothing durable, and does not count.
    pub(crate) fn missing_followers(&self) -> Option<(usize, usize)> {
        let demand = self.role.replicas.demand()?;
        let firsts = self.shards.iter().map(|shard| (shard.number, shard.log.durable().min(1)));
        let have = demand.progress.count(&Vec::from_iter(firsts));
        (have < demand.count).then_some((have, demand.count))
    }

    /// Waits until `sequence` of `shard` is durable, and enough followers have it.
    #[inline(never)]
    pub(crate) fn await_write(
        &self,
        shard: usize,
        sequence: u64,
        deadline: Option<Duration>,
    ) -> Result<()> {
        match self.role.replicas.demand() {
            None => self.shards[shard].wait_durable(sequence, deadline),
            Some(demand) => self.await_replicated(&demand, shard, sequence, deadline),
        }
    }

    #[inline(never)]
    fn await_replicated(
        &self,
        demand: &Demand,
        shard: usize,
        sequence: u64,
        deadline: Option<Duration>,
    ) -> Result<()> {
        let log = &self.shards[shard].log;
        if demand.progress.has_crowd() && !log.is_flush_coming(sequence) {
            // Writers that were woken with this one then join its flush.
            std::thread::yield_now();
        }
        // Followers get only durable records. So if another writer flushes this one, one sleep covers both waits.
        if log.is_flush_coming(sequence) && demand.wait(shard, sequence, RELY_FOR).is_ok() {
            return Ok(());
        }
        self.shards[shard].wait_durable(sequence, deadline)?;
        demand.wait(shard, sequence, self.time_for(demand, deadline))
    }

    /// How long a write waits for `demand`. The demand of a `Leader` has its full time, which released programs expect.
    fn time_for(&self, demand: &Demand, deadline: Option<Duration>) -> Duration {
        let is_lasting =
            self.role.replicas.lasting.as_deref().is_some_and(|it| std::ptr::eq(it, demand));
        let left = |deadline: Duration| deadline.saturating_sub(self.env.clock.monotonic());
        deadline.filter(|_| is_lasting).map_or(demand.timeout, |it| left(it).min(demand.timeout))
    }

    /// Under a demand, waits until enough followers have all that the shards have accepted. For calls that are always
    /// durable and may touch every shard: changes of the catalogue, and the end of a lease. The caller holds no lock.
    pub(crate) fn await_followers(&self) -> Result<()> {
        let demand =
            self.role.replicas.demand().filter(|_| !mutants::active("catalogue_skips_followers"));
        demand.map_or(Ok(()), |demand| self.await_all(&demand))
    }

    /// As [`StoreInner::await_followers`], for a call whose result depends on rows that it has read but not written.
    pub(crate) fn finish_unwritten(&self, options: &WriteOptions) -> Result<()> {
        match options.durability.unwrap_or(self.durability) {
            Durability::Buffered => Ok(()),
            Durability::Sync => self.await_followers(),
        }
    }

    /// Waits until the same followers have all accepted records.
    pub(crate) fn await_all(&self, demand: &Demand) -> Result<()> {
        let ends = self.shards.iter().map(|shard| (shard.number, shard.lock().last_sequence()));
        self.await_writes(Some(demand), &Vec::from_iter(ends), None)
    }

    /// As [`StoreInner::await_write`], for a sequence on each of several shards. The same followers must have them all.
    pub(crate) fn await_writes(
        &self,
        demand: Option<&Demand>,
        ends: &[(u8, u64)],
        deadline: Option<Duration>,
    ) -> Result<()> {
        for (shard, end) in ends {
            self.shards[usize::from(*shard)].wait_durable(*end, deadline)?;
        }
        let demand = demand.filter(|_| !ends.is_empty());
        demand.map_or(Ok(()), |it| it.wait_all(ends, self.time_for(it, deadline)))
    }

    /// As [`crate::Ticket::wait`], for a record that a read has seen.
    pub(crate) fn await_seen(&self, shard: usize, sequence: u64) -> Result<()> {
        self.shards[shard].wait_durable(sequence, None)?;
        let demand = self.role.replicas.lasting.as_ref();
        demand.map_or(Ok(()), |demand| demand.wait(shard, sequence, demand.timeout))
    }
}
