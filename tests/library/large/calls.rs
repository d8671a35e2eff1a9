//! The calls of large tables and maps, and what they cost.

use super::{fill, filled, key, rows, stats, value};
use crate::common::{ROOT, assert_says, files_named, reopen, store, timed_world, tiny, world};
use slotcask::watch::{EventKind, Previous};
use slotcask::{Error, Index, LargeMap, Store, TableKind, WriteOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn a_map_keeps_its_types_and_its_kind() {
    let (store, disk) = store(1, 2);
    let map = store.large_map::<(String, u64), u32>("hits").unwrap();
    assert!(map.is_empty().unwrap());
    map.put_many(&[(("b", 1), 5), (("a", 2), 6), (("a", 1), 7)]).unwrap();
    assert_eq!(map.modify(&("a", 1), 0, |count| *count += 1).unwrap(), 8);
    assert_eq!(map.prefix(&("a",)).rev().map(|pair| pair.unwrap().1).collect::<Vec<_>>(), [6, 8]);
    assert_eq!(map.retain(|_, count| *count != 6).unwrap(), 1);
    store.map::<u64, u64>("small").unwrap();
    store.close().unwrap();

    let store = reopen(&disk, 2).unwrap();
    assert_eq!(store.large_map::<(String, u64), u32>("hits").unwrap().len().unwrap(), 2);
    assert_says(&store.large_map::<u64, u32>("hits").unwrap_err(), &["hits", "u64"]);
    assert_says(&store.map::<(String, u64), u32>("hits").unwrap_err(), &["is a large table"]);
    assert_says(&store.cask("hits").unwrap_err(), &["is a large table"]);
    assert_says(&store.large_map::<u64, u64>("small").unwrap_err(), &["not a large table"]);
    let info = store.open_large("hits").unwrap().info();
    assert!(info.kind == TableKind::Large && info.is_len_estimated);
    store.rename_table("hits", "old").unwrap();
    assert_eq!(
        store.large_map::<(String, u64), u32>("old").unwrap().remove(&("b", 1)).unwrap(),
        Some(5)
    );
}

#[test]
fn long_keys_and_leases_are_refused_but_long_bounds_are_not() {
    let (store, _) = store(2, 1);
    let (table, longest) = (store.large("t").unwrap(), [7; 1024]);
    table.put(longest, "v").unwrap();
    assert!(matches!(table.put([7; 1025], "v"), Err(Error::KeyTooLong { max: 1024, .. })));
    assert!(matches!(table.get([7; 1025]), Err(Error::KeyTooLong { .. })));
    let lease = WriteOptions::new().lease(store.leases().grant(Duration::from_secs(60)).unwrap());
    assert_says(&table.put_with("k", "v", &lease).unwrap_err(), &["lease", "time to live"]);
    assert_says(&store.batch().put_with(&table, "k", "v", &lease).unwrap_err(), &["lease"]);

    store.checkpoint().unwrap();
    assert_eq!(table.delete_range(vec![7; 70_000]..).unwrap(), 0);
    store.checkpoint().unwrap();
    assert_eq!(rows(&table), [(longest.to_vec(), b"v".to_vec())]);
    assert_eq!(table.delete_range(..vec![7; 70_000]).unwrap(), 1);
}

#[test]
fn a_transaction_spans_all_kinds_of_tables_and_sees_its_own_writes() {
    let (store, _) = store(3, 1);
    let (large, cask) = (store.large("large").unwrap(), store.cask("cask").unwrap());
    let fixed = store.map::<u64, u64>("fixed").unwrap();
    fill(&large, 500, 1);
    let mut runs = 0;
    let moved = store.transact(|tx| {
        runs += 1;
        let popped: Vec<_> = (0..100).map(|_| tx.pop_first(&large)).collect::<Result<_, _>>()?;
        if runs == 1 {
            // After so many reads, writers report their changes to the transaction.
            std::thread::scope(|scope| {
                scope.spawn(|| large.put("before all", "x")).join().unwrap()
            })?;
        }
        tx.put(&cask, &b"moved"[..], &b"100"[..])?;
        tx.put(&fixed, &1, &100)?;
        Ok(popped.into_iter().flatten().collect::<Vec<_>>())
    });
    assert_eq!((runs, &moved.unwrap()[1..]), (2, &filled(0..99, 1)[..]));
    assert_eq!(rows(&large), filled(99..500, 1));
    assert!(cask.contains("moved").unwrap() && fixed.contains(&1).unwrap());
}

#[test]
fn the_indexes_of_a_large_map_are_large() {
    const NAME: Index<String, String> = Index::unique("name", 1, |name| vec![name.clone()]);
    let (store, disk) = store(4, 1);
    let plain: LargeMap<u64, String> =
        store.load_map("users", (0..300_u64).map(|id| (id, key(299 - id)))).unwrap();
    let users = store.indexed_large_map::<u64, String>("users", &[&NAME]).unwrap();
    users.build_indexes().unwrap();
    assert!(matches!(users.put(&300, &key(5)), Err(Error::Duplicate { .. })));
    assert!(matches!(plain.put(&300, "x"), Err(Error::IndexNotDeclared { .. })));
    assert!(matches!(plain.clear_range(..), Err(Error::IndexNotDeclared { .. })));
    assert_eq!(users.delete_range(..100).unwrap(), 100);
    store.close().unwrap();

    let store = reopen(&disk, 1).unwrap();
    let users = store.indexed_large_map::<u64, String>("users", &[&NAME]).unwrap();
    assert_eq!(users.by(&NAME).get(&key(5)).unwrap(), Some((294, key(5))));
    assert_eq!((users.verify_indexes().unwrap(), users.len().unwrap()), (200, 200));
    assert!(store.open_large("slotcask.indexes/users").is_ok());
}

#[test]
fn a_row_whose_index_key_is_too_long_can_be_corrected_or_removed() {
    const UNIQUE: Index<String, String> = Index::unique("name", 1, |name| vec![name.clone()]);
    const PLAIN: Index<String, String> = Index::new("name", 1, |name| vec![name.clone()]);
    for index in [&UNIQUE, &PLAIN] {
        let (store, _) = store(4, 1);
        let rows = (0..9_u64).map(|id| (id, key(id).repeat(if id < 7 { 1 } else { 1025 })));
        let _: LargeMap<u64, String> = store.load_map("users", rows).unwrap();
        let users = store.indexed_large_map::<u64, String>("users", &[index]).unwrap();
        assert!(matches!(users.build_indexes(), Err(Error::KeyTooLong { .. })));
        users.put(&7, "short").unwrap();
        users.remove(&8).unwrap();
        users.build_indexes().unwrap();
        assert_eq!(users.verify_indexes().unwrap(), 8);
    }
}

#[test]
fn watchers_get_puts_deletes_and_ranges_with_previous_values() {
    let (store, _) = store(5, 1);
    let table = store.large("t").unwrap();
    table.put("on disk", "1").unwrap();
    store.checkpoint().unwrap();
    let mut watcher = table.watch().previous(true).start().unwrap();
    table.put("on disk", "2").unwrap();
    table.erase("on disk").unwrap();
    table.put("new", "3").unwrap();
    table.clear_range("a".."o").unwrap();
    while store.poll().unwrap() {}
    let text = |previous: Previous| match previous {
        Previous::Value(value) => String::from_utf8(value.to_vec()).unwrap(),
        other => format!("{other:?}"),
    };
    let events = std::iter::from_fn(|| watcher.recv_timeout(Duration::ZERO));
    let seen = events.filter_map(|event| match event.kind {
        EventKind::Put { previous, .. } => Some(format!("put over {}", text(previous))),
        EventKind::Delete { previous, .. } => Some(format!("delete of {}", text(previous))),
        EventKind::DeleteRange { range } => Some(format!("range {}", range.contains(b"new"))),
        _ => None,
    });
    assert_eq!(
        seen.collect::<Vec<_>>(),
        ["put over 1", "delete of 2", "put over Absent", "range true"]
    );
}

#[test]
fn an_opening_reads_no_layer_and_a_get_reads_one_block() {
    let (env, _) = world(6);
    let open = || {
        tiny(1)
            .segment_size(512 << 10)
            .log_size(4 << 20)
            .value_cache(0)
            .open_in(env.clone(), ROOT)
            .unwrap()
    };
    let store = open();
    fill(&store.large("t").unwrap(), 9000, 1);
    store.checkpoint().and_then(|()| store.merge()).unwrap();
    for step in [30, 70] {
        (0..9000)
            .step_by(step)
            .for_each(|at| store.large("t").unwrap().put(key(at), value(at, 2)).unwrap());
        store.checkpoint().unwrap();
    }
    store.close().unwrap();

    let store = open();
    let (table, opened) = (store.large("t").unwrap(), stats(&store));
    assert!(opened.large_layers >= 3 && opened.large_reads == 0, "{opened:?}");
    let reads_of = |suffix: &str| {
        let before = stats(&store).large_reads;
        (0..9000).for_each(|at| {
            assert_eq!(table.contains(key(at) + suffix).unwrap(), suffix.is_empty())
        });
        stats(&store).large_reads - before
    };
    assert!(reads_of("") < 9000 * 105 / 100);
    assert!(reads_of("-missing") < 9000 * 8 / 100);
}

#[test]
fn pops_do_not_step_over_the_deletes_of_earlier_pops() {
    let (store, _) = store(7, 1);
    let table = store.large("t").unwrap();
    fill(&table, 3000, 1);
    let before = stats(&store).large_reads;
    for at in 0..1000 {
        assert_eq!(table.pop_first().unwrap(), filled(at..at + 1, 1).pop());
    }
    assert!(stats(&store).large_reads - before < 15 * 1000, "{:?}", stats(&store));
    table.put(key(3), value(3, 2)).unwrap();
    assert_eq!(table.first().unwrap(), filled(3..4, 2).pop());
}

fn bytes(store: &Store) -> u64 {
    stats(store).large_bytes
}

#[test]
fn overwrites_ranges_expiry_clears_and_drops_free_their_space_by_themselves() {
    let (env, disk, clock) = timed_world(8);
    let options = tiny(1).segment_size(512 << 10).log_size(4 << 20);
    let store = options.open_in(env, ROOT).unwrap();
    let (table, settle) =
        (store.large("t").unwrap(), || store.checkpoint().and_then(|()| store.poll()).unwrap());
    fill(&table, 6000, 0);
    settle();
    let full = bytes(&store);
    for version in 1..5 {
        fill(&table, 6000, version);
        assert!(bytes(&store) < full * 17 / 10, "{} of {full}", bytes(&store));
    }
    table.clear_range(key(3000)..).unwrap();
    settle();
    assert!(bytes(&store) < full * 9 / 10);

    (0..6000).for_each(|at| {
        table
            .put_with(key(at), value(at, 9), &WriteOptions::new().ttl(Duration::from_secs(60)))
            .unwrap()
    });
    settle();
    clock.advance(Duration::from_secs(61));
    settle();
    assert!(bytes(&store) < full / 10 && table.is_empty().unwrap(), "{}", bytes(&store));

    for remove in [Store::clear_table, Store::drop_table] {
        fill(&table, 2000, 1);
        remove(&store, "t").unwrap();
        store.poll().unwrap();
        assert_eq!(files_named(&disk, 0, "layer-"), [] as [std::path::PathBuf; 0]);
    }
    assert!(matches!(table.get("k"), Err(Error::TableDropped { .. })));
}

#[test]
fn a_snapshot_keeps_replaced_files_until_it_ends() {
    let (store, disk) = store(9, 1);
    let table = store.large("t").unwrap();
    fill(&table, 300, 1);
    let snapshot = store.snapshot().unwrap();
    fill(&table, 300, 2);
    store.checkpoint().unwrap();
    store.merge().unwrap();
    let later = store.large("later").unwrap();
    later.put("k", "v").unwrap();
    assert!(later.at(&snapshot).is_empty().unwrap());
    assert!(table.at(&snapshot).scan().unwrap().map(Result::unwrap).eq(filled(0..300, 1)));
    assert!(files_named(&disk, 0, "layer-").len() as u64 > stats(&store).large_files);
    drop(snapshot);
    store.poll().unwrap();
    assert_eq!(files_named(&disk, 0, "layer-").len() as u64, stats(&store).large_files);
}

#[test]
fn a_get_during_a_drop_finds_its_row_or_fails() {
    let (store, disk) = store(10, 2);
    let table = store.large("t").unwrap();
    table.put("k", "v").unwrap();
    let (reader, missed) = (table.clone(), Arc::new(AtomicBool::new(false)));
    let noted = Arc::clone(&missed);
    disk.watch(move |_| {
        let is_missed = matches!(reader.get("k"), Ok(None))
            || matches!(reader.get_cached_with("k", |_| ()), Ok(Some(None)));
        noted.fetch_or(is_missed, Relaxed);
    });
    store.drop_table("t").unwrap();
    disk.unwatch();
    assert!(!missed.load(Relaxed) && table.get("k").is_err());
}

#[test]
fn a_range_that_covers_files_frees_them_without_a_checkpoint() {
    let (store, disk) = store(11, 1);
    let map: LargeMap<u64, u64> = store.load_map("m", (0..5000_u64).map(|at| (at, at))).unwrap();
    let before = files_named(&disk, 0, "layer-").len();
    map.clear_range(10..).unwrap();
    store.poll().unwrap();
    assert!(before > 10 && files_named(&disk, 0, "layer-").len() <= 2 && map.len().unwrap() == 10);
}
