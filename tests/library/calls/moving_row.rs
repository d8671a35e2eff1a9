//! A map whose only row moves from key to key never looks empty, on any number of shards.

use slotcask::{CaskOptions, Durability, Options, Store, WriteOptions};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const MOVES: u64 = 5000;

fn for_each_store(check: impl Fn(&Store)) {
    for shards in [1, 4] {
        let directory = tempfile::tempdir().unwrap();
        let options = Options::new().shards(shards).durability(Durability::Buffered);
        check(&options.open(directory.path().join("store")).unwrap());
    }
}

/// Calls `read` again and again, while another thread calls `shift` with the row's old and new key.
fn beside_moves(shift: impl Fn(u64, u64) + Sync, read: impl Fn()) {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..MOVES).for_each(|number| shift(number * 5 % 8, (number + 1) * 5 % 8));
            is_done.store(true, Relaxed);
        });
        while !is_done.load(Relaxed) {
            read();
        }
    });
}

macro_rules! never_empty {
    ($store:expr, $map:expr, $is_empty:expr) => {
        let (store, map) = ($store, $map.unwrap());
        let read = || {
            assert!(map.first().unwrap().is_some() && map.last().unwrap().is_some());
            assert!(map.range(0..8).next().is_some());
            assert!(!$is_empty(map.is_empty()));
        };
        map.put(&0, &0).unwrap();
        let in_batch = |from, to| {
            let mut batch = store.batch();
            map.delete_in(&mut batch, &from).unwrap();
            map.put_in(&mut batch, &to, &0).unwrap();
            batch.commit().unwrap();
        };
        beside_moves(in_batch, read);
        let put_first = |from, to| {
            map.put(&to, &0).unwrap();
            assert!(map.delete(&from).unwrap());
        };
        beside_moves(put_first, read);
    };
}

#[test]
fn reads_find_a_row_that_moves() {
    for_each_store(|store| {
        never_empty!(store, store.map::<u64, u64>("fixed"), |it| it);
        never_empty!(store, store.map_with::<u64, u64>("cask", CaskOptions::new()), |it| it);
        never_empty!(store, store.large_map::<u64, u64>("large"), Result::unwrap);
    });
}

#[test]
fn a_map_is_not_empty_while_a_row_with_a_time_to_live_moves() {
    for_each_store(|store| {
        let map = store.map_with::<u64, u64>("cask", CaskOptions::new()).unwrap();
        let options = WriteOptions::new().ttl(Duration::from_secs(3600));
        map.put_with(&0, &0, &options).unwrap();
        let shift = |from, to| {
            map.put_with(&to, &0, &options).unwrap();
            assert!(map.delete(&from).unwrap());
        };
        beside_moves(shift, || assert!(!map.is_empty()));
    });
}

#[test]
fn a_map_is_not_empty_while_a_batch_replaces_its_rows() {
    for_each_store(|store| {
        let map = store.map_with::<(u64, u8), u64>("cask", CaskOptions::new()).unwrap();
        (0..20).for_each(|at| map.put(&(0, at), &0).unwrap());
        let replace = |from, to| {
            let replaced = store.transact(|tx| {
                (0..20).try_for_each(|at| tx.delete(&map, &(from, at)).map(drop))?;
                (0..20).try_for_each(|at| tx.put(&map, &(to, at), &0))
            });
            replaced.unwrap();
        };
        beside_moves(replace, || assert!(!map.is_empty()));
    });
}

#[test]
fn a_pop_finds_a_row_that_moves() {
    for_each_store(|store| {
        let cask = store.map_with("cask", CaskOptions::new()).unwrap();
        for (name, map) in [("fixed", store.map::<u64, u64>("fixed").unwrap()), ("cask", cask)] {
            map.put(&0, &0).unwrap();
            let shift = |_, to| {
                let moved = store.transact(|tx| match tx.pop_first(&map)? {
                    Some(_) => tx.put(&map, &to, &0),
                    None => Ok(()),
                });
                moved.unwrap();
            };
            beside_moves(shift, || {
                let Some((key, value)) = map.pop_first().unwrap() else {
                    panic!(
                        "no row in {name} of {} shards, now {:?}",
                        store.shard_count(),
                        map.first()
                    )
                };
                map.put(&key, &value).unwrap();
            });
        }
    });
}
