//! The watches behind the typed watches of a cluster's maps.

use crate::cluster::embedded::ClusterTable;
use crate::cluster::embedded::link::Link;
use crate::cluster::watch::{Event, EventKind, Position, Watch, Watcher};
use crate::error::{Error, Result};
use parking_lot::Mutex;
use slotcask::backing::Lane;
use slotcask_typed::{RowChange, RowWatcher, WatchRows, Watched};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

/// The watch under the [`Changes`](slotcask::Changes) of a cluster's map.
#[derive(Debug)]
pub struct ClusterWatcher {
    link: Link,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    watcher: Mutex<Watcher>,
    /// The future that waits while a thread of the pool reads the log.
    waiting: Mutex<Option<Waker>>,
}

impl WatchRows for ClusterTable {
    type Position = Position;
    type Watcher = ClusterWatcher;

    fn watch(&self, keys: Watched, from: Option<Position>) -> Result<ClusterWatcher> {
        let watch = match (Watch::new(Arc::clone(&self.link.member), self.name()), keys) {
            (watch, Watched::Key(key)) => watch.key(key),
            (watch, Watched::Prefix(prefix)) => watch.prefix(prefix),
        };
        let watcher = Mutex::new(from.into_iter().fold(watch, Watch::from).start()?);
        let shared = Arc::new(Shared { watcher, waiting: Mutex::default() });
        Ok(ClusterWatcher { link: self.link.clone(), shared })
    }
}

/// Returns `None` for an event that is neither a change nor the end.
fn change_of(event: Event) -> Option<Result<RowChange>> {
    let ended = |reason| Err(slotcask::Error::WatchEnded { reason }.into());
    Some(match event.kind {
        EventKind::Created => return None,
        EventKind::Put { key, value, .. } => Ok(RowChange::Put { key, value }),
        EventKind::Delete { key, .. } => Ok(RowChange::Delete { key }),
        EventKind::Expire { key, .. } => Ok(RowChange::Expire { key }),
        EventKind::Clear => Ok(RowChange::removal(|_| true)),
        EventKind::Compacted { oldest } => ended(format!(
            "its next changes have left the log of this member; read the map again, or watch from {oldest}"
        )),
        EventKind::Canceled { reason } => ended(reason),
    })
}

impl RowWatcher for ClusterWatcher {
    type Error = Error;
    type Position = Position;

    fn recv_timeout(&mut self, timeout: Duration) -> Option<Result<RowChange>> {
        // Only the first event is no change, and it comes at once.
        std::iter::from_fn(|| self.shared.watcher.lock().recv_timeout(timeout)).find_map(change_of)
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
        if let Some(waker) = &mut *self.shared.waiting.lock() {
            waker.clone_from(context.waker());
            return Poll::Pending;
        }
        let mut watcher = self.shared.watcher.lock();
        let end = loop {
            if let Some(end) = ready!(watcher.poll_unread(context)) {
                break end;
            }
            match watcher.try_buffered().map(change_of) {
                Some(None) => {}
                next => return Poll::Ready(next.flatten()),
            }
        };
        drop(watcher);
        *self.shared.waiting.lock() = Some(context.waker().clone());
        let shared = Arc::clone(&self.shared);
        let read = Box::new(move || {
            // After a dropped future, a blocking call may read these entries, and then hold the lock while it waits.
            if let Some(mut watcher) = shared.watcher.try_lock() {
                watcher.read_up_to(end);
            }
            let waker = shared.waiting.lock().take();
            waker.into_iter().for_each(Waker::wake);
        });
        // Each entry wakes all watchers of the member, so they share a lane.
        let Err(error) = self.link.member.pool.spawn_in(Lane::of(()), read) else {
            return Poll::Pending;
        };
        *self.shared.waiting.lock() = None;
        Poll::Ready(Some(Err(error.into())))
    }

    fn has_ended(&self) -> bool {
        self.shared.watcher.lock().has_ended()
    }

    fn position(&self) -> Position {
        self.shared.watcher.lock().position()
    }
}
