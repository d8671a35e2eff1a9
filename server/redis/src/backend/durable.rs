//! Makes the accepted writes of a round durable, and tells its connections the outcome.

use crate::keyspace::Touched;
use crate::server::Server;
use parking_lot::Mutex;
use slotcask::{Error, Store, Ticket};
use slotcask_net::Loops;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// A disk is slow if its recent syncs took more microseconds than this on average.
const SLOW_US: u32 = 1000;

/// After a sync has lasted this long, the log's queue may fill, and writes leave the loops.
const STALLED_AFTER: Duration = Duration::from_millis(20);

/// Number of threads that wait for one shard. The second one begins the next sync as soon as the first has ended.
const THREADS: usize = 2;

/// The shards for which it is unknown whether their writes are durable, each with the reason.
pub type Failures = Vec<(u32, Error)>;

/// The one result of a round.
#[derive(Debug)]
pub struct Outcome {
    began: Instant,
    result: OnceLock<(Failures, Duration)>,
    wakers: Mutex<Vec<Waker>>,
}

impl Default for Outcome {
    fn default() -> Self {
        Self { began: Instant::now(), result: OnceLock::new(), wakers: Mutex::default() }
    }
}

impl Outcome {
    /// Returns the result, and the time that it took. If there is none yet, `waker` is woken when there is.
    pub fn get(&self, waker: Option<&Waker>) -> Option<&(Failures, Duration)> {
        if let (Some(waker), None) = (waker, self.result.get()) {
            self.wakers.lock().push(waker.clone());
        }
        self.result.get()
    }

    /// Ends the round.
    pub fn set(&self, failures: Failures) {
        self.result.get_or_init(|| (failures, self.began.elapsed()));
        let wakers = std::mem::take(&mut *self.wakers.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Syncs the shards of a store. A ticket could be awaited instead, but the shard's thread would sync only between the steps
/// of a merge.
#[derive(Debug)]
pub struct Syncer {
    threads: Vec<Semaphore>,
    /// Moving average of the syncs' durations.
    recent_us: AtomicU32,
    /// Number of syncs that have stalled, and not ended.
    stalled: AtomicU32,
}

impl Syncer {
    pub fn new(store: &Store) -> Self {
        let threads = (0..store.shard_count()).map(|_| Semaphore::new(THREADS)).collect();
        Self { threads, recent_us: AtomicU32::new(0), stalled: AtomicU32::new(0) }
    }

    /// Returns whether the disk hangs, or is very slow.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.stalled.load(Relaxed) > 0
    }

    /// Blocks until a ticket is durable.
    fn wait(&self, ticket: Ticket) -> Result<(), Error> {
        let began = Instant::now();
        ticket.wait()?;
        // One stall must not count for long.
        let took_us = began.elapsed().as_micros().min(4 * u128::from(SLOW_US)) as u32;
        self.recent_us.store((7 * self.recent_us.load(Relaxed) + took_us) / 8, Relaxed);
        Ok(())
    }

    /// Makes all tickets durable at once, on other threads.
    pub async fn sync_apart(self: &Arc<Self>, tickets: Vec<Ticket>) -> Failures {
        let begin =
            |ticket: Ticket| (tokio::spawn(Arc::clone(self).sync_one(ticket.clone())), ticket);
        let (syncs, mut failures) =
            (tickets.into_iter().map(begin).collect::<Vec<_>>(), Vec::new());
        for (sync, ticket) in syncs {
            let shard = ticket.shard();
            let result = match sync.await {
                Ok(Some(result)) => result,
                // The system has refused a thread.
                _ => ticket.await,
            };
            failures.extend(result.err().map(|error| (shard, error)));
        }
        failures
    }

    async fn sync_one(self: Arc<Self>, ticket: Ticket) -> Option<Result<(), Error>> {
        let _thread = self.threads[ticket.shard() as usize].acquire().await;
        if matches!(ticket.poll(), Ok(true)) {
            return Some(Ok(()));
        }
        let own = Arc::clone(&self);
        let mut sync = tokio::task::spawn_blocking(move || own.wait(ticket));
        if let Ok(result) = tokio::time::timeout(STALLED_AFTER, &mut sync).await {
            return result.ok();
        }
        self.stalled.fetch_add(1, Relaxed);
        let result = sync.await;
        self.stalled.fetch_sub(1, Relaxed);
        result.ok()
    }
}

/// Syncs the accepted writes of the shards while the calling loop stands still. Returns `None` if that takes long, or could.
pub async fn sync_on_loop(server: &Server, shards: Touched) -> Option<Failures> {
    let is_fast = !server.syncer.is_stalled() && server.syncer.recent_us.load(Relaxed) <= SLOW_US;
    let shard = server.keyspace.only_shard.filter(|only| is_fast && shards.shards().eq([*only]))?;
    let ticket = server.keyspace.store().accepted(shard).ok()?;
    let syncer = Arc::clone(&server.syncer);
    let result = match ticket.poll() {
        Ok(true) => Ok(()),
        _ => Loops::block_briefly(move || syncer.wait(ticket)).await?,
    };
    Some(result.err().map(|error| (shard, error)).into_iter().collect())
}

/// Syncs the accepted writes of the shards on other threads, and waits for the required followers.
pub async fn sync_beside(server: Arc<Server>, shards: Touched) -> Failures {
    let (mut tickets, mut failures) = (Vec::new(), Failures::new());
    for shard in shards.shards() {
        match server.keyspace.store().accepted(shard) {
            Ok(ticket) => tickets.push(ticket),
            Err(error) => failures.push((shard, error)),
        }
    }
    let mut sequences: Vec<_> = tickets.iter().map(|it| (it.shard(), it.sequence())).collect();
    let began = tokio::time::Instant::now();
    // The loop may have synced already.
    tickets.retain(|ticket| !matches!(ticket.poll(), Ok(true)));
    failures.extend(server.syncer.sync_apart(tickets).await);
    if let Some(replicas) = &server.replicas {
        sequences.retain(|(shard, _)| failures.iter().all(|(failed, _)| failed != shard));
        failures.extend(replicas.confirm(&sequences, began, &server.stage.drain).await);
    }
    failures
}
