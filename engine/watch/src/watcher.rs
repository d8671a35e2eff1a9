//! The user's handles of a watch.

use crate::event::{CancelReason, Event, EventKind};
use crate::position::{Place, Position};
use crate::queue::{Letter, Queue, Reached, Taken};
use crate::scope::Routing;
use futures_core::Stream;
use slotcask_io::Process;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Number of queued events that [`Receiver::position`] looks at.
const LOOK_AHEAD: usize = 16;

/// A watch, which ends when it is dropped. It does not keep the store open.
///
/// The methods of [`Receiver`] take events; `for event in watcher` blocks until each event arrives. Pending events use
/// bounded memory: when the queue is full, further events are read from the log later.
#[derive(Debug)]
pub struct Watcher {
    receiver: Receiver,
}

/// Receives the events of a watch. It is also a [`Stream`] for any executor.
#[derive(Debug)]
pub struct Receiver {
    queue: Arc<Queue>,
    position: Position,
    routing: Option<Routing>,
    /// The shard of the watched keys, if they all lie on one shard.
    only: Option<u8>,
    /// Hash of the changes that the watch asked for.
    subject: u32,
    /// The lap of the hub in which `position` last passed the records of other shards.
    lap: usize,
    process: Process,
    ended: bool,
}

/// Blocking iterator over events; see [`Receiver::into_iter`].
#[derive(Debug)]
pub struct Events(Receiver);

impl Watcher {
    pub(crate) fn new(
        queue: Arc<Queue>,
        position: Position,
        routing: Option<Routing>,
        only: Option<u8>,
        subject: u32,
    ) -> Self {
        let (process, lap) = (Process::this(), queue.mailbox.front.lap());
        let receiver =
            Receiver { queue, position, routing, only, subject, lap, process, ended: false };
        Self { receiver }
    }

    /// Requests an event of the kind [`EventKind::Progress`], sent once all changes that are durable now have been
    /// reported.
    pub fn ask_progress(&self) {
        if self.receiver.process.is_this() {
            self.receiver.queue.mailbox.post(Letter::Progress(self.receiver.queue.id));
        }
    }

    /// Converts the watcher into its receiver. The watch lives as long as the receiver.
    #[must_use]
    pub fn into_receiver(self) -> Receiver {
        self.receiver
    }
}

impl Deref for Watcher {
    type Target = Receiver;

    fn deref(&self) -> &Receiver {
        &self.receiver
    }
}

impl DerefMut for Watcher {
    fn deref_mut(&mut self) -> &mut Receiver {
        &mut self.receiver
    }
}

impl Receiver {
    /// Waits for the next event; `None` after the last one. In a store without background threads, another thread must
    /// call `Store::poll`.
    pub fn recv(&mut self) -> Option<Event> {
        self.take(|queue| queue.wait(None))
    }

    /// Waits up to `timeout` for the next event. [`Receiver::has_ended`] distinguishes a timeout from the end of the
    /// watch.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Option<Event> {
        self.take(|queue| queue.wait(Some(timeout)))
    }

    /// Takes the next event without waiting.
    pub fn try_next(&mut self) -> Option<Event> {
        self.take(|queue| queue.take(None))
    }

    /// Polls for the next event, for hand-written futures; `None` after the last one.
    pub fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let event = self.take(|queue| queue.take(Some(context.waker())));
        if event.is_none() && !self.ended { Poll::Pending } else { Poll::Ready(event) }
    }

    /// True after the last event was taken.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.ended
    }

    /// Number of queued events.
    #[must_use]
    pub fn waiting(&self) -> usize {
        if self.process.is_this() { self.queue.len() } else { 0 }
    }

    /// Position after the last event taken. It follows the log while only other keys change, so a watch of the same keys
    /// can go on from it even after the log has dropped that event.
    #[must_use]
    pub fn position(&self) -> Position {
        if self.process.is_this() { self.passing(LOOK_AHEAD) } else { self.position.clone() }
    }

    fn passing(&self, look_ahead: usize) -> Position {
        let mut places = self.queue.passed(look_ahead);
        for (shard, place) in places.iter_mut().enumerate() {
            if self.only.is_some_and(|only| usize::from(only) != shard) {
                *place = Place::default();
            }
        }
        self.position.passing(self.subject, &places)
    }

    /// Returns whether an event is to carry the passed places. That is needed once per lap: at the end, and in a watch of
    /// several shards, where each change moves the place of only one.
    fn is_new_lap(&mut self) -> bool {
        if !self.ended && (self.only.is_some() || self.position.shard_count() == 1) {
            return false;
        }
        let lap = self.queue.mailbox.front.lap();
        std::mem::replace(&mut self.lap, lap) != lap
    }

    fn take(&mut self, from: impl FnOnce(&Queue) -> Taken) -> Option<Event> {
        if self.ended {
            return None;
        }
        if !self.process.is_this() {
            // Do not touch the queue: a thread of the parent may have held its lock during the fork.
            self.ended = true;
            return Some(
                self.event(Reached::Same, EventKind::Canceled { reason: CancelReason::Forked }),
            );
        }
        match from(&self.queue) {
            Taken::Nothing => None,
            Taken::Ended => {
                self.ended = true;
                None
            }
            Taken::Item(item) => {
                // The last watcher takes over the event. The others clone it, which shares keys and values.
                let (more, told) = (item.more, Arc::unwrap_or_clone(item.told));
                let origin = match told.at {
                    Reached::Record(shard, _) => Some((told.table, shard)),
                    Reached::All(_) | Reached::Same => None,
                };
                let mut event = self.event(told.at, told.kind);
                self.ended = event.is_last();
                if (self.ended || origin.is_some()) && self.is_new_lap() {
                    self.position = self.passing(usize::MAX);
                    event.position = self.position.clone();
                }
                Some(Event { time_ms: told.time_ms, more, origin, ..event })
            }
        }
    }

    fn event(&mut self, at: Reached, kind: EventKind) -> Event {
        let mut routing = None;
        match at {
            Reached::Record(shard, place) => {
                self.position = self.position.with(shard, place);
                routing = self.routing.map(|routing| (routing, shard));
            }
            Reached::All(position) => self.position = position,
            Reached::Same => {}
        }
        Event {
            position: self.position.clone(),
            time_ms: 0,
            more: false,
            kind,
            routing,
            origin: None,
        }
    }
}

impl Stream for Receiver {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.poll_recv(context)
    }
}

impl Stream for Watcher {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.receiver.poll_recv(context)
    }
}

impl IntoIterator for Receiver {
    type Item = Event;
    type IntoIter = Events;

    /// Returns a blocking iterator over the events, which ends after the last event.
    fn into_iter(self) -> Events {
        Events(self)
    }
}

impl IntoIterator for Watcher {
    type Item = Event;
    type IntoIter = Events;

    fn into_iter(self) -> Events {
        Events(self.receiver)
    }
}

impl Iterator for Events {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        self.0.recv()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if self.process.is_this() {
            self.queue.mailbox.post(Letter::Dropped(self.queue.id));
        }
    }
}
