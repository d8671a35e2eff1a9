//! Reads do not step over the same dead rows again and again, and range marks take their real size.

use super::stats;
use crate::common::{ROOT, Random, store, timed_world, tiny, with_seeds, world};
use slotcask::{Durability, Index, LargeMap, Options, Result, Store, WriteOptions};
use slotcask_io::SimDisk;
use std::collections::BTreeMap;
use std::time::Duration;

const STATE: Index<u64, u64> = Index::new("state", 1, |state| vec![*state]);

/// A store whose memtables hold all rows of a test. It has no cache, which would hide the steps of readers.
fn roomy() -> (Store, SimDisk) {
    let (env, disk) = world(1);
    let options = Options::new().shards(1).background(false).durability(Durability::Buffered);
    (options.value_cache(0).open_in(env, ROOT).unwrap(), disk)
}

fn reads_of<T>(store: &Store, f: impl FnOnce() -> Result<T>) -> u64 {
    let before = stats(store).large_reads;
    f().unwrap();
    stats(store).large_reads - before
}

#[test]
fn each_way_of_draining_reads_the_spilled_deletes_once() {
    type Way = fn(&Store, &LargeMap<u64, String>) -> Result<Option<(u64, String)>>;
    let ways: [Way; 5] = [
        |_, map| map.pop_first(),
        |_, map| map.pop_last(),
        |store, map| store.transact(|tx| tx.pop_first(map)),
        |_, map| map.put(&0, "").and(map.pop_first()).and(map.pop_first()),
        |_, map| map.first().and_then(|row| map.remove(&row.as_ref().unwrap().0).map(|_| row)),
    ];
    let (store, _) = roomy();
    let reads = std::array::from_fn::<_, 5, _>(|number| {
        let rows = (1..=3000_u64).map(|n| (n, "v".repeat(1000)));
        let map = store.load_map(&number.to_string(), rows).unwrap();
        for n in (1..=360).chain(2641..=3000_u64) {
            map.table().erase(n.swap_bytes().to_le_bytes()).unwrap();
        }
        store.checkpoint().unwrap();
        let pop = || ways[number](&store, &map).map(|row| assert!(row.is_some()));
        let reads = (reads_of(&store, pop), reads_of(&store, || (0..50).try_for_each(|_| pop())));
        assert_eq!(map.len().unwrap(), 2280 - 51);
        reads
    });
    assert!(reads.iter().all(|(first, later)| *first >= 6 && *later < 5 * 50), "{reads:?}");
}

#[test]
fn a_map_with_an_index_is_drained_without_reading_its_deletes_again() {
    let (store, _) = roomy();
    let map = store.indexed_large_map::<u64, u64>("m", &[&STATE]).unwrap();
    map.build_indexes().unwrap();
    map.put_many(&(0..8000_u64).map(|n| (n, 0_u64)).collect::<Vec<_>>()).unwrap();
    store.checkpoint().unwrap();
    map.delete_range(..1500).unwrap();
    store.checkpoint().unwrap();
    let pop = || map.by(&STATE).get(&0).and(map.pop_first());
    let first = reads_of(&store, pop);
    let later = reads_of(&store, || (0..20).try_for_each(|_| pop().map(drop))) / 20;
    assert!(3 * later < 2 * first, "{first} reads, then {later}");
}

#[test]
fn reads_alone_write_nothing() {
    let (store, _) = roomy();
    let table = store.large("t").unwrap();
    super::fill(&table, 1000, 1);
    store.checkpoint().unwrap();
    (0..100).for_each(|n| table.erase(super::key(n)).unwrap());
    store.checkpoint().unwrap();
    let before = stats(&store).large_bytes_written;
    table.first().unwrap().unwrap();
    store.checkpoint().unwrap();
    assert_eq!(stats(&store).large_bytes_written, before);
}

#[test]
fn a_marked_gap_is_no_conflict() {
    let (store, _) = roomy();
    let map = store.large_map::<u64, u64>("m").unwrap();
    (0..100).for_each(|n| map.put(&n, &n).unwrap());
    (0..50).for_each(|n| _ = map.remove(&n).unwrap());
    for (written, holds) in [(70, true), (7, false)] {
        let transaction = store.begin(&WriteOptions::new()).unwrap();
        assert_eq!(transaction.get(&map, &7).unwrap(), None);
        map.put(&written, &0).and(map.remove(&written)).and(map.first()).unwrap();
        assert_eq!(store.commit(transaction).unwrap(), holds);
    }
}

/// Bytes of the reserve and of the memory of large tables.
fn sizes(store: &Store, disk: &SimDisk) -> (usize, u64) {
    let reserve = disk.read_all("/store/shard-000/large-reserve.tmp".as_ref()).unwrap().len();
    (reserve, stats(store).large_memory_bytes)
}

#[test]
fn range_deletes_count_with_their_size() {
    let (store, disk) = roomy();
    let carts = store.large_map::<(u64, u32), u32>("carts").unwrap();
    for cart in 0..3000 {
        carts.put(&(cart, 1), &1).and(carts.delete_prefix(&(cart,))).unwrap();
    }
    let (reserve, memory) = sizes(&store, &disk);
    assert!(reserve < 2 << 20 && (600_000..1 << 20).contains(&memory), "{reserve}, {memory}");
    assert_eq!(stats(&store).large_spills, 0);
}

#[test]
fn small_memtables_count_with_their_size() {
    let (store, disk) = roomy();
    (0..100).for_each(|n| store.large(&n.to_string()).unwrap().put("key", "value").unwrap());
    let (reserve, memory) = sizes(&store, &disk);
    assert!(reserve < 100 * (20 << 10), "{reserve}");
    assert_eq!(memory, 100 * (8 << 10));
}

#[test]
fn a_spill_of_many_range_marks_writes_several_files() {
    let (store, _) = store(1, 1);
    let table = store.large("t").unwrap();
    let key = |n: u64| format!("{n:0300}");
    (0..60).for_each(|n| table.put(key(n), "v").unwrap());
    store.checkpoint().unwrap();
    (0..60).step_by(2).for_each(|n| table.clear_range(key(n)..key(n + 1)).unwrap());
    store.checkpoint().unwrap();
    assert!(
        super::rows(&table)
            .into_iter()
            .map(|row| row.0)
            .eq((1..60).step_by(2).map(|n| key(n).into_bytes()))
    );
}

/// Values and expiry times by key.
type Model = BTreeMap<u64, (u64, u64)>;

fn live(model: &Model, now: u64) -> impl DoubleEndedIterator<Item = (u64, u64)> {
    model.iter().filter(move |(_, (_, until))| *until > now).map(|(key, (value, _))| (*key, *value))
}

#[test]
fn gaps_hide_no_row_of_any_moment() {
    with_seeds(6, |seed| {
        let (env, _disk, clock) = timed_world(seed);
        let options = match seed % 3 {
            0 => tiny(2),
            1 => tiny(1).segment_size(128 << 10).log_size(1 << 20),
            _ => tiny(1).segment_size(1 << 20).log_size(8 << 20),
        };
        let options = options.durability(Durability::Buffered);
        let mut store = options.clone().open_in(env.clone(), ROOT).unwrap();
        let (mut random, mut model, mut now) = (Random(seed), Model::new(), 0);
        let mut snapshots = Vec::new();
        for step in 0..500 {
            let map = store.large_map::<u64, u64>("m").unwrap();
            let from = random.below(2000);
            let keys = from..from + [1, 40, 400][random.below(3) as usize];
            match random.below(16) {
                0..3 => {
                    let ttl = [1, 1 << 20][random.below(2) as usize];
                    let options = WriteOptions::new().ttl(Duration::from_secs(ttl));
                    for key in keys {
                        map.put_with(&key, &step, &options).unwrap();
                        model.insert(key, (step, now + ttl));
                    }
                }
                3 | 4 => {
                    for key in keys {
                        model.remove(&key).into_iter().for_each(|_| _ = map.remove(&key).unwrap());
                    }
                }
                5 => {
                    map.clear_range(keys.clone()).unwrap();
                    model.retain(|key, _| !keys.contains(key));
                }
                6 => {
                    clock.advance(Duration::from_secs(1));
                    now += 1;
                }
                7 => snapshots.push((store.snapshot().unwrap(), model.clone(), now)),
                8 if step % 4 == 0 => {
                    snapshots.clear();
                    store.close().unwrap();
                    store = options.clone().open_in(env.clone(), ROOT).unwrap();
                }
                8 => store.checkpoint().unwrap(),
                9 | 10 if !snapshots.is_empty() => {
                    let at = random.below(snapshots.len() as u64) as usize;
                    let (snapshot, model, now) = snapshots.remove(at);
                    assert!(map.at(&snapshot).iter().map(Result::unwrap).eq(live(&model, now)));
                }
                11 => {
                    let popped = map.pop_first().unwrap();
                    assert_eq!(popped, live(&model, now).next());
                    popped.map(|(key, _)| model.remove(&key));
                }
                12 | 13 => {
                    let found = map.range(from..).take(3).map(Result::unwrap);
                    assert!(found.eq(live(&model, now).filter(|row| row.0 >= from).take(3)));
                }
                _ => {
                    let found = map.range(..from).rev().take(3).map(Result::unwrap);
                    assert!(found.eq(live(&model, now).rev().filter(|row| row.0 < from).take(3)));
                }
            }
        }
        let map = store.large_map::<u64, u64>("m").unwrap();
        assert!(map.iter().map(Result::unwrap).eq(live(&model, now)));
        assert!(live(&model, now).all(|(key, value)| map.get(&key).unwrap() == Some(value)));
    });
}
