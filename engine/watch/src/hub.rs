//! The hub delivers log records to watchers. Watchers that are up to date are called *live*, and are served by one
//! *shared read* of each shard's log. For each watcher that is behind, the hub reads the log separately.
//!
//! Invariants
//!  - a live watcher of a shard has received every event before [`Live::next`];
//!  - a watcher that is behind has received every event before its own [`Behind::next`], and receives none from the
//!    shared read;
//!  - a watcher whose full queue refuses a batch is behind from that batch on, so no event is lost or repeated.
//!
//! `Routes` finds the watchers of a record by key and by range, so the cost of a record depends on the number of
//! watchers that receive it.

use crate::change::{Change, What, next_unit};
use crate::event::{CancelReason, EventKind};
use crate::front::Front;
use crate::position::{Place, Position};
use crate::queue::{Item, Letter, Mailbox, Reached};
use crate::register::ALL_TABLES;
use crate::routes::Routes;
use crate::source::{ReadError, Run, Source};
use crate::watching::{Behind, Unit, Watching};
use slotcask_format::{Reason, mutants};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

/// Bytes of records per read; a larger batch is read whole.
const RUN_SIZE: usize = 256 << 10;
/// Number of records that are matched to their watchers before any is delivered, so that the memory of these watchers
/// can be prefetched together.
const GROUP: usize = 16;

/// Delivers changes to watchers. It has no thread: [`Hub::advance`] does the work.
#[derive(Debug)]
pub struct Hub<S: Source> {
    pub(crate) source: S,
    pub(crate) watchers_max: usize,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) watchers: Vec<Option<Watching<S::Reader>>>,
    pub(crate) free: Vec<u32>,
    pub(crate) tables: BTreeMap<u32, Watched>,
    pub(crate) live: Vec<Live<S::Reader>>,
    /// Watchers that are behind and have room in their queues.
    pub(crate) ready: BTreeSet<u32>,
    /// Watchers with periodic progress events, sorted by the time of their next progress event.
    pub(crate) due: BTreeSet<(Duration, u32)>,
    /// Watchers that requested a progress event.
    pub(crate) asked: BTreeSet<u32>,
    /// Reason for refusing new watches, once the hub is closed.
    pub(crate) closed: Option<CancelReason>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) items: Vec<Item>,
    /// The front's lap at the last [`Hub::report_lacking`].
    pub(crate) reported_lap: usize,
}

/// A watched table.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    pub routes: Routes,
    pub count: usize,
    pub previous: usize,
    /// For each shard, the lowest position of the watchers that have left since the last report.
    pub left: Vec<u64>,
}

/// Position of the shared read of a shard.
#[derive(Debug)]
pub(crate) struct Live<R> {
    /// The next sequence.
    pub next: u64,
    /// Position after the last record read.
    pub place: Place,
    pub(crate) reader: Option<R>,
}

impl<S: Source> Hub<S> {
    /// Creates a hub for at most `watchers_max` watchers. The hub calls `ring` from any thread when it has work; `ring`
    /// must cause a call of [`Hub::advance`].
    pub fn new(source: S, watchers_max: usize, ring: impl Fn() + Send + Sync + 'static) -> Self {
        let shards = source.ident().routing.shard_count;
        let live = || Live { next: 1, place: Place::default(), reader: None };
        Self {
            source,
            watchers_max,
            mailbox: Arc::new(Mailbox::new(Front::new(shards as usize), Box::new(ring))),
            watchers: Vec::new(),
            free: Vec::new(),
            tables: BTreeMap::new(),
            live: (0..shards).map(|_| live()).collect(),
            ready: BTreeSet::new(),
            due: BTreeSet::new(),
            asked: BTreeSet::new(),
            closed: None,
            bytes: Vec::new(),
            items: Vec::new(),
            reported_lap: 0,
        }
    }

    /// Number of watchers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.watchers.len() - self.free.len()
    }

    /// True if there are no watchers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads at most one run for each shard and for each watcher that is behind. Returns false if there was nothing to
    /// do.
    pub fn advance(&mut self) -> bool {
        self.read_mail();
        if self.is_empty() {
            // Drop the readers, so that the log need not keep flushes in memory for them.
            self.live.iter_mut().for_each(|live| live.reader = None);
            return false;
        }
        let mut done = false;
        for shard in 0..self.live.len() {
            done |= self.read_live(shard as u8);
        }
        for id in Vec::from_iter(self.ready.iter().copied()) {
            done |= self.catch_up(id);
        }
        self.tell_progress();
        self.report_lacking();
        done
    }

    /// Takes the wakers of tasks with new events. The caller must release the hub before it calls the wakers, because a
    /// woken task may call the hub.
    pub fn take_wakers(&mut self) -> Vec<Waker> {
        self.mailbox.take_wakers()
    }

    /// Current time of the source.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.source.now()
    }

    /// Time of the source at which [`Hub::advance`] must be called even without new records.
    #[must_use]
    pub fn next_due(&self) -> Option<Duration> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Ends all watches and refuses new ones.
    pub fn close(&mut self, reason: &CancelReason) {
        self.closed = Some(reason.clone());
        for id in 0..self.watchers.len() as u32 {
            self.end(id, EventKind::Canceled { reason: reason.clone() });
        }
    }

    pub(crate) fn read_mail(&mut self) {
        for letter in self.mailbox.take() {
            match letter {
                Letter::Dropped(id) => {
                    self.remove(id);
                    self.free.push(id);
                }
                Letter::Drained(id)
                    if self.watching(id).is_some_and(|at| !at.behind.is_empty()) =>
                {
                    self.ready.insert(id);
                }
                Letter::Progress(id) if self.watching(id).is_some() => {
                    self.asked.insert(id);
                }
                Letter::Drained(_) | Letter::Progress(_) => {}
            }
        }
    }

    pub(crate) fn watching(&self, id: u32) -> Option<&Watching<S::Reader>> {
        self.watchers.get(id as usize)?.as_ref()
    }

    /// Sends a watcher its last event.
    pub(crate) fn end(&mut self, id: u32, last: EventKind) {
        if let Some(watching) = self.watching(id) {
            watching.queue.end(last);
            self.remove(id);
        }
    }

    /// Removes a watcher. Its id is reused only after its receiver was dropped.
    fn remove(&mut self, id: u32) {
        let Some(watching) = self.watchers[id as usize].take() else { return };
        self.ready.remove(&id);
        self.asked.remove(&id);
        if watching.progress.is_some() {
            self.due.retain(|(_, of)| *of != id);
        }
        let seed = self.source.ident().hash_seed;
        let Some(table) = self.tables.get_mut(&watching.table) else { return };
        table.routes.remove(seed, &watching.filter.scope, id);
        table.count -= 1;
        table.previous -= usize::from(watching.previous);
        self.source.watched(watching.table, table.count, table.previous);
        if self.source.keeps_for_watchers() {
            crate::lacking::lower(&mut table.left, &watching);
            self.source.watchers_lack(watching.table, &table.left, table.count == 0);
        }
        if table.routes.is_empty() {
            self.tables.remove(&watching.table);
        }
    }

    /// Starts the shared read at the current end of each shard. Called when the first watcher registers.
    pub(crate) fn begin(&mut self) {
        for (shard, live) in self.live.iter_mut().enumerate() {
            let sequence = self.source.durable(shard as u8);
            let place = Place { epoch: self.source.epoch(None), sequence };
            // While this reader exists, the log keeps its newest flushes in memory.
            let reader = self.source.reader(shard as u8, sequence + 1).ok();
            *live = Live { next: sequence + 1, place, reader };
            self.mailbox.front.set(shard as u8, place, 0);
        }
    }

    fn read_live(&mut self, shard: u8) -> bool {
        let live = &mut self.live[usize::from(shard)];
        let mut bytes = std::mem::take(&mut self.bytes);
        let read = read_run(&self.source, shard, live.next, &mut live.reader, &mut bytes);
        let done = match read {
            Ok(None) => false,
            Ok(Some(run)) => {
                if let Err(reason) = self.tell_all(shard, &bytes, run) {
                    self.fail(shard, &reason.to_string());
                }
                let live = &mut self.live[usize::from(shard)];
                let epoch = self.source.epoch(Some(run.epoch));
                live.place = Place { epoch, sequence: run.last };
                live.next = run.last + 1;
                self.mailbox.front.set(shard, live.place, bytes.len());
                true
            }
            Err(ReadError::Gone) => self.fall_behind(shard),
            Err(ReadError::Failed(reason)) => {
                self.fail(shard, &reason);
                false
            }
        };
        self.bytes = bytes;
        done
    }

    /// Delivers a run to all live watchers of a shard.
    fn tell_all(&mut self, shard: u8, bytes: &[u8], run: Run) -> Result<(), Reason> {
        let (mut rest, mut changes) = (bytes, Vec::new());
        let (epoch, mut ids) = (self.source.epoch(Some(run.epoch)), Vec::new());
        let head = Unit { shard, epoch, time_ms: run.time_ms, changes: &[] };
        let (mut group, mut found) = (Vec::with_capacity(GROUP), Vec::new());
        while next_unit(&mut rest, &mut changes)? {
            ids.clear();
            if changes.len() == 1 && changes[0].names_key() {
                self.find(&changes[0], &mut ids);
                for id in &ids {
                    slotcask_io::prefetch(&self.watchers[*id as usize]);
                    found.push((group.len(), *id));
                }
                if !ids.is_empty() {
                    group.append(&mut changes);
                }
                if group.len() == GROUP {
                    self.tell_group(&mut group, &mut found, head)?;
                }
                continue;
            }
            self.tell_group(&mut group, &mut found, head)?;
            changes.iter().for_each(|change| self.find(change, &mut ids));
            if changes.len() > 1 {
                ids.sort_unstable();
                ids.dedup();
            }
            for id in &ids {
                self.tell_live(*id, Unit { changes: &changes, ..head }, false)?;
            }
            if let What::Drop(renamed) = &changes[0].what {
                for id in 0..self.watchers.len() as u32 {
                    self.pass_drop(id, Unit { changes: &changes, ..head }, renamed);
                }
            }
        }
        self.tell_group(&mut group, &mut found, head)
    }

    /// Delivers single records to their watchers. `found` has pairs of an index into `group` and a watcher id.
    fn tell_group(
        &mut self,
        group: &mut Vec<Change<'_>>,
        found: &mut Vec<(usize, u32)>,
        head: Unit<'_>,
    ) -> Result<(), Reason> {
        for (_, id) in &*found {
            if let Some(watching) = self.watching(*id) {
                slotcask_io::prefetch(&*watching.queue);
            }
        }
        for (at, id) in found.drain(..) {
            let changes = std::slice::from_ref(&group[at]);
            self.tell_live(id, Unit { changes, ..head }, true)?;
        }
        group.clear();
        Ok(())
    }

    /// Collects the watchers that may match a change.
    #[inline]
    pub(crate) fn find(&self, change: &Change<'_>, ids: &mut Vec<u32>) {
        for table in [change.table, ALL_TABLES].iter().filter_map(|id| self.tables.get(id)) {
            self.find_in(&table.routes, change, ids);
        }
    }

    #[inline]
    fn find_in(&self, routes: &Routes, change: &Change<'_>, ids: &mut Vec<u32>) {
        let mut found = |id| ids.push(id);
        match &change.what {
            What::Nothing => {}
            What::Put { .. } | What::Delete | What::Expire => {
                routes.of_key(self.source.ident().hash_seed, change.record.key, &mut found);
            }
            What::DeleteRange(end) => routes.of_range(change.record.key, *end, &mut found),
            What::Expired(hashes) if hashes.is_empty() => routes.all().for_each(found),
            What::Expired(hashes) => {
                hashes.iter().for_each(|hash| routes.of_hash(*hash, &mut found));
                routes.of_ranges().for_each(found);
            }
            What::Clear | What::Drop(_) => routes.all().for_each(found),
            What::Create => {
                let is_told = |id: &u32| self.watching(*id).is_some_and(|it| it.filter.creation);
                routes.all().filter(is_told).for_each(found);
            }
        }
    }

    /// Delivers a batch or single record to a watcher, unless the watcher is behind. `is_found` means that the index
    /// has already matched the record's key to this watcher.
    fn tell_live(&mut self, id: u32, unit: Unit<'_>, is_found: bool) -> Result<(), Reason> {
        let Some(watching) = &mut self.watchers[id as usize] else { return Ok(()) };
        if !watching.is_live(unit.shard) {
            return Ok(());
        }
        let previous = |change: &Change<'_>| self.source.previous(unit.shard, &change.record);
        let is_told = if is_found {
            watching.tell_found(unit, &mut self.items, previous)?
        } else {
            watching.tell(unit, 0, &mut self.items, previous)?
        };
        if !is_told {
            let next = unit.first() + u64::from(mutants::active("watch_resumes_too_late"));
            let place = Place { epoch: unit.epoch, sequence: next - 1 };
            watching.behind.push(Behind::after(unit.shard, place));
            watching.publish_behind();
        }
        Ok(())
    }

    /// Marks all live watchers of a shard as behind. Called when the log has discarded records that the hub had not
    /// read.
    fn fall_behind(&mut self, shard: u8) -> bool {
        let live = &mut self.live[usize::from(shard)];
        let place = live.place;
        let sequence = self.source.durable(shard);
        let epoch = self.source.epoch(None);
        *live = Live { next: sequence + 1, place: Place { epoch, sequence }, reader: None };
        if mutants::active("watch_skips_what_is_gone") {
            return true;
        }
        for (id, watching) in self.watchers.iter_mut().enumerate() {
            if let Some(watching) = watching.as_mut().filter(|watching| watching.is_live(shard)) {
                watching.behind.push(Behind::after(shard, place));
                watching.publish_behind();
                self.ready.insert(id as u32);
            }
        }
        true
    }

    /// Ends the watches of a shard that cannot be read. The watchers may retry from their positions.
    pub(crate) fn fail(&mut self, shard: u8, reason: &str) {
        let is_its =
            |watching: &Watching<S::Reader>| watching.only.is_none_or(|only| only == shard);
        for id in 0..self.watchers.len() as u32 {
            if self.watching(id).is_some_and(is_its) {
                let reason = CancelReason::Failed(reason.into());
                self.end(id, EventKind::Canceled { reason });
            }
        }
    }

    fn tell_progress(&mut self) {
        let now = self.source.now();
        while let Some((due, id)) = self.due.first().copied().filter(|(due, _)| *due <= now) {
            self.due.remove(&(due, id));
            let Some(watching) = self.watching(id) else { continue };
            self.due.insert((now + watching.progress.unwrap_or(Duration::MAX / 2), id));
            self.progress(id, false);
        }
        for id in Vec::from_iter(self.asked.iter().copied()) {
            if self.progress(id, true) {
                self.asked.remove(&id);
            }
        }
    }

    /// Sends a progress event to a watcher that is up to date; returns false if the watcher is behind. Periodic
    /// progress events are skipped while other events wait.
    fn progress(&self, id: u32, is_asked: bool) -> bool {
        let Some(watching) = self.watching(id) else { return true };
        if !watching.behind.is_empty() && !mutants::active("watch_progress_of_those_behind") {
            return false;
        }
        let places: Vec<Place> = self.live.iter().map(|live| live.place).collect();
        if watching.drops.hides_removal(&watching.filter, &places) {
            return false;
        }
        let at = Reached::All(Position::new(self.source.ident().store, places));
        let item = Item::notice(at, EventKind::Progress);
        if is_asked {
            watching.queue.sign(item)
        } else {
            watching.queue.offer(item)
        }
        true
    }
}

/// Replaces `bytes` with the next run of a shard. Without a `kept` reader, opens one at `next`. A failure drops the reader.
pub(crate) fn read_run<S: Source>(
    source: &S,
    shard: u8,
    next: u64,
    kept: &mut Option<S::Reader>,
    bytes: &mut Vec<u8>,
) -> Result<Option<Run>, ReadError> {
    bytes.clear();
    let mut reader = kept.take().map_or_else(|| source.reader(shard, next), Ok)?;
    let run = source.read(&mut reader, RUN_SIZE, bytes)?;
    *kept = Some(reader);
    Ok(run)
}
