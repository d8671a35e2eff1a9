//! A client with a watch. It derives the expected events from the recorded history.

use crate::common::{Done, Entry, Random, Store};
use slotcask_watch::{
    Ask, CancelReason, Event, EventKind, Hub, Position, Previous, Scope, WatchError, Watcher,
};

/// A violated promise.
pub type Checked<T = ()> = Result<T, String>;

macro_rules! ensure {
    ($is:expr, $($text:tt)*) => {
        if !$is {
            return Err(format!($($text)*));
        }
    };
}

pub struct Client {
    pub ask: Ask,
    pub watcher: Option<Watcher>,
    /// Next sequence to be reported, by shard.
    next: Vec<u64>,
    /// First sequence after the start of the first watch, by shard.
    first: Vec<u64>,
    /// Number of restarts before the first watch.
    restarts: usize,
    /// The first position that passed a change. It is reported last, because a lost event causes it too.
    passed: Checked,
    position: Position,
    pub told: u64,
    pub compacted: u64,
    pub diverged: u64,
    pub known_before: u64,
    /// The table was dropped.
    pub over: bool,
}

impl Client {
    pub fn begin(hub: &mut Hub<Store>, store: &Store, mut ask: Ask) -> Checked<Self> {
        if let Scope::Key(key) = &ask.scope {
            ask.only = Some(store.shard_of(key));
        }
        let watcher = hub.watch(ask.clone()).map_err(|error| error.to_string())?;
        let next: Vec<u64> =
            store.0.lock().logs.iter().map(|log| log.entries.len() as u64 + 1).collect();
        let position = watcher.position();
        Ok(Self {
            ask,
            watcher: Some(watcher),
            first: next.clone(),
            passed: Ok(()),
            restarts: store.0.lock().cuts.len(),
            next,
            position,
            told: 0,
            compacted: 0,
            diverged: 0,
            known_before: 0,
            over: false,
        })
    }

    fn shards(&self) -> Vec<u8> {
        match self.ask.only {
            Some(only) => vec![only],
            None => (0..self.next.len() as u8).collect(),
        }
    }

    /// Drops the watcher. Some clients first save its position, which may have passed further records.
    pub fn leave(&mut self) {
        if let Some(watcher) = self.watcher.take().filter(|_| self.told.is_multiple_of(2)) {
            self.position = watcher.position();
        }
    }

    /// Starts a new watch from the last position, after converting it to text and back.
    pub fn resume(&mut self, hub: &mut Hub<Store>, store: &Store) -> Checked {
        self.watcher = None;
        for cuts in &store.0.lock().cuts[self.restarts..] {
            self.first.iter_mut().zip(cuts).for_each(|(first, cut)| *first = (*first).min(cut + 1));
        }
        let mut from: Position = self.position.to_string().parse().map_err(|_| "a bad token")?;
        ensure!(from == self.position, "a token is another position");
        for _ in 0..3 {
            let parted = self.shards().iter().any(|shard| {
                let world = store.0.lock();
                let place = from.place(*shard);
                let cuts = world.cuts.iter().skip(place.epoch.number as usize);
                cuts.clone().any(|cuts| cuts[usize::from(*shard)] < place.sequence)
            });
            match hub.watch(Ask { from: Some(from.clone()), ..self.ask.clone() }) {
                Ok(watcher) => {
                    ensure!(!parted, "a position of another history was resumed");
                    for shard in self.shards() {
                        self.next[usize::from(shard)] = from.place(shard).sequence + 1;
                    }
                    self.position = watcher.position();
                    ensure!(self.position == from, "a watch begins elsewhere");
                    self.watcher = Some(watcher);
                    return Ok(());
                }
                Err(WatchError::Diverged { common }) => {
                    ensure!(parted, "a position of this history was refused");
                    self.diverged += 1;
                    from = common;
                }
                Err(WatchError::Compacted { oldest }) => {
                    ensure!(!parted && self.is_gone(store, &from), "nothing has gone");
                    self.compacted += 1;
                    from = oldest;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        Err("a position that was offered cannot be watched from".to_owned())
    }

    fn is_gone(&self, store: &Store, from: &Position) -> bool {
        let world = store.0.lock();
        let oldest = |shard: u8| world.logs[usize::from(shard)].oldest;
        self.shards().iter().any(|shard| from.place(*shard).sequence + 1 < oldest(*shard))
    }

    /// Takes up to `count` events, and compares each with the recorded history.
    pub fn take(&mut self, store: &Store, random: &mut Random, mut count: u64) -> Checked {
        while let Some(watcher) = &mut self.watcher {
            if count == 0 {
                break;
            }
            // The queue may exceed its limit by one batch of up to 7 records, a progress event and the last event.
            let (waiting, bound) = (watcher.waiting(), self.ask.events_max.max(7) + 2);
            ensure!(waiting <= bound, "{waiting} events wait where {bound} may");
            let Some(event) = watcher.try_next() else { break };
            count -= 1;
            // Always take a batch completely.
            count += u64::from(event.more);
            let must_follow = event.more;
            self.check(store, &event)?;
            if must_follow && random.below(2) == 0 {
                let next = self.watcher.as_mut().and_then(|watcher| watcher.try_next());
                let Some(next) = next else { return Err("a batch came in parts".to_owned()) };
                self.check(store, &next)?;
                count += u64::from(next.more);
            }
        }
        if let (Some(watcher), Ok(())) = (&self.watcher, &self.passed) {
            self.passed = self
                .check_passed(store, &self.position)
                .and(self.check_passed(store, &watcher.position()));
        }
        Ok(())
    }

    fn check_passed(&self, store: &Store, position: &Position) -> Checked {
        for shard in self.shards() {
            // A place says nothing about the records that later epochs wrote after a cut.
            let (passed, world) = (position.passed(shard), store.0.lock());
            let cuts = world.cuts.iter().skip(passed.epoch.number as usize);
            let last = cuts.map(|cuts| cuts[usize::from(shard)]).fold(passed.sequence, u64::min);
            drop(world);
            let missing = self.expected(store, shard, last);
            // A resumed watch may report writes from before the first start, but need not.
            let missing = missing.filter(|(at, _)| *at >= self.first[usize::from(shard)]);
            ensure!(missing.is_none(), "a position passes {missing:?}");
        }
        Ok(())
    }

    fn check(&mut self, store: &Store, event: &Event) -> Checked {
        let before = std::mem::replace(&mut self.position, event.position.clone());
        match &event.kind {
            EventKind::Created => return Ok(()),
            EventKind::Progress => {
                for shard in self.shards() {
                    let reached = event.position.place(shard).sequence;
                    let missing = self.required(store, shard, reached);
                    ensure!(missing.is_none(), "progress to {reached} passes {missing:?}");
                    let next = &mut self.next[usize::from(shard)];
                    *next = (*next).max(reached + 1);
                }
                return Ok(());
            }
            EventKind::Compacted { oldest } => {
                ensure!(self.is_gone(store, &self.told_to()), "compacted, and nothing has gone");
                self.compacted += 1;
                self.position = oldest.clone();
                self.watcher = None;
                return Ok(());
            }
            EventKind::Canceled { reason } => return self.ended(store, reason),
            _ => {}
        }
        let moved: Vec<u8> = (0..self.next.len() as u8)
            .filter(|shard| event.position.place(*shard) != before.place(*shard))
            .collect();
        ensure!(moved.len() == 1, "an event of shards {moved:?}");
        let (shard, at) = (moved[0], usize::from(moved[0]));
        let sequence = event.position.place(shard).sequence;
        let next = self.expected(store, shard, sequence).filter(|(next, _)| *next == sequence);
        let Some((expected, entry)) = next.or_else(|| self.required(store, shard, u64::MAX)) else {
            return Err(format!("{event:?} was not to be told"));
        };
        ensure!(expected == sequence, "shard {shard}: {sequence} was told instead of {expected}");
        self.next[at] = sequence + 1;
        self.told += 1;
        ensure!(is_of(&entry, &event.kind), "{event:?} is not {entry:?}");
        let more = self.expected(store, shard, entry.batch.1).is_some();
        ensure!(event.more == more, "{event:?}: more of the batch follow: {more}");
        self.check_previous(&entry, &event.kind)
    }

    /// Returns the position up to which this client has received events.
    fn told_to(&self) -> Position {
        let mut position = self.position.clone();
        for shard in self.shards() {
            let place = position.place(shard);
            let sequence = self.next[usize::from(shard)] - 1;
            position = position.with(shard, slotcask_watch::Place { sequence, ..place });
        }
        position
    }

    fn ended(&mut self, store: &Store, reason: &CancelReason) -> Checked {
        self.watcher = None;
        if *reason == CancelReason::TableDropped {
            self.over = true;
            self.complete(store)?;
        }
        Ok(())
    }

    fn check_previous(&mut self, entry: &Entry, kind: &EventKind) -> Checked {
        let (EventKind::Put { previous, .. }
        | EventKind::Delete { previous, .. }
        | EventKind::Expire { previous, .. }) = kind
        else {
            return Ok(());
        };
        let is_true = match previous {
            Previous::NotAsked => !self.ask.previous,
            Previous::Unavailable => self.ask.previous,
            Previous::Absent => self.ask.previous && entry.before.is_none(),
            Previous::Value(value) => entry.before.as_deref() == Some(value),
        };
        ensure!(is_true, "{previous:?} is not what {entry:?} replaced");
        self.known_before += u64::from(matches!(previous, Previous::Absent | Previous::Value(_)));
        Ok(())
    }

    /// The next record of a shard up to `last` that this client asked for.
    fn expected(&self, store: &Store, shard: u8, last: u64) -> Option<(u64, Entry)> {
        self.wanted(store, shard, self.next[usize::from(shard)], last)
    }

    /// As `expected`, without the writes from before the first start once the log has dropped the first of them.
    fn required(&self, store: &Store, shard: u8, last: u64) -> Option<(u64, Entry)> {
        let (next, first) = (self.next[usize::from(shard)], self.first[usize::from(shard)]);
        let is_gone = next < store.0.lock().logs[usize::from(shard)].oldest;
        self.wanted(store, shard, if is_gone { next.max(first) } else { next }, last)
    }

    fn wanted(&self, store: &Store, shard: u8, next: u64, last: u64) -> Option<(u64, Entry)> {
        let world = store.0.lock();
        let log = &world.logs[usize::from(shard)];
        let last = last.min(log.entries.len() as u64);
        (next..=last).find_map(|sequence| {
            let entry = &log.entries[sequence as usize - 1];
            self.wants(entry).then(|| (sequence, entry.clone()))
        })
    }

    fn wants(&self, entry: &Entry) -> bool {
        let is = |key: &Vec<u8>| self.ask.scope.contains(key);
        let is_range = matches!(self.ask.scope, Scope::Range(_));
        let keys_there = match &entry.done {
            Done::Put(key, _) | Done::Delete(key) | Done::Expire(key) => is(key),
            Done::ExpireUnnamed(keys) => is_range || keys.iter().any(is),
            Done::DeleteRange(start, end) => self.ask.scope.overlaps(start, Some(end)),
            Done::Clear => true,
            Done::Drop => false,
        };
        let is_put = matches!(entry.done, Done::Put(..));
        let is_asked = if is_put { self.ask.puts } else { self.ask.deletes };
        entry.table == self.ask.table && keys_there && is_asked
    }

    /// Checks that all durable changes were reported.
    pub fn complete(&self, store: &Store) -> Checked {
        for shard in self.shards() {
            let durable = store.0.lock().logs[usize::from(shard)].durable;
            let missing = self.required(store, shard, durable);
            ensure!(missing.is_none(), "shard {shard}: {missing:?} was never told");
        }
        self.passed.clone()
    }
}

fn is_of(entry: &Entry, kind: &EventKind) -> bool {
    match (&entry.done, kind) {
        (Done::Put(own, stored), EventKind::Put { key, value, deadline_ms: None, .. }) => {
            **own == **key && **stored == **value
        }
        (Done::Delete(own), EventKind::Delete { key, .. })
        | (Done::Expire(own), EventKind::Expire { key, .. }) => **own == **key,
        (Done::ExpireUnnamed(keys), EventKind::Expire { key, .. }) => {
            keys.iter().any(|own| **own == **key)
        }
        (Done::ExpireUnnamed(keys), EventKind::ExpireUnnamed { count }) => keys.len() == *count,
        (Done::DeleteRange(start, end), EventKind::DeleteRange { range }) => {
            *range.start == **start && range.end.as_deref() == Some(end)
        }
        (Done::Clear, EventKind::Clear) => true,
        _ => false,
    }
}
