//! Publishes durable states to readers, and tells streams which of their watchers have events. For each such watcher
//! the hub sets a mark: the first revision with an event.
//!
//! One lock covers the published state and the marks, so the marks that a stream takes match the published state
//! exactly. Streams fetch the events themselves: recent ones from the hub, older ones from the table.

use crate::stored::Stored;
use parking_lot::Mutex;
use slotcask_mvcc::watch::{Index, Revision, Watchers};
use slotcask_mvcc::{Span, State, View};
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// Maximum bytes of recent revisions in memory.
const RECENT_SIZE: usize = 32 << 20;

/// A durable state, with tables that contain at least the rows of that state.
#[derive(Debug)]
pub(crate) struct Published {
    pub state: State,
    pub tables: Stored,
}

impl Published {
    /// Runs reads as of the published state. Fails with `Changed` if a concurrent compaction may have removed rows.
    pub fn read<T>(
        &self,
        read: impl FnOnce(&mut View<'_>) -> slotcask_mvcc::Result<T>,
    ) -> slotcask_mvcc::Result<T> {
        let mut view = View::new(&self.tables, self.state.clone());
        let result = read(&mut view);
        view.verify(result)
    }
}

#[derive(Debug)]
pub(crate) struct Hub {
    published: watch::Sender<Arc<Published>>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Consecutive revisions that end with the published one.
    recent: VecDeque<Arc<Revision>>,
    recent_size: usize,
    /// Streams and the ids of their watchers.
    index: Index<(u64, i64)>,
    inboxes: HashMap<u64, Inbox>,
    last_stream: u64,
    watcher_count: usize,
    /// Bytes of the watchers' keys and range ends.
    watched_len: usize,
}

fn len_of(span: &Span) -> usize {
    match span {
        Span::Key(key) | Span::Range(key, None) => key.len(),
        Span::Range(from, Some(to)) => from.len() + to.len(),
    }
}

#[derive(Debug, Default)]
struct Inbox {
    watchers: HashMap<i64, Span>,
    /// For each watcher with pending events, the revision of its first pending event.
    marks: HashMap<i64, i64>,
    bell: Arc<Notify>,
}

impl Inbox {
    fn mark(&mut self, id: i64, revision: i64) {
        if self.marks.is_empty() {
            self.bell.notify_one();
        }
        self.marks.entry(id).or_insert(revision);
    }
}

/// The result of [`Hub::take`].
pub(crate) struct Taken {
    pub published: Arc<Published>,
    /// The oldest revision in the hub's memory.
    pub floor: i64,
    /// The next revisions for the watchers that are at or above `floor`.
    pub recent: Vec<Arc<Revision>>,
}

impl Hub {
    pub fn new(published: Published) -> Self {
        Self { published: watch::Sender::new(Arc::new(published)), inner: Mutex::default() }
    }

    pub fn current(&self) -> Arc<Published> {
        Arc::clone(&self.published.borrow())
    }

    /// Waits for a state for which `holds` is true.
    pub async fn wait_for(&self, holds: impl Fn(&State) -> bool) -> Arc<Published> {
        let current = self.current();
        if holds(&current.state) {
            return current;
        }
        // The sender lives as long as `self`.
        drop(self.published.subscribe().wait_for(|published| holds(&published.state)).await);
        self.current()
    }

    /// Publishes a later state. Only one thread calls this.
    pub fn publish(&self, published: Published) {
        let (from, upto) = (self.current().state.revision + 1, published.state.revision);
        let is_watched = from <= upto && self.inner.lock().watcher_count > 0;
        let read = is_watched.then(|| published.read(|view| view.history(from, RECENT_SIZE)));
        let revisions = read.and_then(Result::ok).unwrap_or_default();
        let mut inner = self.inner.lock();
        if revisions.len() as i64 == upto + 1 - from {
            inner.add(revisions);
        } else {
            inner.skip(from);
        }
        // Streams check their watchers again when the permissions change.
        if published.state.auth_stamp() != self.current().state.auth_stamp() {
            inner.inboxes.values().for_each(|inbox| inbox.bell.notify_one());
        }
        self.published.send_replace(Arc::new(published));
    }

    /// Numbers of streams and of watchers.
    pub fn counts(&self) -> (usize, usize) {
        let inner = self.inner.lock();
        (inner.inboxes.len(), inner.watcher_count)
    }

    /// Bytes of the keys and range ends of all watchers.
    pub fn watched_len(&self) -> usize {
        self.inner.lock().watched_len
    }

    /// Registers a stream. The returned `Notify` fires when the stream has new marks.
    pub fn open(&self) -> (u64, Arc<Notify>) {
        let mut inner = self.inner.lock();
        inner.last_stream += 1;
        let stream = inner.last_stream;
        (stream, Arc::clone(&inner.inboxes.entry(stream).or_default().bell))
    }

    /// Removes a stream with its watchers.
    pub fn close(&self, stream: u64) {
        let mut inner = self.inner.lock();
        for (id, span) in inner.inboxes.remove(&stream).unwrap_or_default().watchers {
            inner.index.remove(&span, &(stream, id));
            inner.watcher_count -= 1;
            inner.watched_len -= len_of(&span);
        }
    }

    /// Adds a watcher, which gets marks for all revisions after the returned state.
    pub fn watch(&self, stream: u64, id: i64, span: Span) -> Arc<Published> {
        let mut inner = self.inner.lock();
        inner.index.insert(&span, (stream, id));
        inner.watched_len += len_of(&span);
        inner.inboxes.entry(stream).or_default().watchers.insert(id, span);
        inner.watcher_count += 1;
        self.current()
    }

    pub fn unwatch(&self, stream: u64, id: i64) {
        let mut inner = self.inner.lock();
        let inbox = inner.inboxes.entry(stream).or_default();
        inbox.marks.remove(&id);
        if let Some(span) = inbox.watchers.remove(&id) {
            inner.index.remove(&span, &(stream, id));
            inner.watcher_count -= 1;
            inner.watched_len -= len_of(&span);
        }
    }

    /// Moves the marks of a stream to its `watchers`, and returns about `size` bytes of the recent revisions that they need.
    pub fn take(&self, stream: u64, watchers: &mut Watchers, size: usize) -> Taken {
        let mut inner = self.inner.lock();
        let published = self.current();
        let current = published.state.revision;
        for (id, revision) in inner.inboxes.entry(stream).or_default().marks.drain() {
            watchers.fall_behind(id, revision, current);
        }
        let floor = current + 1 - inner.recent.len() as i64;
        let first =
            watchers.oldest_from(floor).map_or(inner.recent.len(), |at| (at - floor) as usize);
        let mut taken = 0;
        let recent = inner.recent.range(first..).take_while(|revision| {
            taken += revision.size;
            taken - revision.size < size
        });
        Taken { recent: recent.cloned().collect(), published, floor }
    }
}

impl Inner {
    /// Adds new revisions, and marks the watchers that have events in them.
    fn add(&mut self, revisions: Vec<Arc<Revision>>) {
        let mut marked = HashSet::new();
        for change in revisions.iter().flat_map(|revision| &revision.changes) {
            let sets = self.index.find(&change.key);
            for (stream, id) in sets.filter(|set| marked.insert(set.first())).flatten() {
                if let Some(inbox) = self.inboxes.get_mut(stream) {
                    inbox.mark(*id, change.revision);
                }
            }
        }
        self.recent_size += revisions.iter().map(|revision| revision.size).sum::<usize>();
        self.recent.extend(revisions);
        while self.recent_size > RECENT_SIZE
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_size -= oldest.size;
        }
    }

    /// Marks all watchers, because the revisions from `from` on were not read.
    fn skip(&mut self, from: i64) {
        self.recent.clear();
        self.recent_size = 0;
        for inbox in self.inboxes.values_mut() {
            let ids: Vec<i64> = inbox.watchers.keys().copied().collect();
            ids.into_iter().for_each(|id| inbox.mark(id, from));
        }
    }
}
