//! Turns the entries of the Raft log into events.

use crate::cluster::member::Member;
use crate::cluster::watch::{Event, EventKind, Position};
use crate::error::{Error, Result};
use crate::ids::Entry;
use crate::store::{Payload, TableMachine, Write, Writes};
use slotcask::watch::Previous;
use slotcask_format::guards::GUARDS_TABLE;
use slotcask_typed::{Span, Watched};
use std::collections::VecDeque;
use std::fmt;
use std::ops::Bound::Unbounded;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

/// Approximate maximum of the bytes that a watcher reads at once.
const READ_AT_ONCE: usize = 256 << 10;

/// A watch that has not started yet; see [`Cluster::watch`](crate::Cluster::watch).
#[must_use = "a watch does nothing until it is started"]
pub struct Watch {
    member: Arc<Member>,
    /// `None` for all tables.
    table: Option<String>,
    keys: Span,
    from: Start,
    has_previous: bool,
}

#[derive(Debug, Clone, Copy)]
enum Start {
    Now,
    Oldest,
    Entry(u64),
    At(Position),
}

/// A watch, which ends when it is dropped. `for event in watcher` waits for each event.
#[derive(Debug)]
pub struct Watcher {
    watch: Watch,
    id: u64,
    /// Position after the last event taken.
    position: Position,
    /// Position after the last event in `events`.
    read: Position,
    events: VecDeque<Event>,
    has_ended: bool,
}

impl Watch {
    pub(crate) fn new(member: Arc<Member>, table: &str) -> Self {
        let (table, keys) = (Some(table.to_owned()), (Unbounded, Unbounded));
        Self { member, table, keys, from: Start::Now, has_previous: false }
    }

    /// Watches all tables in place of the named one. Only the server uses this.
    #[doc(hidden)]
    pub fn all_tables(self) -> Self {
        Self { table: None, ..self }
    }

    /// Watches only the keys with this prefix.
    pub fn prefix(self, prefix: impl AsRef<[u8]>) -> Self {
        self.keys(Watched::Prefix(prefix.as_ref().into()).span())
    }

    /// Watches only this key.
    pub fn key(self, key: impl AsRef<[u8]>) -> Self {
        self.keys(Watched::Key(key.as_ref().into()).span())
    }

    pub(crate) fn keys(self, keys: Span) -> Self {
        Self { keys, ..self }
    }

    /// Begins with the entry at `index`.
    pub(crate) fn at_entry(self, index: u64) -> Self {
        Self { from: Start::Entry(index), ..self }
    }

    /// Starts at a position obtained from any member. If this member has not reached it yet, the watch waits. By
    /// default, the watch starts after the last entry that this member has applied.
    pub fn from(self, position: Position) -> Self {
        Self { from: Start::At(position), ..self }
    }

    /// Begins with the oldest change in the log of this member.
    pub fn from_oldest(self) -> Self {
        Self { from: Start::Oldest, ..self }
    }

    /// Reports the value before each change. It is [`Previous::Unavailable`] if this member applied the change before the
    /// watch started, or the watch lags by more than 64 MiB of such values.
    pub fn previous(self, has_previous: bool) -> Self {
        Self { has_previous, ..self }
    }

    /// Starts the watch.
    ///
    /// # Errors
    /// [`Error::Position`] for a position of another cluster; [`Error::NotReady`] before the member belongs to one;
    /// [`Error::Stopped`].
    pub fn start(self) -> Result<Watcher> {
        static IDS: AtomicU64 = AtomicU64::new(0);
        let Some(cluster) = self.member.peers.cluster.get() else {
            return Err(Error::NotReady { reason: "it belongs to no cluster yet".to_owned() });
        };
        if self.machine().progress.0.lock().is_closed {
            return Err(Error::Stopped);
        }
        let cluster = (u128::from_le_bytes(*cluster) >> 64) as u64;
        let at = |index| Position { cluster, index, number: 0 };
        let position = match self.from {
            Start::Now => at(self.machine().progress.0.lock().end),
            Start::Entry(index) => at(index),
            Start::Oldest => at(self.oldest()),
            Start::At(position) if position.cluster == cluster => position,
            Start::At(_) => {
                let reason = "it belongs to another cluster; read the state anew";
                return Err(Error::Position { reason });
            }
        };
        self.machine().progress.0.lock().previous_wanted += usize::from(self.has_previous);
        let created =
            Event { position, time_ms: 0, more: false, kind: EventKind::Created, table: None };
        let (id, events) = (IDS.fetch_add(1, Ordering::Relaxed), VecDeque::from([created]));
        Ok(Watcher { watch: self, id, position, read: position, events, has_ended: false })
    }

    fn machine(&self) -> &TableMachine {
        self.member.node.handler().machine()
    }

    /// Index of the first entry that can be watched.
    fn oldest(&self) -> u64 {
        let purged = self.member.node.log().state().purged;
        purged.map_or(0, |last| last.index + 1).max(self.machine().progress.0.lock().floor)
    }

    fn has(&self, key: &[u8]) -> bool {
        let (from, to) = &self.keys;
        RangeBounds::<[u8]>::contains(
            &(from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice)),
            key,
        )
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Watcher {
    /// Waits for the next event; `None` after the last one.
    pub fn recv(&mut self) -> Option<Event> {
        self.recv_timeout(Duration::MAX)
    }

    /// Waits for the next event, for `timeout` at most. [`Watcher::has_ended`] distinguishes a timeout from the end.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Option<Event> {
        let clock = Arc::clone(&self.watch.member.env.clock);
        let until = clock.monotonic().saturating_add(timeout);
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        loop {
            if let Poll::Ready(event) = self.poll_recv(&mut Context::from_waker(&waker)) {
                return event;
            }
            let left = until.saturating_sub(clock.monotonic());
            if left.is_zero() {
                return self.try_next();
            }
            std::thread::park_timeout(left);
        }
    }

    /// Takes the next event from the entries applied so far, without waiting.
    pub fn try_next(&mut self) -> Option<Event> {
        let end = self.watch.machine().progress.0.lock().end;
        while self.events.is_empty() && !self.has_ended && self.read.index < end {
            self.read_more(end);
        }
        self.try_buffered()
    }

    /// Takes the next event if it was read from the log already.
    pub fn try_buffered(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        (self.position, self.has_ended) = (event.position, event.is_last());
        Some(event)
    }

    /// Polls for the next event, as in `poll_fn(|context| watcher.poll_recv(context)).await`; `None` after the last one. A
    /// watcher that lags reads the disk.
    pub fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        if let Some(end) = std::task::ready!(self.poll_unread(context)) {
            self.read_more(end);
            if self.events.is_empty() {
                // These entries produced no events. Yield to other tasks before reading more.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        Poll::Ready(self.try_buffered())
    }

    /// Completes with the end of the applied entries if the next event needs [`Watcher::read_up_to`], and with `None` if it
    /// is buffered, or the watch has ended.
    pub(crate) fn poll_unread(&mut self, context: &Context<'_>) -> Poll<Option<u64>> {
        if !self.events.is_empty() || self.has_ended {
            return Poll::Ready(None);
        }
        let mut state = self.watch.machine().progress.0.lock();
        if state.is_closed {
            drop(state);
            self.end(EventKind::Canceled { reason: Error::Stopped.to_string() });
            return Poll::Ready(None);
        }
        if self.read.index < state.end {
            return Poll::Ready(Some(state.end));
        }
        state.waiting.insert(self.id, context.waker().clone());
        Poll::Pending
    }

    /// True after the last event was taken.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Position from which a new watch can resume this one.
    #[must_use]
    pub fn position(&self) -> Position {
        if self.events.is_empty() { self.read } else { self.position }
    }

    fn end(&mut self, kind: EventKind) {
        self.events.push_back(Event {
            position: self.read,
            time_ms: 0,
            more: false,
            kind,
            table: None,
        });
    }

    /// Reads some of the entries before `end`, unless there are events already.
    pub(crate) fn read_up_to(&mut self, end: u64) {
        if self.events.is_empty() && !self.has_ended && self.read.index < end {
            self.read_more(end);
        }
    }

    /// Reads some of the entries before `end`.
    fn read_more(&mut self, end: u64) {
        self.position = self.read;
        let is_there = |watcher: &Self| watcher.read.index >= watcher.watch.oldest();
        if is_there(self) {
            let entries =
                self.watch.member.node.log().read_up_to(self.read.index..end, READ_AT_ONCE);
            match entries.and_then(|all| all.iter().try_for_each(|entry| self.add(entry))) {
                Ok(()) => return,
                // A snapshot from the leader has replaced the store; the log is about to be reset too.
                Err(Error::IndexNotFound { .. }) => {}
                Err(error) if is_there(self) => {
                    return self.end(EventKind::Canceled { reason: error.to_string() });
                }
                Err(_) => {}
            }
        }
        let oldest = Position { index: self.watch.oldest(), number: 0, ..self.read };
        self.end(EventKind::Compacted { oldest });
    }

    /// Adds the events of an entry.
    fn add(&mut self, entry: &Entry) -> Result<()> {
        if self.events.back().is_some_and(Event::is_last) {
            return Ok(());
        }
        let (watch, index) = (&self.watch, entry.id.index);
        let next = Position { index: index + 1, number: 0, ..self.read };
        let Payload::Command(command) = Payload::decode(&entry.payload)? else {
            self.read = next;
            return Ok(());
        };
        let Writes { head, writes } =
            Writes::decode(&command).map_err(|reason| Error::machine(reason.to_string()))?;
        let before = watch.has_previous.then(|| {
            let kept = &watch.machine().progress.0.lock().previous;
            let at = kept.binary_search_by_key(&index, |(index, _)| *index).ok();
            at.map(|at| Arc::clone(&kept[at].1))
        });
        let (mut events, mut is_watched, mut number) = (Vec::new(), false, 0);
        let (mut table, mut is_rename, mut is_gone) = (None, false, false);
        for write in writes {
            let key = match write {
                Write::Digest => continue,
                Write::Table(name) | Write::Ordered(name) => {
                    is_watched = watch.table.as_ref().is_none_or(|own| own == name);
                    is_rename = name == GUARDS_TABLE;
                    table = watch.table.is_none().then(|| Arc::from(name));
                    continue;
                }
                Write::Put { key, .. } | Write::Delete { key } | Write::Expire { key } => Some(key),
                Write::Clear => None,
            };
            number += 1;
            if let (true, Write::Put { key, value, .. }) = (is_rename, write) {
                let is_named = |own: &String| [key, value].contains(&own.as_bytes());
                is_gone = watch.table.as_ref().is_some_and(is_named);
                continue;
            }
            if !is_watched || number <= self.read.number || key.is_some_and(|key| !watch.has(key)) {
                continue;
            }
            let previous = match &before {
                None => Previous::NotAsked,
                Some(None) => Previous::Unavailable,
                Some(Some(all)) => all[number as usize - 1].clone(),
            };
            let kind = match write {
                Write::Put { key, value, expires_ms: deadline_ms } => {
                    EventKind::Put { key: key.into(), value: value.into(), deadline_ms, previous }
                }
                Write::Delete { key } => EventKind::Delete { key: key.into(), previous },
                Write::Expire { key } => EventKind::Expire { key: key.into(), previous },
                _ => EventKind::Clear,
            };
            let position = Position { index, number, ..self.read };
            events.push(Event {
                position,
                time_ms: head.time_ms,
                more: true,
                kind,
                table: table.clone(),
            });
        }
        if let Some(last) = events.last_mut()
            && !watch.machine().is_void(index)?
        {
            last.more = false;
            self.events.extend(events);
        }
        if is_gone && !self.watch.machine().is_void(index)? {
            // The position stays before this entry, so that a watch from there does not miss the drop.
            self.end(EventKind::Canceled { reason: "the table was dropped or renamed".to_owned() });
        } else {
            self.read = next;
        }
        Ok(())
    }
}

impl Iterator for Watcher {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        self.recv()
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut state = self.watch.machine().progress.0.lock();
        state.waiting.remove(&self.id);
        state.previous_wanted -= usize::from(self.watch.has_previous);
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut watch = f.debug_struct("Watch");
        watch.field("table", &self.table).field("from", &self.from).finish_non_exhaustive()
    }
}
