//! The watches behind the typed watches of maps.

use crate::either::{AnyTable, MapTable, any};
use crate::store::{Entry, StoreInner};
use slotcask_io::{Clock, SystemClock};
use slotcask_shard::{Error, Result};
use slotcask_typed::{RowChange, RowWatcher, Started, WatchRequest, WatchRows, Watched};
use slotcask_watch::{CancelReason, Event, EventKind, Position, Watcher};
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

/// The changes of a [`Map`](crate::Map), from `map.watch().start()`.
pub type Changes<K, V> = slotcask_typed::Changes<K, V, MapTable>;

type Request = WatchRequest<Position>;

/// The watch under the [`Changes`] of a map.
#[derive(Debug)]
pub struct MapWatcher {
    watcher: Watcher,
    table: String,
    /// If the table is a proxy: the watch to start on the follower's next copy, or on the next table of its name.
    again: Option<Box<(AnyTable, Request)>>,
    /// `watcher` has ended with its copy or table, and `again` is due.
    is_between_copies: bool,
}

impl WatchRows for MapTable {
    type Position = Position;
    type Watcher = MapWatcher;

    fn start_watch(&self, request: Request) -> Result<Started<MapWatcher>> {
        MapWatcher::start(self.clone().into(), request)
    }
}

fn store_of(table: &AnyTable) -> &StoreInner {
    any!(table, table => &table.store)
}

/// Starts a watch of a table that is no proxy.
fn begin(table: &AnyTable, request: &Request) -> Result<Started<Watcher>> {
    let watch = any!(table, table => table.watch()).progress(request.progress.unwrap_or_default());
    let watch = match (&request.range, &request.keys) {
        (None, Watched::Key(key)) => watch.key(key),
        (None, Watched::Prefix(prefix)) => watch.prefix(prefix),
        (Some(span), _) => watch.range(span.clone()),
    };
    let watch = request.from.iter().fold(watch, |watch, from| watch.from(from.clone()));
    let (rows, watcher) =
        if request.scans { watch.scan()? } else { (Default::default(), watch.start()?) };
    // A drop that is logged but not complete would escape the watch, so wait for its end.
    drop(store_of(table).catalogue.lock());
    store_of(table).check_readable(table.head())?;
    Ok((Vec::from_iter(rows), watcher))
}

/// Starts a watch of the table that a proxy stands for.
fn begin_behind(proxy: &AnyTable, request: &Request) -> Result<Started<Watcher>> {
    let gate = store_of(proxy).gate().ok_or(Error::Closed)?;
    loop {
        let (store, table) = gate.table_of(Entry::New, proxy.head())?;
        let table = AnyTable::new(&store, table);
        match begin(&table, request) {
            Err(Error::TableDropped { .. }) if table.head().is_retired(Ordering::Acquire) => {}
            begun => return begun,
        }
    }
}

impl MapWatcher {
    pub(crate) fn start(table: AnyTable, request: Request) -> Result<Started<Self>> {
        let is_proxy = store_of(&table).gate().is_some();
        let (rows, watcher) =
            if is_proxy { begin_behind(&table, &request) } else { begin(&table, &request) }?;
        let name = table.name().to_owned();
        let again =
            is_proxy.then(|| Box::new((table, Request { from: None, scans: false, ..request })));
        Ok((rows, Self { watcher, table: name, again, is_between_copies: false }))
    }

    /// Continues on the follower's next copy, once that is there.
    fn poll_next_copy(&mut self, waker: Option<&Waker>) -> Poll<Result<RowChange>> {
        let (proxy, request) = self.again.as_deref().ok_or(Error::Closed)?;
        let gate = store_of(proxy).gate().ok_or(Error::Closed)?;
        let copy = ready!(gate.poll_pass(waker, |copy| Ok(copy.store.local())));
        self.is_between_copies = false;
        self.watcher = copy.and_then(|_held| begin_behind(proxy, request))?.1;
        Poll::Ready(Ok(RowChange::Reread))
    }

    #[cold]
    fn await_next_copy(
        &mut self,
        clock: &SystemClock,
        until: Duration,
    ) -> Option<Result<RowChange>> {
        loop {
            if let Poll::Ready(change) = self.poll_next_copy(None) {
                return Some(change);
            }
            let left = until.checked_sub(clock.monotonic())?;
            std::thread::sleep(left.min(Duration::from_millis(5)));
        }
    }

    /// Returns `None` for an event that is neither a change nor the end.
    fn change_of(&mut self, event: Event) -> Option<Result<RowChange>> {
        let is_gone = matches!(
            event.kind,
            EventKind::Canceled { reason: CancelReason::StoreClosed | CancelReason::TableDropped }
        );
        self.is_between_copies = is_gone && self.again.is_some();
        Some(match event.kind {
            EventKind::Put { key, value, .. } => Ok(RowChange::Put { key, value }),
            EventKind::Delete { key, .. } => Ok(RowChange::Delete { key }),
            EventKind::Expire { key, .. } | EventKind::Evict { key, .. } => {
                Ok(RowChange::Expire { key })
            }
            EventKind::ExpireUnnamed { .. } => Ok(RowChange::Unnamed),
            EventKind::DeleteRange { .. } | EventKind::Clear => {
                Ok(RowChange::removal(move |key| event.removes(key)))
            }
            EventKind::Progress => Ok(RowChange::Progress),
            EventKind::Canceled { .. } if self.is_between_copies => return None,
            EventKind::Compacted { oldest } => Err(Error::Compacted { oldest }),
            EventKind::Canceled { reason } => Err(match reason {
                CancelReason::TableDropped => Error::TableDropped { table: self.table.clone() },
                CancelReason::StoreClosed => Error::Closed,
                CancelReason::Forked => Error::Forked,
                reason => Error::WatchEnded { reason: reason.to_string() },
            }),
            _ => return None,
        })
    }
}

impl RowWatcher for MapWatcher {
    type Error = Error;
    type Position = Position;

    fn recv_timeout(&mut self, timeout: Duration) -> Option<Result<RowChange>> {
        let clock = self.again.is_some().then(SystemClock::new);
        // Only the first event of a running watch is no change, and it comes at once.
        while !self.is_between_copies {
            let event = self.watcher.recv_timeout(timeout)?;
            if let Some(change) = self.change_of(event) {
                return Some(change);
            }
        }
        self.await_next_copy(&clock?, timeout)
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
        while !self.is_between_copies {
            let Some(event) = ready!(self.watcher.poll_recv(context)) else {
                return Poll::Ready(None);
            };
            if let Some(change) = self.change_of(event) {
                return Poll::Ready(Some(change));
            }
        }
        self.poll_next_copy(Some(context.waker())).map(Some)
    }

    fn has_ended(&self) -> bool {
        self.watcher.has_ended() && !self.is_between_copies
    }

    fn position(&self) -> Position {
        self.watcher.position()
    }
}
