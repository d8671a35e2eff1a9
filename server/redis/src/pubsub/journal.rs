//! The commits to all databases, read from a store's log or from a cluster's Raft log.

use crate::keyspace::Keyspace;
use crate::keyspace::notes::{self, Note};
use crate::keyspace::tables::{MAPPING_KEY, Mapping, Slot, is_copy_of_mapping};
use crate::pubsub::arrivals::Arrivals;
use crate::pubsub::changes::{Change, Changes};
use crate::pubsub::notifications::{KEYEVENT, KEYSPACE, Notifications};
use crate::server::Server;
use crate::types::value;
use slotcask::watch::{self as store, EventKind};
use slotcask_raft::cluster::watch as cluster;
use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A place between two commits.
#[derive(Debug, Clone)]
pub struct Bookmark {
    position: Position,
    mappings: Arc<[Mapping]>,
    arrivals: Arrivals,
}

#[derive(Debug, Clone)]
enum Position {
    Store(store::Position),
    Cluster(cluster::Position),
}

/// A change of a key.
#[derive(Debug)]
struct Row {
    database: u8,
    key: Arc<[u8]>,
    action: Action,
}

#[derive(Debug, Clone, Copy)]
enum Action {
    /// A client put a value. `event` is the class and name that the value implies.
    Put { event: Option<(u8, &'static [u8])>, expires: bool },
    /// A client deleted the key.
    Delete,
    /// The server removed the key, with this class and name.
    Remove(u8, &'static [u8]),
}

/// One shard's part of a store's batch, or an entry of a cluster.
#[derive(Debug)]
pub struct Commit {
    /// The place before the commit.
    pub before: Bookmark,
    /// In a store: the shard and the last sequence.
    pub place: Option<(usize, u64)>,
    /// A database was cleared or swapped.
    pub replaces_database: bool,
    /// Keys were removed whose names the log does not have.
    pub has_unnamed_removals: bool,
    /// A swap of databases has a row on each shard.
    has_copy_of_mapping: bool,
    rows: Vec<Row>,
    notes: Option<Arc<[u8]>>,
}

/// A watch of all databases.
#[derive(Debug)]
pub struct Journal {
    changes: Changes,
    /// The tables of a store by id; `None` for those of other users.
    slots: HashMap<u32, Option<Slot>>,
    /// The map of databases at this place in the log of each shard.
    mappings: Arc<[Mapping]>,
    arrivals: Arrivals,
    /// The commit whose events are being read.
    open: Commit,
}

/// The kinds of events that stores and clusters have in common.
enum Kind {
    Put { key: Arc<[u8]>, value: Arc<[u8]>, expires: bool },
    Gone(Arc<[u8]>, Action),
    Clear,
    Unnamed,
    Other,
}

macro_rules! kind {
    ($kind:expr, $($more:tt)*) => {
        match $kind {
            EventKind::Put { key, value, deadline_ms, .. } => {
                Kind::Put { key, value, expires: deadline_ms.is_some() }
            }
            EventKind::Delete { key, .. } => Kind::Gone(key, Action::Delete),
            EventKind::Expire { key, .. } => Kind::Gone(key, Action::Remove(b'x', b"expired")),
            EventKind::Clear => Kind::Clear,
            $($more)*
            _ => Kind::Other,
        }
    };
}

impl Journal {
    /// Starts at a bookmark, or now. Returns `None` if the store is closed, or its log no longer has the bookmark.
    pub fn start(server: &Server, from: Option<Bookmark>) -> Option<Self> {
        let (position, known) = from.map(|it| (it.position, (it.mappings, it.arrivals))).unzip();
        let (changes, position) = match &server.cluster {
            Some(cluster) => {
                let watch = cluster.watch("").all_tables();
                let watcher = match position {
                    Some(Position::Cluster(position)) => watch.from(position),
                    _ => watch,
                };
                let watcher = watcher.start().ok()?;
                let position = Position::Cluster(watcher.position());
                (Changes::Cluster(watcher.into()), position)
            }
            None => {
                let from = if let Some(Position::Store(at)) = position { Some(at) } else { None };
                let watcher = server.keyspace.store().watch_all(from).ok()?;
                let position = Position::Store(watcher.position());
                (Changes::Store(watcher), position)
            }
        };
        let (mappings, arrivals) = known.or_else(|| {
            let state = match server.cluster {
                Some(_) => server.keyspace.current_ownership().ok()?,
                None => server.keyspace.ownership.latest(),
            };
            let shard_count = server.keyspace.store().shard_count() as usize;
            Some((vec![server.keyspace.mapping().ok()?; shard_count].into(), Arrivals::new(state)))
        })?;
        let open = Commit::after(Bookmark {
            position,
            mappings: Arc::clone(&mappings),
            arrivals: arrivals.clone(),
        });
        Some(Self { changes, slots: HashMap::new(), mappings, arrivals, open })
    }

    /// Polls for the next commit; `None` if the watch has ended.
    pub fn poll_next(
        &mut self,
        server: &Server,
        context: &mut Context<'_>,
    ) -> Poll<Option<Commit>> {
        loop {
            let Some(change) = ready!(self.changes.poll_recv(context)) else {
                return Poll::Ready(None);
            };
            if let Some(commit) = self.add(server, change) {
                return Poll::Ready(Some(commit));
            }
        }
    }

    /// Takes the next commit without waiting. On a member of a cluster, this reads the applied entries.
    pub fn try_next(&mut self, server: &Server) -> Option<Commit> {
        loop {
            let change = match &mut self.changes {
                Changes::Store(watcher) => Change::Store(watcher.try_next()?),
                Changes::Cluster(watcher) => Change::Cluster(watcher.try_next()?),
            };
            if let Some(commit) = self.add(server, change) {
                return Some(commit);
            }
        }
    }

    /// Adds an event to the open commit, and returns the commit after its last event.
    fn add(&mut self, server: &Server, change: Change) -> Option<Commit> {
        let (keyspace, ownership) = (&server.keyspace, &server.keyspace.ownership);
        let (slot, kind, more, position) = match change {
            Change::Store(event) => {
                let (table, shard) = event.origin()?;
                self.open.place = Some((shard.into(), event.position.place(shard).sequence));
                let slot =
                    *self.slots.entry(table).or_insert_with(|| slot_of(&server.keyspace, table));
                let kind = kind! { event.kind,
                    EventKind::Evict { key, .. } => Kind::Gone(key, Action::Remove(b'e', b"evicted")),
                    EventKind::ExpireUnnamed { .. } | EventKind::DeleteRange { .. } => Kind::Unnamed,
                };
                (slot, kind, event.more, Position::Store(event.position))
            }
            Change::Cluster(event) => {
                use cluster::EventKind;
                let slot = server.keyspace.slot_named(event.table()?);
                let is_key = slot.is_some_and(|it| !matches!(it, Slot::META | Slot::PARTS));
                for key in self.arrivals.follow(&event, is_key) {
                    if ownership.shows(&self.arrivals.state, &key) {
                        let action = Action::Remove(b'x', b"expired");
                        self.open.rows.push(Row { database: 0, key, action });
                    }
                }
                (slot, kind!(event.kind,), event.more, Position::Cluster(event.position))
            }
        };
        // A key that is arriving or has left expires on two groups.
        let is_foreign = matches!(&kind, Kind::Gone(key, Action::Remove(..))
            if keyspace.has_hash_slots() && !ownership.shows(&self.arrivals.state, key));
        if let Some(slot) = slot.filter(|_| !is_foreign) {
            self.apply(slot, kind);
        }
        let (mappings, arrivals) = (&self.mappings, &self.arrivals);
        let next = || {
            Commit::after(Bookmark {
                position,
                mappings: Arc::clone(mappings),
                arrivals: arrivals.clone(),
            })
        };
        (!more).then(next).map(|next| std::mem::replace(&mut self.open, next))
    }

    fn apply(&mut self, slot: Slot, kind: Kind) {
        let shard = self.open.place.map_or(0, |(shard, _)| shard);
        let (commit, database) = (&mut self.open, self.mappings[shard].db(slot));
        match (slot, kind) {
            (Slot::META, Kind::Put { key, value, .. }) if notes::is_key(&key) => {
                commit.notes = Some(value);
            }
            (Slot::META, Kind::Put { key, value, .. }) if *key == *MAPPING_KEY => {
                commit.replaces_database = true;
                if !commit.has_copy_of_mapping {
                    Arc::make_mut(&mut self.mappings).fill(Mapping::decode(Some(&value)));
                }
            }
            (Slot::META, Kind::Put { key, value, .. }) if is_copy_of_mapping(&key) => {
                commit.has_copy_of_mapping = true;
                Arc::make_mut(&mut self.mappings)[shard] = Mapping::decode(Some(&value));
            }
            (Slot::META | Slot::PARTS, _) | (_, Kind::Other) => {}
            (_, Kind::Put { key, value, expires }) => {
                let action = Action::Put { event: value::notification(&value), expires };
                commit.rows.push(Row { database, key, action });
            }
            (_, Kind::Gone(key, action)) => commit.rows.push(Row { database, key, action }),
            (_, Kind::Clear) => commit.replaces_database = true,
            (_, Kind::Unnamed) => commit.has_unnamed_removals = true,
        }
    }
}

/// Finds a table of the keyspace by its id.
fn slot_of(keyspace: &Keyspace, id: u32) -> Option<Slot> {
    let tables = keyspace.store().tables().ok()?;
    keyspace.slot_named(&tables.iter().find(|table| table.id == id)?.name)
}

impl Commit {
    const fn after(before: Bookmark) -> Self {
        Self {
            before,
            place: None,
            replaces_database: false,
            has_unnamed_removals: false,
            has_copy_of_mapping: false,
            rows: Vec::new(),
            notes: None,
        }
    }

    /// The keys that expired or were evicted, and also the written ones if `has_writes` is set. A key is listed under the
    /// token of a writer if no one else has changed it in this commit.
    pub fn keys_by_writer(&self, has_writes: bool) -> BTreeMap<Option<u64>, Vec<&[u8]>> {
        let notes = self.notes.as_deref().filter(|_| has_writes).and_then(notes::decode);
        let (writers, mut keys) =
            (notes::sole_writers(&notes.unwrap_or_default()), BTreeMap::new());
        for Row { key, action, .. } in &self.rows {
            let writer = match action {
                Action::Remove(..) => None,
                _ if has_writes => writers.get(&**key).copied().flatten(),
                _ => continue,
            };
            keys.entry(writer).or_insert_with(Vec::new).push(&**key);
        }
        keys
    }

    /// Calls `send` with the channel and the text of each keyspace event that the setting allows.
    pub fn messages(&self, setting: &Notifications, mut send: impl FnMut(&[u8], &[u8])) {
        let mut channel = Vec::new();
        self.events(|Note { database, class, name, key }| {
            for (letter, prefix, end, text) in
                [(b'K', KEYSPACE, key, name), (b'E', KEYEVENT, name, key)]
            {
                if setting.has(class) && setting.has(letter) {
                    channel.clear();
                    channel.extend_from_slice(prefix);
                    let _ = write!(channel, "{database}__:");
                    channel.extend_from_slice(end);
                    send(&channel, text);
                }
            }
        });
    }

    fn events(&self, mut found: impl FnMut(Note<'_>)) {
        let notes = self.notes.as_deref().and_then(notes::decode);
        for Row { database, key, action } in &self.rows {
            let mut found = |class, name| found(Note { database: *database, class, name, key });
            match *action {
                Action::Remove(class, name) => found(class, name),
                _ if notes.is_some() => {}
                Action::Delete => found(b'g', b"del"),
                Action::Put { event: None, .. } => {}
                Action::Put { event: Some((class, name)), expires } => {
                    found(class, name);
                    if expires && class == b'$' {
                        found(b'g', b"expire");
                    }
                }
            }
        }
        notes.into_iter().flatten().for_each(found);
    }
}
