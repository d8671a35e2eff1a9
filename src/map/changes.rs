//! The watches behind the typed watches of maps.

use crate::either::{MapTable, either};
use crate::store::StoreInner;
use slotcask_shard::{Error, Result, TableHead, Watch};
use slotcask_typed::{RowChange, RowWatcher, WatchRows, Watched};
use slotcask_watch::{CancelReason, Event, EventKind, Position, Watcher};
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The changes of a [`Map`](crate::Map), from `map.watch().start()`.
pub type Changes<K, V> = slotcask_typed::Changes<K, V, MapTable>;

/// The watch under the [`Changes`] of a map.
#[derive(Debug)]
pub struct MapWatcher {
    watcher: Watcher,
    table: String,
}

impl WatchRows for MapTable {
    type Position = Position;
    type Watcher = MapWatcher;

    fn watch(&self, keys: Watched, from: Option<Position>) -> Result<MapWatcher> {
        MapWatcher::start(
            (self.inner(), self.head()),
            either!(self, table => table.watch()),
            keys,
            from,
        )
    }
}

impl MapWatcher {
    pub(crate) fn start(
        (store, table): (&StoreInner, &TableHead),
        watch: Watch,
        keys: Watched,
        from: Option<Position>,
    ) -> Result<Self> {
        let watch = match (watch, keys) {
            (watch, Watched::Key(key)) => watch.key(key),
            (watch, Watched::Prefix(prefix)) => watch.prefix(prefix),
        };
        let watcher = from.into_iter().fold(watch, |watch, from| watch.from(from)).start()?;
        // A drop that is logged but not complete would escape the watch, so wait for its end.
        drop(store.catalogue.lock());
        store.check_readable(table)?;
        Ok(Self { watcher, table: table.schema.name.clone() })
    }

    /// Returns `None` for an event that is neither a change nor the end.
    fn change_of(&self, event: Event) -> Option<Result<RowChange>> {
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
        // Only the first event is no change, and it comes at once.
        loop {
            let event = self.watcher.recv_timeout(timeout)?;
            if let Some(change) = self.change_of(event) {
                return Some(change);
            }
        }
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
        while let Some(event) = ready!(self.watcher.poll_recv(context)) {
            if let Some(change) = self.change_of(event) {
                return Poll::Ready(Some(change));
            }
        }
        Poll::Ready(None)
    }

    fn has_ended(&self) -> bool {
        self.watcher.has_ended()
    }

    fn position(&self) -> Position {
        self.watcher.position()
    }
}
