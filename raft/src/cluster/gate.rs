//! Limits the connections of a port. A full port closes its least useful connection to admit a new one, so idle
//! clients neither lock others out nor take the descriptors of the store.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Time for which a connection keeps its place after its standing has changed. A new client needs it for its first
/// request.
const GRACE: Duration = Duration::from_millis(20);
/// Maximum wait for a connection to close, before another one is chosen.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);
/// Maximum number of places.
const SIZE_MAX: usize = 1 << 24;

/// The value of a connection. A full port closes the oldest connection of the lowest standing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The client has neither authenticated nor sent a request.
    Stranger,
    /// The client is between two requests.
    Idle,
    /// The client waits for events.
    Listening,
    /// The connection is never closed to admit another one.
    Busy,
}

/// A standing, and the number of the change that set it.
type Rank = (Standing, u64);

/// The places of a port.
#[derive(Debug)]
pub struct Gate {
    places: Arc<Semaphore>,
    /// Number of places.
    size: AtomicUsize,
    closable: Mutex<Closable>,
}

#[derive(Debug, Default)]
struct Closable {
    changes: u64,
    /// The time of the last change of each connection, and the signal that closes it.
    connections: BTreeMap<Rank, (Instant, Arc<Notify>)>,
}

/// The place of one connection, which is free again when this is dropped.
#[derive(Debug)]
pub struct Place {
    gate: Arc<Gate>,
    rank: Mutex<Rank>,
    needed: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

impl Gate {
    /// Creates a gate with `count` places, but at least one.
    #[must_use]
    pub fn new(count: usize) -> Arc<Self> {
        let count = count.clamp(1, SIZE_MAX);
        let places = Arc::new(Semaphore::new(count));
        Arc::new(Self { places, size: AtomicUsize::new(count), closable: Mutex::default() })
    }

    /// Number of places.
    pub fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }

    /// Number of places that connections have taken.
    pub fn taken(&self) -> usize {
        self.size().saturating_sub(self.places.available_permits())
    }

    /// Changes the number of places. Places that are taken stay. Only one thread may call this at a time.
    pub fn resize(&self, count: usize) {
        let (old, new) = (self.size(), count.clamp(1, SIZE_MAX));
        self.places.add_permits(new.saturating_sub(old));
        let removed = self.places.forget_permits(old.saturating_sub(new));
        self.size.store(old.max(new) - removed, Ordering::Relaxed);
    }

    /// Returns a place for a new connection, as a [`Standing::Stranger`]. Waits while all connections are busy.
    pub async fn admit(self: &Arc<Self>) -> Place {
        let permit = loop {
            if let Ok(permit) = Arc::clone(&self.places).try_acquire_owned() {
                break permit;
            }
            let pause = if self.close_one() { CLOSED_WITHIN } else { GRACE };
            // The semaphore is never closed.
            if let Ok(Ok(permit)) = timeout(pause, Arc::clone(&self.places).acquire_owned()).await {
                break permit;
            }
        };
        let (rank, needed) = (Mutex::new((Standing::Busy, 0)), Arc::default());
        let place = Place { gate: Arc::clone(self), rank, needed, _permit: permit };
        place.set(Standing::Stranger);
        place
    }

    /// Asks the least useful connection to close. Returns false if there is none, or its grace period still runs.
    fn close_one(&self) -> bool {
        let mut closable = self.closable.lock();
        let first = closable.connections.first_entry();
        let due = first.filter(|first| first.get().0.elapsed() >= GRACE);
        due.map(|first| first.remove().1.notify_one()).is_some()
    }

    /// Waits until all places are free.
    pub async fn emptied(&self) {
        drop(self.places.acquire_many(self.size() as u32).await);
    }
}

impl Place {
    /// Sets the standing of the connection, which becomes the newest of that standing.
    pub fn set(&self, standing: Standing) {
        let (mut rank, mut closable) = (self.rank.lock(), self.gate.closable.lock());
        closable.connections.remove(&*rank);
        closable.changes += 1;
        *rank = (standing, closable.changes);
        if standing != Standing::Busy {
            closable.connections.insert(*rank, (Instant::now(), Arc::clone(&self.needed)));
        }
    }

    /// Runs `work`. Returns `None` if a new connection needs the place first; the caller must then close its own.
    pub async fn keep_for<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.needed.notified() => None,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.set(Standing::Busy);
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Busy, Idle, Listening, Stranger};
    use super::*;
    use std::future::pending;

    #[tokio::test(start_paused = true)]
    async fn a_full_port_closes_the_oldest_connection_of_the_lowest_standing() {
        let (gate, closed) = (Gate::new(6), Arc::new(Mutex::new(Vec::new())));
        for (number, standing) in (0..).zip([Busy, Listening, Idle, Stranger, Idle, Stranger]) {
            let (place, closed) = (gate.admit().await, Arc::clone(&closed));
            place.set(standing);
            tokio::spawn(async move {
                place.keep_for(pending::<()>()).await;
                closed.lock().push(number);
            });
        }
        let mut busy = Vec::new();
        while let Ok(place) = timeout(60 * CLOSED_WITHIN, gate.admit()).await {
            place.set(Busy);
            busy.push(place);
        }
        assert_eq!(*closed.lock(), [3, 5, 2, 4, 1]);
        assert_eq!(busy.len(), 5);
    }
}
