//! Removals that depend on the pairs read: `pop`, `retain` and `extract_if`.
//!
//! A pair is removed only if its value has not changed since it was read; otherwise the caller's closure runs again. So
//! no concurrent write is lost, and each pair goes to only one of several concurrent removers. A value that a merge has
//! moved counts as unchanged.

use crate::cask::CaskTable;
use crate::conditional;
use crate::error_fuse::ErrorFuse;
use crate::options::WriteOptions;
use crate::ordered::range::{Pair, Range, Seen};
use crate::ordered::tables::OrderedTable;
use crate::reentry::{Closure, ReentryGuard};
use crate::table::Table;
use crate::write::{self, WriteTable};
use slotcask_cask::{KeyHash, Location};
use slotcask_format::record::RecordKind;
use slotcask_ordered::Direction;
use slotcask_shard::scan::{Cursor, Hit};
use slotcask_shard::{Change, Error, HashedKey, Result, Row, ShardGuard, WaitPolicy, WriteBlocked};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Maximum number of pairs removed per acquisition of the shard lock.
const GROUP: usize = 256;
/// Number of keys that a pop reads. The second key is read only to prefetch its memory for the next pop.
const POPPED: usize = 2;
/// Size in bytes of keys and values at which a group is removed before it is full.
const GROUP_BYTES: usize = 4 << 20;

/// A table that supports removing many pairs at once.
pub(crate) trait RemoveMany: OrderedTable + WriteTable {
    /// Returns the stamp of the scan's current key, or `None` if it has no value. Take the stamp before reading the
    /// value; comparing it later shows whether the value has changed.
    fn stamp(&self, scan: &Cursor) -> Option<Stamp>;

    /// Returns the shard of a table whose rows all lie in the pages of one shard.
    fn only_pages(&self) -> Option<(usize, HashedKey<'_>)> {
        None
    }
}

/// Identifies a value of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stamp {
    /// The sequence, for a value in a slot or a page.
    Sequence(u64),
    /// The record's location, for any other value. A location is never reused for another record.
    Place(Location),
}

impl RemoveMany for CaskTable {
    #[inline]
    fn only_pages(&self) -> Option<(usize, HashedKey<'_>)> {
        let keydirs = self.shared.keydirs.iter().enumerate();
        let mut there = keydirs.filter_map(|(shard, keydir)| Some((shard, keydir.as_ref()?)));
        let (shard, keydir) = there.next()?;
        let any_key = HashedKey::Cask(&self.shared, KeyHash { stripe: 0, stored: 0 });
        (keydir.ordered().is_some() && there.next().is_none()).then_some((shard, any_key))
    }

    #[inline]
    fn stamp(&self, scan: &Cursor) -> Option<Stamp> {
        scan.copied().row.sequence.map(Stamp::Sequence).or_else(|| {
            let route = self.route_of(scan.hit());
            self.keydir(route.shard).get(route.hash).map(Stamp::Place)
        })
    }
}

impl RemoveMany for Table {
    #[inline]
    fn stamp(&self, scan: &Cursor) -> Option<Stamp> {
        let hit = scan.hit();
        let meta = self.reader(hit.shard).contains(self.route(hit.key).hash, hit.key);
        meta.map(|meta| Stamp::Sequence(meta.sequence))
    }
}

/// Removes a key under the shard lock if its stamp is unchanged. Returns the sequence of the delete.
fn remove_stamped(
    table: &impl WriteTable,
    guard: &mut ShardGuard<'_>,
    key: &[u8],
    stamp: Option<Stamp>,
) -> std::result::Result<Option<u64>, WriteBlocked> {
    let row = guard.find(table.locate(key).1)?;
    let now = match row {
        Row::Fixed(_, _, found) => {
            let stays = |at: u64| at == 0 || at > table.store().now_ms();
            found.filter(|meta| stays(meta.deadline_ms)).map(|meta| Stamp::Sequence(meta.sequence))
        }
        Row::Cask(_, keydir, hash) => match (stamp, keydir.ordered()) {
            (Some(Stamp::Sequence(_)), Some(rows)) => {
                rows.get(key, |row| Some(Stamp::Sequence(row?.value?.sequence)))
            }
            _ => keydir.get(hash).map(Stamp::Place),
        },
        Row::Large(..) | Row::Nowhere => None,
    };
    if now.is_none() || now != stamp {
        return Ok(None);
    }
    guard.write(row, &Change::remove(key, RecordKind::Delete)).map(Some)
}

/// Removes the first pair in `direction`, and returns the result of `read` for it. If `read` fails, the pair stays.
pub(crate) fn pop<T: RemoveMany, A>(
    table: &T,
    direction: Direction,
    options: &WriteOptions,
    mut read: impl FnMut(&[u8], &[u8]) -> Result<A>,
) -> Result<Option<A>> {
    let store = table.store();
    let deadline = store.deadline(options);
    // An empty table is left to the scan, which writes nothing. The scan also reports why a table cannot be changed.
    if let Some((shard, any_key @ HashedKey::Cask(shared, _))) = table.only_pages()
        && shared.keydirs[shard].as_ref().is_some_and(|keydir| !keydir.is_empty())
        && table.check_readable().is_ok()
        && store.check_writable("delete").is_ok()
    {
        let popped = store.accept(shard, WaitPolicy::Until(deadline), |guard| {
            let Some(paged) = guard.paged(guard.find(any_key)?) else { return Ok(None) };
            let answer = guard.pop_row(paged, direction, |key, value| {
                let _mark = ReentryGuard::set(Closure::Update);
                read(key, value)
            })?;
            Ok(answer.map(|answer| (answer, guard.last_sequence())))
        })?;
        if let Some((answer, sequence)) = popped {
            store.finish(shard, sequence, options, deadline)?;
            return Ok(Some(answer));
        }
    }
    let range = Range::new::<&[u8]>(table, ..)?;
    let range = if direction == Direction::Descending { range.descending() } else { range };
    let mut keys = range.expect(POPPED).keys();
    while let Some(key) = keys.next_key(true)?.map(<[u8]>::to_vec) {
        keys.prepare_next();
        let taken = conditional::take(table, &key, deadline, |value| read(&key, value))?;
        // If another caller has taken the key, try the next key.
        if taken.answer.is_some() {
            return taken.finish(store, options, deadline);
        }
    }
    store.finish_unwritten(options).map(|()| None)
}

/// Copies a pair.
pub(crate) fn pair(key: &[u8], value: &[u8]) -> Result<Pair> {
    Ok((key.to_vec(), value.to_vec()))
}

/// A pair that is to be removed.
struct Staged {
    shard: usize,
    stamp: Option<Stamp>,
    /// Hash of the value that the closure saw.
    value_hash: u64,
    pair: Pair,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Staged,
    Removed,
    /// The value was replaced or deleted since it was read.
    Changed,
}

impl State {
    const fn of(is_removed: bool) -> Self {
        if is_removed { Self::Removed } else { Self::Changed }
    }
}

/// Like [`remove_stamped`] for neighbouring keys of one shard, with one lock for each page. Returns false if they must be
/// removed one by one.
fn remove_run(
    table: &impl WriteTable,
    guard: &mut ShardGuard<'_>,
    staged: &mut [&mut Staged],
) -> std::result::Result<bool, WriteBlocked> {
    let key = table.locate(&staged[0].pair.0).1;
    let HashedKey::Cask(..) = key else { return Ok(false) };
    let row = guard.find(key)?;
    let (Row::Cask(_, keydir, _), Some(paged)) = (row, guard.paged(row)) else { return Ok(false) };
    let changes: Vec<Change<'_>> =
        staged.iter().map(|next| Change::remove(&next.pair.0, RecordKind::Delete)).collect();
    let hashes = staged.iter().map(|next| KeyHash::of(table.store().hash_seed, &next.pair.0));
    let run: Vec<_> = hashes.zip(&changes).collect();
    let mut states = [State::Staged; write::GROUP];
    let is_done = guard.remove_run(paged, &run, |at, sequence| {
        let stands = match staged[at].stamp {
            Some(Stamp::Sequence(read)) => sequence == Some(read),
            Some(Stamp::Place(read)) => keydir.get(run[at].0) == Some(read),
            None => false,
        };
        states[at] = State::of(stands);
        stands
    });
    staged.iter_mut().zip(states).for_each(|(next, state)| next.state = state);
    Ok(is_done)
}

/// Scans a range, and removes the pairs for which a closure returns true.
struct Removal<T: RemoveMany, F> {
    table: T,
    range: Range<T>,
    take: F,
    options: WriteOptions,
    /// Keep the removed values, to return them to the caller.
    gives_values: bool,
    staged: Vec<Staged>,
    /// Sequence of the last removal whose durability has not been awaited yet, by shard.
    accepted: BTreeMap<usize, u64>,
    /// The error that ended the last group. The caller gets it after the pairs of that group.
    failure: Option<Error>,
}

impl<T: RemoveMany, F: FnMut(&[u8], &[u8]) -> bool> Removal<T, F> {
    fn new(table: &T, range: Range<T>, options: &WriteOptions, take: F) -> Result<Self> {
        table.store().check_writable("delete")?;
        let (table, options) = (table.clone(), *options);
        let (gives_values, staged, accepted, failure) = (false, Vec::new(), BTreeMap::new(), None);
        Ok(Self { table, range, take, options, gives_values, staged, accepted, failure })
    }

    /// Reads the next group into `staged`. Returns false at the end of the range.
    fn stage_group(&mut self) -> bool {
        self.staged.clear();
        let (mut bytes, mut has_more) = (0, true);
        while self.staged.len() < GROUP && bytes < GROUP_BYTES {
            // After a removal, the scan would read the rest of its present copy again.
            if self.staged.len() >= GROUP / 2 && self.range.is_between_copies() {
                break;
            }
            let Seen { shard, before: stamp, key, value } =
                match self.range.next_after(RemoveMany::stamp) {
                    Ok(Some(seen)) => seen,
                    Ok(None) => {
                        has_more = false;
                        break;
                    }
                    Err(error) => {
                        self.failure = Some(error);
                        break;
                    }
                };
            if (self.take)(key, value) {
                self.table.prefetch_hit(Hit { shard, key, slot: None });
                let value_hash = xxh3_64_with_seed(value, self.table.store().hash_seed);
                let value = if self.gives_values { value.to_vec() } else { Vec::new() };
                bytes += key.len() + value.len();
                let pair = (key.to_vec(), value);
                let state = State::Staged;
                self.staged.push(Staged { shard, stamp, value_hash, pair, state });
            }
        }
        has_more
    }

    /// Removes the pairs in `staged`. If it succeeds, only those that it has removed remain there.
    fn remove_group(&mut self) -> Result<()> {
        let deadline = self.table.store().deadline(&self.options);
        self.remove_staged(deadline)?;
        for at in 0..self.staged.len() {
            if self.staged[at].state == State::Changed {
                self.remove_changed(at, deadline)?;
            }
        }
        self.staged.retain(|staged| staged.state == State::Removed);
        Ok(())
    }

    fn remove_staged(&mut self, deadline: Option<Duration>) -> Result<()> {
        let store = self.table.store();
        for first in 0..self.staged.len() {
            if self.staged[first].state != State::Staged {
                continue;
            }
            let shard = self.staged[first].shard;
            let (table, staged) = (&self.table, &mut self.staged[first..]);
            // A later removal may fail, and the earlier ones must still become durable.
            let mut last = None;
            let done = store.accept(shard, WaitPolicy::Until(deadline), |guard| {
                let due = staged.iter_mut().filter(|next| next.shard == shard);
                let mut due: Vec<_> = due.filter(|next| next.state == State::Staged).collect();
                for run in due.chunks_mut(write::GROUP) {
                    if run.len() > 1 && remove_run(table, guard, run)? {
                        last = Some(guard.last_sequence());
                        continue;
                    }
                    for next in run {
                        let removed = remove_stamped(table, guard, &next.pair.0, next.stamp)?;
                        next.state = State::of(removed.is_some());
                        last = Some(guard.last_sequence());
                    }
                }
                Ok(())
            });
            self.accepted.extend(last.map(|last| (shard, last)));
            done?;
        }
        Ok(())
    }

    /// Calls the closure again for a key whose value changed after it was read.
    fn remove_changed(&mut self, at: usize, deadline: Option<Duration>) -> Result<()> {
        loop {
            let key = self.staged[at].pair.0.clone();
            let only = Bound::Included(key.as_slice());
            let mut alone = Range::new::<&[u8]>(&self.table, (only, only))?;
            let Some(Seen { before: stamp, value, .. }) = alone.next_after(RemoveMany::stamp)?
            else {
                return Ok(());
            };
            let value_hash = xxh3_64_with_seed(value, self.table.store().hash_seed);
            if value_hash != self.staged[at].value_hash && !(self.take)(&key, value) {
                return Ok(());
            }
            let (shard, pair) = (self.staged[at].shard, (key, value.to_vec()));
            self.staged[at] = Staged { shard, stamp, value_hash, pair, state: State::Staged };
            self.remove_staged(deadline)?;
            if self.staged[at].state == State::Removed {
                return Ok(());
            }
            self.table.store().check_in_time(deadline)?;
        }
    }

    /// Waits until the removals are durable, if the options ask for that.
    fn finish(&mut self) -> Result<()> {
        let store = self.table.store();
        let deadline = store.deadline(&self.options);
        std::mem::take(&mut self.accepted)
            .into_iter()
            .try_for_each(|(shard, last)| store.finish(shard, last, &self.options, deadline))
    }
}

/// Removes the pairs of a range for which `keep` returns false, and returns their number.
pub(crate) fn retain<T: RemoveMany>(
    table: &T,
    range: Range<T>,
    options: &WriteOptions,
    mut keep: impl FnMut(&[u8], &[u8]) -> bool,
) -> Result<u64> {
    let mut removal =
        Removal::new(table, range, options, |key: &[u8], value: &[u8]| !keep(key, value))?;
    let mut removed = 0;
    loop {
        let has_more = removal.stage_group();
        let outcome = removal.remove_group();
        removal.failure.take().map_or(outcome, Err)?;
        removed += removal.staged.len() as u64;
        if !has_more {
            break;
        }
    }
    removal.finish()?;
    table.store().finish_unwritten(options).map(|()| removed)
}

/// Returns an iterator that removes and yields the pairs for which `take` returns true.
pub(crate) fn extract_if<T: RemoveMany, F: FnMut(&[u8], &[u8]) -> bool>(
    table: &T,
    range: Range<T>,
    options: &WriteOptions,
    take: F,
) -> Result<impl Iterator<Item = Result<Pair>> + use<T, F>> {
    let mut removal = Removal::new(table, range, options, take)?;
    removal.gives_values = true;
    let (chosen, removed, ended) = Default::default();
    Ok(Extraction { removal, chosen, removed, has_more: true, ended })
}

/// Reads a group at a time, but removes only the pairs that its caller is sure to take.
struct Extraction<T: RemoveMany, F> {
    removal: Removal<T, F>,
    /// Pairs that `take` has chosen, and that are still in the table.
    chosen: VecDeque<Staged>,
    removed: VecDeque<Pair>,
    has_more: bool,
    ended: ErrorFuse,
}

impl<T: RemoveMany, F: FnMut(&[u8], &[u8]) -> bool> Extraction<T, F> {
    /// Returns the next pair. If none is removed yet, removes up to `at_once`.
    fn step(&mut self, at_once: usize) -> Option<Result<Pair>> {
        let removal = &mut self.removal;
        let next = loop {
            if let Some(pair) = self.removed.pop_front() {
                break Ok(Some(pair));
            }
            if !self.chosen.is_empty() {
                removal.staged.extend(self.chosen.drain(..at_once.min(self.chosen.len())));
                if let Err(error) = removal.remove_group() {
                    removal.failure.get_or_insert(error);
                    // The error comes before any further removal.
                    self.chosen.clear();
                }
                let removed = removal.staged.drain(..).filter(|it| it.state == State::Removed);
                self.removed.extend(removed.map(|it| it.pair));
                // These pairs have left the table even if the wait fails, so they follow its error, and are the last.
                if let Err(error) = removal.finish() {
                    (self.chosen, self.has_more) = (VecDeque::new(), false);
                    return Some(Err(error));
                }
            } else if let Some(error) = removal.failure.take() {
                break Err(error);
            } else if self.has_more {
                self.has_more = removal.stage_group();
                self.chosen.extend(removal.staged.drain(..));
            } else {
                break removal.table.store().finish_unwritten(&removal.options).map(|()| None);
            }
        };
        self.ended.item(next)
    }
}

impl<T: RemoveMany, F: FnMut(&[u8], &[u8]) -> bool> Iterator for Extraction<T, F> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step(1)
    }

    /// A fold cannot stop early, so whole groups share a lock and a sync.
    fn fold<B, G: FnMut(B, Self::Item) -> B>(mut self, first: B, f: G) -> B {
        std::iter::from_fn(|| self.step(GROUP)).fold(first, f)
    }
}
