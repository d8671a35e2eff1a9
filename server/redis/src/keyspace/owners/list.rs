//! The sweeper's list of work, which the store fills as it applies changes.
//!
//! The list observes the tables of keys, and the owner rows. It links the hash of each key with parts to their id. An id
//! that loses its link, or gets an owner row without one, is a **suspect**. The list only proposes: a sweep deletes parts
//! in a transaction that has read their owner row and its key.
//!
//! The links of older keys are loaded from the owner rows when a key is first replaced or removed. Until then, the list
//! records such keys as **doubts**.
//!
//! The shards of a commit report in any order, so a head may come before or after its owner row, and the new name of a key
//! before or after the removal of the old one. At worst, a live id becomes a suspect.
//!
//! Observers take the lock under the shard lock, so its holder never calls the store.

use super::{Owner, owner_id, part_key, size_of_parts};
use crate::keyspace::receipt;
use crate::keyspace::tables::{Slot, Slots};
use crate::keyspace::timers::Timers;
use crate::settings::DATABASES;
use crate::types::value::Value;
use crossbeam::channel::{self, Receiver};
use parking_lot::{Mutex, MutexGuard};
use slotcask::CaskTable;
use slotcask::observe::{ByHash, KeyHash, Observer};
use slotcask_collections::{Kind, Summary};
use std::collections::hash_map::IntoValues;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

/// Number of parts from which the size of a value is estimated, with a head and without one. An error in the second
/// estimate costs other keys.
const LOOKS_MAX: [usize; 2] = [256, 4096];

/// Number of maps for the links of a table. The growth of a single one would stall writers.
const MAPS: usize = 64;

/// Number of links of a cleared table that are undone under one hold of the lock.
const UNLINKS_MAX: usize = 256;

/// Offset of the tag in a value with the type mark.
const TAG_AT: usize = 16;

/// Asks for a step of the sweeper at once. The sweeper drops it after the evictions of that step.
pub type Request = Sender<()>;

/// A key, by its table and its hash.
pub type Row = (Slot, KeyHash);

/// The links of one table of keys.
#[derive(Debug)]
struct Links {
    maps: [HashMap<Row, u64, ByHash>; MAPS],
    /// Bytes of the linked values.
    bytes: u64,
    /// Number of earlier clears of the table.
    clears: u64,
}

impl Links {
    fn new(clears: u64) -> Self {
        Self { maps: std::array::from_fn(|_| HashMap::default()), bytes: 0, clears }
    }
}

/// A value with parts.
#[derive(Debug, Default)]
struct Known {
    /// The key of its head, and [`Links::clears`] at that time. Without a key, or after a clear, its parts count as garbage.
    link: Option<(Row, u64)>,
    /// Its count is 0 if no head has told it.
    summary: Summary,
    /// Estimated bytes of the parts.
    bytes: u64,
}

/// Changes of keys whose links are not loaded.
#[derive(Debug, Default)]
pub struct Doubts {
    /// Keys that may have another value than their owner rows expect.
    pub rows: HashSet<Row, ByHash>,
    /// Tables in which any key may.
    pub tables: Slots,
    /// The links must be loaded. This also finds the keys that have vanished.
    pub is_due: bool,
}

impl Doubts {
    /// Adds the changes that observers have reported.
    pub fn extend(&mut self, newer: Self) {
        self.is_due |= !newer.rows.is_empty() || !newer.tables.is_empty();
        self.rows.extend(newer.rows);
        newer.tables.iter().for_each(|slot| self.tables.add(slot));
    }
}

/// The state of a server that leads.
#[derive(Debug, Default)]
pub struct List {
    /// By the number of the table.
    tables: Vec<Links>,
    /// The ids that cleared tables had, and that are not suspects yet.
    cleared: Vec<IntoValues<Row, u64>>,
    values: BTreeMap<u64, Known>,
    /// Ids whose heads must be read.
    pub suspects: BTreeSet<u64>,
    /// Ids whose bytes are outdated: those with a link, and those without.
    unweighed: [BTreeSet<u64>; 2],
    /// Bytes of the values without a link.
    garbage: u64,
    /// `None` once the links are loaded.
    pub doubts: Option<Doubts>,
    /// `maxmemory` needs the bytes of all values.
    pub weighs: bool,
    /// A receipt was written since the list began.
    pub has_new_receipts: bool,
    /// Older receipts may exist; `None` until the bookmark is read.
    pub has_old_receipts: Option<bool>,
}

impl List {
    fn new() -> Self {
        Self {
            tables: (0..DATABASES).map(|_| Links::new(0)).collect(),
            // All changes count until the bookmark is read.
            doubts: Some(Doubts { is_due: true, ..Doubts::default() }),
            ..Self::default()
        }
    }

    fn table(&mut self, slot: Slot) -> &mut Links {
        &mut self.tables[usize::from(slot.number())]
    }

    fn links(&mut self, row: Row) -> &mut HashMap<Row, u64, ByHash> {
        &mut self.table(row.0).maps[usize::from(row.1.stripe) % MAPS]
    }

    /// The sum that has the bytes of a value with this key.
    fn sum(&mut self, row: Option<Row>) -> &mut u64 {
        match row {
            Some((slot, _)) => &mut self.table(slot).bytes,
            None => &mut self.garbage,
        }
    }

    /// The key that is linked to an id.
    pub fn row_of(&self, id: u64) -> Option<Row> {
        self.linked_row(self.values.get(&id)?.link)
    }

    fn linked_row(&self, link: Option<(Row, u64)>) -> Option<Row> {
        let (row, clears) = link?;
        (self.tables[usize::from(row.0.number())].clears == clears).then_some(row)
    }

    /// Changes a value, and keeps the sums and the outdated ids in step. Returns its former key, and its bytes.
    fn change(
        &mut self,
        id: u64,
        row: Option<Row>,
        summary: Option<Summary>,
    ) -> (Option<Row>, u64) {
        let link = row.map(|row| (row, self.table(row.0).clears));
        let known = self.values.entry(id).or_default();
        let (before, bytes) = (std::mem::replace(&mut known.link, link), known.bytes);
        known.summary = summary.unwrap_or(known.summary);
        if before.is_some() != row.is_some() {
            self.unweighed[usize::from(before.is_none())].remove(&id);
        }
        self.unweighed[usize::from(row.is_none())].insert(id);
        let before = self.linked_row(before);
        *self.sum(before) -= bytes;
        *self.sum(row) += bytes;
        if let Some(before) = before.filter(|before| Some(*before) != row) {
            self.links(before).remove(&before);
        }
        (before, bytes)
    }

    /// Records that a key has this head. Returns the bytes of another value that it had.
    pub fn link(&mut self, row: Row, summary: Summary) -> u64 {
        let other = self.links(row).get(&row).copied().filter(|id| *id != summary.id);
        let released = other.map_or(0, |_| self.unlink(row));
        if self.change(summary.id, Some(row), Some(summary)).0 != Some(row) {
            self.links(row).insert(row, summary.id);
        }
        released
    }

    /// Records that a key has no parts. Returns the bytes of those that it had.
    fn unlink(&mut self, row: Row) -> u64 {
        let Some(id) = self.links(row).get(&row).copied() else { return 0 };
        self.suspects.insert(id);
        self.change(id, None, None).1
    }

    /// Ends all links of a table, without a visit to its values. Returns their bytes.
    fn clear(&mut self, slot: Slot) -> u64 {
        let empty = Links::new(self.table(slot).clears + 1);
        let Links { maps, bytes, .. } = std::mem::replace(self.table(slot), empty);
        self.cleared.extend(maps.into_iter().filter(|it| !it.is_empty()).map(HashMap::into_values));
        self.garbage += bytes;
        bytes
    }

    /// Makes suspects of some values of cleared tables. Returns whether others may be left.
    fn suspect_cleared(&mut self) -> bool {
        let Some(mut ids) = self.cleared.pop() else { return false };
        for id in ids.by_ref().take(UNLINKS_MAX) {
            if self.values.contains_key(&id) && self.row_of(id).is_none() {
                self.change(id, None, None);
                self.suspects.insert(id);
            }
        }
        self.cleared.extend((ids.len() > 0).then_some(ids));
        true
    }

    /// Counts the remaining parts of a value as garbage.
    pub fn discard(&mut self, id: u64, summary: Option<Summary>) {
        let summary =
            summary.or_else(|| Some(Summary { count: 0, ..self.values.get(&id)?.summary }));
        self.change(id, None, summary);
    }

    /// Forgets a value, unless it has a link.
    pub fn forget(&mut self, id: u64) {
        if self.row_of(id).is_none() {
            self.garbage -= self.values.remove(&id).map_or(0, |known| known.bytes);
            self.unweighed.iter_mut().for_each(|ids| _ = ids.remove(&id));
        }
    }

    /// Adds a value by its owner row, unless it is known. `has_head` tells whether the index has its key.
    pub fn load(&mut self, row: Row, summary: Summary, has_head: bool) {
        if self.values.contains_key(&summary.id) {
            return;
        }
        let doubts = |it: &Doubts| it.tables.has(row.0) || it.rows.contains(&row);
        let is_linked = has_head && !self.links(row).contains_key(&row);
        if is_linked {
            self.link(row, summary);
        } else {
            self.discard(summary.id, Some(summary));
        }
        if !is_linked || self.doubts.as_ref().is_some_and(doubts) {
            self.suspects.insert(summary.id);
        }
    }

    /// Records a change of a key whose link may be missing.
    fn doubt(&mut self, row: Row) {
        if let Some(doubts) = &mut self.doubts {
            doubts.rows.insert(row);
            doubts.is_due = true;
        }
    }

    /// Returns whether the sweeper has something to do.
    pub fn has_work(&self) -> bool {
        !self.suspects.is_empty()
            || !self.cleared.is_empty()
            || self.doubts.as_ref().is_some_and(|doubts| doubts.is_due)
            || self.weighs && self.unweighed.iter().any(|ids| !ids.is_empty())
    }
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless the server leads.
    list: Option<List>,
    /// Ids whose parts are being written, and whose head is still missing.
    building: BTreeSet<u64>,
    /// The sweeper sleeps, and new work must wake it.
    is_idle: bool,
    is_stopped: bool,
}

/// Requests for the sweeper. `None` only wakes it.
#[derive(Debug)]
struct Inbox(channel::Sender<Option<Request>>, Receiver<Option<Request>>);

impl Default for Inbox {
    fn default() -> Self {
        let (sender, receiver) = channel::unbounded();
        Self(sender, receiver)
    }
}

/// The state that the store, the writers and the sweeper share.
#[derive(Debug, Default)]
pub struct Owners {
    /// The same observers keep the schedule of expiring fields.
    pub timers: Timers,
    state: Mutex<State>,
    inbox: Inbox,
    /// A copy of [`List::garbage`].
    garbage: AtomicU64,
    /// Held while garbage is weighed, before `state`.
    weighing: Mutex<()>,
}

impl Owners {
    /// Calls `f` with the list, if there is one, and wakes the sweeper if it then has work.
    pub fn with<T>(&self, f: impl FnOnce(&mut List) -> T) -> Option<T> {
        self.with_locked(&mut self.state.lock(), f)
    }

    fn with_locked<T>(&self, state: &mut State, f: impl FnOnce(&mut List) -> T) -> Option<T> {
        let list = state.list.as_mut()?;
        let result = f(list);
        self.garbage.store(list.garbage, Ordering::Relaxed);
        if state.is_idle && list.has_work() {
            state.is_idle = false;
            _ = self.inbox.0.send(None);
        }
        Some(result)
    }

    /// Begins an empty list, or ends the list.
    pub fn reset(&self, leads: bool) {
        // The old list is freed without the lock.
        let _old = std::mem::replace(&mut self.state.lock().list, leads.then(List::new));
        self.garbage.store(0, Ordering::Relaxed);
    }

    /// Returns the observer of a table of keys, or of the owner rows.
    pub fn observer(self: &Arc<Self>, slot: Slot) -> Arc<dyn Observer> {
        Arc::new(Observing { owners: Arc::clone(self), slot })
    }

    /// Protects the parts of builds from sweeps.
    pub fn begin_builds(&self, ids: impl Iterator<Item = u64>) {
        self.state.lock().building.extend(ids);
    }

    /// Ends that protection. Builds without a head become suspects.
    pub fn end_builds(&self, ids: impl Iterator<Item = u64>) {
        let state = &mut *self.state.lock();
        for id in ids {
            state.building.remove(&id);
            self.with_locked(state, |list| list.row_of(id).is_none() && list.suspects.insert(id));
        }
    }

    /// Returns whether a build is writing the parts of an id.
    pub fn is_building(&self, id: u64) -> bool {
        self.state.lock().building.contains(&id)
    }

    /// The builds and suspects; `None` if they exceed `len_max`, or some are not listed yet.
    pub fn pending(&self, len_max: usize) -> Option<Vec<u64>> {
        let State { list, building, .. } = &*self.state.lock();
        let list = list.as_ref().filter(|list| {
            list.cleared.is_empty() && !list.doubts.as_ref().is_some_and(|it| it.is_due)
        })?;
        let fits = building.len() + list.suspects.len() <= len_max;
        fits.then(|| building.iter().chain(&list.suspects).copied().collect())
    }

    /// Estimated bytes of the parts that wait for their deletion.
    pub fn garbage(&self) -> u64 {
        self.garbage.load(Ordering::Relaxed)
    }

    /// Returns whether all links are loaded.
    pub fn is_loaded(&self) -> bool {
        self.with(|list| list.doubts.is_none()) == Some(true)
    }

    /// Returns whether [`Owners::garbage`] covers all keys that were removed.
    pub fn is_garbage_current(&self) -> bool {
        self.with(|list| {
            list.doubts.is_none() && list.cleared.is_empty() && list.unweighed[1].is_empty()
        }) == Some(true)
            && !self.weighing.is_locked()
    }

    /// Returns whether the table of owner rows may have receipts too; `None` if that is not known yet.
    pub fn may_have_receipts(&self) -> Option<bool> {
        self.with(|list| Some(list.has_old_receipts? || list.has_new_receipts))?
    }

    /// Makes suspects of the values of cleared tables. Writers get the lock in between.
    pub fn suspect_cleared(&self) {
        loop {
            let mut state = self.state.lock();
            if self.with_locked(&mut state, List::suspect_cleared) != Some(true) {
                return;
            }
            MutexGuard::unlock_fair(state);
        }
    }

    /// Updates the bytes of the values without a link, or of the others. Reads only the index.
    pub fn weigh(&self, parts: &CaskTable, is_garbage: bool) {
        let (_weighing, at) = (is_garbage.then(|| self.weighing.lock()), usize::from(is_garbage));
        self.suspect_cleared();
        let ids = self.with(|list| std::mem::take(&mut list.unweighed[at])).unwrap_or_default();
        if !is_garbage && !ids.is_empty() {
            // This waits for a batch that has reported its head, but has parts left to apply on other shards.
            _ = parts.len_between_batches();
        }
        for id in ids {
            let Some(Some(summary)) = self.with(|list| Some(list.values.get(&id)?.summary)) else {
                continue;
            };
            let size_of = |number| parts.size_on_disk(part_key(id, number));
            let bytes = size_of_parts(summary, LOOKS_MAX[at], size_of) as u64;
            self.with(|list| {
                let Some(known) = list.values.get_mut(&id) else { return };
                let before = std::mem::replace(&mut known.bytes, bytes);
                let row = list.row_of(id);
                let sum = list.sum(row);
                *sum = *sum + bytes - before;
            });
        }
    }

    /// Wakes the sweeper. A sweeper that has stopped drops the request.
    pub fn ask(&self, request: Request) {
        let state = self.state.lock();
        if !state.is_stopped {
            _ = self.inbox.0.send(Some(request));
        }
    }

    /// Wakes the sweeper, for a change that no observer reports.
    pub fn ring(&self) {
        self.ask(std::sync::mpsc::channel().0);
    }

    /// Makes the sweeper end.
    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.inbox.1.try_iter().for_each(drop);
        _ = self.inbox.0.send(None);
    }

    /// Returns whether the sweeper must end.
    pub fn is_stopped(&self) -> bool {
        self.state.lock().is_stopped
    }

    /// Sleeps until a request, or for `pause`. With `is_idle`, work on the list ends the sleep too. Returns the requests;
    /// `None` if the sweeper must end.
    pub fn wait(&self, pause: Duration, is_idle: bool) -> Option<Vec<Request>> {
        let mut state = self.state.lock();
        let has_work = is_idle && state.list.as_ref().is_some_and(List::has_work);
        let mut first = None;
        if !has_work && !state.is_stopped {
            state.is_idle = is_idle;
            first = MutexGuard::unlocked(&mut state, || self.inbox.1.recv_timeout(pause).ok());
            state.is_idle = false;
        }
        (!state.is_stopped)
            .then(|| first.into_iter().chain(self.inbox.1.try_iter()).flatten().collect())
    }
}

/// The start of a head with parts; `None` for other values.
pub fn summary_of(stored: &[u8]) -> Option<Summary> {
    // Decoding a short list would visit all its items.
    Kind::of(*stored.get(TAG_AT)?)?;
    let Value::Head(_, head) = Value::decode(stored) else { return None };
    Summary::of(head).ok().filter(|summary| summary.id != 0)
}

/// The observer of one table.
#[derive(Debug)]
struct Observing {
    owners: Arc<Owners>,
    slot: Slot,
}

impl Observing {
    fn put_meta(&self, key: &[u8], row: &[u8]) {
        if let Some((id, owner)) = owner_id(key).zip(Owner::decode(row)) {
            self.owners.with(|list| {
                // Its head is in the same batch, unless that has replaced the head again, or this is a build.
                if list.row_of(id).is_none() {
                    list.discard(id, Some(owner.summary(id)));
                    list.suspects.insert(id);
                }
            });
        } else if receipt::id_of(key).is_some() {
            self.owners.with(|list| list.has_new_receipts = true);
        }
    }

    fn of_keys(&self, f: impl FnOnce(&mut List) -> u64) -> u64 {
        if self.slot == Slot::META { 0 } else { self.owners.with(f).unwrap_or(0) }
    }
}

impl Observer for Observing {
    fn put(&self, hash: KeyHash, key: &[u8], value: &[u8], exists: &dyn Fn() -> bool) -> u64 {
        if self.slot == Slot::META {
            self.put_meta(key, value);
        }
        let row = (self.slot, hash);
        if self.owners.timers.note(row, Some((key, value))) {
            self.owners.ring();
        }
        self.of_keys(|list| {
            // A new key may have the name of one that has vanished.
            if list.doubts.as_ref().is_some_and(|it| it.is_due || list.weighs || exists()) {
                list.doubt(row);
            }
            let Some(summary) = summary_of(value) else { return list.unlink(row) };
            list.suspects.remove(&summary.id);
            list.link(row, summary)
        })
    }

    fn removed(&self, hash: KeyHash) -> u64 {
        self.owners.timers.note((self.slot, hash), None);
        self.of_keys(|list| {
            list.doubt((self.slot, hash));
            list.unlink((self.slot, hash))
        })
    }

    fn cleared(&self) -> u64 {
        self.owners.timers.schedule.lock().cleared.add(self.slot);
        self.of_keys(|list| {
            if let Some(doubts) = &mut list.doubts {
                doubts.tables.add(self.slot);
                doubts.is_due = true;
            }
            list.clear(self.slot)
        })
    }

    fn attached(&self, hash: KeyHash) -> Option<u64> {
        let row = (self.slot != Slot::META).then_some((self.slot, hash))?;
        self.owners.with(|list| {
            let id = *list.links(row).get(&row)?;
            Some(list.values.get(&id)?.bytes)
        })?
    }
}
