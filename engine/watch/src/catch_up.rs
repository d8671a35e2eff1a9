//! Catch-up for watchers that are behind. The hub reads the log separately for each of them, until the watcher reaches
//! the shared read that serves all live watchers.

use crate::change::{Change, What, next_unit};
use crate::event::{CancelReason, EventKind};
use crate::hub::{Hub, read_run};
use crate::position::{Place, Position};
use crate::source::{ReadError, Run, Source, Standing};
use crate::watching::{Behind, Unit};
use slotcask_format::{Reason, mutants};

/// State of a watcher on a shard after one read.
enum Caught<R> {
    /// The watcher is still behind, and continues from here.
    Behind(Behind<R>),
    /// The watcher's queue is full.
    Refused(Behind<R>),
    /// The watcher has reached the shared read.
    Up,
}

/// The last place up to `passed` in the history of this log, if a watch can go on from there.
pub(crate) fn kept_up_to(source: &impl Source, shard: u8, mut passed: Place) -> Option<Place> {
    if let Standing::Parted(common) = source.standing(shard, passed) {
        passed.sequence = common;
    }
    matches!(source.standing(shard, passed), Standing::Kept).then_some(passed)
}

impl<S: Source> Hub<S> {
    /// Reads one run of records for a watcher on each shard where it is behind. Returns false if there was nothing to
    /// read.
    pub(crate) fn catch_up(&mut self, id: u32) -> bool {
        let mut done = false;
        let shards = self.watching(id).map(|at| at.behind.iter().map(|behind| behind.shard));
        for shard in shards.into_iter().flatten().collect::<Vec<u8>>() {
            done |= self.catch_up_on(id, shard);
        }
        if let Some(watching) = self.watching(id).filter(|_| done) {
            watching.publish_behind();
        }
        if self.watching(id).is_none_or(|watching| watching.behind.is_empty()) {
            self.ready.remove(&id);
        }
        done
    }

    fn catch_up_on(&mut self, id: u32, shard: u8) -> bool {
        let live = self.live[usize::from(shard)].next;
        let Some(watching) = &mut self.watchers[id as usize] else { return false };
        let Some(at) = watching.behind.iter().position(|behind| behind.shard == shard) else {
            return false;
        };
        if watching.behind[at].next > live {
            return false;
        }
        let mut behind = watching.behind.swap_remove(at);
        if std::mem::take(&mut behind.ahead)
            && matches!(self.source.standing(shard, behind.place), Standing::Parted(_))
        {
            self.end(id, EventKind::Canceled { reason: CancelReason::Diverged });
            return true;
        }
        if behind.next == live {
            return true;
        }
        let mut bytes = std::mem::take(&mut self.bytes);
        let read = read_run(&self.source, shard, behind.next, &mut behind.reader, &mut bytes);
        let caught = match read {
            // The reader found no durable records, although the shared read is further ahead. Retry later; nothing is
            // lost.
            Ok(None) => {
                self.bytes = bytes;
                watching.behind.push(behind);
                return false;
            }
            Ok(Some(run)) => {
                self.tell_one(id, behind, &bytes, run).map_err(|error| error.to_string())
            }
            Err(ReadError::Gone) => {
                self.bytes = bytes;
                let passed = kept_up_to(&self.source, shard, behind.passed);
                let Some(to) = passed.filter(|to| to.sequence >= behind.next) else {
                    self.compact(id, behind);
                    return true;
                };
                // The lost records did not concern this watcher. Read on before the log drops more.
                let ahead = to.sequence >= live;
                watching.behind.push(Behind { ahead, ..Behind::after(shard, to) });
                self.catch_up_on(id, shard);
                return true;
            }
            Err(ReadError::Failed(reason)) => Err(reason),
        };
        self.bytes = bytes;
        let (behind, refused) = match caught {
            Ok(Caught::Up) => return true,
            Ok(Caught::Behind(behind)) => (behind, false),
            Ok(Caught::Refused(behind)) => (behind, true),
            Err(reason) => {
                let reason = CancelReason::Failed(reason.into());
                self.end(id, EventKind::Canceled { reason });
                return true;
            }
        };
        if refused {
            self.ready.remove(&id);
        }
        if let Some(watching) = &mut self.watchers[id as usize] {
            watching.behind.push(behind);
        }
        true
    }

    /// Delivers a run to a watcher, up to the position of the shared read.
    fn tell_one(
        &mut self,
        id: u32,
        mut behind: Behind<S::Reader>,
        bytes: &[u8],
        run: Run,
    ) -> Result<Caught<S::Reader>, Reason> {
        let (shard, live) = (behind.shard, self.live[usize::from(behind.shard)].next);
        let (mut rest, mut changes) = (bytes, Vec::new());
        let epoch = self.source.epoch(Some(run.epoch));
        while behind.next < live && next_unit(&mut rest, &mut changes)? {
            let unit = Unit { shard, epoch, time_ms: run.time_ms, changes: &changes };
            if unit.last() < behind.next {
                continue;
            }
            if unit.first() <= behind.passed.sequence {
                // The first watch skipped the writes before its start. After reporting one of them, skip no other.
                let mut ids = Vec::new();
                changes
                    .iter()
                    .filter(|it| it.record.sequence >= behind.next)
                    .for_each(|it| self.find(it, &mut ids));
                if ids.contains(&id) {
                    behind.passed = behind.place;
                }
            }
            let Some(watching) = &mut self.watchers[id as usize] else { return Ok(Caught::Up) };
            let from = if mutants::active("watch_repeats_batch") { 0 } else { behind.next };
            let previous = |change: &Change<'_>| self.source.previous(shard, &change.record);
            if !watching.tell(unit, from, &mut self.items, previous)? {
                // The reader has already passed the refused batch, so drop the reader. The next attempt creates a new
                // one.
                behind.reader = None;
                return Ok(Caught::Refused(behind));
            }
            behind.next = unit.last() + 1;
            behind.place = Place { epoch, sequence: unit.last() };
            if let What::Drop(renamed) = &changes[0].what {
                self.pass_drop(id, unit, renamed);
            }
        }
        Ok(if behind.next >= live { Caught::Up } else { Caught::Behind(behind) })
    }

    /// Ends a watch whose next records were removed from the log. The watch's last event carries the oldest readable
    /// position.
    fn compact(&mut self, id: u32, lost: Behind<S::Reader>) {
        let Some(watching) = &self.watchers[id as usize] else { return };
        let place = |shard: u8| {
            if shard == lost.shard {
                return self.oldest(shard);
            }
            let own = watching.behind.iter().find(|behind| behind.shard == shard);
            own.map_or(self.live[usize::from(shard)].place, |behind| Place {
                sequence: behind.next - 1,
                ..behind.place
            })
        };
        let places: Vec<Place> = (0..self.live.len()).map(|shard| place(shard as u8)).collect();
        let oldest = Position::new(self.source.ident().store, places);
        self.end(id, EventKind::Compacted { oldest });
    }

    /// Place before the first readable record of a shard.
    pub(crate) fn oldest(&self, shard: u8) -> Place {
        let sequence = self.source.oldest(shard).saturating_sub(1);
        Place { epoch: self.source.epoch(None), sequence }
    }
}
