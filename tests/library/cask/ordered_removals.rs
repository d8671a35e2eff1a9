//! Removals by `pop_first`, `pop_last`, `retain` and `extract_if`. A concurrent change of a pair is not lost, concurrent
//! `pop` calls return different pairs, and removed keys do not return after a crash.

use crate::common::{ROOT, crash, reopen, tiny, world};
use slotcask::{
    CaskOptions, CaskTable, Durability, Error, Store, Table, TableOptions, WriteOptions,
};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn fixed(store: &Store) -> Table {
    store.create_table("t", TableOptions::fixed(4, 8).deadlines(true).ordered(true)).unwrap()
}

fn cask(store: &Store) -> CaskTable {
    store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap()
}

fn key(number: u64) -> Vec<u8> {
    format!("{:04}", number % 10_000).into_bytes()
}

fn value(number: u64) -> Vec<u8> {
    format!("{:08}", number % 100_000_000).into_bytes()
}

macro_rules! for_both {
    ($name:ident, $shards:expr, |$store:ident, $table:ident| $body:block) => {
        #[test]
        fn $name() {
            for shards in $shards {
                let ($store, _disk) = crate::common::store(u64::from(shards), shards);
                {
                    let $table = fixed(&$store);
                    $body
                }
                $store.drop_table("t").unwrap();
                let $table = cask(&$store);
                $body
            }
        }
    };
}

for_both!(a_pair_that_changes_after_it_was_seen_is_looked_at_again, [1, 2], |store, table| {
    for number in 0..700 {
        table.put(key(number), value(0)).unwrap();
    }
    let mut seen = Vec::new();
    // The closure of `retain` may write. Here it changes the pair that it is called with, once.
    let removed = table
        .retain::<&[u8]>(.., |key, found| {
            seen.push((key.to_vec(), found.to_vec()));
            if key.ends_with(b"5") && found == value(0) {
                table.put(key, value(1)).unwrap();
            } else if key.ends_with(b"6") && found == value(0) {
                table.delete(key).unwrap();
            }
            found == value(1)
        })
        .unwrap();
    assert_eq!(removed, 560);
    let left: Vec<_> = table.scan().unwrap().map(Result::unwrap).collect();
    assert_eq!(left.len(), 70);
    assert!(left.iter().all(|(key, found)| key.ends_with(b"5") && *found == value(1)));
    // The closure sees each pair once, and a changed pair a second time.
    assert_eq!(seen.len(), 770);
    store.poll().unwrap();
});

#[test]
fn a_pair_that_a_merge_moves_is_looked_at_once() {
    let (store, _disk) = crate::common::store(9, 1);
    let table = cask(&store);
    for number in (0..300).chain((0..300).step_by(2)) {
        table.put(key(number), [7; 400]).unwrap();
    }
    store.checkpoint().unwrap();
    let (mut seen, mut merged) = (0, false);
    let removed = table.retain::<&[u8]>(.., |_, _| {
        seen += 1;
        if seen == 200 {
            merged = store.merge().unwrap();
        }
        seen % 3 == 0
    });
    assert!(merged, "nothing was moved");
    assert_eq!((seen, removed.unwrap(), table.len()), (300, 200, 100));
}

macro_rules! expired_pairs {
    ($clock:ident, $table:expr) => {
        let table = $table;
        let short = WriteOptions::new().ttl(Duration::from_secs(1));
        for number in 0..60 {
            let lives = (20..40).contains(&number);
            let options = if lives { WriteOptions::new() } else { short.clone() };
            table.put_with(key(number), value(number), &options).unwrap();
        }
        $clock.advance(Duration::from_secs(2));
        assert_eq!(table.first().unwrap(), Some((key(20), value(20))));
        assert_eq!(table.pop_first().unwrap(), Some((key(20), value(20))));
        assert_eq!(table.last().unwrap(), Some((key(39), value(39))));
        assert_eq!(table.pop_last().unwrap(), Some((key(39), value(39))));
        assert_eq!(table.retain::<&[u8]>(.., |_, _| false).unwrap(), 18);
        assert_eq!(table.pop_first().unwrap(), None);
    };
}

#[test]
fn expired_pairs_are_at_no_end() {
    for shards in [1, 2] {
        let disk = SimDisk::new(SimOptions::default());
        let clock = Arc::new(SimClock::new());
        let env = Env { clock: clock.clone(), ..env_of(1, &disk) };
        let store = tiny(shards).open_in(env, ROOT).unwrap();
        expired_pairs!(clock, fixed(&store));
        store.drop_table("t").unwrap();
        expired_pairs!(clock, cask(&store));
    }
}

for_both!(extract_if_leaves_the_pairs_that_it_has_not_yielded, [1, 3], |store, table| {
    (0..300).for_each(|number| table.put(key(number), value(number)).unwrap());
    let mut taken = table.extract_if::<&[u8], _, _>(.., &WriteOptions::new(), |_, _| true).unwrap();
    assert_eq!(taken.next().unwrap().unwrap(), (key(0), value(0)));
    // The iterator has read these rows already.
    table.delete(key(1)).and_then(|_| table.put(key(2), value(9))).unwrap();
    assert_eq!(taken.next().unwrap().unwrap(), (key(2), value(9)));
    drop(taken);
    assert!(table.scan().unwrap().map(|pair| pair.unwrap().0).eq((3..300).map(key)));
});

for_both!(extract_if_shares_syncs_if_its_caller_cannot_stop_early, [1], |store, table| {
    (0..600).for_each(|number| table.put(key(number), value(number)).unwrap());
    let flushes = || store.stats().unwrap().shards[0].flushes;
    let (before, sync) = (flushes(), WriteOptions::new().durability(Durability::Sync));
    let mut taken = table.extract_if::<&[u8], _, _>(.., &sync, |_, _| true).unwrap();
    let mut keys = vec![taken.next().unwrap().unwrap().0];
    taken.for_each(|pair| keys.push(pair.unwrap().0));
    assert_eq!(keys, Vec::from_iter((0..600).map(key)));
    assert!(table.scan().unwrap().next().is_none());
    assert!((4..20).contains(&(flushes() - before)), "{} flushes", flushes() - before);
});

#[test]
fn what_was_removed_stays_away_after_a_crash() {
    let (env, disk) = world(5);
    let store = tiny(2).open_in(env, ROOT).unwrap();
    let table = cask(&store);
    for number in 0..500 {
        table.put(key(number), value(number)).unwrap();
    }
    let sync = WriteOptions::new().durability(Durability::Sync);
    table.pop_first_with(&sync).unwrap().unwrap();
    table.pop_last_with(&sync).unwrap().unwrap();
    table.retain_with::<&[u8]>(.., &sync, |_, value| value[7] % 2 == 0).unwrap();
    let mut taken = table.extract_if(key(100)..key(200), &sync, |_, _| true).unwrap();
    assert_eq!(taken.next().unwrap().unwrap(), (key(100), value(100)));
    drop(taken);
    let store = reopen(&crash(&disk), 2).unwrap();
    let table = store.open_cask("t").unwrap();
    let left: Vec<_> = table.scan().unwrap().map(|pair| pair.unwrap().0).collect();
    let expected = (1..499).filter(|number| number % 2 == 0 && *number != 100);
    assert_eq!(left, expected.map(key).collect::<Vec<_>>());
}

#[test]
fn of_those_who_pop_at_the_same_time_each_gets_other_pairs() {
    let dir = tempfile::tempdir().unwrap();
    let store = slotcask::Options::new()
        .shards(2)
        .durability(Durability::Buffered)
        .open(dir.path())
        .unwrap();
    let table = cask(&store);
    for number in 0..4000 {
        table.put(key(number), value(number)).unwrap();
    }
    let all = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let (table, all) = (&table, &all);
            scope.spawn(move || {
                let pop = || if thread % 2 == 0 { table.pop_first() } else { table.pop_last() };
                let mine: Vec<_> = std::iter::from_fn(|| pop().unwrap()).collect();
                all.lock().unwrap().extend(mine);
            });
        }
    });
    let mut all = all.into_inner().unwrap();
    all.sort();
    let expected: Vec<_> = (0..4000).map(|number| (key(number), value(number))).collect();
    assert_eq!(all, expected);
}

#[test]
fn extract_if_skips_no_pair_beside_a_damaged_one() {
    let (env, disk) = world(1);
    let options = || tiny(1).segment_size(256 << 10).log_size(2 << 20).value_cache(0);
    let store = options().open_in(env, ROOT).unwrap();
    let table = cask(&store);
    (0..10).for_each(|n| table.put(key(n), vec![n as u8; 50_000]).unwrap());
    store.rotate().unwrap();
    store.close().unwrap();
    for (path, _) in disk.files() {
        let bytes = disk.read_all(&path).unwrap();
        if let Some(at) = bytes.windows(1000).position(|found| found == [3; 1000]) {
            disk.flip_bit(&path, 8 * at as u64);
        }
    }
    let table = options().open_in(env_of(2, &disk), ROOT).unwrap().cask("t").unwrap();
    let extracted = table.extract_if::<&[u8], _, _>(.., &WriteOptions::new(), |_, _| true).unwrap();
    let keys: Vec<_> = extracted.map(|pair| pair.ok().map(|(key, _)| key)).collect();
    assert_eq!(keys, (0..10).map(|n| (n != 3).then(|| key(n))).collect::<Vec<_>>());
    assert_eq!(table.len(), 1);
}

#[test]
fn retain_times_out_on_a_key_that_keeps_changing() {
    let clock = Arc::new(SimClock::new());
    let store = tiny(1).open_in(Env { clock: clock.clone(), ..world(1).0 }, ROOT).unwrap();
    let table = cask(&store);
    table.put(key(0), value(0)).unwrap();
    let mut changes = 1..100;
    let keep = |key: &[u8], _: &[u8]| {
        clock.advance(Duration::from_secs(1));
        if let Some(n) = changes.next() {
            table.put(key, value(n)).unwrap();
        }
        false
    };
    let options = WriteOptions::new().timeout(Duration::from_secs(5));
    let removed = table.retain_with::<&[u8]>(.., &options, keep);
    assert!(matches!(removed, Err(Error::TimedOut { accepted: false })), "{removed:?}");
    assert_eq!(table.len(), 1);
}
