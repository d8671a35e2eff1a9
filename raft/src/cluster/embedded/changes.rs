//! The watches behind the typed watches of a cluster's maps.

use crate::cluster::embedded::ClusterTable;
use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::view::Snapshot;
use crate::cluster::watch::{Event, EventKind, Position, Watch, Watcher};
use crate::error::{Error, Result};
use parking_lot::Mutex;
use slotcask::backing::Lane;
use slotcask_typed::{ReadRows, RowChange, RowWatcher, RowsAt, Started, WatchRequest, WatchRows};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

/// The watch under the [`Changes`](slotcask::Changes) of a cluster's map.
#[derive(Debug)]
pub struct ClusterWatcher {
    link: Link,
    shared: Arc<Shared>,
    progress: Option<Progress>,
}

/// The time of the next report of progress.
struct Progress {
    interval: Duration,
    due: Duration,
    /// Completes at `due`.
    alarm: Pin<Box<dyn Future<Output = slotcask::Result<()>> + Send + Sync>>,
}

impl Progress {
    fn new(link: &Link, interval: Duration) -> Self {
        let member = Arc::clone(&link.member);
        let due = member.pool.now().saturating_add(interval);
        let alarm = async move { member.pool.sleep(due.saturating_sub(member.pool.now())).await };
        Self { interval, due, alarm: Box::pin(alarm) }
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress").field("due", &self.due).finish_non_exhaustive()
    }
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

    fn start_watch(&self, request: WatchRequest<Position>) -> Result<Started<ClusterWatcher>> {
        let keys = request.range.unwrap_or_else(|| request.keys.span());
        let watch = Watch::new(Arc::clone(&self.link.member), self.name()).keys(keys.clone());
        let (rows, watch) = if request.scans {
            let snapshot = Snapshot::open(&self.link)?;
            let rows = self.at(&snapshot).scan(keys, false)?;
            (rows.collect::<Result<_>>()?, watch.at_entry(snapshot.reading.end))
        } else {
            (Vec::new(), request.from.into_iter().fold(watch, Watch::from))
        };
        let watcher = Mutex::new(watch.start()?);
        let shared = Arc::new(Shared { watcher, waiting: Mutex::default() });
        let progress = request.progress.map(|interval| Progress::new(&self.link, interval));
        Ok((rows, ClusterWatcher { link: self.link.clone(), shared, progress }))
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

impl ClusterWatcher {
    fn next_change(&self, timeout: Duration) -> Option<Result<RowChange>> {
        // Only the first event is no change, and it comes at once.
        std::iter::from_fn(|| self.shared.watcher.lock().recv_timeout(timeout)).find_map(change_of)
    }

    fn poll_change(&self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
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

    fn report_progress(&mut self) -> Option<Result<RowChange>> {
        self.progress = Some(Progress::new(&self.link, self.progress.as_ref()?.interval));
        Some(Ok(RowChange::Progress))
    }
}

impl RowWatcher for ClusterWatcher {
    type Error = Error;
    type Position = Position;

    fn recv_timeout(&mut self, timeout: Duration) -> Option<Result<RowChange>> {
        let left =
            self.progress.as_ref().map(|it| it.due.saturating_sub(self.link.member.pool.now()));
        let left = left.filter(|left| *left <= timeout);
        match self.next_change(left.unwrap_or(timeout)) {
            None if left.is_some() && !self.has_ended() => self.report_progress(),
            next => next,
        }
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
        match (self.poll_change(context), &mut self.progress) {
            (Poll::Pending, Some(progress)) => {
                let rung = ready!(progress.alarm.as_mut().poll(context));
                let progress = self.report_progress();
                Poll::Ready(rung.map_or_else(|error| Some(Err(error.into())), |()| progress))
            }
            (next, _) => next,
        }
    }

    fn has_ended(&self) -> bool {
        self.shared.watcher.lock().has_ended()
    }

    fn position(&self) -> Position {
        self.shared.watcher.lock().position()
    }
}
