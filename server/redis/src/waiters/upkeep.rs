//! Work for waiters that no command triggers.

use crate::keyspace::tables::MAPPING_KEY;
use crate::pubsub::changes::{Change, Changes};
use crate::server::Server;
use crate::settings::DATABASES;
use crate::types::value::Value;
use crate::waiters::Waiters;
use crate::waiters::queues::Class;
use parking_lot::Mutex;
use slotcask::watch::EventKind;
use slotcask_collections::Kind;
use slotcask_raft::cluster::watch::EventKind as Replicated;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Average number of keys that one look checks for groups whose stream has gone.
const KEYS_PER_LOOK: usize = 100;

/// The watch of the log ends after this time without waiters.
const WATCH_LINGERS: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// The term of the last known leader.
    term: Mutex<Option<u64>>,
    looks: AtomicUsize,
    /// The server whose log a task watches.
    watched: Mutex<Weak<Server>>,
    /// A waiter has needed the watch since the task's last check.
    is_needed: AtomicBool,
}

impl Waiters {
    /// Ends the turns that have passed, and notices elections and removed streams. Call it several times a second.
    pub fn look(&self, server: &Server) {
        let now = Instant::now();
        self.change(|queues| queues.overdue(now).into_iter().for_each(|it| queues.leave(it, now)));
        self.look_for_removed_streams(server);
        let Some(cluster) = &server.cluster else { return };
        let status = cluster.status();
        if status.leader.is_some()
            && self.upkeep.term.lock().replace(status.term) != Some(status.term)
        {
            self.renew_all();
        }
        let (mut led, mut notices) = (self.led.lock(), Vec::new());
        led.enter(cluster.leads_in());
        led.look(now, &mut notices);
        drop(led);
        self.tell(cluster, notices);
    }

    /// Calls the groups whose key is no stream any more. `SET`, `DEL`, expiry and eviction thus need no wake-ups.
    fn look_for_removed_streams(&self, server: &Server) {
        let looks = self.upkeep.looks.fetch_add(1, Ordering::Relaxed);
        if !looks.is_multiple_of(self.count.load(Ordering::Relaxed) / KEYS_PER_LOOK + 1) {
            return;
        }
        let local = self.local.lock();
        let of_groups = local.queues.keys().filter(|(.., has_group)| *has_group);
        let keys: Vec<_> = of_groups.map(|(db, key, _)| (db, key.to_vec())).collect();
        drop(local);
        let is_stream = |db, key: &[u8]| -> Result<bool, slotcask::Error> {
            let keyspace = &server.keyspace;
            let Some(table) = keyspace.find(keyspace.mapping()?.slot(db))? else {
                return Ok(false);
            };
            let is_stream = |it: &[u8]| matches!(Value::decode(it), Value::Head(Kind::Stream, _));
            Ok(table.cask.get_with(key, is_stream)? == Some(true))
        };
        for (db, key) in keys.iter().filter(|(db, key)| matches!(is_stream(*db, key), Ok(false))) {
            self.wake((*db, Some(key)), |class| matches!(class, Class::Group(_)));
        }
    }

    /// Makes the changes in the log of a server's store call readers: a follower gets no wake-ups. Returns whether this call
    /// has begun the watch.
    pub(super) fn watch_log(self: &Arc<Self>, server: &Arc<Server>) -> bool {
        let (mut watched, own) = (self.upkeep.watched.lock(), Arc::downgrade(server));
        self.upkeep.is_needed.store(true, Ordering::Relaxed);
        if watched.ptr_eq(&own) {
            return false;
        }
        let changes = match &server.cluster {
            Some(cluster) => {
                cluster.watch("").all_tables().start().ok().map(|it| Changes::Cluster(it.into()))
            }
            None => server.keyspace.store().watch_all(None).ok().map(Changes::Store),
        };
        // Without a watch, the store is being closed, and the wait ends too.
        let Some(changes) = changes else { return false };
        watched.clone_from(&own);
        tokio::spawn(Arc::clone(self).follow(own, changes));
        true
    }

    async fn follow(self: Arc<Self>, server: Weak<Server>, mut changes: Changes) {
        let mut checks = tokio::time::interval(WATCH_LINGERS);
        loop {
            let has_ended = tokio::select! {
                change = poll_fn(|context| changes.poll_recv(context)) => {
                    change.inspect(|change| self.wake_readers(change)).is_none()
                }
                _ = checks.tick() => {
                    let is_needed = self.upkeep.is_needed.swap(false, Ordering::Relaxed);
                    server.strong_count() == 0 || !is_needed && self.count.load(Ordering::SeqCst) == 0
                }
            };
            if has_ended {
                break;
            }
            tokio::task::coop::consume_budget().await;
        }
        let mut watched = self.upkeep.watched.lock();
        if watched.ptr_eq(&server) {
            *watched = Weak::new();
        }
        drop(watched);
        // A reader that has come meanwhile starts the next watch.
        (0..DATABASES).for_each(|db| _ = self.wake((db, None), |class| *class == Class::Reader));
    }

    /// Calls the readers of a changed stream. The table is ignored: a needless attempt does no harm.
    fn wake_readers(&self, change: &Change) {
        let (key, value): (&[u8], &[u8]) = match change {
            Change::Store(event) => match &event.kind {
                EventKind::Put { key, value, .. } => (key, value),
                _ => return,
            },
            Change::Cluster(event) => match &event.kind {
                Replicated::Put { key, value, .. } => (key, value),
                _ => return,
            },
        };
        let key = match Value::decode(value) {
            Value::Head(Kind::Stream, _) => Some(key),
            _ if key == MAPPING_KEY => None,
            _ => return,
        };
        (0..DATABASES).for_each(|db| _ = self.wake((db, key), |class| *class == Class::Reader));
    }
}
