//! The methods that complete typed maps, with batches and snapshots.

use super::db::{MapChange, Result};
use super::{HOUR, PATIENCE, ids, open};

#[test]
fn iterators_have_two_ends_that_meet() {
    let (store, _dir) = open();
    let map = store.map::<u32, String>("map").unwrap();
    map.put_many(&(0..6).map(|key| (key, "value")).collect::<Vec<_>>()).unwrap();
    assert_eq!(ids(map.range(1..4).rev()), [3, 2, 1]);
    assert_eq!(ids(map.iter().descending().rev()), [0, 1, 2, 3, 4, 5]);
    assert!(map.keys().rev().map(Result::unwrap).eq((0..6).rev()));
    for ends in 0..128 {
        let (mut pairs, mut keys, mut model) = (map.iter(), map.range(..).keys(), 0..6);
        for step in 0..7 {
            let (pair, key, expected) = match ends >> step & 1 {
                0 => (pairs.next(), keys.next(), model.next()),
                _ => (pairs.next_back(), keys.next_back(), model.next_back()),
            };
            assert_eq!(
                (pair.map(|it| it.unwrap().0), key.map(Result::unwrap)),
                (expected, expected)
            );
        }
    }
}

#[test]
fn rows_go_by_prefix_by_condition_and_all_at_once() {
    let (store, _dir) = open();
    let map = store.map::<(u8, u32), u32>("map").unwrap();
    map.put_many(
        &(0..900).map(|number| (((number % 3) as u8, number), number)).collect::<Vec<_>>(),
    )
    .unwrap();
    assert_eq!(map.delete_prefix(&(1,)).unwrap(), 300);
    assert_eq!(map.retain(|key, value| key.0 == 0 && *value < 9).unwrap(), 597);
    assert_eq!(ids(map.iter()), [(0, 0), (0, 3), (0, 6)]);
    let lease = store.leases().grant(HOUR).unwrap();
    map.put_with(&(0, 0), &0, &slotcask::WriteOptions::new().lease(lease)).unwrap();
    map.clear().unwrap();
    assert!(map.is_empty() && store.leases().keys(lease).unwrap().is_empty());
}

#[test]
fn a_swap_compares_values_and_keeps_the_expiry_time() {
    let (store, _dir) = open();
    let map = store.map::<String, u32>("map").unwrap();
    assert_eq!(map.compare_and_swap("a", Some(&1), Some(&2)).unwrap(), Err(None));
    assert_eq!(map.compare_and_swap("a", None, Some(&1)).unwrap(), Ok(()));
    map.expire_in("a", HOUR).unwrap();
    assert_eq!(map.compare_and_swap("a", None, None).unwrap(), Err(Some(1)));
    assert_eq!(map.compare_and_swap("a", Some(&1), Some(&2)).unwrap(), Ok(()));
    assert!(map.expiry("a").unwrap().unwrap().left().is_some());
    assert_eq!(map.compare_and_swap("a", Some(&2), None).unwrap(), Ok(()));
    assert!(map.is_empty());
}

#[test]
fn a_snapshot_does_not_see_a_later_batch() {
    let (store, _dir) = open();
    let map = store.map::<String, u32>("map").unwrap();
    map.put("a", &1).unwrap();
    let (before, mut batch) = (map.at(&store.snapshot().unwrap()), store.batch());
    map.delete_in(&mut batch, "a")
        .and(map.put_in(&mut batch, "b", &2))
        .and(batch.commit())
        .unwrap();
    assert_eq!(
        (before.get("a").unwrap(), before.len().unwrap(), ids(before.iter())),
        (Some(1), 1, vec!["a".to_owned()])
    );
    assert_eq!(ids(map.iter()), ["b"]);
}

#[test]
fn a_watch_decodes_changes_and_resumes() {
    let (store, _dir) = open();
    let map = store.map::<(u8, String), u32>("map").unwrap();
    let mut changes = map.watch().prefix(&(1,)).start().unwrap();
    map.put(&(2, "other"), &0)
        .and(map.put(&(1, "a"), &7))
        .and(map.remove(&(1, "a")))
        .and(map.clear())
        .unwrap();
    let first = changes.recv_timeout(PATIENCE).unwrap().unwrap();
    assert!(
        matches!(&first, MapChange::Put { key: (1, name), value: 7 } if name == "a"),
        "{first:?}"
    );
    let position = changes.position().to_string().parse().unwrap();
    let mut changes =
        map.watch().key(&(1, "a")).from(position).start().unwrap().map(Result::unwrap);
    assert!(matches!(changes.next(), Some(MapChange::Delete { key: (1, _) })));
    assert!(matches!(changes.next(), Some(MapChange::Removed(keys)) if keys.contains(&(1, "a"))));
}

#[test]
fn loaded_rows_expire_at_a_time_and_go_by_range() {
    let (store, _dir) = open();
    let map = store.map::<u32, String>("map").unwrap();
    assert_eq!(map.load((0..200).map(|key| (key, "value"))).unwrap(), 200);
    let at = store.transact(|tx| tx.now_ms()).unwrap() + 3_600_000;
    assert_eq!(map.expire_at(&0, at).unwrap(), Some(slotcask::Expiry::Never));
    assert_eq!(map.expiry(&0).unwrap().unwrap().deadline_ms(), Some(at));
    let removed = store.transact(|tx| Ok((tx.remove(&map, &1)?, tx.delete_range(&map, 1..=129)?)));
    assert_eq!(removed.unwrap(), (Some("value".to_owned()), 128));
    map.clear_range(131..).unwrap();
    assert_eq!(ids(map.iter()), [0, 130]);
}
