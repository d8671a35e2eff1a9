//! The hub's state of a watcher.

use crate::change::{Change, Filter};
use crate::event::Previous;
use crate::position::{EpochMark, Place};
use crate::queue::{Item, Queue, Reached, Told};
use crate::register::ALL_TABLES;
use crate::remembered::Remembered;
use crate::scope::Scope;
use slotcask_format::{Reason, mutants};
use std::sync::Arc;
use std::time::Duration;

/// State of a watcher. The fields that every event needs come first and share one cache line, because there may be many
/// thousands of watchers.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct Watching<R> {
    pub queue: Arc<Queue>,
    /// Shards on which the watcher is not served by the shared read.
    pub behind: Vec<Behind<R>>,
    pub table: u32,
    /// The shard of the watched keys, if they all lie on one shard.
    pub only: Option<u8>,
    pub previous: bool,
    pub filter: Filter,
    pub progress: Option<Duration>,
    pub drops: crate::drops::Drops,
    pub remembered: Remembered,
}

/// Position of a watcher that is not served by the shared read: the watcher is either catching up, or waiting for the
/// shared read to reach its start position.
#[derive(Debug)]
pub(crate) struct Behind<R> {
    pub shard: u8,
    /// Next sequence to report.
    pub next: u64,
    /// Last position seen.
    pub place: Place,
    /// The watcher's start position was beyond the end of the shard's log.
    pub ahead: bool,
    /// The place that the start position had passed.
    pub passed: Place,
    pub reader: Option<R>,
}

impl<R> Behind<R> {
    /// The position of a watcher that goes on after `place`.
    pub(crate) const fn after(shard: u8, place: Place) -> Self {
        Self { shard, next: place.sequence + 1, place, ahead: false, passed: place, reader: None }
    }
}

/// A batch, or a single record outside a batch, during delivery.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unit<'a> {
    pub shard: u8,
    pub epoch: EpochMark,
    pub time_ms: u64,
    pub changes: &'a [Change<'a>],
}

impl Unit<'_> {
    pub(crate) fn first(&self) -> u64 {
        self.changes[0].record.sequence
    }

    pub(crate) fn last(&self) -> u64 {
        self.changes[self.changes.len() - 1].record.sequence
    }
}

impl<R> Watching<R> {
    pub(crate) fn is_live(&self, shard: u8) -> bool {
        let is_its = self.only.is_none_or(|only| only == shard);
        is_its && self.behind.iter().all(|behind| behind.shard != shard)
    }

    /// Tells the receiver on which shards it is behind.
    pub(crate) fn publish_behind(&self) {
        self.queue.hold(self.behind.iter().map(|behind| (behind.shard, behind.place)).collect());
    }

    /// Delivers a single-key record that the index has matched to this watcher. Returns false if the queue is full.
    pub(crate) fn tell_found(
        &mut self,
        unit: Unit<'_>,
        items: &mut Vec<Item>,
        previous: impl Fn(&Change<'_>) -> Previous,
    ) -> Result<bool, Reason> {
        if self.previous {
            return self.tell(unit, 0, items, previous);
        }
        let place = Place { epoch: unit.epoch, sequence: unit.first() };
        let (at, time_ms) = (Reached::Record(unit.shard, place), unit.time_ms);
        let (change, table) = (&unit.changes[0], unit.changes[0].table);
        let told = change.shared_for(&self.filter, |kind| Told { at, time_ms, table, kind })?;
        items.clear();
        items.extend(told.map(|told| Item { told, more: false }));
        Ok(items.is_empty() || self.queue.push(items) || mutants::active("watch_drops_when_full"))
    }

    /// Delivers the changes of a unit from sequence `from` on. If they do not all fit into the queue, delivers nothing
    /// and returns false.
    pub(crate) fn tell(
        &mut self,
        unit: Unit<'_>,
        from: u64,
        items: &mut Vec<Item>,
        previous: impl Fn(&Change<'_>) -> Previous,
    ) -> Result<bool, Reason> {
        items.clear();
        let is_batch = unit.changes.len() > 1;
        let is_own = |change: &&Change<'_>| self.table == change.table || self.table == ALL_TABLES;
        for change in unit.changes.iter().filter(is_own) {
            let before = || match self.previous {
                false => Previous::NotAsked,
                true => match (previous(change), &self.filter.scope) {
                    // Expiry records may lack the key.
                    (Previous::Unavailable, Scope::Key(key)) => self.remembered.of(key),
                    (Previous::Unavailable, _) => self.remembered.of(change.record.key),
                    (known, _) => known,
                },
            };
            let sequence = change.record.sequence;
            if sequence >= from
                && let Some(kind) = change.kind_for(&self.filter, before)?
            {
                let at = Reached::Record(unit.shard, Place { epoch: unit.epoch, sequence });
                let told = Arc::new(Told { at, time_ms: unit.time_ms, table: change.table, kind });
                items.push(Item { told, more: true });
            }
            if self.previous && is_batch {
                // Later records of the batch may replace this value.
                self.remembered.pass(change, &self.filter.scope);
            }
        }
        if let Some(last) = items.last_mut() {
            last.more = false;
            if mutants::active("watch_splits_batch") && items.len() > 1 {
                let mut first = items.drain(..1).collect();
                if !self.queue.push(&mut first) {
                    return Ok(false);
                }
            }
            if !self.queue.push(items) {
                if is_batch {
                    // The unit will be delivered again from its start.
                    self.remembered = Remembered::default();
                }
                return Ok(mutants::active("watch_drops_when_full"));
            }
        }
        if self.previous && !is_batch {
            let own = unit.changes.iter().filter(|change| change.table == self.table);
            own.for_each(|change| self.remembered.pass(change, &self.filter.scope));
        }
        Ok(true)
    }
}
