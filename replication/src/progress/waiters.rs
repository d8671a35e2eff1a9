//! Threads and futures that wait until enough followers have acknowledged a write. An acknowledgement wakes only the
//! waiters that it brings forward.

use crate::progress::{Progress, SyncLevel};
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// Key of a waiter. Keys sort by shard, level, number of wanted followers, and sequence, so the completed waiters of
/// each group come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    shard: u8,
    level: SyncLevel,
    wanted: usize,
    sequence: u64,
    id: u64,
}

/// The wakers of all waiters.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    next_id: u64,
    wakers: BTreeMap<Key, Waker>,
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    /// Moves the completed waiters of a shard and level to `ready`. `ends` lists the sequences of its connected followers
    /// in descending order. A waiter that wants no number of followers is woken by any Ack that has its sequence.
    pub(super) fn take_ready(
        &mut self,
        (shard, level): (u8, SyncLevel),
        ends: &[u64],
        ready: &mut Vec<Waker>,
    ) {
        for (wanted, sequence) in
            ends.first().map(|end| (0, end)).into_iter().chain((1..).zip(ends))
        {
            let begin = Key { shard, level, wanted, sequence: 0, id: 0 };
            let end = Key { sequence: *sequence, id: u64::MAX, ..begin };
            while let Some((&key, _)) = self.wakers.range(begin..=end).next() {
                ready.extend(self.wakers.remove(&key));
            }
        }
    }
}

/// One wait for followers.
#[derive(Debug)]
pub(super) struct Need {
    wanted: usize,
    level: SyncLevel,
    /// Where its waker is filed.
    keys: Vec<Key>,
}

impl Need {
    pub(super) const fn new(wanted: usize, level: SyncLevel) -> Self {
        Self { wanted, level, keys: Vec::new() }
    }

    /// Returns whether enough followers have all `sequences`. If not, files `waker`.
    fn poll(
        &mut self,
        progress: &Progress,
        sequences: &[(u8, u64)],
        waker: Option<&Waker>,
    ) -> bool {
        let Self { wanted, level, .. } = *self;
        let mut state = progress.state.lock();
        let former = self.keys.drain(..).filter_map(|key| state.waiters.wakers.remove(&key));
        let former = Vec::from_iter(former);
        let is_met = state.count(sequences, level) >= wanted;
        if let (false, Some(waker)) = (is_met, waker) {
            // Each shard may have enough followers, but not the same ones. Then any further Ack may end the wait.
            let short = sequences.iter().find(|at| state.count(&[**at], level) < wanted);
            let (watched, wanted) =
                short.map_or((sequences, 0), |at| (std::slice::from_ref(at), wanted));
            state.waiters.next_id += 1;
            let id = state.waiters.next_id;
            let key = |&(shard, sequence): &(u8, u64)| Key { shard, level, wanted, sequence, id };
            // Without sequences, the followers of shard 0 count.
            let watched = if watched.is_empty() { &[(0, 0)] } else { watched };
            self.keys.extend(watched.iter().map(key));
            state.waiters.wakers.extend(self.keys.iter().map(|key| (*key, waker.clone())));
        }
        // Drop the old wakers after releasing the lock, because dropping a waker may run code that calls back here.
        drop(state);
        drop(former);
        is_met
    }

    /// Blocks until enough followers have all `sequences`, or until the timeout. Returns which.
    pub(super) fn wait(
        mut self,
        progress: &Progress,
        sequences: &[(u8, u64)],
        timeout: Duration,
    ) -> bool {
        if timeout.is_zero() {
            return self.poll(progress, sequences, None);
        }
        let sleeper = Arc::new(Sleeper::default());
        let waker = Waker::from(Arc::clone(&sleeper));
        if self.poll(progress, sequences, Some(&waker)) {
            return true;
        }
        let mut is_met = false;
        let goes_on = |is_woken: &mut bool| {
            is_met = std::mem::take(is_woken) && self.poll(progress, sequences, Some(&waker));
            !is_met
        };
        sleeper.woken.wait_while_for(&mut sleeper.is_woken.lock(), goes_on, timeout);
        is_met || self.poll(progress, sequences, None)
    }
}

/// The waker of a blocked thread.
#[derive(Default)]
struct Sleeper {
    is_woken: Mutex<bool>,
    woken: Condvar,
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        *self.is_woken.lock() = true;
        self.woken.notify_one();
    }
}

/// A future that completes when enough connected followers have a write; see [`Progress::replicated`].
#[derive(Debug)]
#[must_use = "a future does nothing unless it is polled"]
pub struct Replicated {
    progress: Arc<Progress>,
    sequences: Vec<(u8, u64)>,
    need: Need,
}

impl Replicated {
    pub(super) const fn new(
        progress: Arc<Progress>,
        sequences: Vec<(u8, u64)>,
        need: Need,
    ) -> Self {
        Self { progress, sequences, need }
    }
}

impl Future for Replicated {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { progress, sequences, need } = self.get_mut();
        let is_met = need.poll(progress, sequences, Some(context.waker()));
        if is_met { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Replicated {
    fn drop(&mut self) {
        if !self.need.keys.is_empty() {
            self.need.poll(&self.progress, &self.sequences, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::FollowerId;
    use crate::wire::Ack;
    use std::sync::atomic::{AtomicUsize, Ordering};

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
            assert!(progress.note(who, 1, ack, Duration::ZERO).is_some());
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
