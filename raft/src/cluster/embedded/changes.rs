//! The watches behind the typed watches of a cluster's maps.

use crate::cluster::embedded::ClusterTable;
use crate::cluster::watch::{Event, EventKind, Position, Watch, Watcher};
use crate::error::{Error, Result};
use slotcask_typed::{RowChange, RowWatcher, WatchRows, Watched};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The watch under the [`Changes`](slotcask::Changes) of a cluster's map.
#[derive(Debug)]
pub struct ClusterWatcher(Watcher);

impl WatchRows for ClusterTable {
    type Position = Position;
    type Watcher = ClusterWatcher;

    fn watch(&self, keys: Watched, from: Option<Position>) -> Result<ClusterWatcher> {
        let watch = match (Watch::new(Arc::clone(&self.link.member), self.name()), keys) {
            (watch, Watched::Key(key)) => watch.key(key),
            (watch, Watched::Prefix(prefix)) => watch.prefix(prefix),
        };
        from.into_iter().fold(watch, Watch::from).start().map(ClusterWatcher)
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
        std::iter::from_fn(|| self.0.recv_timeout(timeout)).find_map(change_of)
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RowChange>>> {
        while let Some(event) = ready!(self.0.poll_recv(context)) {
            if let Some(change) = change_of(event) {
                return Poll::Ready(Some(change));
            }
        }
        Poll::Ready(None)
    }

    fn has_ended(&self) -> bool {
        self.0.has_ended()
    }

    fn position(&self) -> Position {
        self.0.position()
    }
}
