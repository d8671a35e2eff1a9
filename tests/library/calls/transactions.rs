//! Transactions on one shard and on four are serializable, atomic and durable. A checker verifies histories of real threads over 6
//! keys and their ranges. Other tests force single conflicts, or cut the power at every disk call.

use crate::common::{ROOT, seal, store, timed_world, tiny};
use crate::planted;
use slotcask::{
    Batch, CaskOptions, Durability, Error, Map, Options, Store, Table, TableOptions, WriteOptions,
};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Values by key: 0 to 2 are in a fixed table, the others in a map.
type State = [Option<u64>; 6];
const KEYS: usize = 6;

/// One read or write of a transaction.
#[derive(Debug, Clone)]
enum Step {
    Read(usize, Option<u64>),
    Write(usize, Option<u64>),
    Range(Scan, Vec<(usize, u64)>),
}

/// A range read with a direction and a limit.
#[derive(Debug, Clone, Copy)]
struct Scan {
    first: usize,
    last: usize,
    descending: bool,
    limit: usize,
}

impl Scan {
    /// Returns the pairs that the scan must find in `state`.
    fn of(self, state: &State) -> Vec<(usize, u64)> {
        let keys = self.first..=self.last;
        let mut found: Vec<_> = keys.filter_map(|key| Some((key, state[key]?))).collect();
        if self.descending {
            found.reverse();
        }
        found.truncate(self.limit);
        found
    }
}

/// A transaction with the times of its call and its return.
#[derive(Debug, Clone)]
struct Done {
    called: u64,
    returned: u64,
    steps: Vec<Step>,
}

/// Returns the state after a transaction; `None` if its reads contradict `state`.
fn after(mut state: State, done: &Done) -> Option<State> {
    for step in &done.steps {
        match step {
            Step::Read(key, seen) if state[*key] != *seen => return None,
            Step::Range(scan, seen) if scan.of(&state) != *seen => return None,
            Step::Read(..) | Step::Range(..) => {}
            Step::Write(key, value) => state[*key] = *value,
        }
    }
    Some(state)
}

/// Searches for an order of all transactions that explains their reads, and in which no transaction precedes one that
/// returned before it was called. The transactions of a thread are in order, so a position in each thread describes the
/// completed set.
fn is_serializable(threads: &[Vec<Done>]) -> bool {
    let mut open = vec![(vec![0; threads.len()], State::default())];
    let mut tried = HashSet::new();
    while let Some((at, state)) = open.pop() {
        let next = || {
            threads
                .iter()
                .zip(&at)
                .enumerate()
                .filter_map(|(n, (done, at))| Some((n, done.get(*at)?)))
        };
        let Some(horizon) = next().map(|(_, done)| done.returned).min() else { return true };
        for (thread, done) in next().filter(|(_, done)| done.called <= horizon) {
            if let Some(state) = after(state, done) {
                let mut at = at.clone();
                at[thread] += 1;
                if tried.insert((at.clone(), state)) {
                    open.push((at, state));
                }
            }
        }
    }
    false
}

/// Keys from here on are in the map. All are below 256, so their bytes sort in numeric order.
const OF_MAP: usize = 3;

struct Tables {
    store: Store,
    slots: Table,
    map: Map<u64, u64>,
}

impl Tables {
    fn new(store: Store) -> slotcask::Result<Self> {
        let slots = store.table_or_create("slots", TableOptions::fixed(8, 8).ordered(true))?;
        let map = store.map_with("map", CaskOptions::new())?;
        Ok(Self { store, slots, map })
    }

    fn get(&self, tx: &slotcask::Transaction, key: usize) -> slotcask::Result<Option<u64>> {
        if key >= OF_MAP {
            return tx.get(&self.map, &(key as u64));
        }
        let value = tx.get(&self.slots, &key.to_le_bytes())?;
        Ok(value.map(|value| u64::from_le_bytes(value.try_into().unwrap())))
    }

    fn set(
        &self,
        tx: &slotcask::Transaction,
        key: usize,
        value: Option<u64>,
    ) -> slotcask::Result<()> {
        match value {
            None if key >= OF_MAP => tx.delete(&self.map, &(key as u64)),
            None => tx.delete(&self.slots, &key.to_le_bytes()),
            Some(value) if key >= OF_MAP => tx.put(&self.map, &(key as u64), &value),
            Some(value) => tx.put(&self.slots, &key.to_le_bytes(), &value.to_le_bytes()),
        }
    }

    /// Scans the table that contains key `scan.first`.
    fn scan(&self, tx: &slotcask::Transaction, scan: Scan) -> slotcask::Result<Vec<(usize, u64)>> {
        let Scan { first, last, descending, limit } = scan;
        if first >= OF_MAP {
            let range = first as u64..=last as u64;
            let rows = match descending {
                true => tx.range_descending(&self.map, range, limit),
                false => tx.range(&self.map, range, limit),
            }?;
            return Ok(rows.into_iter().map(|(key, value)| (key as usize, value)).collect());
        }
        let range = first.to_le_bytes().to_vec()..=last.to_le_bytes().to_vec();
        let rows = match descending {
            true => tx.range_descending(&self.slots, range, limit),
            false => tx.range(&self.slots, range, limit),
        }?;
        let number = |bytes: Vec<u8>| bytes.try_into().unwrap();
        let pair =
            |(key, value)| (usize::from_le_bytes(number(key)), u64::from_le_bytes(number(value)));
        Ok(rows.into_iter().map(pair).collect())
    }

    /// As `scan`, but bypasses the transaction, so the read is not checked for conflicts.
    fn scan_past(&self, scan: Scan) -> slotcask::Result<Vec<(usize, u64)>> {
        let rows = self.map.range(scan.first as u64..=scan.last as u64);
        let rows = if scan.descending { rows.descending() } else { rows };
        let pair =
            |row: slotcask::Result<(u64, u64)>| row.map(|(key, value)| (key as usize, value));
        rows.take(scan.limit).map(pair).collect()
    }
}

#[test]
fn threads_are_serializable() {
    for shards in [1, 4, 1, 4] {
        planted::begin_case();
        assert!(
            is_serializable(&histories(shards, false)),
            "no order of the transactions explains what they saw"
        );
    }
}

/// Tests the checker itself: it must notice range reads that bypass the transaction.
#[test]
fn ranges_that_are_not_compared_are_found() {
    assert!(
        (0..20).any(|_| !is_serializable(&histories(1, true))),
        "the checker saw nothing wrong"
    );
}

/// Records the transactions of four threads. With `past`, range reads of the map bypass the transactions.
fn histories(shards: u32, past: bool) -> Vec<Vec<Done>> {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(shards).log_size(16 << 20).durability(Durability::Buffered);
    let tables = Tables::new(options.open(dir.path()).unwrap()).unwrap();
    let (clock, values) = (AtomicU64::new(1), AtomicU64::new(1));
    let tick = || clock.fetch_add(1, Ordering::SeqCst);
    let live = |seed: u64| {
        let (mut random, mut history) = (seed, Vec::new());
        for n in 0..1500 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(2 * seed + 1);
            let (mut steps, mut has_paused, called) = (Vec::new(), false, tick());
            let ran = tables.store.transact(|tx| {
                steps.clear();
                let mut bits = random >> 32;
                for _ in 0..2 + bits % 4 {
                    bits /= 5;
                    let key = (bits % KEYS as u64) as usize;
                    match (bits / 7) % 6 {
                        0 | 1 => steps.push(Step::Read(key, tables.get(tx, key)?)),
                        2 | 3 => {
                            let last = if key >= OF_MAP { KEYS - 1 } else { OF_MAP - 1 };
                            let (descending, limit) = (bits % 2 == 0, 1 + (bits / 5 % 3) as usize);
                            let scan = Scan { first: key, last, descending, limit };
                            let seen = match past && key >= OF_MAP {
                                true => tables.scan_past(scan)?,
                                false => tables.scan(tx, scan)?,
                            };
                            steps.push(Step::Range(scan, seen));
                        }
                        kind => {
                            let value = (kind > 4).then(|| values.fetch_add(1, Ordering::Relaxed));
                            tables.set(tx, key, value)?;
                            steps.push(Step::Write(key, value));
                        }
                    }
                }
                if n % 8 == 0 && !std::mem::replace(&mut has_paused, true) {
                    // Other threads commit meanwhile, even if all share one processor.
                    std::thread::sleep(Duration::from_micros(50));
                }
                Ok(())
            });
            ran.unwrap();
            history.push(Done { called, returned: tick(), steps });
            if seed == 1 && n % 300 == 299 {
                seal(&tables.store);
            }
        }
        history
    };
    std::thread::scope(|scope| {
        let live = &live;
        let threads: Vec<_> = (1..=4).map(|seed| scope.spawn(move || live(seed))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Increments are not lost if other writers change the value between read and write.
#[test]
fn no_update_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(1).log_size(16 << 20).durability(Durability::Buffered);
    let tables = Tables::new(options.open(dir.path()).unwrap()).unwrap();
    for round in 1..=20 {
        planted::begin_case();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..1000 {
                        let count = |tx: &slotcask::Transaction| {
                            let count = tables.get(tx, 0)?.unwrap_or(0);
                            tables.set(tx, 0, Some(count + 1))
                        };
                        tables.store.transact(count).unwrap();
                    }
                });
            }
        });
        let count = tables.store.transact(|tx| tables.get(tx, 0)).unwrap();
        assert_eq!(count, Some(round * 4000));
    }
}

/// If another thread changes a value between a transaction's read and its commit, the closure runs again and sees the
/// change.
#[test]
fn a_change_runs_it_again() {
    let (store, _disk) = store(1, 1);
    let tables = Tables::new(store).unwrap();
    // In both kinds of tables, the key is overwritten, created or deleted in between.
    for key in 0..KEYS {
        for (before, between) in [(Some(1), Some(2)), (None, Some(3)), (Some(4), None)] {
            tables.store.transact(|tx| tables.set(tx, key, before)).unwrap();
            let mut seen = Vec::new();
            let ran = tables.store.transact(|tx| {
                seen.push(tables.get(tx, key)?);
                if seen.len() == 1 {
                    let other = || tables.store.transact(|tx| tables.set(tx, key, between));
                    std::thread::scope(|scope| scope.spawn(other).join().unwrap())?;
                }
                tables.set(tx, (key + 1) % KEYS, Some(9))
            });
            ran.unwrap();
            assert_eq!(seen, [before, between], "key {key}");
        }
    }
}

/// A new key in a range that was read also reruns the closure. A new key after the pairs that were read does not.
#[test]
fn a_new_key_in_a_range_runs_it_again() {
    let (store, _disk) = store(2, 1);
    let tables = Tables::new(store).unwrap();
    for (descending, new, runs) in [(false, 15, 2), (false, 25, 1), (true, 25, 2), (true, 15, 1)] {
        tables.map.delete_range(..).unwrap();
        tables.map.put_many(&[(10, 1), (20, 2), (30, 3)]).unwrap();
        let mut seen = Vec::new();
        let ran = tables.store.transact(|tx| {
            let rows = match descending {
                true => tx.range_descending(&tables.map, 5..35, 2),
                false => tx.range(&tables.map, 5..35, 2),
            };
            seen.push(rows?.iter().map(|(key, _)| *key).collect::<Vec<u64>>());
            if seen.len() == 1 {
                let other = || tables.map.put(&new, &3);
                std::thread::scope(|scope| scope.spawn(other).join().unwrap())?;
            }
            tx.put(&tables.map, &1, &0)
        });
        ran.unwrap();
        assert_eq!(seen.len(), runs, "descending: {descending}, new: {new}");
        assert_eq!(seen[0], if descending { [30, 20] } else { [10, 20] });
        assert_eq!(seen.last().unwrap().contains(&new), runs == 2);
    }
}

/// All reads of one run belong to the same state. Otherwise a read returns a conflict before the closure can act on its
/// results.
#[test]
fn a_closure_sees_one_state() {
    let (store, _disk) = store(3, 1);
    let tables = Tables::new(store).unwrap();
    let set_both = |value| {
        let both =
            tables.store.transact(|tx| (0..4).try_for_each(|key| tables.set(tx, key, Some(value))));
        both.unwrap();
    };
    set_both(1);
    let mut runs = 0;
    let sum = tables.store.transact(|tx| {
        runs += 1;
        let first = tables.get(tx, 0)?;
        if runs == 1 {
            std::thread::scope(|scope| scope.spawn(|| set_both(2)).join().unwrap());
        }
        let second = tables.get(tx, 3)?;
        assert_eq!(first, second, "they never differed");
        Ok(first)
    });
    assert_eq!((sum.unwrap(), runs), (Some(2), 2));
}

#[test]
fn it_reads_what_it_wrote() {
    let (store, _disk) = store(4, 1);
    let tables = Tables::new(store).unwrap();
    tables.map.put_many(&[(1, 1), (3, 3), (5, 5)]).unwrap();
    let rows = tables.store.transact(|tx| {
        tx.put(&tables.map, &2, &22)?;
        tx.put(&tables.map, &3, &33)?;
        assert_eq!(tx.pop_first(&tables.map)?, Some((1, 1)));
        assert_eq!(tx.get(&tables.map, &1)?, None);
        let first = tx.range(&tables.map, .., 2)?;
        assert_eq!(first, [(2, 22), (3, 33)]);
        tx.put(&tables.map, &9, &9)?;
        assert_eq!(tx.range_descending(&tables.map, ..9, 2)?, [(5, 5), (3, 33)]);
        assert_eq!(tx.pop_last(&tables.map)?, Some((9, 9)));
        assert_eq!(tx.range_descending(&tables.map, .., 9)?, [(5, 5), (3, 33), (2, 22)]);
        tx.range(&tables.map, 3.., usize::MAX)
    });
    assert_eq!(rows.unwrap(), [(3, 33), (5, 5)]);
    let rows: Vec<(u64, u64)> = tables.map.iter().collect::<slotcask::Result<_>>().unwrap();
    assert_eq!(rows, [(2, 22), (3, 33), (5, 5)]);
}

/// Transfers money between four accounts until the power fails. Sets `acknowledged` to the number of acknowledged
/// transfers, once the accounts exist.
fn transfer(disk: &SimDisk, acknowledged: &mut Option<u64>) -> slotcask::Result<()> {
    let tables = Tables::new(tiny(1).open_in(env_of(1, disk), ROOT)?)?;
    let start =
        |tx: &slotcask::Transaction| (0..4).try_for_each(|key| tables.set(tx, key, Some(1000)));
    tables.store.transact(start)?;
    *acknowledged = Some(0);
    for n in 0..24 {
        let (from, to) = (n % 4, (n + 1 + n / 4 % 3) % 4);
        tables.store.transact(|tx| {
            let (less, more) = (tables.get(tx, from)?, tables.get(tx, to)?);
            tables.set(tx, from, less.map(|less| less - 1))?;
            tables.set(tx, to, more.map(|more| more + 1))?;
            tx.put(&tables.map, &7, &(n as u64 + 1))
        })?;
        *acknowledged = Some(n as u64 + 1);
        if n % 10 == 9 {
            tables.store.checkpoint()?;
        }
    }
    Ok(())
}

#[test]
fn a_power_failure_leaves_all_or_nothing() {
    let whole = SimDisk::new(SimOptions::default());
    transfer(&whole, &mut None).unwrap();
    let events = whole.io_count();
    assert!(events > 50, "{events}");
    for stop in 0..events {
        let disk = SimDisk::new(SimOptions::default());
        disk.stop_after(stop);
        let mut acknowledged = None;
        let _ = transfer(&disk, &mut acknowledged);
        for mut plan in [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(stop)] {
            let image = disk.crash(&mut plan);
            let tables = Tables::new(tiny(1).open_in(env_of(2, &image), ROOT).unwrap()).unwrap();
            let all = |tx: &slotcask::Transaction| (0..4).map(|key| tables.get(tx, key)).collect();
            let accounts: Vec<Option<u64>> = tables.store.transact(all).unwrap();
            let sum = accounts.iter().try_fold(0, |sum, account| Some(sum + (*account)?));
            let transfers = tables.map.get(&7).unwrap().unwrap_or(0);
            let what = format!("cut at {stop}: {accounts:?}, {transfers} of {acknowledged:?}");
            match acknowledged {
                Some(least) => {
                    assert_eq!(sum, Some(4000), "{what}");
                    assert!((least..=least + 1).contains(&transfers), "{what}");
                }
                None => assert!(sum == Some(4000) || accounts == [None; 4], "{what}"),
            }
        }
    }
}

/// Evaluation and commit as separate steps. A commit after a conflict writes nothing.
#[test]
fn a_late_commit_is_refused() {
    let (store, _disk) = store(5, 1);
    let tables = Tables::new(store.clone()).unwrap();
    for key in [0, OF_MAP] {
        let add = |by| {
            let transaction = store.begin(&WriteOptions::new()).unwrap();
            let sum = tables.get(&transaction, key).unwrap().unwrap_or(0) + by;
            tables.set(&transaction, key, Some(sum)).unwrap();
            tables.set(&transaction, key + 1, Some(sum)).unwrap();
            transaction
        };
        let (first, second) = (add(1), add(10));
        assert!(store.commit(first).unwrap());
        assert!(!store.commit(second).unwrap());
        let both = |key| store.transact(|tx| Ok((tables.get(tx, key)?, tables.get(tx, key + 1)?)));
        assert_eq!(both(key).unwrap(), (Some(1), Some(1)));
        assert!(store.commit(add(10)).unwrap());
        // Without its reads, a transaction is a batch.
        let (late, other) = (add(100), add(5));
        assert!(store.commit(other).unwrap());
        Batch::from(late).commit().unwrap();
        assert_eq!(both(key).unwrap(), (Some(111), Some(111)));
    }
}

/// No value expires between two reads of one run.
#[test]
fn a_closure_has_one_time() {
    let (env, _disk, clock) = timed_world(1);
    let store = tiny(1).open_in(env, ROOT).unwrap();
    let (map, second) = (store.map::<u64, u64>("m").unwrap(), Duration::from_secs(1));
    map.put_many_with(&[(1, 1), (2, 2)], &WriteOptions::new().ttl(second)).unwrap();
    let mut seen = Vec::new();
    let ran = store.transact(|tx| {
        let first = tx.expiry(&map, &1)?;
        clock.advance(2 * second);
        assert_eq!((tx.expiry(&map, &1)?, tx.expiry(&map, &2)?), (first, first));
        seen.push((tx.get(&map, &1)?, tx.range(&map, .., 9)?.len()));
        Ok(())
    });
    ran.unwrap();
    assert_eq!(seen, [(Some(1), 2), (None, 0)]);
}

/// A long transaction no longer compares its earlier reads. It still notices each kind of change to them, at its next
/// read or at its commit, and no other change.
#[test]
fn a_long_transaction_notices_what_changes_its_reads() {
    fn check<V: slotcask::Value + Default + slotcask::AsValue<V>>() {
        [1, 4].into_iter().for_each(check_on::<V>);
    }
    fn check_on<V: slotcask::Value + Default + slotcask::AsValue<V>>(shards: u32) {
        // The log is large, because a merge that moves a record may also run the closure again.
        let options =
            tiny(shards).segment_size(1 << 20).log_size(32 << 20).durability(Durability::Buffered);
        let store = options.open_in(crate::common::world(9).0, ROOT).unwrap();
        let (map, other) = (store.map::<u64, V>("m").unwrap(), store.map::<u64, u64>("o").unwrap());
        let put = |key| map.put(&key, &V::default()).unwrap();
        let changes: [(&(dyn Fn() + Sync), usize); 8] = [
            (&|| put(4), 2),
            (&|| put(5), 2),
            (&|| put(201), 2),
            (&|| drop(map.remove(&4).unwrap()), 2),
            (&|| assert_eq!(map.delete_range(200..203).unwrap(), 2), 2),
            (&|| store.clear_table("m").unwrap(), 2),
            (&|| put(150), 1),
            (&|| put(211), 1),
        ];
        for (number, (change, expected)) in changes.iter().enumerate() {
            for reads_on in [false, true] {
                map.delete_range(..).unwrap();
                (0..120).for_each(|key| put(2 * key));
                let beside =
                    |f: &(dyn Fn() + Sync)| std::thread::scope(|scope| drop(scope.spawn(f)));
                let (mut runs, mut ends) = (0, 0);
                let ran = store.transact(|tx| {
                    runs += 1;
                    tx.range(&map, 200.., 3)?;
                    for key in 0..50 {
                        beside(&|| other.put(&0, &0).unwrap());
                        tx.get(&map, &key)?;
                    }
                    if runs == 1 {
                        beside(*change);
                    }
                    if reads_on {
                        tx.get(&other, &1)?;
                    }
                    ends += 1;
                    tx.put(&other, &2, &0)
                });
                ran.unwrap();
                assert_eq!(
                    (runs, ends),
                    (*expected, if reads_on { 1 } else { runs }),
                    "change {number}"
                );
            }
        }
    }
    check::<u64>();
    check::<String>();
}

planted::searches! {
    a_change_runs_it_again {
        "transact_trusts_reads" => "seen, [before, between]",
        "transact_compares_presence" => "seen, [before, between]",
        "transact_forgets_missing" => "seen, [before, between]",
    }
    a_new_key_in_a_range_runs_it_again {
        "transact_forgets_ranges" => "seen.len(), runs",
    }
    threads_are_serializable {
        "transact_forgets_ranges" => "no order of the transactions",
    }
    no_update_is_lost {
        "transact_compares_early" => "assert_eq!(count,",
    }
    a_closure_has_one_time {
        "transact_time_runs" => "left: (None, None)",
    }
    a_long_transaction_notices_what_changes_its_reads {
        "transact_read_set_forgets_ranges" => "change 2",
    }
    it_reads_what_it_wrote {
        "transact_reads_past_writes" => "tx.get(&tables.map, &1)",
    }
    a_power_failure_leaves_all_or_nothing {
        "transact_answers_early" => "cut at",
    }
}

#[test]
fn the_checker_refuses_what_it_must() {
    use Step::{Range, Read, Write};
    let done = |called, returned, steps: &[Step]| Done { called, returned, steps: steps.to_vec() };
    let first = done(0, 1, &[Write(0, Some(1)), Write(1, Some(1))]);
    let skew = |read, write| done(2, 9, &[Read(read, Some(1)), Write(write, Some(2))]);
    // Write skew: each transaction reads the old value of the key that the other one writes.
    assert!(!is_serializable(&[vec![first.clone(), skew(0, 1)], vec![skew(1, 0)]]));
    // The same writes are valid in sequence.
    let later = done(2, 9, &[Read(1, Some(2)), Write(0, Some(2))]);
    assert!(is_serializable(&[vec![first.clone(), skew(0, 1)], vec![later]]));
    // A read of only half of a transaction.
    assert!(!is_serializable(&[
        vec![first.clone()],
        vec![done(0, 9, &[Read(0, Some(1)), Read(1, None)])]
    ]));
    // A read of an old value after it was overwritten.
    let stale = done(2, 3, &[Read(0, None)]);
    assert!(!is_serializable(&[vec![first.clone()], vec![stale]]));
    // Each transaction finds its range empty, and puts a key into the other's range.
    let alone = |first, last, write| {
        let scan = Scan { first, last, descending: false, limit: 9 };
        done(2, 9, &[Range(scan, Vec::new()), Write(write, Some(2))])
    };
    assert!(!is_serializable(&[vec![first.clone(), alone(2, 3, 4)], vec![alone(4, 5, 3)]]));
    assert!(is_serializable(&[vec![first, alone(2, 3, 4)], vec![alone(5, 5, 3)]]));
}

#[test]
fn what_cannot_be_is_refused_by_name() {
    let store = tiny(2).independent_shards(true).open_in(crate::common::world(5).0, ROOT).unwrap();
    let map = store.map::<u64, u64>("spread").unwrap();
    let all = (0..64).collect::<Vec<_>>();
    let error = store.transact(|tx| all.iter().try_for_each(|key| tx.put(&map, key, key)));
    let error = error.unwrap_err();
    assert!(matches!(error, Error::BatchOverShards { .. }), "{error}");
    assert!(error.to_string().contains("pin the tables to one shard"), "{error}");
    let error = store.transact(|tx| tx.range(&map, .., 1)).unwrap_err();
    assert!(matches!(error, Error::BatchOverShards { .. }), "{error}");
    // Writes that bypass the transaction are refused, because the closure may run several times.
    let error = store.transact(|_| map.put(&1, &1)).unwrap_err();
    assert!(matches!(error, Error::InTransaction), "{error}");
    let error = store.transact(|_| store.transact(|_| Ok(()))).unwrap_err();
    assert!(matches!(error, Error::InTransaction), "{error}");
    assert!(map.is_empty());
    map.put(&1, &1).unwrap();
    // An error of the closure and a rollback discard all writes.
    let failed: slotcask::Result<()> = store.transact(|tx| {
        tx.put(&map, &1, &2)?;
        Err(Error::WouldBlock)
    });
    assert!(matches!(failed, Err(Error::WouldBlock)));
    let kept = store.transact(|tx| {
        tx.put(&map, &1, &3)?;
        tx.rollback();
        tx.get(&map, &1)
    });
    assert_eq!((kept.unwrap(), map.get(&1).unwrap()), (Some(1), Some(1)));
}

#[test]
fn a_transaction_that_never_gets_through_times_out() {
    let (store, _disk) = store(6, 1);
    let map = store.map::<u64, u64>("m").unwrap();
    let options = WriteOptions::new().timeout(Duration::ZERO);
    let error = store.transact_with(&options, |tx| {
        let count = tx.get(&map, &1)?.unwrap_or(0);
        std::thread::scope(|scope| scope.spawn(|| map.put(&1, &(count + 1))).join().unwrap())?;
        tx.put(&map, &1, &0)
    });
    let error = error.unwrap_err();
    assert!(matches!(error, Error::TimedOut { accepted: false }), "{error}");
    assert_eq!(map.get(&1).unwrap(), Some(1));
}

/// An application's own error type.
#[derive(Debug, PartialEq)]
enum Refusal {
    SoldOut,
    Store(String),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::Store(error.to_string())
    }
}

#[test]
fn a_program_gets_its_own_error_back_and_nothing_is_written() {
    let (store, _disk) = store(7, 1);
    let stock = store.map::<String, u32>("stock").unwrap();
    stock.put("lamp", &1).unwrap();
    let sell = || {
        store.try_transact(|tx| {
            tx.put(&stock, "asked", &1)?;
            match tx.get(&stock, "lamp")? {
                Some(left @ 1..) => Ok(tx.put(&stock, "lamp", &(left - 1))?),
                _ => Err(Refusal::SoldOut),
            }
        })
    };
    assert_eq!(sell(), Ok(()));
    stock.remove("asked").unwrap();
    assert_eq!(sell(), Err(Refusal::SoldOut));
    assert_eq!(stock.get("asked").unwrap(), None);
    // Errors of the store are converted to the program's type.
    let refused = store.try_transact(|tx| -> Result<(), Refusal> {
        stock.put("lamp", &1)?;
        Ok(tx.put(&stock, "lamp", &1)?)
    });
    assert_eq!(refused, Err(Refusal::Store(Error::InTransaction.to_string())));
}

/// The closure runs again even if it converts a conflict into its own error, because it acted on an inconsistent state.
#[test]
fn an_error_after_a_conflict_does_not_count() {
    let (store, _disk) = store(8, 1);
    let map = store.map::<u64, u64>("m").unwrap();
    map.put(&1, &0).unwrap();
    let mut runs = 0;
    let answer = store.try_transact(|tx| {
        runs += 1;
        tx.get(&map, &1)?;
        if runs == 1 {
            std::thread::scope(|scope| scope.spawn(|| map.put(&1, &1)).join().unwrap())?;
        }
        tx.get(&map, &2).map_err(|_| Refusal::SoldOut)?;
        Ok::<_, Refusal>(tx.get(&map, &1)?)
    });
    assert_eq!((answer, runs), (Ok(Some(1)), 2));
}

#[test]
fn a_default_store_has_one_shard_for_all_transactions() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.shard_count(), 1);
    let scores = store.map::<u64, i64>("scores").unwrap();
    // Programs that were written for several shards pin tables to them.
    let order = store.map_with::<(i64, u64), ()>("order", CaskOptions::new().pinned(3)).unwrap();
    store.map_with::<(i64, u64), ()>("order", CaskOptions::new().pinned(3)).unwrap();
    for player in 0..10 {
        let both = store.transact(|tx| {
            tx.put(&scores, &player, &1)?;
            tx.put(&order, &(1, player), &())
        });
        both.unwrap();
    }
    assert_eq!((scores.len(), order.len()), (10, 10));
}
