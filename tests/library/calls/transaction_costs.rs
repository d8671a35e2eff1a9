//! A transaction has one time. Its cost depends only on the keys that it touches, not on other writers, its own pops,
//! or repeated writes to one key.

use crate::common::{ROOT, Random, World, first_shard, tiny, ttl};
use slotcask::{Batch, CaskOptions, Durability, Error, Map, Options, Store, WriteOptions};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use slotcask_testing::clocks::{Still, count_readings};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

fn open(options: Options) -> (Store, Arc<SimClock>) {
    let world = World::new(options.durability(Durability::Buffered));
    (world.open(), world.clock)
}

fn roomy() -> Options {
    tiny(1).segment_size(1 << 20).log_size(8 << 20)
}

#[test]
fn a_transaction_without_its_reads_keeps_the_expiry_time_that_it_saw() {
    let (store, clock) = open(tiny(1));
    let map = store.map::<u64, String>("m").unwrap();
    map.put_with(&1, "five", &ttl(1)).unwrap();
    let tx = store.begin(&WriteOptions::new()).unwrap();
    assert!(tx.get(&map, &1).unwrap().is_some());
    clock.advance(Duration::from_secs(2));
    tx.put_with(&map, &1, "six", &WriteOptions::new().keep_ttl()).unwrap();
    Batch::from(tx).commit().unwrap();
    assert_eq!(map.get(&1).unwrap(), None);
}

#[test]
fn a_time_to_live_starts_at_the_commit_unless_the_closure_has_seen_its_end() {
    let (store, clock) = open(tiny(1));
    let map = store.map::<u64, u64>("m").unwrap();
    for (looks, left) in [(false, 10), (true, 7)] {
        let ran = store.transact(|tx| {
            tx.put_with(&map, &1, &1, &ttl(10))?;
            let first = looks.then(|| tx.expiry(&map, &1)).transpose()?;
            clock.advance(Duration::from_secs(3));
            assert_eq!(looks.then(|| tx.expiry(&map, &1)).transpose()?, first);
            Ok(())
        });
        ran.unwrap();
        assert_eq!(map.expiry(&1).unwrap().unwrap().left(), Some(Duration::from_secs(left)));
    }
}

#[test]
fn a_transaction_at_a_snapshot_sees_values_that_the_store_has_removed() {
    let (store, clock) = open(tiny(1));
    let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
    cask.put_with("k", "5", &ttl(1)).unwrap();
    let tx = store.begin_at(&mut None, Some(cask.at(&store.snapshot().unwrap()))).unwrap();
    clock.advance(Duration::from_secs(5));
    store.poll().unwrap();
    assert_eq!(cask.len(), 0);
    assert_eq!(tx.get(&cask, &b"k"[..]).unwrap(), Some(b"5".to_vec()));
    tx.put_with(&cask, &b"k"[..], &b"6"[..], &WriteOptions::new().keep_ttl()).unwrap();
    let left = tx.expiry(&cask, &b"k"[..]).unwrap().unwrap().left();
    assert_eq!(left, Some(Duration::from_secs(1)));
    Batch::from(tx).commit().unwrap();
    assert_eq!(cask.get("k").unwrap(), None);
}

/// Each comparison of a value that expires looks at the clock.
#[test]
fn a_long_transaction_compares_each_read_once_beside_a_writer() {
    let (clock, readings) = count_readings(Arc::<Still>::default());
    let env = Env { clock, ..env_of(1, &SimDisk::new(SimOptions::default())) };
    let store = roomy().durability(Durability::Buffered).open_in(env, ROOT).unwrap();
    let map = store.map::<u64, String>("m").unwrap();
    (0..500).for_each(|key| map.put_with(&key, "row", &ttl(100)).unwrap());
    let (before, mut runs) = (readings.load(Ordering::Relaxed), 0);
    let ran = store.transact(|tx| {
        runs += 1;
        (0..500).try_for_each(|key| {
            tx.get(&map, &key)?;
            std::thread::scope(|scope| scope.spawn(|| map.put(&1000, "other")).join().unwrap())
        })
    });
    ran.unwrap();
    let looks = readings.load(Ordering::Relaxed) - before;
    assert!(runs == 1 && looks < 10_000, "{runs} runs, {looks} looks at the clock");
}

/// Pops take turns with puts at the same end, as in a priority queue.
#[test]
fn pops_do_not_step_over_earlier_pops_and_expired_rows() {
    let (store, clock) = open(roomy());
    let map = store.map::<u64, String>("m").unwrap();
    (0..1000).for_each(|key| map.put(&(2 * key), "row").unwrap());
    (0..1000).for_each(|key| map.put_with(&(2 * key + 1), "old", &ttl(1)).unwrap());
    clock.advance(Duration::from_secs(2));
    let tx = store.begin(&WriteOptions::new()).unwrap();
    for turn in 0..500 {
        assert_eq!(tx.pop_first(&map).unwrap().unwrap().0, 2 * turn);
        assert_eq!(tx.pop_last(&map).unwrap().unwrap().0, 1998 - 2 * turn);
        tx.put(&map, &0, "urgent").unwrap();
        assert_eq!(tx.pop_first(&map).unwrap().unwrap().0, 0);
    }
    assert_eq!(tx.pop_first(&map).unwrap(), None);
    let reads = tx.into_parts().1.len();
    assert!(reads < 6000, "{reads} reads");
}

#[test]
fn only_the_last_write_to_a_key_counts_and_small_steps_stay_records() {
    let (store, _clock) = open(roomy());
    let map = store.map::<u64, Vec<u8>>("m").unwrap();
    for (count, len, records) in [(5, 10, 5..6), (3000, 10_000, 1..9)] {
        map.put_with(&1, &vec![], &ttl(9)).unwrap();
        let before = first_shard(&store).last_sequence;
        let ran = store.transact_with(&WriteOptions::new().keep_ttl(), |tx| {
            (0..count).try_for_each(|turn| tx.put(&map, &1, &vec![turn as u8; len]))
        });
        ran.unwrap();
        assert!(records.contains(&(first_shard(&store).last_sequence - before)));
        assert_eq!(map.get(&1).unwrap(), Some(vec![(count - 1) as u8; len]));
        assert_eq!(map.expiry(&1).unwrap().unwrap().left(), Some(Duration::from_secs(9)));
    }
}

#[test]
fn the_write_that_passes_the_limit_is_refused_and_the_others_fit() {
    let (store, _clock) = open(tiny(1));
    let map = store.map::<u64, Vec<u8>>("m").unwrap();
    let written = store.transact_with(&ttl(9), |tx| {
        let refused = |key| Some((key, tx.put(&map, &key, &vec![1; 100]).err()?));
        let (key, error) = (0..10_000).find_map(refused).unwrap();
        assert!(matches!(error, Error::BatchTooLarge { found, max } if found > max), "{error}");
        tx.put(&map, &0, &vec![2; 100])?;
        Ok(key)
    });
    assert_eq!((written.unwrap(), map.get(&0).unwrap()), (map.len(), Some(vec![2; 100])));
}

#[test]
fn savepoints_ranges_and_dropped_writes_agree_with_a_model() {
    let (store, _clock) = open(roomy());
    let map: Map<u64, Vec<u8>> = store.map("m").unwrap();
    let (mut random, mut model) = (Random(3), BTreeMap::new());
    for _ in 0..6 {
        let (tx, mut open) = (store.begin(&WriteOptions::new()).unwrap(), Vec::new());
        for step in 0..3000 {
            let key = random.below(60);
            match random.below(100) {
                0..45 => {
                    let value = vec![step as u8; random.below(3000) as usize];
                    tx.put(&map, &key, &value).unwrap();
                    model.insert(key, value);
                }
                45..60 => drop((tx.delete(&map, &key).unwrap(), model.remove(&key))),
                60..68 => assert_eq!(tx.pop_first(&map).unwrap(), model.pop_first()),
                68..76 => assert_eq!(tx.pop_last(&map).unwrap(), model.pop_last()),
                76..86 => {
                    let pairs =
                        model.range(key..).take(3).map(|(key, value)| (*key, value.clone()));
                    assert!(tx.range(&map, key.., 3).unwrap().into_iter().eq(pairs));
                }
                86 if open.len() < 3 => open.push((tx.with_backend(|it| it.mark()), model.clone())),
                87 if !open.is_empty() => {
                    let (savepoint, before) = open.pop().unwrap();
                    if key % 2 == 0 {
                        tx.with_backend(|it| it.undo(savepoint));
                        model = before;
                    }
                    tx.with_backend(|it| it.release(savepoint));
                }
                _ => assert_eq!(tx.get(&map, &key).unwrap().as_ref(), model.get(&key)),
            }
        }
        open.iter().rev().for_each(|(savepoint, _)| tx.with_backend(|it| it.release(*savepoint)));
        assert!(store.commit(tx).unwrap());
        assert!(map.iter().map(Result::unwrap).eq(model.clone()));
    }
}
