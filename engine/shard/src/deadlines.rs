//! Lists of values with an expiry time, ordered by that time.
//!
//! An entry takes 8 bytes for a slot, and 16 bytes for a cask record (key hash and location).
//! Postponing the expiry of a slot adds no second entry. Entries of overwritten values are removed
//! whenever the list has doubled in size. Opening a store rebuilds the lists; no expired value is
//! removed before the first write.

mod entries;
pub(crate) mod exact;

use entries::Entries;
use exact::ExactDeadlines;
use slotcask_cask::{Expiring, KeyPlace, Keydir};
use slotcask_format::{LeaseId, mutants};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Minimum length of an interval of expiry times, in milliseconds.
const INTERVAL_MS: u64 = 1024;
/// An interval spans at most 1/`PART` of the remaining lifetime of its values. This keeps the
/// number of intervals small, and limits how late an expired value is removed.
const PART: u64 = 256;
/// Number of shortest intervals that a table gets while an opening does not know the current time.
const SHORTEST_MAX: usize = 8192;
/// Of two long lists that are joined, the shorter one is copied.
const SWAPPED_MIN: usize = 64;
/// The lists are not cleaned up while they have fewer entries than this.
const STALE_MIN: usize = 1 << 16;

/// Number of entries that triggers the next cleanup, if the last cleanup left `kept` entries.
pub(crate) fn stale_from(kept: usize) -> usize {
    kept.saturating_mul(2).max(STALE_MIN)
}

/// References to values (`T`), grouped into intervals by expiry time. The entry of an overwritten value stays until its
/// interval ends. The entry is then dropped, or added again under the new expiry time.
#[derive(Debug)]
pub struct Deadlines<T> {
    /// Entries by the end of their interval, in milliseconds since 1970.
    intervals: BTreeMap<u64, Entries<T>>,
    count: usize,
    /// Number of calls of [`Deadlines::add`] since the owner has reset it.
    pub(crate) added: usize,
    /// The time under which [`RecordDeadlines::queue`] has this list; `u64::MAX` if it is not queued.
    queued_ms: u64,
    /// Approximate current time; 0 if unknown.
    now_ms: u64,
    /// Entries of values that are attached to leases. They stay in place while the other entries
    /// are taken out for cleanup.
    pub(crate) leased: BTreeMap<LeaseId, Vec<T>>,
}

/// A slot of a fixed table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotPlace {
    /// Table id.
    pub table: u32,
    /// Slot number.
    pub slot: u32,
}

impl<T> Default for Deadlines<T> {
    fn default() -> Self {
        Self::new(0)
    }
}

impl<T> Deadlines<T> {
    /// Creates an empty list. `now_ms` is the approximate current time.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            intervals: BTreeMap::new(),
            count: 0,
            added: 0,
            queued_ms: u64::MAX,
            now_ms,
            leased: BTreeMap::new(),
        }
    }

    /// Adds a value with an expiry time.
    pub fn add(&mut self, deadline_ms: u64, at: T) {
        self.added += 1;
        if let Some(lease) = LeaseId::of_deadline(deadline_ms) {
            return self.leased.entry(lease).or_default().push(at);
        }
        let ahead = if self.now_ms == 0 { 0 } else { deadline_ms.saturating_sub(self.now_ms) };
        let width = 1 << (ahead / PART).max(INTERVAL_MS).ilog2();
        let end = (deadline_ms / width + 1).saturating_mul(width);
        self.intervals.entry(end).or_default().push(at);
        self.count += 1;
    }

    /// Removes and returns up to `count` values from the intervals that have ended by `now_ms`.
    pub(crate) fn take_due(&mut self, now_ms: u64, count: usize) -> Vec<T> {
        self.now_ms = now_ms;
        let mut due = Vec::new();
        while due.len() < count {
            let Some(mut first) = self.intervals.first_entry() else { break };
            if *first.key() > now_ms {
                break;
            }
            first.get_mut().take_last(count - due.len(), &mut due);
            if first.get().is_empty() {
                first.remove();
            }
        }
        self.count -= due.len();
        due
    }

    /// The end of the first interval.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.intervals.first_key_value().map(|(end, _)| *end)
    }

    /// Number of listed values, including overwritten ones.
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Returns the entries at `count` random positions. `random` is the random number generator.
    pub(crate) fn sample(&self, count: usize, mut random: impl FnMut() -> u64) -> Vec<T>
    where
        T: Copy,
    {
        let mut position = || (random() % self.count.max(1) as u64) as usize;
        let mut positions: Vec<usize> = (0..count).map(|_| position()).collect();
        positions.sort_unstable();
        let (mut sample, mut positions) =
            (Vec::with_capacity(count), positions.into_iter().peekable());
        let mut first = 0;
        for places in self.intervals.values() {
            let is_here = |position: &usize| *position < first + places.len();
            while let Some(position) = positions.next_if(is_here) {
                sample.push(*places.get(position - first));
            }
            first += places.len();
        }
        sample
    }

    /// Returns up to `count` valid entries, in order of their expiry intervals, with the ends of these. The callback `stands` decides whether
    /// an entry is valid. Invalid entries are removed along the way.
    pub(crate) fn soonest(&mut self, count: usize, stands: impl Fn(&T) -> bool) -> Vec<(u64, T)>
    where
        T: Copy,
    {
        let (mut soonest, mut from) = (Vec::new(), 0);
        while soonest.len() < count
            && let Some((&end, places)) = self.intervals.range_mut(from..).next()
        {
            let mut at = places.len();
            while at > 0 && soonest.len() < count {
                at -= 1;
                if stands(places.get(at)) {
                    soonest.push((end, *places.get(at)));
                } else {
                    places.swap_remove(at);
                    self.count -= 1;
                }
            }
            if places.is_empty() {
                self.intervals.remove(&end);
            }
            let Some(next) = end.checked_add(1) else { break };
            from = next;
        }
        soonest
    }

    /// Values of the intervals that have ended by `now_ms`.
    pub(crate) fn due(&self, now_ms: u64) -> impl Iterator<Item = &T> {
        self.intervals.range(..=now_ms).flat_map(|(_, places)| places.iter())
    }

    /// Removes and returns all values.
    pub(crate) fn take_all(&mut self) -> Vec<T> {
        let mut all = Vec::with_capacity(std::mem::take(&mut self.count));
        all.extend(std::mem::take(&mut self.intervals).into_values().flat_map(Entries::into_all));
        all
    }

    /// Keeps only the values for which `keep` returns true.
    pub(crate) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.intervals.retain(|_, places| {
            let all = std::mem::take(places).into_all();
            places.extend(all.filter(&keep));
            !places.is_empty()
        });
        self.count = self.intervals.values().map(Entries::len).sum();
    }

    /// Adds the values of another list.
    pub(crate) fn append(&mut self, other: Self) {
        self.count += other.count;
        for (end, mut places) in other.intervals {
            let here = self.intervals.entry(end).or_default();
            if here.is_empty() || places.len() > SWAPPED_MIN.max(here.len()) {
                std::mem::swap(here, &mut places);
            }
            here.extend(places.into_all());
        }
        for (lease, places) in other.leased {
            self.leased.entry(lease).or_default().extend(places);
        }
    }

    /// Number of values listed for leases, including overwritten ones.
    pub(crate) fn leased_len(&self) -> usize {
        self.leased.values().map(Vec::len).sum()
    }

    /// Memory in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let dated = self.intervals.values().map(Entries::capacity);
        let places: usize = dated.chain(self.leased.values().map(Vec::capacity)).sum();
        (places * size_of::<T>()) as u64
    }
}

/// Records of cask tables with an expiry time, by table.
#[derive(Debug, Default)]
pub struct RecordDeadlines {
    pub(crate) tables: BTreeMap<u32, Deadlines<KeyPlace>>,
    /// The tables with dated entries, each under a time before which none of them is due.
    queue: BTreeSet<(u64, u32)>,
    /// Each lease with the tables that may list records for it.
    pub(crate) leased: BTreeSet<(LeaseId, u32)>,
    /// Number of calls of [`RecordDeadlines::add`] since the owner has reset it.
    pub(crate) added: usize,
    /// Approximate current time; 0 if unknown.
    now_ms: u64,
    /// While `now_ms` is unknown: the latest time that the shard has recorded.
    floor_ms: u64,
    /// Number of entries after the last cleanup of stale ones.
    pub kept: usize,
    /// In a time-driven store, this list has all records that are not attached to leases.
    pub(crate) exact: Option<ExactDeadlines>,
}

impl RecordDeadlines {
    /// The earliest time at which a table may have values to remove.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Creates an empty list. `now_ms` is the approximate current time.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self { now_ms, ..Self::default() }
    }

    /// Adds a record with an expiry time.
    pub fn add(&mut self, table: u32, deadline_ms: u64, at: KeyPlace) {
        self.added += 1;
        if let Some(exact) = &mut self.exact
            && LeaseId::of_deadline(deadline_ms).is_none()
        {
            return exact.add(table, deadline_ms, at);
        }
        let deadlines = self.tables.entry(table).or_default();
        deadlines.now_ms = self.now_ms;
        let leases = deadlines.leased.len();
        deadlines.add(deadline_ms, at);
        if let Some(lease) = LeaseId::of_deadline(deadline_ms) {
            if deadlines.leased.len() > leases {
                self.leased.insert((lease, table));
            }
        } else if deadline_ms < deadlines.queued_ms {
            deadlines.requeue(table, &mut self.queue);
        }
    }

    /// Removes and returns up to `count` expired records of one table; `None` if there are none.
    pub(crate) fn take_due(&mut self, now_ms: u64, count: usize) -> Option<(u32, Vec<KeyPlace>)> {
        self.now_ms = now_ms;
        while let Some(&(_, table)) = self.queue.first().filter(|(first_ms, _)| *first_ms <= now_ms)
        {
            let deadlines = self.tables.get_mut(&table).expect("a queued table has a list");
            let due = deadlines.take_due(now_ms, count);
            deadlines.requeue(table, &mut self.queue);
            if !due.is_empty() {
                return Some((table, due));
            }
        }
        None
    }

    /// The tables that may list records for a lease.
    pub(crate) fn tables_of(&self, lease: LeaseId) -> Vec<u32> {
        self.leased.range((lease, 0)..=(lease, u32::MAX)).map(|(_, table)| *table).collect()
    }

    /// Forgets the records of a table that are listed for a lease.
    pub(crate) fn release(&mut self, lease: LeaseId, table: u32) {
        self.leased.remove(&(lease, table));
        self.tables.get_mut(&table).into_iter().for_each(|it| drop(it.leased.remove(&lease)));
    }

    /// Expired records with their tables.
    pub(crate) fn due(&self, now_ms: u64) -> impl Iterator<Item = (u32, KeyPlace)> {
        let due_of = move |(table, deadlines): (&u32, &Deadlines<KeyPlace>)| {
            let table = *table;
            deadlines.due(now_ms).map(move |at| (table, *at)).collect::<Vec<_>>()
        };
        self.tables.iter().flat_map(due_of)
    }

    /// Removes a table.
    pub(crate) fn forget(&mut self, table: u32) {
        if let Some(deadlines) = self.tables.remove(&table) {
            self.queue.remove(&(deadlines.queued_ms, table));
        }
        self.exact.iter_mut().for_each(|exact| exact.forget(table));
    }

    /// Creates the list of an opening. A clock that is behind the shard's recorded time `floor_ms` says nothing, and
    /// other shards may have recorded a much later time. The list then uses the shortest intervals while they are few.
    pub(crate) fn of_opening(wall_ms: u64, floor_ms: u64) -> Self {
        Self { floor_ms, ..Self::new(if wall_ms < floor_ms { 0 } else { wall_ms }) }
    }

    /// Takes note of a time that the shard has recorded.
    pub(crate) fn note_recorded(&mut self, time_ms: u64) {
        self.floor_ms = self.floor_ms.max(time_ms);
        if self.now_ms > 0 {
            self.advance(time_ms);
        }
    }

    /// Advances the approximate current time.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    /// Keeps only the records that their keydirs point to, and those attached to leases.
    pub(crate) fn retain_live(&mut self, keydirs: &BTreeMap<u32, Arc<Keydir>>) {
        self.tables.retain(|table, deadlines| {
            let Some(keydir) = keydirs.get(table) else { return false };
            deadlines.retain(|place| keydir.get(place.hash()).is_some_and(|at| place.is_at(at)));
            deadlines.len() > 0 || !deadlines.leased.is_empty()
        });
        self.queue.retain(|(_, table)| self.tables.contains_key(table));
        self.exact.iter_mut().for_each(|exact| exact.retain_live(keydirs));
        self.kept = self.len();
    }

    /// Removes and returns all records except those attached to leases. `now_ms` is the approximate current time.
    pub(crate) fn take_dated(&mut self, now_ms: u64) -> Self {
        let mut taken = Self::new(now_ms);
        (self.now_ms, self.kept) = (now_ms, 0);
        self.queue.clear();
        for (table, deadlines) in &mut self.tables {
            let leased = std::mem::take(&mut deadlines.leased);
            let dated =
                std::mem::replace(deadlines, Deadlines { leased, ..Deadlines::new(now_ms) });
            taken.tables.insert(*table, dated);
        }
        taken
    }

    /// Adds the records of another list.
    pub(crate) fn append(&mut self, other: Self) {
        for (table, deadlines) in other.tables {
            let here = self.tables.entry(table).or_default();
            here.append(deadlines);
            here.requeue(table, &mut self.queue);
        }
    }

    /// Number of listed records, including overwritten ones.
    pub(crate) fn len(&self) -> usize {
        let exact = self.exact.as_ref().map_or(0, ExactDeadlines::len);
        self.tables.values().map(Deadlines::len).sum::<usize>() + exact
    }

    /// As [`RecordDeadlines::len`], for one table.
    pub(crate) fn len_of(&self, table: u32) -> usize {
        let exact = self.exact.as_ref().map_or(0, |exact| exact.len_of(table));
        self.tables.get(&table).map_or(0, Deadlines::len) + exact
    }

    /// Memory in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let exact = self.exact.as_ref().map_or(0, ExactDeadlines::memory_bytes);
        self.tables.values().map(Deadlines::memory_bytes).sum::<u64>() + exact
    }
}

impl Expiring for RecordDeadlines {
    fn add(&mut self, table: u32, deadline_ms: u64, at: KeyPlace) {
        Self::add(self, table, deadline_ms, at);
        // A time-driven store lists its records in `exact`, and may have no intervals for the table.
        let has_many = |deadlines: &Deadlines<KeyPlace>| deadlines.intervals.len() > SHORTEST_MAX;
        if self.now_ms == 0 && self.tables.get(&table).is_some_and(has_many) {
            self.advance(self.floor_ms);
        }
    }

    fn clear(&mut self) {
        self.tables.clear();
        self.queue.clear();
        self.leased.clear();
        self.exact = self.exact.take().map(|_| ExactDeadlines::default());
    }
}

impl Deadlines<KeyPlace> {
    /// Queues `table`, whose list this is, under the end of its first interval.
    fn requeue(&mut self, table: u32, queue: &mut BTreeSet<(u64, u32)>) {
        let first_ms = self.intervals.first_key_value().map_or(u64::MAX, |(end, _)| *end);
        if first_ms != self.queued_ms {
            queue.remove(&(std::mem::replace(&mut self.queued_ms, first_ms), table));
            queue.extend((first_ms != u64::MAX).then_some((first_ms, table)));
        }
    }
}

impl Deadlines<SlotPlace> {
    /// Updates the expiry time of a slot after a write. `before_ms` is the previous expiry time, or
    /// zero for none. If the slot is already listed under an earlier time, no entry is added:
    /// expiry re-adds the slot when that entry comes due. A slot therefore has one entry however
    /// often its expiry is postponed.
    pub fn replace(&mut self, before_ms: u64, deadline_ms: u64, at: SlotPlace) {
        let is_leased = LeaseId::of_deadline(deadline_ms).is_some() && before_ms != deadline_ms;
        let is_listed = is_leased && !mutants::active("lease_slot_not_listed");
        if before_ms == 0 || before_ms > deadline_ms || is_listed {
            self.add(deadline_ms, at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_due_is_taken_once_and_in_order() {
        let mut deadlines = Deadlines::default();
        for at in 0..10_u32 {
            deadlines.add(u64::from(at) * INTERVAL_MS, at);
        }
        assert_eq!(deadlines.take_due(INTERVAL_MS - 1, 100), []);
        assert_eq!(deadlines.take_due(3 * INTERVAL_MS, 2), [0, 1]);
        assert_eq!(deadlines.take_due(3 * INTERVAL_MS, 2), [2]);
        assert_eq!(deadlines.len(), 7);
        assert_eq!(deadlines.take_due(u64::MAX, 100), [3, 4, 5, 6, 7, 8, 9]);
        assert_eq!((deadlines.len(), deadlines.take_due(u64::MAX, 1)), (0, Vec::new()));
    }

    #[test]
    fn what_is_kept_stays_due_at_its_time() {
        let mut deadlines = Deadlines::default();
        for at in 0..10_u32 {
            deadlines.add(u64::from(at) * INTERVAL_MS, at);
        }
        let mut rest = std::mem::take(&mut deadlines);
        deadlines.add(0, 10);
        rest.retain(|at| at % 2 == 0);
        assert_eq!(rest.len(), 5);
        deadlines.append(rest);
        assert_eq!(deadlines.len(), 6);
        assert_eq!(deadlines.take_due(3 * INTERVAL_MS, 9), [10, 0, 2]);
    }

    #[test]
    fn the_soonest_stand_and_others_before_them_are_forgotten() {
        let mut deadlines = Deadlines::default();
        for at in 0..100_u32 {
            deadlines.add(u64::from(at / 10) * INTERVAL_MS, at);
        }
        let soonest = deadlines.soonest(12, |at| at % 2 == 1);
        let mut soonest: Vec<_> = soonest.into_iter().map(|(_, at)| at).collect();
        soonest.sort_unstable();
        assert_eq!((soonest.len(), &soonest[..5]), (12, &[1, 3, 5, 7, 9][..]));
        assert!((85..90).contains(&deadlines.len()), "{}", deadlines.len());
        assert_eq!(deadlines.soonest(1000, |_| false), []);
        assert_eq!((deadlines.len(), deadlines.sample(5, || 3)), (0, Vec::new()));
    }

    #[test]
    fn a_sample_has_values_of_all_intervals() {
        let mut deadlines = Deadlines::default();
        for at in 0..100_u32 {
            deadlines.add(u64::from(at / 10) * INTERVAL_MS, at);
        }
        let mut next = 0;
        let sample = deadlines.sample(100, || {
            next += 7;
            next
        });
        assert_eq!(sample, (0..100).collect::<Vec<_>>());
    }

    #[test]
    fn few_intervals_hold_deadlines_of_any_distance_and_none_is_due_early_or_very_late() {
        let start = 1 << 40;
        let mut deadlines = Deadlines::new(start);
        for at in 0..1_000_000_u64 {
            deadlines.add(start + at * 31_536, at);
        }
        assert!(deadlines.intervals.len() < 8000, "{}", deadlines.intervals.len());
        for (end, places) in &deadlines.intervals {
            for at in places.iter() {
                let ahead = at * 31_536;
                let late = end - (start + ahead);
                assert!(late > 0 && late <= (ahead / PART).max(INTERVAL_MS), "{late} of {ahead}");
            }
        }
        deadlines.add(u64::MAX, 0);
    }

    #[test]
    fn only_tables_with_due_records_are_visited() {
        let hash = slotcask_cask::KeyHash { stripe: 1, stored: 2 };
        let place = KeyPlace::new(hash, slotcask_cask::Location::new(1, 0, 64).unwrap());
        let mut deadlines = RecordDeadlines::new(1);
        (1..=100).for_each(|table| deadlines.add(table, 1 << 30, place));
        deadlines.add(70, 5000, place);
        deadlines.add(80, 5000, place);
        deadlines.forget(80);
        let taken = deadlines.take_dated(2);
        deadlines.append(taken);
        assert_eq!(deadlines.take_due(9000, 9), Some((70, vec![place])));
        assert_eq!(deadlines.take_due(9000, 9), None);
        // A visit tells a list the time.
        assert_eq!(deadlines.tables.values().filter(|it| it.now_ms == 9000).count(), 1);
        assert_eq!(std::iter::from_fn(|| deadlines.take_due(1 << 31, 9)).count(), 99);
        assert!(deadlines.queue.is_empty());
    }

    #[test]
    fn a_deadline_that_moves_on_is_listed_once() {
        let mut deadlines = Deadlines::default();
        let at = SlotPlace { table: 1, slot: 2 };
        deadlines.replace(0, 5000, at);
        for later in 1..1000 {
            deadlines.replace(5000 * later, 5000 * (later + 1), at);
        }
        assert_eq!(deadlines.len(), 1);
        deadlines.replace(5_000_000, 1000, at);
        assert_eq!(deadlines.len(), 2);
    }
}
