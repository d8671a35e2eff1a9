//! Makes accepted writes durable. Connections that wait at the same time share a sync.
//!
//! Each shard has a thread that works in rounds: it takes the waiting connections, syncs all writes that the shard has
//! accepted, and wakes the connections. Before a round, other connections get time to run their commands, so that one
//! sync covers more writes. Redis likewise syncs once per turn of its event loop. Waits for followers need no thread,
//! so they do not delay a sync.

use crate::keyspace::Touched;
use parking_lot::{Condvar, Mutex};
use slotcask::{Error, Store};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use tokio::runtime::Handle;
use tokio::task::yield_now;

/// Number of times to yield to other tasks before a sync begins. In the first turn, connections run the commands that
/// they have received; in the second turn, they run the commands that arrived during the first. Only a few tasks run
/// per turn, so a busy server does not delay syncs.
const TURNS: usize = 2;

/// The threads that sync, and the connections that wait for them.
#[derive(Debug)]
pub struct SyncQueue {
    queues: Vec<Arc<Queue>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct Queue {
    state: Mutex<State>,
    bell: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: Vec<Arc<Syncs>>,
    /// The runtime of the first waiting connection, once the next sync can begin.
    runtime: Option<Handle>,
    ended: bool,
}

/// Progress of the syncs that some answers wait for.
#[derive(Debug)]
pub struct Syncs {
    state: Mutex<SyncsState>,
}

#[derive(Debug)]
struct SyncsState {
    /// Number of shards that have not synced yet.
    left: usize,
    /// Shards whose sync failed.
    failed: Vec<(u32, Arc<Error>)>,
    waker: Option<Waker>,
}

impl Syncs {
    /// Creates the state for syncs of this number of shards.
    pub fn new(shards: usize) -> Self {
        Self { state: Mutex::new(SyncsState { left: shards, failed: Vec::new(), waker: None }) }
    }

    /// Ready once all shards have synced or failed.
    pub fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.left == 0 {
            return Poll::Ready(());
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(context.waker()),
            None => state.waker = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Waits until all shards have synced or failed.
    pub async fn done(&self) {
        std::future::poll_fn(|context| self.poll(context)).await;
    }

    /// Returns the first error of these shards. It is then unknown whether their writes are durable.
    pub fn failure(&self, shards: Touched) -> Option<Arc<Error>> {
        let state = self.state.lock();
        let failed = state.failed.iter().find(|(shard, _)| shards.has(*shard));
        failed.map(|(_, error)| Arc::clone(error))
    }

    /// Notes the result of a shard.
    pub fn synced(&self, shard: u32, outcome: &Result<(), Arc<Error>>) {
        let mut state = self.state.lock();
        state.left -= 1;
        if let Err(error) = outcome {
            state.failed.push((shard, Arc::clone(error)));
        }
        let waker = if state.left == 0 { state.waker.take() } else { None };
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl SyncQueue {
    /// Starts a thread for each shard.
    ///
    /// # Errors
    /// If the system cannot start another thread.
    pub fn start(store: &Store) -> std::io::Result<Self> {
        let commit = Self {
            queues: (0..store.shard_count()).map(|_| Arc::default()).collect(),
            threads: Mutex::default(),
        };
        for (shard, queue) in (0..).zip(&commit.queues) {
            let (store, queue) = (store.clone(), Arc::clone(queue));
            let thread = std::thread::Builder::new().name(format!("commit-{shard}"));
            commit.threads.lock().push(thread.spawn(move || queue.run(&store, shard))?);
        }
        Ok(commit)
    }

    /// Begins to sync all accepted writes of these shards.
    pub fn begin(&self, shards: Touched) -> Arc<Syncs> {
        let syncs = Arc::new(Syncs::new(shards.shards().count()));
        for shard in shards.shards() {
            let queue = &self.queues[shard as usize];
            let mut state = queue.state.lock();
            state.waiting.push(Arc::clone(&syncs));
            let is_first = state.waiting.len() == 1;
            drop(state);
            if is_first {
                let queue = Arc::clone(queue);
                tokio::spawn(async move {
                    for _ in 0..TURNS {
                        yield_now().await;
                    }
                    queue.state.lock().runtime = Some(Handle::current());
                    queue.bell.notify_one();
                });
            }
        }
        syncs
    }

    /// Stops the threads.
    pub fn stop(&self) {
        for queue in &self.queues {
            queue.state.lock().ended = true;
            queue.bell.notify_one();
        }
        for thread in self.threads.lock().drain(..) {
            // A panic was logged when it happened.
            let _ = thread.join();
        }
    }
}

impl Queue {
    fn run(&self, store: &Store, shard: u32) {
        while let Some((waiting, runtime)) = self.take() {
            let outcome = store.accepted(shard).and_then(slotcask::Ticket::wait).map_err(Arc::new);
            // Wake the connections from a task of the runtime. From this thread, each wakeup would have to lock the
            // runtime.
            runtime.spawn(async move {
                for syncs in &waiting {
                    syncs.synced(shard, &outcome);
                }
            });
        }
    }

    /// Waits for the next round, and takes the waiting connections. Returns `None` when the server has stopped.
    fn take(&self) -> Option<(Vec<Arc<Syncs>>, Handle)> {
        let mut state = self.state.lock();
        while state.runtime.is_none() {
            if state.ended {
                return None;
            }
            self.bell.wait(&mut state);
        }
        Some((std::mem::take(&mut state.waiting), state.runtime.take()?))
    }
}
