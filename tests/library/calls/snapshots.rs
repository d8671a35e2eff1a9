//! Snapshots with concurrent writers, and the conditions under which a snapshot ends.

use crate::common::{ROOT, assert_says, b, number, reopen, seal, store, store_with, table, tiny};
use slotcask::{CaskOptions, Durability, Error, Options, Snapshot, SnapshotStats, TableOptions};
use std::sync::atomic::{AtomicBool, Ordering};

const ACCOUNTS: u64 = 200;
const START: u64 = 1000;

#[test]
fn readers_count_the_same_sum_while_money_moves_between_tables() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new().shards(1).segment_size(1 << 20).log_size(8 << 20);
    let options = options.durability(Durability::Buffered);
    let store = options.open(directory.path().join("s")).unwrap();
    let plain = store.create_table("plain", TableOptions::fixed(8, 8)).unwrap();
    let sorted = store.create_table("sorted", TableOptions::fixed(8, 8).ordered(true)).unwrap();
    let cask = store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
    for account in 0..ACCOUNTS {
        plain.put(b(account), b(START)).unwrap();
        sorted.put(b(account), b(START)).unwrap();
        cask.put(b(account), b(START)).unwrap();
    }
    let sum = |snapshot: &Snapshot| {
        let value = |pair: slotcask::Result<(Vec<u8>, Vec<u8>)>| number(&pair.unwrap().1);
        let got = |account| plain.at(snapshot).get(b(account)).unwrap().unwrap();
        let by_key: u64 = (0..ACCOUNTS).map(|account| number(&got(account))).sum();
        assert_eq!(by_key, plain.at(snapshot).iter().map(value).sum::<u64>());
        let casks: u64 = cask.at(snapshot).iter().map(value).sum();
        assert_eq!(casks, cask.at(snapshot).scan().unwrap().map(value).sum::<u64>());
        by_key + casks + sorted.at(snapshot).scan().unwrap().descending().map(value).sum::<u64>()
    };
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            let mut moved = 0_u64;
            while !over.load(Ordering::Relaxed) {
                // Transfer an amount from the first table to the second, and on to the third.
                let (one, two) = (b(moved % ACCOUNTS), b(moved * 7 % ACCOUNTS));
                let at = |value: Option<Vec<u8>>| number(&value.unwrap());
                let (from, to) = (at(plain.get(one).unwrap()), at(sorted.get(two).unwrap()));
                let last = at(cask.get(one).unwrap());
                let amount = (moved % 90).min(from);
                let mut batch = store.batch();
                batch.put(&plain, one, b(from - amount)).unwrap();
                batch.put(&sorted, two, b(to + amount / 2)).unwrap();
                batch.put(&cask, one, b(last + amount - amount / 2)).unwrap();
                batch.commit().unwrap();
                moved += 1;
            }
            moved
        });
        let readers = [0, 1].map(|_| {
            scope.spawn(|| {
                for _ in 0..100 {
                    let snapshot = store.snapshot().unwrap();
                    assert_eq!(sum(&snapshot), 3 * ACCOUNTS * START);
                }
            })
        });
        let results = readers.map(|reader| reader.join());
        over.store(true, Ordering::Relaxed);
        assert!(mover.join().unwrap() > 0);
        results.into_iter().for_each(|result| result.unwrap());
    });
}

#[test]
fn typed_maps_are_read_at_a_snapshot() {
    let (store, _disk) = store(1, 1);
    let small = store.map::<u64, u64>("small").unwrap();
    let large = store.map::<(String, u64), String>("large").unwrap();
    for day in 0..10 {
        small.put(&day, &day).unwrap();
        large.put(&("home", day), "old").unwrap();
    }
    let snapshot = store.snapshot().unwrap();
    small.delete_range(2..8).unwrap();
    small.put(&1, &99).unwrap();
    large.put(&("home", 3), "new").unwrap();
    large.put(&("away", 3), "new").unwrap();
    large.remove(&("home", 4)).unwrap();
    let (old, large) = (small.at(&snapshot), large.at(&snapshot));
    assert_eq!((old.len().unwrap(), large.len().unwrap()), (10, 10));
    assert_eq!((old.get(&1).unwrap(), small.get(&1).unwrap()), (Some(1), Some(99)));
    let days: Vec<u64> = old.range(1..9).descending().map(|pair| pair.unwrap().0).collect();
    assert_eq!(days, [8, 7, 6, 5, 4, 3, 2, 1]);
    assert_eq!(old.iter().count(), 10);
    assert_eq!(large.get(&("home", 4)).unwrap().as_deref(), Some("old"));
    assert!(large.prefix(&("home",)).all(|pair| pair.unwrap().1 == "old"));
    assert_eq!(large.first().unwrap().unwrap().0, ("home".to_owned(), 0));
}

#[test]
fn a_loop_that_writes_sees_each_row_once() {
    let (store, _disk) = store(2, 1);
    let fixed = table(&store, "t");
    let cask = store.cask("c").unwrap();
    for key in 0..500 {
        fixed.put(b(key), b(0)).unwrap();
        cask.put(b(key), b(0)).unwrap();
    }
    let mut seen = (0, 0);
    for pair in fixed.iter() {
        let (key, value) = pair.unwrap();
        assert_eq!(value, b(0));
        // Reinsert the key, so that it moves to a later slot.
        fixed.delete(&key).unwrap();
        fixed.put(b(1000 + number(&key)), b(1)).unwrap();
        fixed.put(&key, b(1)).unwrap();
        seen.0 += 1;
    }
    for pair in cask.iter() {
        let (key, value) = pair.unwrap();
        assert_eq!(value, b(0));
        cask.put(&key, b(1)).unwrap();
        cask.put(b(1000 + number(&key)), b(1)).unwrap();
        seen.1 += 1;
    }
    assert_eq!(seen, (500, 500));
}

#[test]
fn a_loop_over_a_map_that_moves_its_keys_ends() {
    let (store, _disk) = store(12, 1);
    let by_score = store.map::<(i64, u64), ()>("by score").unwrap();
    let large = store.map::<String, String>("large").unwrap();
    for player in 0..300 {
        by_score.put(&(player as i64, player), &()).unwrap();
        large.put(&format!("{player:03}"), "once").unwrap();
    }
    let mut given = 0;
    for pair in &by_score {
        let ((score, player), ()) = pair.unwrap();
        by_score.remove(&(score, player)).unwrap();
        by_score.put(&(score + 10, player), &()).unwrap();
        given += 1;
    }
    for pair in large.iter().descending() {
        let (name, value) = pair.unwrap();
        assert_eq!(value, "once");
        large.put(&format!("{name}0"), "twice").unwrap();
        large.remove(&name).unwrap();
        given += 1;
    }
    assert_eq!(given, 600);
    assert_eq!(by_score.first().unwrap(), Some(((10, 0), ())));
    assert_eq!((by_score.len(), large.len()), (300, 300));
}

#[test]
fn an_index_that_transactions_change_has_each_entry_once() {
    const PLAYERS: u64 = 200;
    let (store, _disk) = store_with(13, tiny(1).durability(Durability::Buffered));
    let scores = store.map::<u64, i64>("scores").unwrap();
    let order = store.map::<(i64, u64), ()>("order").unwrap();
    let set = |player: u64, score: i64| {
        let change = store.transact(|tx| {
            if let Some(old) = tx.get(&scores, &player)? {
                tx.delete(&order, &(old, player))?;
            }
            tx.put(&scores, &player, &score)?;
            tx.put(&order, &(score, player), &())
        });
        change.unwrap();
    };
    (0..PLAYERS).for_each(|player| set(player, player as i64));
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0_u64.. {
                set(number * 7 % PLAYERS, (number * 7919 % 1000) as i64);
                if over.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        let top = |_| {
            let mut players: Vec<u64> =
                order.iter().descending().map(|pair| pair.unwrap().0.1).collect();
            players.sort_unstable();
            players
        };
        let seen: Vec<Vec<u64>> = (0..300).map(top).collect();
        over.store(true, Ordering::Relaxed);
        assert!(seen.iter().all(|players| players.iter().copied().eq(0..PLAYERS)));
    });
}

#[test]
fn the_oldest_snapshot_ends_at_the_limit_and_says_what_to_do() {
    let options = tiny(1).snapshot_size(64 << 10).durability(Durability::Buffered);
    let (store, _disk) = store_with(3, options);
    let table = table(&store, "t");
    let write = |round| (0..400).for_each(|key| table.put(b(key), b(round)).unwrap());
    write(0);
    let old = store.snapshot().unwrap();
    write(1);
    let new = store.snapshot().unwrap();
    write(2);
    let error = table.at(&old).get(b(399)).unwrap_err();
    assert!(matches!(error, Error::SnapshotOver { .. }), "{error}");
    assert_says(&error, &["open another one", "snapshot_size", "65536 bytes"]);
    let mut pairs = table.at(&old).iter();
    assert!(matches!(pairs.next(), Some(Err(Error::SnapshotOver { .. }))));
    assert!(pairs.next().is_none());
    assert_eq!(table.at(&new).get(b(399)).unwrap(), Some(b(1).to_vec()));
    // A closed snapshot holds no memory.
    assert!(store.stats().unwrap().snapshots.bytes > 0);
    drop((old, new));
    assert_eq!(store.stats().unwrap().snapshots, SnapshotStats::default());
    let newest = store.snapshot().unwrap();
    write(3);
    assert_eq!(table.at(&newest).get(b(0)).unwrap(), Some(b(2).to_vec()));
}

#[test]
fn a_cleared_table_is_over_for_older_snapshots_and_others_are_not() {
    let (store, _disk) = store(4, 1);
    let (gone, stays) = (table(&store, "gone"), table(&store, "stays"));
    gone.put(b(1), b(1)).unwrap();
    stays.put(b(1), b(1)).unwrap();
    let snapshot = store.snapshot().unwrap();
    store.clear_table("gone").unwrap();
    gone.put(b(1), b(2)).unwrap();
    stays.put(b(1), b(2)).unwrap();
    let error = gone.at(&snapshot).get(b(1)).unwrap_err();
    assert_says(&error, &["cleared"]);
    assert_eq!(stays.at(&snapshot).get(b(1)).unwrap(), Some(b(1).to_vec()));
    let later = store.snapshot().unwrap();
    assert_eq!(gone.at(&later).get(b(1)).unwrap(), Some(b(2).to_vec()));
}

#[test]
fn snapshots_of_other_stores_are_refused() {
    let (one, _disk) = store(5, 1);
    let (two, _other) = store(6, 1);
    let table = table(&one, "t");
    let error = table.at(&two.snapshot().unwrap()).get(b(1)).unwrap_err();
    assert_says(&error, &["another store"]);
}

#[test]
fn a_store_that_is_open_for_reading_has_snapshots() {
    let (store, disk) = store(7, 2);
    let written = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    written.put("a", "1").unwrap();
    store.close().unwrap();
    drop((store, written));
    let env = slotcask_io::sim::env_of(8, &disk);
    let store = tiny(2).read_only(true).open_in(env, ROOT).unwrap();
    let cask = store.open_cask("c").unwrap();
    let view = cask.at(&store.snapshot().unwrap());
    assert_eq!((view.get("a").unwrap(), view.len().unwrap()), (Some(b"1".to_vec()), 1));
    assert_eq!(view.iter().count() + view.scan().unwrap().count(), 2);
}

#[test]
fn a_snapshot_may_be_dropped_inside_an_update() {
    let (store, _disk) = store(9, 1);
    let table = table(&store, "t");
    table.put(b(1), b(1)).unwrap();
    let mut snapshot = Some(store.snapshot().unwrap());
    let updated = table.update(b(1), |_| {
        snapshot = None;
        assert!(matches!(store.snapshot(), Err(Error::Reentered)));
        Some(b(2).to_vec())
    });
    updated.unwrap();
    assert_eq!(table.get(b(1)).unwrap(), Some(b(2).to_vec()));
}

#[test]
fn a_crash_leaves_nothing_of_snapshots() {
    let (store, disk) = store(10, 1);
    let cask = store.cask("c").unwrap();
    let write = |round: u64| (0..60).for_each(|key| cask.put(b(key), b(round).repeat(60)).unwrap());
    write(0);
    let snapshot = store.snapshot().unwrap();
    for round in 1..6 {
        write(round);
        seal(&store);
        store.merge().unwrap();
    }
    let view = cask.at(&snapshot);
    assert!((0..60).all(|key| view.get(b(key)).unwrap() == Some(b(0).repeat(60))));
    let crashed = crate::common::crash(&disk);
    let again = reopen(&crashed, 1).unwrap();
    let found = again.cask("c").unwrap();
    assert!((0..60).all(|key| found.get(b(key)).unwrap() == Some(b(5).repeat(60))));
    again.close().unwrap();
}
