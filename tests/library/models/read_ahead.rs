//! Tests read-ahead in scans of cask tables. Random workloads put, delete, merge and reopen while scans run in both
//! directions, on the table and on snapshots. A scan must return the current value of each key, and must not miss a key
//! that existed throughout. Other tests count disk reads.
//!
//! `SLOTCASK_SEEDS` sets the number of workloads; `SLOTCASK_SEED` runs a single one.

use crate::common::{ROOT, Random, seed_count, tiny, with_seeds};
use crate::planted;
use slotcask::{CaskOptions, CaskTable, Durability, Options, OrderedTable, Range, Store};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound;

const LIVES: u64 = 40;
const STEPS: u64 = 400;
const KEYS: u64 = 700;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A scan in progress.
struct Reading<T: OrderedTable> {
    range: Range<T>,
    descends: bool,
    last: Option<Vec<u8>>,
    /// Keys that have existed since the scan began.
    steady: Rows,
}

struct Life {
    disk: SimDisk,
    options: Options,
    store: Store,
    table: CaskTable,
    rows: Rows,
    random: Random,
}

fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

fn key_of(number: u64) -> Vec<u8> {
    format!("{:02}{number:05}", number % 7).into_bytes()
}

impl Life {
    fn begin(seed: u64) -> Self {
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        let options = tiny(1 + 3 * (seed % 4 / 3) as u32).durability(Durability::Buffered);
        let options = options.value_cache([0, 8 << 10, 40 << 10][seed as usize % 3]);
        let store = options.clone().open_in(env_of(seed, &disk), ROOT).unwrap();
        let table = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
        Self { disk, options, store, table, rows: Rows::new(), random: Random(seed) }
    }

    fn put(&mut self, key: Vec<u8>) {
        let len = 4 + self.random.below(100) as usize;
        let value = vec![self.random.below(256) as u8; len];
        self.table.put(&key, &value).unwrap();
        self.rows.insert(key, value);
    }

    fn tend(&mut self) {
        match self.random.below(4) {
            0 => self.store.checkpoint().unwrap(),
            1 => self.store.rotate().unwrap(),
            2 => drop(self.store.merge().unwrap()),
            _ => self.store.sync().unwrap(),
        }
    }

    fn open_again(self) -> Self {
        let Self { disk, options, store, table, rows, random } = self;
        drop(table);
        store.close().unwrap();
        let store = options.clone().open_in(env_of(random.0, &disk), ROOT).unwrap();
        let table = store.open_cask("c").unwrap();
        Self { disk, options, store, table, rows, random }
    }

    /// Begins a scan of a table or of a view of it.
    fn scan<T: OrderedTable>(&mut self, range: Range<T>) -> Reading<T> {
        let descends = self.random.below(2) == 0;
        let range = if descends { range.descending() } else { range };
        Reading { range, descends, last: None, steady: self.rows.clone() }
    }

    /// Writes a few keys, near the scan's position or anywhere.
    fn write(&mut self, near: Option<&Vec<u8>>, steady: &mut Rows) {
        for _ in 0..self.random.below(12) {
            let mut key = key_of(self.random.below(KEYS));
            if let Some(near) = near.filter(|_| self.random.below(2) == 0) {
                let next =
                    self.rows.range::<[u8], _>((Bound::Excluded(&near[..]), Bound::Unbounded));
                key = next
                    .map(|(key, _)| key.clone())
                    .nth(self.random.below(9) as usize)
                    .unwrap_or(key);
            }
            if self.random.below(4) == 0 {
                self.table.delete(&key).unwrap();
                self.rows.remove(&key);
                steady.remove(&key);
            } else {
                self.put(key);
            }
        }
        if self.random.below(8) == 0 {
            self.tend();
        }
    }

    fn run(mut self) {
        (0..KEYS).for_each(|number| self.put(key_of(number)));
        for _ in 0..6 {
            if self.random.below(2) == 0 {
                self = self.open_again();
            }
            let snapshot = self.store.snapshot().unwrap();
            let at_snapshot = self.rows.clone();
            let mut now = self.scan(self.table.scan().unwrap());
            let mut then = self.scan(self.table.at(&snapshot).scan().unwrap());
            for _ in 0..STEPS {
                let mut steady = std::mem::take(&mut now.steady);
                self.write(now.last.as_ref(), &mut steady);
                now.steady = steady;
                let steps = self.random.below(20);
                let now_goes_on = now.go_on(steps, &self.rows);
                let then_goes_on = then.go_on(steps, &at_snapshot);
                if !now_goes_on && !then_goes_on {
                    break;
                }
            }
        }
    }
}

impl<T: OrderedTable> Reading<T> {
    /// Advances the scan by `steps`, and checks each pair. Returns false at the end.
    fn go_on(&mut self, steps: u64, rows: &Rows) -> bool {
        for _ in 0..steps {
            let next = self.range.next_ref().unwrap();
            let next = next.map(|(key, value)| (key.to_vec(), value.to_vec()));
            if let Some((key, value)) = &next {
                assert_eq!(Some(value), rows.get(key), "the value of {}", text(key));
            }
            let key = next.map(|(key, _)| key);
            self.check_passed(key.as_deref());
            if key.is_none() {
                return false;
            }
            self.last = key;
        }
        true
    }

    /// Asserts that the scan skipped no key between the last one and `next`.
    fn check_passed(&self, next: Option<&[u8]>) {
        let bound =
            |key: Option<&[u8]>| key.map_or(Bound::Unbounded, |key| Bound::Excluded(key.to_vec()));
        let (last, next) = (bound(self.last.as_deref()), bound(next));
        let between = if self.descends { (next, last) } else { (last, next) };
        if let (Bound::Excluded(from), Bound::Excluded(to)) = &between {
            assert!(from < to, "{from:?} and {to:?} are out of order");
        }
        let missing = self.steady.range(between).next();
        assert!(missing.is_none(), "{:?} was passed over", missing.map(|(key, _)| text(key)));
    }
}

#[test]
fn scans_that_read_ahead_show_what_is_there() {
    with_seeds(seed_count(LIVES), |seed| Life::begin(seed).run());
}

planted::searches! {
    scans_that_read_ahead_show_what_is_there {
        "ahead_trusts_old_place" => "the value of",
        "ahead_skips_unflushed" => "was passed over",
    }
}

/// Returns the number of rows of a scan, and the number of disk reads that it needed.
fn count<P: Debug>(
    disk: &SimDisk,
    pairs: impl Iterator<Item = slotcask::Result<P>>,
) -> (usize, u64) {
    let reads = || disk.op_count(OpFilter::Kind(OpKind::Read));
    let before = reads();
    let rows = pairs.inspect(|pair| assert!(pair.is_ok(), "{pair:?}")).count();
    (rows, reads() - before)
}

/// Creates a store whose table was written in random order, and reopens it.
fn cold_store(disk: &SimDisk, rows: u64, value_len: usize, value_cache: u64) -> (Store, CaskTable) {
    let options = || {
        let options = tiny(1).segment_size(1 << 20).log_size(6 << 20).value_cache(value_cache);
        options.durability(Durability::Buffered)
    };
    let store = options().open_in(env_of(1, disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    for number in 0..rows {
        let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
        table.put(key, vec![number as u8; value_len]).unwrap();
    }
    store.close().unwrap();
    let store = options().open_in(env_of(2, disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    (store, table)
}

#[test]
fn a_cold_scan_reads_many_rows_at_a_time() {
    const ROWS: u64 = 20_000;
    for value_cache in [0, 512 << 10] {
        let disk = SimDisk::new(SimOptions::default());
        let (store, table) = cold_store(&disk, ROWS, 100, value_cache);
        let snapshot = store.snapshot().unwrap();
        let check = |(rows, reads): (usize, u64), what: &str| {
            assert_eq!(rows as u64, ROWS, "{what}");
            assert!(
                reads > 0 && reads < ROWS / 50,
                "{what}: {reads} reads, cache of {value_cache}"
            );
        };
        check(count(&disk, table.scan().unwrap()), "ascending");
        check(count(&disk, table.scan().unwrap().descending()), "descending");
        check(count(&disk, table.at(&snapshot).scan().unwrap()), "at a snapshot");
    }
}

#[test]
fn loops_that_show_replaced_rows_read_many_at_a_time() {
    const ROWS: u64 = 20_000;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, ROWS, 100, 0);
    let snapshot = store.snapshot().unwrap();
    for number in (0..ROWS).filter(|number| number % 3 > 0) {
        let key = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
        table.put(key, [number as u8; 90]).unwrap();
    }
    let check = |(rows, reads): (usize, u64), loop_over: &str| {
        assert_eq!(rows as u64, ROWS, "{loop_over}");
        assert!(reads < ROWS / 20, "{loop_over}: {reads} reads");
    };
    check(count(&disk, table.at(&snapshot).scan().unwrap()), "the snapshot in order");
    check(count(&disk, table.at(&snapshot).iter()), "the snapshot in no order");
    check(count(&disk, table.iter()), "the table in no order");
    let view = table.at(&snapshot);
    let first = view.scan().unwrap().next().unwrap().unwrap();
    assert_eq!(first.1.len(), 100, "the value at the snapshot");
}

#[test]
fn keys_that_a_snapshot_cannot_see_cost_no_read_each() {
    const ROWS: u64 = 10_000;
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, ROWS, 100, 0);
    let snapshot = store.snapshot().unwrap();
    for number in ROWS..2 * ROWS {
        table.put(number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes(), [0; 100]).unwrap();
    }
    store.sync().unwrap();
    let (rows, reads) = count(&disk, table.at(&snapshot).scan().unwrap());
    assert!(rows as u64 == ROWS && reads < ROWS / 10, "{rows} rows, {reads} reads");
}

#[test]
fn gets_of_many_keys_read_neighbours_together() {
    const ROWS: u64 = 20_000;
    let disk = SimDisk::new(SimOptions::default());
    let (_store, table) = cold_store(&disk, ROWS, 100, 0);
    let key = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
    let mut keys: Vec<_> = (0..ROWS).map(key).collect();
    // Add a duplicate key and a missing one.
    keys.extend([key(7), key(ROWS)]);
    let before = disk.op_count(OpFilter::Kind(OpKind::Read));
    let values = table.get_many(&keys).unwrap();
    let reads = disk.op_count(OpFilter::Kind(OpKind::Read)) - before;
    assert!(reads < ROWS / 50, "{reads} reads");
    for (number, value) in (0..ROWS).chain([7]).zip(&values) {
        assert_eq!(value.as_deref(), Some(&[number as u8; 100][..]), "row {number}");
    }
    assert_eq!(values.last(), Some(&None));
}

#[test]
fn a_short_scan_reads_little_more_than_its_rows() {
    let disk = SimDisk::new(SimOptions::default());
    let (_store, table) = cold_store(&disk, 2000, 100, 0);
    let before = disk.op_count(OpFilter::Kind(OpKind::Read));
    table.first().unwrap().unwrap();
    assert_eq!(disk.op_count(OpFilter::Kind(OpKind::Read)) - before, 1);
    table.scan().unwrap().page(10).unwrap();
    assert!(disk.op_count(OpFilter::Kind(OpKind::Read)) - before <= 1 + 1 + 16);
}

#[test]
fn the_first_scan_of_a_small_table_reads_nothing() {
    let disk = SimDisk::new(SimOptions::default());
    let (store, table) = cold_store(&disk, 5000, 100, 8 << 20);
    assert_eq!(count(&disk, table.scan().unwrap()), (5000, 0));
    // Check again after a kill, when the newest values are only in the log.
    table.put(b"new", b"value").unwrap();
    store.sync().unwrap();
    let disk = disk.after_kill();
    let store = tiny(1).segment_size(1 << 20).log_size(6 << 20).open_in(env_of(3, &disk), ROOT);
    let table = store.unwrap().open_cask("c").unwrap();
    assert_eq!(count(&disk, table.scan().unwrap()), (5001, 0));
}

#[test]
fn large_and_small_values_are_found_together() {
    let disk = SimDisk::new(SimOptions::default());
    let options = || tiny(1).segment_size(4 << 20).log_size(24 << 20).value_cache(0);
    let store = options().open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    let len_of = |number: u32| if number % 5 < 2 { 300_000 } else { number as usize * 50 };
    for number in 0..100_u32 {
        table.put(number.to_le_bytes(), vec![number as u8; len_of(number)]).unwrap();
    }
    store.close().unwrap();
    let store = options().open_in(env_of(2, &disk), ROOT).unwrap();
    let table = store.open_cask("c").unwrap();
    let pairs: Vec<_> = table.scan().unwrap().map(|pair| pair.unwrap()).collect();
    let expected = (0..100_u32)
        .map(|number| (number.to_le_bytes().to_vec(), vec![number as u8; len_of(number)]));
    assert!(pairs == expected.collect::<Vec<_>>(), "{} pairs", pairs.len());
}
