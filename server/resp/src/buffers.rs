//! Limits the memory for the commands and answers of all connections. At the limit, connections that need more memory
//! wait; only one at a time may exceed the limit.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Bytes of buffers that each connection may use without being counted.
pub const KEPT: usize = 64 << 10;

/// The memory in use, and the connections that wait for memory.
#[derive(Debug, Clone)]
pub struct Buffers {
    size: Arc<AtomicUsize>,
    max: usize,
    /// Permit to exceed the limit. Without it, connections with incomplete commands could block each other for ever.
    overdraft: Arc<Semaphore>,
    queue: Arc<Queue>,
}

/// Connections that wait for memory, in the order of their arrival.
#[derive(Debug, Default)]
struct Queue {
    /// Number of entries, to read it without the lock.
    len: AtomicUsize,
    waiting: Mutex<(u64, BTreeMap<u64, Waiter>)>,
}

#[derive(Debug)]
struct Waiter {
    needed: usize,
    bell: Arc<Notify>,
}

/// Allows a connection to exceed the limit until it is dropped.
pub type Overdraft = OwnedSemaphorePermit;

impl Buffers {
    /// Limits the memory to `max` bytes.
    pub fn new(max: usize) -> Self {
        Self {
            size: Arc::default(),
            max,
            overdraft: Arc::new(Semaphore::new(1)),
            queue: Arc::default(),
        }
    }

    /// Bytes in use.
    pub fn size(&self) -> usize {
        self.size.load(Ordering::SeqCst)
    }

    /// Returns whether the limit is reached.
    pub fn is_full(&self) -> bool {
        !self.has_room_for(1)
    }

    /// Returns whether `size` more bytes are within the limit.
    pub fn has_room_for(&self, size: usize) -> bool {
        self.size().saturating_add(size) <= self.max
    }

    /// Returns whether connections may buffer more answers before their clients read earlier ones. Such answers may
    /// fill half of the memory; the rest is kept for commands and for answers that clients are reading.
    pub fn has_room_for_answers(&self) -> bool {
        self.size() < self.max / 2
    }

    /// Returns whether connections wait for memory.
    pub fn is_awaited(&self) -> bool {
        self.queue.len.load(Ordering::SeqCst) > 0
    }

    /// Updates the size of a connection's buffers from `counted` to `size`.
    pub fn count(&self, counted: &mut usize, size: usize) {
        let size = if size > KEPT { size } else { 0 };
        let before = std::mem::replace(counted, size);
        if size > before {
            self.size.fetch_add(size - before, Ordering::SeqCst);
        } else if size < before {
            self.size.fetch_sub(before - size, Ordering::SeqCst);
            self.wake();
        }
    }

    /// As [`Buffers::count`], but called before allocating. Returns false and changes nothing if the limit would be
    /// exceeded.
    pub fn try_count(&self, counted: &mut usize, size: usize) -> bool {
        let more = if size > KEPT { size.saturating_sub(*counted) } else { 0 };
        let add = |used: usize| used.checked_add(more).filter(|used| *used <= self.max);
        let is_taken =
            more == 0 || self.size.try_update(Ordering::SeqCst, Ordering::SeqCst, add).is_ok();
        if is_taken {
            *counted += more;
        }
        is_taken
    }

    /// Waits until `needed` bytes are free, and returns `None`. Returns an overdraft instead if one becomes available
    /// first.
    pub async fn wait(self, needed: usize) -> Option<Overdraft> {
        let mut place = self.join(needed);
        let overdraft = if self.has_room_for(needed) {
            None
        } else {
            tokio::select! {
                () = place.bell.notified() => None,
                overdraft = self.overdraft.acquire_owned() => overdraft.ok(),
            }
        };
        place.is_served = overdraft.is_none();
        overdraft
    }

    fn join(&self, needed: usize) -> Place {
        let bell = Arc::new(Notify::new());
        let (last, waiting) = &mut *self.queue.waiting.lock();
        *last += 1;
        waiting.insert(*last, Waiter { needed, bell: Arc::clone(&bell) });
        self.queue.len.store(waiting.len(), Ordering::SeqCst);
        Place { buffers: self.clone(), number: *last, bell, is_served: false }
    }

    /// Wakes the longest-waiting connections whose requests fit into the free memory together. Small requests may
    /// overtake large ones; the overdraft keeps the large ones from starving.
    fn wake(&self) {
        if !self.is_awaited() {
            return;
        }
        let mut free = self.max.saturating_sub(self.size());
        for waiter in self.queue.waiting.lock().1.values() {
            if free == 0 {
                return;
            }
            if waiter.needed <= free {
                free -= waiter.needed;
                waiter.bell.notify_one();
            }
        }
    }
}

/// A connection's position in the queue. Dropping it leaves the queue.
struct Place {
    buffers: Buffers,
    number: u64,
    bell: Arc<Notify>,
    /// True if the connection will use the memory that it was woken for.
    is_served: bool,
}

impl Drop for Place {
    fn drop(&mut self) {
        let queue = &self.buffers.queue;
        let mut waiting = queue.waiting.lock();
        waiting.1.remove(&self.number);
        queue.len.store(waiting.1.len(), Ordering::SeqCst);
        drop(waiting);
        if !self.is_served {
            // This connection may have been woken for free memory. Pass the wakeup on.
            self.buffers.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn one_connection_goes_on_and_the_others_wait_for_room() {
        let buffers = Buffers::new(2 * KEPT);
        let (mut large, mut small) = (0, 0);
        buffers.count(&mut small, KEPT);
        buffers.count(&mut large, 3 * KEPT);
        assert_eq!((buffers.size(), buffers.is_full()), (3 * KEPT, true));
        let mut context = Context::from_waker(Waker::noop());
        let mut first = pin!(buffers.clone().wait(1));
        let mut second = pin!(buffers.clone().wait(1));
        assert!(matches!(first.as_mut().poll(&mut context), Poll::Ready(Some(_))));
        let overdraft = buffers.overdraft.clone().try_acquire_owned();
        assert!(second.as_mut().poll(&mut context).is_pending());
        buffers.count(&mut large, 0);
        assert!(matches!(second.as_mut().poll(&mut context), Poll::Ready(None)));
        drop(overdraft);
        assert_eq!((buffers.size(), buffers.is_awaited()), (0, false));
    }

    #[test]
    fn memory_is_taken_only_within_the_limit_and_small_needs_go_first() {
        let buffers = Buffers::new(4 * KEPT);
        let (mut one, mut other) = (0, 0);
        assert!(buffers.try_count(&mut one, 3 * KEPT));
        assert!(!buffers.try_count(&mut other, 2 * KEPT));
        assert_eq!((one, other, buffers.size()), (3 * KEPT, 0, 3 * KEPT));
        let mut context = Context::from_waker(Waker::noop());
        let _overdraft = buffers.overdraft.clone().try_acquire_owned();
        let mut large = pin!(buffers.clone().wait(4 * KEPT));
        let mut small = pin!(buffers.clone().wait(2 * KEPT));
        assert!(large.as_mut().poll(&mut context).is_pending());
        assert!(small.as_mut().poll(&mut context).is_pending());
        buffers.count(&mut one, 2 * KEPT);
        assert!(large.as_mut().poll(&mut context).is_pending());
        assert!(matches!(small.as_mut().poll(&mut context), Poll::Ready(None)));
        buffers.count(&mut one, 0);
        assert!(matches!(large.as_mut().poll(&mut context), Poll::Ready(None)));
    }
}
