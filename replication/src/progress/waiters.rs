//! Futures that complete when enough followers have acknowledged a write. Each acknowledgement wakes only the futures
//! that it completes.

use crate::progress::Progress;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// Key of a waiter. Keys sort by shard, number of wanted followers, and sequence, so the completed waiters of each
/// group come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    shard: u8,
    wanted: usize,
    sequence: u64,
    id: u64,
}

/// The wakers of all pending [`Replicated`] futures.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    next_id: u64,
    wakers: BTreeMap<Key, Waker>,
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    /// Removes and returns the completed waiters of `shard`. `durable` lists the sequences of its connected followers
    /// in descending order.
    pub(super) fn take_ready(&mut self, shard: u8, durable: &[u64]) -> Vec<Waker> {
        let mut ready = Vec::new();
        for (wanted, sequence) in (1..).zip(durable) {
            let begin = Key { shard, wanted, sequence: 0, id: 0 };
            let end = Key { shard, wanted, sequence: *sequence, id: u64::MAX };
            while let Some((&key, _)) = self.wakers.range(begin..=end).next() {
                ready.extend(self.wakers.remove(&key));
            }
        }
        ready
    }
}

/// A future that completes when a sequence is durable on enough connected followers; see [`Progress::replicated`].
#[derive(Debug)]
#[must_use = "a future does nothing unless it is polled"]
pub struct Replicated {
    progress: Arc<Progress>,
    key: Key,
}

impl Replicated {
    pub(super) fn new(progress: Arc<Progress>, shard: u8, sequence: u64, wanted: usize) -> Self {
        let id = {
            let waiters = &mut progress.state.lock().waiters;
            waiters.next_id += 1;
            waiters.next_id
        };
        Self { progress, key: Key { shard, wanted, sequence, id } }
    }
}

impl Future for Replicated {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.progress.state.lock();
        let Key { shard, wanted, sequence, .. } = self.key;
        if state.count(shard, sequence) >= wanted {
            return Poll::Ready(());
        }
        let former = state.waiters.wakers.insert(self.key, context.waker().clone());
        // Drop the old waker after releasing the lock, because dropping a waker may run code that calls back here.
        drop(state);
        drop(former);
        Poll::Pending
    }
}

impl Drop for Replicated {
    fn drop(&mut self) {
        let waker = self.progress.state.lock().waiters.wakers.remove(&self.key);
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::FollowerId;
    use crate::wire::Ack;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;
    use std::time::Duration;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn an_acknowledgement_wakes_those_that_it_satisfies() {
        let progress = Arc::new(Progress::default());
        let count = Arc::new(Count::default());
        let (waker, woken) = (Waker::from(Arc::clone(&count)), || count.0.load(Ordering::Relaxed));
        let mut context = Context::from_waker(&waker);
        let mut wait = |shard, sequence, wanted| {
            let mut future = progress.replicated(shard, sequence, wanted);
            let is_ready = Pin::new(&mut future).poll(&mut context).is_ready();
            (future, is_ready)
        };
        let (mut near, is_ready) = wait(0, 5, 1);
        let others = [wait(0, 6, 1), wait(0, 5, 2), wait(1, 5, 1)];
        assert!(!is_ready && others.iter().all(|(_, is_ready)| !is_ready));
        let note = |node, durable| {
            let who = (FollowerId { node: [node; 16], nonce: 1 }, 0);
            let ack = Ack { applied: durable, durable, room: 0, wait_ms: 0 };
            assert!(progress.note(who, 1, ack, Duration::ZERO));
        };
        note(1, 4);
        assert_eq!(woken(), 0);
        note(1, 5);
        assert_eq!(woken(), 1);
        assert!(Pin::new(&mut near).poll(&mut context).is_ready());
        note(2, 5);
        assert_eq!(woken(), 2);
        drop(others);
        note(2, 9);
        assert_eq!((woken(), progress.state.lock().waiters.is_empty()), (2, true));
    }
}
