//! The changes of a table, read from a store's log or from a cluster's Raft log.

use crate::keyspace::tables::Slot;
use crate::pubsub::event::WatchEvent;
use crate::server::Server;
use slotcask::watch::{Event, Watcher};
use slotcask_raft::cluster::watch as cluster;
use std::task::{Context, Poll};

/// A running watch.
#[derive(Debug)]
pub enum Changes {
    /// A watch on a store. Its positions are also valid on the store's copies.
    Store(Watcher),
    /// A watch on a cluster. Its positions are valid on all members.
    Cluster(Box<cluster::Watcher>),
}

/// An event of a watch.
#[derive(Debug)]
pub enum Change {
    /// An event from a store's log.
    Store(Event),
    /// An event from a cluster's log.
    Cluster(cluster::Event),
}

/// The options of `SLOTCASK.WATCH`.
#[derive(Debug, Default)]
pub struct Wanted<'a> {
    /// Prefix of the keys.
    pub prefix: &'a [u8],
    /// A position, or `oldest`.
    pub from: Option<String>,
    /// Include the previous value in each event.
    pub previous: bool,
}

impl Changes {
    /// Starts to watch a table of a server.
    ///
    /// # Errors
    /// If the table does not exist or is reserved, or the position is not valid.
    pub fn start(
        server: &Server,
        name: &str,
        wanted: &Wanted<'_>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        if server.keyspace.slot_named(name).is_some_and(|slot| slot >= Slot::PARTS) {
            let reason =
                "belongs to the server, and cannot be watched: watch the table of a database";
            return Err(format!("the table {name} {reason}").into());
        }
        let watch = server.host.watch(name)?;
        macro_rules! start {
            ($watch:expr) => {{
                let watch = $watch.prefix(wanted.prefix).previous(wanted.previous);
                match wanted.from.as_deref() {
                    None => watch,
                    Some("oldest") => watch.from_oldest(),
                    Some(position) => watch.from(position.parse()?),
                }
                .start()?
            }};
        }
        Ok(match server.cluster.as_ref().map(|cluster| cluster.watch(name)) {
            Some(watch) => Self::Cluster(Box::new(start!(watch))),
            None => Self::Store(start!(watch)),
        })
    }

    /// Polls for the next event; `None` after the last one.
    pub fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Change>> {
        match self {
            Self::Store(watcher) => {
                watcher.poll_recv(context).map(|event| event.map(Change::Store))
            }
            Self::Cluster(watcher) => {
                watcher.poll_recv(context).map(|event| event.map(Change::Cluster))
            }
        }
    }

    /// Takes the next event if it is in memory.
    pub fn try_next(&mut self) -> Option<Change> {
        match self {
            Self::Store(watcher) => watcher.try_next().map(Change::Store),
            Self::Cluster(watcher) => watcher.try_buffered().map(Change::Cluster),
        }
    }
}

impl Change {
    /// The event for a client of `SLOTCASK.WATCH`.
    pub fn for_client(&self) -> WatchEvent {
        match self {
            Self::Store(event) => WatchEvent::of(event),
            Self::Cluster(event) => WatchEvent::of_cluster(event),
        }
    }
}
