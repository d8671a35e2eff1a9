//! Bounded queue of events from the hub to one watcher. It refuses events that do not fit and never drops a queued
//! change.

use crate::event::EventKind;
use crate::front::Front;
use crate::position::{Place, Position};
use parking_lot::{Condvar, Mutex, MutexGuard};
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

/// Messages between receivers and their hub.
pub(crate) struct Mailbox {
    pub front: Front,
    letters: Mutex<Vec<Letter>>,
    /// Wakers of tasks with a new event. They are called without locks held.
    wakers: Mutex<Vec<Waker>>,
    /// Requests a call of [`crate::Hub::advance`].
    ring: Box<dyn Fn() + Send + Sync>,
}

/// A message about a watcher, identified by its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Letter {
    /// The watcher's receiver was dropped.
    Dropped(u32),
    /// The watcher's queue refused events earlier, and has room again.
    Drained(u32),
    /// The watcher requests a progress event.
    Progress(u32),
}

impl Mailbox {
    pub(crate) fn new(front: Front, ring: Box<dyn Fn() + Send + Sync>) -> Self {
        Self { front, letters: Mutex::default(), wakers: Mutex::default(), ring }
    }

    pub(crate) fn post(&self, letter: Letter) {
        self.letters.lock().push(letter);
        self.ring();
    }

    pub(crate) fn ring(&self) {
        (self.ring)();
    }

    pub(crate) fn take(&self) -> Vec<Letter> {
        std::mem::take(&mut self.letters.lock())
    }

    pub(crate) fn take_wakers(&self) -> Vec<Waker> {
        std::mem::take(&mut self.wakers.lock())
    }
}

impl fmt::Debug for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

/// A queued event. All watchers of the event share its content, so each queue needs only two machine words per event.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub told: Arc<Told>,
    /// More events of the same batch follow.
    pub more: bool,
}

/// Content of an event.
#[derive(Debug, Clone)]
pub(crate) struct Told {
    /// Position of the watcher after this event.
    pub at: Reached,
    pub time_ms: u64,
    /// Id of the changed table; 0 for events that are not changes.
    pub table: u32,
    pub kind: EventKind,
}

impl Item {
    /// An event that is not a change.
    pub(crate) fn notice(at: Reached, kind: EventKind) -> Self {
        Self { told: Arc::new(Told { at, time_ms: 0, table: 0, kind }), more: false }
    }

    fn size(&self) -> usize {
        self.told.kind.size()
    }
}

/// Position of a watcher after an event.
#[derive(Debug, Clone)]
pub(crate) enum Reached {
    /// After a record of one shard.
    Record(u8, Place),
    /// After all records read so far, on every shard.
    All(Position),
    /// Unchanged.
    Same,
}

/// Limits on the number and total size of queued events. An empty queue accepts a batch of any size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub events: usize,
    pub bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Queue {
    pub id: u32,
    pub mailbox: Arc<Mailbox>,
    bounds: Bounds,
    state: Mutex<State>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    waker: Option<Waker>,
    /// Events were refused since the queue last had room.
    refused: bool,
    /// The last event is queued.
    ended: bool,
    /// The shards on which the watcher does not follow the [`Front`], each with the place that it has reached.
    held: Vec<(u8, Place)>,
}

/// Result of taking an event.
#[derive(Debug)]
pub(crate) enum Taken {
    Item(Item),
    Nothing,
    Ended,
}

impl Queue {
    pub(crate) fn new(id: u32, mailbox: Arc<Mailbox>, bounds: Bounds) -> Self {
        Self { id, mailbox, bounds, state: Mutex::default(), filled: Condvar::new() }
    }

    /// Appends all of `items`, or none if they do not fit. After a refusal the hub is notified once there is room.
    pub(crate) fn push(&self, items: &mut Vec<Item>) -> bool {
        let bytes: usize = items.iter().map(Item::size).sum();
        let mut state = self.state.lock();
        let fits = state.items.len() + items.len() <= self.bounds.events
            && state.bytes + bytes <= self.bounds.bytes;
        if !fits && !state.items.is_empty() && !mutants::active("watch_queue_without_end") {
            state.refused = true;
            return false;
        }
        state.bytes += bytes;
        state.items.extend(items.drain(..));
        self.wake(state);
        true
    }

    /// If the queue is empty, appends an event that is not a change. Otherwise does nothing.
    pub(crate) fn offer(&self, item: Item) {
        let mut state = self.state.lock();
        if state.items.is_empty() {
            state.items.push_back(item);
            self.wake(state);
        }
    }

    /// Appends a progress event. It replaces a progress event at the end of the queue, so progress events need no
    /// limit.
    pub(crate) fn sign(&self, item: Item) {
        let mut state = self.state.lock();
        if state.items.back().is_some_and(|last| matches!(last.told.kind, EventKind::Progress)) {
            state.items.pop_back();
        }
        state.items.push_back(item);
        self.wake(state);
    }

    /// Appends the last event, regardless of the limits.
    pub(crate) fn end(&self, kind: EventKind) {
        let mut state = self.state.lock();
        if !state.ended {
            state.ended = true;
            state.held = (0..=u8::MAX).zip(self.reached(&state)).collect();
            state.items.push_back(Item::notice(Reached::Same, kind));
            self.wake(state);
        }
    }

    /// Names the shards on which the watcher is behind. The hub calls this before it moves the [`Front`].
    pub(crate) fn hold(&self, held: Vec<(u8, Place)>) {
        self.state.lock().held = held;
    }

    /// For each shard, a place before which all events were queued.
    fn reached(&self, state: &State) -> Vec<Place> {
        let mut places = self.mailbox.front.places();
        state.held.iter().for_each(|(shard, place)| places[usize::from(*shard)] = *place);
        places
    }

    /// For each shard, a place before which all changes were taken. Looks at `limit` queued events at most.
    pub(crate) fn passed(&self, limit: usize) -> Vec<Place> {
        let state = self.state.lock();
        let mut places = self.reached(&state);
        if state.items.len() > limit {
            places.fill(Place::default());
        }
        for item in state.items.iter().take(limit).rev() {
            if let Reached::Record(shard, next) = item.told.at {
                places[usize::from(shard)] = Place { sequence: next.sequence - 1, ..next };
            }
        }
        places
    }

    fn wake(&self, mut state: MutexGuard<'_, State>) {
        let waker = state.waker.take();
        drop(state);
        self.filled.notify_one();
        self.mailbox.wakers.lock().extend(waker);
    }

    /// Takes the next event. If the queue is empty, registers `waker` to be woken by the next event.
    pub(crate) fn take(&self, waker: Option<&Waker>) -> Taken {
        let mut state = self.state.lock();
        let taken = self.pop(&mut state);
        if let (Taken::Nothing, Some(waker)) = (&taken, waker) {
            state.waker = Some(waker.clone());
        }
        self.tell(state);
        taken
    }

    /// Waits up to `timeout` for the next event.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> Taken {
        let mut state = self.state.lock();
        let is_empty = |state: &mut State| state.items.is_empty() && !state.ended;
        match timeout {
            None => self.filled.wait_while(&mut state, is_empty),
            Some(timeout) => {
                self.filled.wait_while_for(&mut state, is_empty, timeout);
            }
        }
        let taken = self.pop(&mut state);
        self.tell(state);
        taken
    }

    fn pop(&self, state: &mut State) -> Taken {
        let Some(item) = state.items.pop_front() else {
            return if state.ended { Taken::Ended } else { Taken::Nothing };
        };
        state.bytes -= item.size();
        if state.items.is_empty() {
            // Release the memory that a burst of events needed.
            state.items.shrink_to(16);
        }
        Taken::Item(item)
    }

    /// Notifies the hub once half of the queue is free again.
    fn tell(&self, mut state: MutexGuard<'_, State>) {
        let has_room =
            state.items.len() <= self.bounds.events / 2 && state.bytes <= self.bounds.bytes / 2;
        if state.refused && has_room {
            state.refused = false;
            drop(state);
            self.mailbox.post(Letter::Drained(self.id));
        }
    }

    /// Number of queued events.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().items.len()
    }
}
