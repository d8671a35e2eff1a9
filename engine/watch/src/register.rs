//! Start of a watch.

use crate::catch_up::kept_up_to;
use crate::change::Filter;
use crate::drops::Drops;
use crate::error::WatchError;
use crate::event::EventKind;
use crate::hub::Hub;
use crate::position::{Place, Position};
use crate::queue::{Bounds, Item, Queue, Reached};
use crate::remembered::Remembered;
use crate::scope::Scope;
use crate::source::{Source, Standing};
use crate::watcher::Watcher;
use crate::watching::{Behind, Watching};
use slotcask_cask::KeyHash;
use slotcask_format::checksum::Seed;
use slotcask_format::{StoreId, mutants};
use std::sync::Arc;
use std::time::Duration;

/// Default limit of queued events per watcher.
pub const EVENTS_MAX_DEFAULT: usize = 1024;
/// Default limit of a watcher's queued events in bytes.
pub const BYTES_MAX_DEFAULT: usize = 1 << 20;

/// In place of a table's id: all tables, including those that are created later. Such a watch reports no previous values,
/// and does not end when a table is dropped.
pub const ALL_TABLES: u32 = u32::MAX;

/// Request for a watch.
#[derive(Debug, Clone)]
pub struct Ask {
    /// Id of the table, or [`ALL_TABLES`].
    pub table: u32,
    /// Watched keys.
    pub scope: Scope,
    /// The shard of the watched keys, if they all lie on one shard.
    pub only: Option<u8>,
    /// Starts after this position instead of now.
    pub from: Option<Position>,
    /// Starts with the oldest change in the log and its kept history.
    pub from_oldest: bool,
    /// Events include the previous value.
    pub previous: bool,
    /// Reports puts.
    pub puts: bool,
    /// Reports deletes of all kinds and expiries.
    pub deletes: bool,
    /// Interval of progress events while no other event waits.
    pub progress: Option<Duration>,
    /// Limit of queued events. Further events are read from the log once there is room.
    pub events_max: usize,
    /// Limit of queued events in bytes.
    pub bytes_max: usize,
}

impl Ask {
    /// Requests a watch of `scope` from now on.
    #[must_use]
    pub const fn new(table: u32, scope: Scope) -> Self {
        Self {
            table,
            scope,
            only: None,
            from: None,
            from_oldest: false,
            previous: false,
            puts: true,
            deletes: true,
            progress: None,
            events_max: EVENTS_MAX_DEFAULT,
            bytes_max: BYTES_MAX_DEFAULT,
        }
    }

    /// Hash of the fields that select the changes. Tokens contain it, so it must be the same in every release.
    fn subject(&self, store: StoreId) -> u32 {
        let (is_key, start, end) = match &self.scope {
            Scope::Key(key) => (true, key, None),
            Scope::Range(range) => (false, &range.start, range.end.as_deref()),
        };
        let flags = [self.puts, self.deletes, is_key, end.is_some()].map(u8::from);
        let (table, len) = (self.table.to_le_bytes(), (start.len() as u32).to_le_bytes());
        let parts: [&[u8]; 5] = [&flags, &table, &len, start, end.unwrap_or_default()];
        Seed::store(store).checksum_32(&parts.concat())
    }
}

impl<S: Source> Hub<S> {
    /// Starts a watch. Its first event is available at once.
    ///
    /// # Errors
    /// [`WatchError`].
    pub fn watch(&mut self, mut ask: Ask) -> Result<Watcher, WatchError> {
        self.read_mail();
        if self.len() >= self.watchers_max {
            return Err(WatchError::TooManyWatchers { max: self.watchers_max });
        }
        if ask.from_oldest {
            let places = (0..self.live.len()).map(|shard| self.oldest(shard as u8));
            let places: Vec<Place> = places.collect();
            ask.from = Some(Position::new(self.source.ident().store, places));
        }
        let subject = ask.subject(self.source.ident().store);
        ask.from = ask.from.map(|from| from.for_subject(subject));
        if let Some(from) = &ask.from {
            self.judge(from, ask.only)?;
        }
        if self.is_empty() {
            self.begin();
        }
        let id = self.free.pop().unwrap_or(self.watchers.len() as u32);
        let (position, behind) = self.starts(&ask);
        let drops = Drops::new(&ask, &self.source);
        let bounds = Bounds { events: ask.events_max.max(1), bytes: ask.bytes_max };
        let queue = Arc::new(Queue::new(id, self.mailbox.clone(), bounds));
        queue.offer(Item::notice(Reached::Same, EventKind::Created));
        let ident = self.source.ident();
        let hash = match &ask.scope {
            Scope::Key(key) => Some(KeyHash::of(ident.hash_seed, key)),
            Scope::Range(_) => None,
        };
        let table = self.tables.entry(ask.table).or_default();
        table.routes.insert(ident.hash_seed, &ask.scope, id);
        table.count += 1;
        table.previous += usize::from(ask.previous);
        self.source.watched(ask.table, table.count, table.previous);
        if !behind.is_empty() {
            self.ready.insert(id);
        }
        if let Some(interval) = ask.progress {
            self.due.insert((self.source.now() + interval, id));
        }
        let routing = ask.only.is_none().then_some(ident.routing);
        let watcher = Watcher::new(queue.clone(), position, routing, ask.only, subject);
        let watching = Watching {
            table: ask.table,
            filter: Filter {
                scope: ask.scope,
                hash,
                puts: ask.puts,
                deletes: ask.deletes,
                creation: false,
            },
            only: ask.only,
            previous: ask.previous,
            progress: ask.progress,
            queue,
            behind,
            drops,
            remembered: Remembered::default(),
        };
        watching.publish_behind();
        if self.source.keeps_for_watchers() {
            let mut after = Vec::new();
            crate::lacking::lower(&mut after, &watching);
            self.source.watchers_lack(ask.table, &after, false);
        }
        match self.watchers.get_mut(id as usize) {
            Some(place) => *place = Some(watching),
            None => self.watchers.push(Some(watching)),
        }
        if let Some(reason) = self.closed.clone() {
            self.end(id, EventKind::Canceled { reason });
        }
        self.mailbox.ring();
        Ok(watcher)
    }

    /// Returns the start position of a watch, and the shards on which that position differs from the shared read.
    fn starts(&self, ask: &Ask) -> (Position, Vec<Behind<S::Reader>>) {
        let (mut places, mut behind) = (Vec::new(), Vec::new());
        for shard in 0..self.live.len() as u8 {
            let live = &self.live[usize::from(shard)];
            let (next, place, ahead) = match &ask.from {
                Some(from) => {
                    let place = from.place(shard);
                    let next = place.sequence + 1;
                    (next, place, next > live.next)
                }
                None => {
                    // Skip writes that were accepted before this call but are not durable yet. A later watch from this
                    // position may report them.
                    let accepted = self.source.accepted(shard);
                    let sequence = accepted.min(live.place.sequence);
                    (accepted + 1, Place { sequence, ..live.place }, false)
                }
            };
            let next = if mutants::active("watch_begins_late") { next + 1 } else { next };
            places.push(place);
            if next != live.next && ask.only.is_none_or(|only| only == shard) {
                let passed = ask.from.as_ref().map_or(place, |from| from.passed(shard));
                behind.push(Behind { shard, next, place, ahead, passed, reader: None });
            }
        }
        let now = || Position::new(self.source.ident().store, places);
        (ask.from.clone().unwrap_or_else(now), behind)
    }

    /// Checks that a watch can continue from a position.
    fn judge(&self, from: &Position, only: Option<u8>) -> Result<(), WatchError> {
        let ident = self.source.ident();
        if from.store() != ident.store || from.shard_count() != self.live.len() {
            let (expected, found) = (ident.store, from.store());
            return Err(WatchError::ForeignPosition { expected, found });
        }
        let (mut oldest, mut common) = (from.clone(), from.clone());
        let (mut gone, mut parted) = (false, false);
        let shards = (0..self.live.len() as u8).filter(|at| only.is_none_or(|only| only == *at));
        for shard in shards {
            match self.source.standing(shard, from.place(shard)) {
                Standing::Kept => {}
                Standing::Gone if kept_up_to(&self.source, shard, from.passed(shard)).is_some() => {
                }
                Standing::Gone => {
                    oldest = oldest.with(shard, self.oldest(shard));
                    gone = true;
                }
                Standing::Parted(sequence) => {
                    let epoch = self.source.epoch(None);
                    common = common.with(shard, Place { epoch, sequence });
                    parted = true;
                }
            }
        }
        match (parted, gone) {
            (true, _) => Err(WatchError::Diverged { common }),
            (_, true) => Err(WatchError::Compacted { oldest }),
            _ => Ok(()),
        }
    }
}
