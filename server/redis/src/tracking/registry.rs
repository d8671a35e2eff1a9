//! The tracking clients of a server, and the delivery of their invalidations.

use crate::client::Client;
use crate::client::pushes::{Key, Queue, Stale};
use crate::tracking::prefixes::Prefixes;
use crate::tracking::table::Table;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Default of `tracking-table-max-keys`.
pub const KEYS_MAX_DEFAULT: usize = 1_000_000;

/// Maximum time for which redirected invalidations wait for the answers of their tracker, which may read none.
const HELD_MAX: Duration = Duration::from_millis(250);

/// Number of keys that a timer invalidates before it releases the lock.
const DUE_AT_ONCE: usize = 1024;

/// A client from `CLIENT TRACKING ON` to `OFF`.
#[derive(Debug)]
struct Tracker {
    client: Arc<Client>,
    /// The connection of `REDIRECT`.
    receiver: Option<Arc<Client>>,
    /// `NOLOOP`.
    ignores_own: bool,
    /// The connection has not sent the answers of all registered reads.
    is_answering: bool,
    /// Invalidations for the receiver that wait for these answers, and the end of their wait.
    held: Option<(Instant, Queue)>,
}

#[derive(Debug, Default)]
struct State {
    trackers: HashMap<u64, Tracker>,
    last_id: u64,
    table: Table,
    prefixes: Prefixes,
    /// The trackers with held invalidations, by the end of the wait.
    holding: BTreeSet<(Instant, u64)>,
    /// The time at which [`Tracking::keep_time`] wakes up.
    alarm: Option<Instant>,
}

/// The trackers, and the keys and prefixes that they track.
#[derive(Debug, Default)]
pub struct Tracking {
    state: Mutex<State>,
    is_on: AtomicBool,
    /// Counts the reports of changes. Written under the lock.
    reports: AtomicU64,
    bell: Notify,
}

/// A read that is about to run.
#[derive(Debug)]
pub struct Read<'a> {
    /// The keys, each with the time at which its value expires.
    pub keys: &'a [(&'a [u8], Option<Instant>)],
    /// Set if the read uses a snapshot: [`Tracking::reports`] before the snapshot began.
    pub since: Option<u64>,
    /// `tracking-table-max-keys`.
    pub keys_max: usize,
}

impl Tracking {
    /// Returns whether there are trackers. A writer must ask after its changes have become visible.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::SeqCst)
    }

    /// A number that each report of changes increases.
    pub fn reports(&self) -> u64 {
        self.reports.load(Ordering::SeqCst)
    }

    /// Numbers of trackers, keys, pairs of a key and a reader, and prefixes.
    pub fn counts(&self) -> [usize; 4] {
        let state = self.state.lock();
        [state.trackers.len(), state.table.len(), state.table.items, state.prefixes.len()]
    }

    /// Adds a tracker, and returns its id.
    pub fn begin(&self, client: &Arc<Client>) -> u64 {
        let mut state = self.state.lock();
        state.last_id += 1;
        let (id, client) = (state.last_id, Arc::clone(client));
        let tracker =
            Tracker { client, receiver: None, ignores_own: false, is_answering: false, held: None };
        state.trackers.insert(id, tracker);
        self.is_on.store(true, Ordering::SeqCst);
        id
    }

    /// Sets the options of a tracker, and adds prefixes.
    pub fn configure(
        &self,
        id: u64,
        receiver: Option<Arc<Client>>,
        ignores_own: bool,
        prefixes: &[Key],
    ) {
        let mut state = self.state.lock();
        state.release(id);
        prefixes.iter().for_each(|prefix| state.prefixes.add(prefix, id));
        if let Some(tracker) = state.trackers.get_mut(&id) {
            (tracker.receiver, tracker.ignores_own) = (receiver, ignores_own);
        }
    }

    /// Removes a tracker. Its keys stay in the table until they change, are evicted, or the last tracker ends. If
    /// `invalidates` is set, it first gets an invalidation of all keys.
    pub fn end(&self, id: u64, prefixes: &BTreeSet<Key>, invalidates: bool) {
        let mut state = self.state.lock();
        if invalidates {
            state.send(id, Stale::All);
        }
        state.release(id);
        state.trackers.remove(&id);
        prefixes.iter().for_each(|prefix| state.prefixes.remove(prefix, id));
        if state.trackers.is_empty() {
            self.is_on.store(false, Ordering::SeqCst);
            let _table = std::mem::take(&mut state.table);
            drop(state);
        }
    }

    /// Registers a read of a tracker. [`Tracking::answered`] must follow.
    pub fn register(&self, id: u64, read: &Read<'_>) {
        let state = &mut *self.state.lock();
        let Some(tracker) = state.trackers.get_mut(&id) else { return };
        tracker.is_answering = true;
        // The report of a change that the snapshot lacks may have come already.
        let is_outdated = read.since.is_some_and(|since| since != self.reports());
        for (key, deadline) in read.keys {
            if is_outdated {
                state.send(id, Stale::Keys(vec![(*key).into()]));
            } else {
                state.table.add(key, id, *deadline, |other| state.trackers.contains_key(other));
            }
        }
        state.evict(read.keys_max);
        self.set_alarm(state);
    }

    /// Notes that the answers of all registered reads of a tracker were sent.
    pub fn answered(&self, id: u64) {
        let mut state = self.state.lock();
        state.release(id);
        if let Some(tracker) = state.trackers.get_mut(&id) {
            tracker.is_answering = false;
        }
    }

    /// Evicts keys beyond a new value of `tracking-table-max-keys`.
    pub fn shrink(&self, keys_max: usize) {
        let mut state = self.state.lock();
        state.evict(keys_max);
        self.set_alarm(&mut state);
    }

    /// Reports the keys of one commit. `writer` is the id of the client that wrote them, if it is known.
    pub fn changed<'a>(&self, keys: impl Iterator<Item = &'a [u8]>, writer: Option<u64>) {
        let state = &mut *self.state.lock();
        self.reports.fetch_add(1, Ordering::SeqCst);
        let mut by_prefix: BTreeMap<Key, BTreeSet<Key>> = BTreeMap::new();
        for key in keys {
            state.invalidate(key, writer);
            state.prefixes.of_key(key, |prefix| {
                by_prefix.entry(Key::clone(prefix)).or_default().insert(key.into());
            });
        }
        for (prefix, keys) in by_prefix {
            for id in Vec::from_iter(state.prefixes.trackers(&prefix)) {
                if !state.ignores(id, writer) {
                    state.send(id, Stale::Keys(keys.iter().cloned().collect()));
                }
            }
        }
        self.set_alarm(state);
    }

    /// Reports that any key may have changed.
    pub fn all_changed(&self) {
        let mut state = self.state.lock();
        self.reports.fetch_add(1, Ordering::SeqCst);
        for id in Vec::from_iter(state.trackers.keys().copied()) {
            state.send(id, Stale::All);
        }
        let _table = std::mem::take(&mut state.table);
        self.set_alarm(&mut state);
        drop(state);
    }

    /// Invalidates keys when they expire, which may be seconds before their removal, and ends the waits of held
    /// invalidations. Never completes.
    pub async fn keep_time(&self) {
        loop {
            let alarm = self.state.lock().handle_due(Instant::now());
            match alarm {
                Some(alarm) => drop(timeout_at(alarm, self.bell.notified()).await),
                None => self.bell.notified().await,
            }
        }
    }

    fn set_alarm(&self, state: &mut State) {
        let next = state.next_due();
        if next.is_some_and(|next| state.alarm.is_none_or(|alarm| next < alarm)) {
            state.alarm = next;
            self.bell.notify_one();
        }
    }
}

impl State {
    fn ignores(&self, id: u64, writer: Option<u64>) -> bool {
        let is_own = |tracker: &Tracker| tracker.ignores_own && Some(tracker.client.id) == writer;
        self.trackers.get(&id).is_some_and(is_own)
    }

    /// Tells the readers of a key, and forgets them.
    fn invalidate(&mut self, key: &[u8], writer: Option<u64>) {
        let Some((key, readers)) = self.table.remove(key) else { return };
        for id in readers {
            if self.ignores(id, writer) {
                // The client may cache the value that it wrote, so it must hear of the next change.
                self.table.add(&key, id, None, |_| true);
            } else {
                self.send(id, Stale::Keys(vec![Key::clone(&key)]));
            }
        }
    }

    fn evict(&mut self, keys_max: usize) {
        while let Some(key) = self.table.next_excess(keys_max) {
            self.invalidate(&key, None);
        }
    }

    /// Queues an invalidation. A connection orders its own behind its answers; those for a receiver are held here.
    fn send(&mut self, id: u64, stale: Stale) {
        let Some(tracker) = self.trackers.get_mut(&id) else { return };
        match &tracker.receiver {
            None => tracker.client.invalidate(stale, None),
            Some(receiver) if !tracker.is_answering => {
                receiver.invalidate(stale, Some(&tracker.client));
            }
            Some(_) => {
                let new = || (Instant::now() + HELD_MAX, Queue::default());
                let (until, held) = tracker.held.get_or_insert_with(new);
                held.add(stale);
                self.holding.insert((*until, id));
            }
        }
    }

    /// Passes the held invalidations of a tracker to its receiver.
    fn release(&mut self, id: u64) {
        if let Some(Tracker { client, receiver: Some(receiver), held, .. }) =
            self.trackers.get_mut(&id)
            && let Some((until, held)) = held.take()
        {
            self.holding.remove(&(until, id));
            held.items.into_iter().for_each(|stale| receiver.invalidate(stale, Some(client)));
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let (deadline, held) = (self.table.next_deadline(), self.holding.first());
        deadline.map(|(at, _)| *at).into_iter().chain(held.map(|(at, _)| *at)).min()
    }

    /// Handles the timers that are due, and returns the time of the next.
    fn handle_due(&mut self, now: Instant) -> Option<Instant> {
        for _ in 0..DUE_AT_ONCE {
            let due = self.table.next_deadline().filter(|(deadline, _)| *deadline <= now);
            let Some((_, key)) = due.cloned() else { break };
            self.invalidate(&key, None);
        }
        while let Some((_, id)) = self.holding.first().copied().filter(|(until, _)| *until <= now) {
            self.release(id);
        }
        self.alarm = self.next_due();
        self.alarm
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_resp::Replies;

    fn client(id: u64) -> Arc<Client> {
        Arc::new(Client::new(id, (slotcask_net::Address::Unix("socket"), None), false, 0, true))
    }

    /// Takes the pushes of a client, and returns their number.
    fn take(client: &Client) -> usize {
        let mut replies = Replies::new(0);
        replies.resp3 = true;
        client.pushes.write(&mut replies, false);
        String::from_utf8_lossy(replies.buffer()).matches("invalidate").count()
    }

    const READ: Read<'static> = Read { keys: &[(b"key", None)], since: None, keys_max: 0 };

    #[test]
    fn redirected_invalidations_wait_for_the_answer_or_the_timer() {
        let (tracking, reader, receiver) = (Tracking::default(), client(1), client(2));
        let id = tracking.begin(&reader);
        tracking.configure(id, Some(Arc::clone(&receiver)), false, &[]);
        let timer = || _ = tracking.state.lock().handle_due(Instant::now() + HELD_MAX);
        for end_wait in [&timer as &dyn Fn(), &|| tracking.answered(id)] {
            tracking.register(id, &READ);
            tracking.changed([&b"key"[..]].into_iter(), None);
            assert_eq!(take(&receiver), 0);
            end_wait();
            assert_eq!((take(&receiver), take(&reader)), (1, 0));
        }
    }

    #[test]
    fn a_read_of_an_outdated_snapshot_is_invalidated_at_once() {
        let (tracking, reader) = (Tracking::default(), client(1));
        let (id, since) = (tracking.begin(&reader), Some(tracking.reports()));
        tracking.changed([&b"key"[..]].into_iter(), None);
        tracking.register(id, &Read { since, ..READ });
        assert_eq!(take(&reader), 1);
        tracking.register(id, &Read { since: Some(tracking.reports()), ..READ });
        assert_eq!(take(&reader), 0);
    }
}
