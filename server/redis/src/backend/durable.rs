//! Makes the accepted writes of a round durable, and tells its connections the outcome.

use crate::backend::replicas::sequences_of;
use crate::server::Server;
use parking_lot::Mutex;
use slotcask::{Error, Store, Ticket};
use slotcask_net::Loops;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// A disk is slow if its recent syncs took more microseconds than this on average.
const SLOW_US: u32 = 1000;

/// After a sync has lasted this long, the log's queue may fill, and writes leave the loops.
const STALLED_AFTER: Duration = Duration::from_millis(20);

/// Number of threads that wait for syncs. The second one begins the next sync as soon as the first has ended.
const THREADS: usize = 2;

/// After an error, it is unknown whether the writes are durable.
pub type Synced = Result<(), Error>;

/// The one result of a round.
#[derive(Debug)]
pub struct Outcome {
    began: Instant,
    result: OnceLock<(Synced, Duration)>,
    wakers: Mutex<Vec<Waker>>,
}

impl Default for Outcome {
    fn default() -> Self {
        Self { began: Instant::now(), result: OnceLock::new(), wakers: Mutex::default() }
    }
}

impl Outcome {
    /// Returns the result, and the time that it took. If there is none yet, `waker` is woken when there is.
    pub fn get(&self, waker: Option<&Waker>) -> Option<&(Synced, Duration)> {
        if let (Some(waker), None) = (waker, self.result.get()) {
            self.wakers.lock().push(waker.clone());
        }
        self.result.get()
    }

    /// Ends the round.
    pub fn set(&self, synced: Synced) {
        self.result.get_or_init(|| (synced, self.began.elapsed()));
        let wakers = std::mem::take(&mut *self.wakers.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Syncs a store. A ticket could be awaited instead, but the shard's thread would sync only between the steps
/// of a merge.
#[derive(Debug)]
pub struct Syncer {
    threads: Semaphore,
    /// Moving average of the syncs' durations.
    recent_us: AtomicU32,
    /// Number of syncs that have stalled, and not ended.
    stalled: AtomicU32,
}

impl Default for Syncer {
    fn default() -> Self {
        Self { threads: Semaphore::new(THREADS), recent_us: 0.into(), stalled: 0.into() }
    }
}

impl Syncer {
    /// Returns whether the disk hangs, or is very slow.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.stalled.load(Relaxed) > 0
    }

    /// Blocks until the tickets are durable. With waves, the first sync covers them all.
    fn wait(&self, tickets: Vec<Ticket>) -> Synced {
        let began = Instant::now();
        tickets.into_iter().try_for_each(Ticket::wait)?;
        // One stall must not count for long.
        let took_us = began.elapsed().as_micros().min(4 * u128::from(SLOW_US)) as u32;
        self.recent_us.store((7 * self.recent_us.load(Relaxed) + took_us) / 8, Relaxed);
        Ok(())
    }

    /// Makes the tickets durable on another thread.
    pub async fn sync_apart(self: &Arc<Self>, tickets: Vec<Ticket>) -> Synced {
        // The loop may have synced already.
        let tickets = undurable(tickets);
        if tickets.is_empty() {
            return Ok(());
        }
        // The sync goes on if its caller gives up.
        if let Ok(Some(synced)) = tokio::spawn(Arc::clone(self).sync(tickets.clone())).await {
            return synced;
        }
        // The system has refused a thread.
        for ticket in tickets {
            ticket.await?;
        }
        Ok(())
    }

    async fn sync(self: Arc<Self>, tickets: Vec<Ticket>) -> Option<Synced> {
        let _thread = self.threads.acquire().await;
        let (own, tickets) = (Arc::clone(&self), undurable(tickets));
        if tickets.is_empty() {
            return Some(Ok(()));
        }
        let mut sync = tokio::task::spawn_blocking(move || own.wait(tickets));
        if let Ok(result) = tokio::time::timeout(STALLED_AFTER, &mut sync).await {
            return result.ok();
        }
        self.stalled.fetch_add(1, Relaxed);
        let result = sync.await;
        self.stalled.fetch_sub(1, Relaxed);
        result.ok()
    }
}

/// Returns tickets for all accepted writes, which the caller is about to sync.
pub fn accepted(store: &Store) -> Result<Vec<Ticket>, Error> {
    let tickets = (0..store.shard_count()).map(|shard| store.accepted(shard));
    let tickets = tickets.collect::<Result<Vec<_>, _>>()?;
    if tickets.len() > 1 && !store.has_waves() {
        // The caller syncs the first shard. A poll makes the thread of each other one sync beside it.
        for ticket in undurable(tickets.clone()).into_iter().skip(1) {
            _ = Future::poll(pin!(ticket), &mut Context::from_waker(Waker::noop()));
        }
    }
    Ok(tickets)
}

fn undurable(mut tickets: Vec<Ticket>) -> Vec<Ticket> {
    tickets.retain(|ticket| !matches!(ticket.poll(), Ok(true)));
    tickets
}

/// Syncs the accepted writes while the calling loop stands still. Returns `None` if that takes long, or could.
pub async fn sync_on_loop(server: &Server) -> Option<Synced> {
    if server.syncer.is_stalled() || server.syncer.recent_us.load(Relaxed) > SLOW_US {
        return None;
    }
    let tickets = undurable(accepted(server.keyspace.store()).ok()?);
    if tickets.is_empty() {
        return Some(Ok(()));
    }
    let syncer = Arc::clone(&server.syncer);
    Loops::block_briefly(move || syncer.wait(tickets)).await
}

/// Syncs the accepted writes on another thread, and waits for the required followers.
pub async fn sync_beside(server: &Server) -> Synced {
    let (tickets, began) = (accepted(server.keyspace.store())?, tokio::time::Instant::now());
    let Some(replicas) = &server.replicas else { return server.syncer.sync_apart(tickets).await };
    let sequences = sequences_of(&tickets);
    server.syncer.sync_apart(tickets).await?;
    replicas.confirm(sequences, began, &server.stage.drain).await
}
