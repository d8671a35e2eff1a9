//! Clients that wait for an item of a list, with `BLPOP` or `BRPOP`.
//!
//! The command stays at the front of the connection's input, and runs again after each wake-up. A push wakes the oldest
//! waiter of its key, and a waiter that leaves wakes the next waiter. The connection joins the queues before its first
//! attempt, so it misses no push.

use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Interval at which a waiter retries even without a wake-up. In a cluster a wake-up can be lost, and an older waiter
/// may be slow to pass a wake-up on.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The waiters of one key, by their order of arrival.
type Queue = BTreeMap<u64, Arc<Notify>>;

/// The waiters of all keys.
#[derive(Debug, Default)]
pub struct Waiters {
    queues: Mutex<HashMap<Vec<u8>, Queue>>,
    arrivals: AtomicU64,
}

impl Waiters {
    /// Wakes the oldest waiter of a key.
    pub fn wake(&self, key: &[u8]) {
        if let Some((_, oldest)) = self.queues.lock().get(key).and_then(Queue::first_key_value) {
            oldest.notify_one();
        }
    }
}

/// A waiting blocking pop. Dropping it removes the waiter from all queues.
pub struct Blocked {
    /// Bytes of the command in the input.
    pub len: usize,
    waiters: Arc<Waiters>,
    keys: Vec<Vec<u8>>,
    arrival: u64,
    wakeup: Arc<Notify>,
    deadline: Option<Instant>,
    /// Set between two attempts.
    pause: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Blocked {
    /// Joins the queues of `keys`. If `timeout` is `None`, the command waits for ever.
    pub fn new(
        waiters: &Arc<Waiters>,
        keys: Vec<Vec<u8>>,
        timeout: Option<Duration>,
        len: usize,
    ) -> Self {
        let (arrival, wakeup) = (waiters.arrivals.fetch_add(1, Ordering::Relaxed), Arc::default());
        let mut queues = waiters.queues.lock();
        for key in &keys {
            queues.entry(key.clone()).or_default().insert(arrival, Arc::clone(&wakeup));
        }
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        Self { len, waiters: Arc::clone(waiters), keys, arrival, wakeup, deadline, pause: None }
    }

    /// Begins the pause after an attempt that found no item. Returns false if the timeout has passed.
    pub fn pause(&mut self) -> bool {
        let now = Instant::now();
        let until = self.deadline.map_or(now + RETRY_EVERY, |end| end.min(now + RETRY_EVERY));
        let wakeup = Arc::clone(&self.wakeup);
        self.pause = Some(Box::pin(async move {
            let _ = timeout_at(until, wakeup.notified()).await;
        }));
        until > now
    }

    /// Returns whether the command is between two attempts.
    pub const fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Completes when the next attempt is due.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(pause) = &mut self.pause else { return Poll::Pending };
        pause.as_mut().poll(context).map(|()| self.pause = None)
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let mut queues = self.waiters.queues.lock();
        for key in &self.keys {
            let Some(queue) = queues.get_mut(key) else { continue };
            queue.remove(&self.arrival);
            match queue.first_key_value() {
                Some((_, next)) => next.notify_one(),
                None => drop(queues.remove(key)),
            }
        }
    }
}

impl fmt::Debug for Blocked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Blocked").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}
