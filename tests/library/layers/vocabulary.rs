//! All kinds of maps answer the same calls, on one shard and on four. Where a kind cannot, the test expects the refusal
//! that `docs/reference/COMBINATIONS.md` lists.

use super::shared::futures::run;
use super::shared::{HOUR, PATIENCE};
use crate::common::assert_says;
use slotcask::zerocopy::big_endian::U32;
use slotcask::{
    CaskOptions, Error, Expiry, Index, MapChange, Options, PlainKey, Result, Store, TableOptions,
};
use std::convert::identity;
use std::fmt::Debug;

const VALUE: Index<u64, u64> = Index::unique("value", 1, |value| vec![*value]);

fn with_stores(test: &dyn Fn(&Store) -> Result<()>) {
    for shards in [1, 4] {
        println!("{shards} shards");
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new().shards(shards).log_size(4 << 20);
        test(&options.open(dir.path().join("store")).unwrap()).unwrap();
    }
}

fn values<K>(pairs: impl Iterator<Item = Result<(K, u64)>>) -> Vec<u64> {
    pairs.map(|pair| pair.unwrap().1).collect()
}

fn sorted<K>(pairs: impl Iterator<Item = Result<(K, u64)>>) -> Vec<u64> {
    let mut values = values(pairs);
    values.sort_unstable();
    values
}

#[track_caller]
fn needs_order<T: Debug>(result: Result<T>) {
    assert!(matches!(result, Err(Error::NotOrdered { .. })), "{result:?}");
}

/// Defines a test that gets a store, an empty map, and the function that turns a number into a key.
macro_rules! case {
    ($name:ident, |$store:ident, $map:ident, $key:ident| $body:block) => {
        #[test]
        fn $name() {
            with_stores(&|$store| {
                let ($map, $key) = (open!($store), key!());
                $body
                check!($map);
                Ok(())
            });
        }
    };
}

macro_rules! common {
    () => {
        case!(single_rows, |store, map, key| {
            map.put(&key(1), &1)?;
            assert!(!map.put_if_absent(&key(1), &2)? && map.put_if_absent(&key(2), &2)?);
            assert_eq!(map.update(&key(1), |old| old.map(|old| old + 10))?, Some(11));
            assert_eq!(map.modify(&key(3), 2, |value| *value += 1)?, 3);
            assert_eq!(map.compare_and_swap(&key(2), Some(&9), None)?, Err(Some(2)));
            assert_eq!(map.get_many(&[key(1), key(4)])?, [Some(11), None]);
            assert_eq!((map.remove(&key(1))?, map.remove(&key(1))?), (Some(11), None));
            assert!(map.delete(&key(2))? && !map.delete(&key(2))? && !map.contains(&key(2))?);
            assert_eq!(map.keys().collect::<Result<Vec<_>>>()?, [key(3)]);
        });

        case!(loads_snapshots_and_loops, |store, map, key| {
            let rows = (0..300).rev().map(|n| (key(n), u64::from(n)));
            assert_eq!(map.load([(key(7), 999)].into_iter().chain(rows))?, 301);
            let before = map.at(&store.snapshot()?);
            let mut pairs = map.iter();
            let first = pairs.next();
            map.put_many(&[(key(299), 1000), (key(300), 1001)])?;
            assert!(sorted(first.into_iter().chain(pairs)).into_iter().eq(0..300));
            assert!(sorted(before.iter()).into_iter().eq(0..300));
            assert_eq!((before.get(&key(299))?, before.keys().count()), (Some(299), 300));
            map.clear()?;
            assert_eq!(map.iter().count(), 0);
        });

        case!(transactions, |store, map, key| {
            store.transact(|tx| tx.put(&map, &key(1), &1))?;
            let failed = store.transact(|tx| tx.delete(&map, &key(1)).and(Err::<(), _>(Error::Closed)));
            assert!(matches!(failed, Err(Error::Closed)));
            let twice = store.transact(|tx| Ok([tx.remove(&map, &key(1))?, tx.remove(&map, &key(1))?]));
            assert_eq!((twice?, map.get(&key(1))?), ([Some(1), None], None));
            let many = store.transact(|tx| (0..64).try_for_each(|n| tx.put(&map, &key(n), &u64::from(n))));
            assert_eq!((many?, map.iter().count()), ((), 64));
        });

        case!(futures_and_watches, |store, map, key| {
            let mut changes = map.watch().key(&key(1)).start()?;
            run(map.put_async(&key(2), &2))?;
            assert_eq!(run(map.update_async(&key(1), |old| old.or(Some(1))))?, Some(1));
            assert_eq!(run(map.get_async(&key(1)))?, Some(1));
            assert!(run(map.delete_async(&key(1)))? && !run(map.delete_async(&key(1)))?);
            assert_eq!(run(map.iter().collect_async(9))?, [(key(2), 2)]);
            assert_eq!(run(map.run_async(move |map| map.get(&key(2))))?, Some(2));
            assert_eq!(run(map.remove_async(&key(2)))?, Some(2));
            let mut next = || changes.recv_timeout(PATIENCE).unwrap();
            assert!(matches!(next()?, MapChange::Put { key: it, value: 1 } if it == key(1)));
            assert!(matches!(next()?, MapChange::Delete { key: it } if it == key(1)));
        });
    };
}

macro_rules! ordered {
    () => {
        case!(ranges, |store, map, key| {
            map.load((0..300).map(|n| (key(n), u64::from(n))))?;
            assert_eq!(values(map.range(key(255)..key(258)).rev()), [257, 256, 255]);
            let removed = store.transact(|tx| {
                tx.put(&map, &key(400), &400)?;
                tx.delete_range(&map, key(173)..=key(400))
            });
            assert_eq!(removed?, 128);
            assert_eq!(map.pop_last()?, Some((key(172), 172)));
            map.clear_range(key(6)..)?;
            assert_eq!((map.delete_range(..key(2))?, map.retain(|_, value| *value != 3)?), (2, 1));
            assert_eq!(values(map.iter()), [2, 4, 5]);
        });

        case!(expiry, |store, map, key| {
            let at = store.transact(|tx| tx.now_ms())? + 3_600_000;
            assert_eq!(map.expire_at(&key(1), at)?, None);
            map.put(&key(1), &1)?;
            assert_eq!(map.expire_at(&key(1), at)?, Some(Expiry::Never));
            assert!(matches!(map.expire_at(&key(1), 1), Err(Error::Deadline { .. })));
            run(map.update_async(&key(1), |_| Some(2)))?;
            assert_eq!(map.expire_in(&key(1), HOUR)?.unwrap().deadline_ms(), Some(at));
            assert_ne!(map.persist(&key(1))?, Some(Expiry::Never));
            assert_eq!(map.expiry(&key(1))?, Some(Expiry::Never));
        });
    };
}

macro_rules! unordered {
    () => {
        case!(order_and_expiry_are_refused, |store, map, key| {
            map.put(&key(1), &1)?;
            needs_order(map.range(..).next().unwrap());
            needs_order(map.iter().next_back().unwrap());
            needs_order(map.at(&store.snapshot()?).first());
            needs_order(map.pop_first());
            needs_order(map.clear_range(..));
            needs_order(map.retain(|_, _| false));
            needs_order(store.transact(|tx| tx.delete_range(&map, ..)));
            let at = store.transact(|tx| tx.now_ms())? + 3_600_000;
            assert_says(&map.expire_at(&key(1), at).unwrap_err(), &["deadlines"]);
            assert_eq!(values(map.iter()), [1]);
        });
    };
}

macro_rules! without_indexes {
    () => {
        macro_rules! check {
            ($map:ident) => {};
        }

        case!(batches_and_tickets, |store, map, key| {
            run(map.write(&key(1), &1)?)?;
            let mut batch = store.batch();
            map.delete_in(&mut batch, &key(1))?;
            map.put_in(&mut batch, &key(1), &2)?;
            assert_eq!(map.get(&key(1))?, Some(1));
            batch.commit()?;
            assert_eq!(map.get(&key(1))?, Some(2));
        });
    };
}

macro_rules! with_indexes {
    () => {
        macro_rules! check {
            ($map:ident) => {
                assert_eq!($map.verify_indexes()?, $map.iter().count() as u64)
            };
        }

        case!(no_write_bypasses_the_index, |store, map, key| {
            run(map.write_ticket(&key(1), &1)?)?;
            assert!(matches!(map.write_ticket(&key(2), &1), Err(Error::Duplicate { .. })));
            assert!(matches!(map.load([(key(2), 1)]), Err(Error::Duplicate { .. })));
            assert_eq!(run(map.run_indexed_async(|map| map.by(&VALUE).get(&1)))?, Some((1, 1)));
        });

        #[test]
        fn a_ticket_covers_the_row_and_its_entry() -> Result<()> {
            let (store, _disk) = crate::common::store(1, 4);
            let ticket = open!(&store).write_ticket(&1, &1)?;
            assert!(!ticket.poll()?);
            ticket.wait()?;
            assert!(store.accepted(0)?.poll()?);
            Ok(())
        }
    };
}

macro_rules! kind {
    ($name:ident, $indexes:ident, $order:ident, $key:expr, |$store:ident| $open:expr) => {
        mod $name {
            use super::*;

            macro_rules! open {
                ($of:expr) => {{
                    let $store = $of;
                    $open
                }};
            }
            macro_rules! key {
                () => {
                    $key
                };
            }
            $indexes!();
            $order!();
            common!();
        }
    };
}

kind!(slots, without_indexes, ordered, identity::<u32>, |store| store.map::<u32, u64>("map")?);
kind!(cask, without_indexes, ordered, identity::<u32>, |store| {
    store.map_with::<u32, u64>("map", CaskOptions::new())?
});
kind!(large, without_indexes, ordered, identity::<u32>, |store| store
    .large_map::<u32, u64>("map")?);
kind!(indexed, with_indexes, ordered, identity::<u32>, |store| {
    let map = store.indexed_map::<u32, u64>("map", &[&VALUE])?;
    map.build_indexes().map(|()| map)?
});
kind!(indexed_large, with_indexes, ordered, identity::<u32>, |store| {
    let map = store.indexed_large_map::<u32, u64>("map", &[&VALUE])?;
    map.build_indexes().map(|()| map)?
});
kind!(fixed, without_indexes, unordered, PlainKey::<u32>, |store| {
    store.fixed_map::<u32, u64>("map")?.as_map()
});
kind!(ordered_fixed, without_indexes, ordered, |n: u32| PlainKey(U32::new(n)), |store| {
    store.create_table("map", TableOptions::fixed(4, 8).ordered(true).deadlines(true))?;
    store.fixed_map::<U32, u64>("map")?.as_map()
});

#[test]
fn tables_of_bytes_have_futures_as_maps() {
    with_stores(&|store| {
        let fixed = store.create_table("fixed", TableOptions::fixed(1, 1))?;
        let (cask, large) = (store.cask("cask")?, store.large("large")?);
        for map in [fixed.as_map(), cask.as_map()] {
            run(map.put_async(b"k", b"v"))?;
            assert_eq!(run(map.iter().collect_async(9))?, [(b"k".to_vec(), b"v".to_vec())]);
        }
        run(large.as_map().put_async(b"k", b"v"))?;
        assert_eq!(
            [fixed.get("k")?, cask.get("k")?, large.get("k")?].map(Option::unwrap),
            [b"v"; 3]
        );
        assert!(matches!(run(fixed.as_map().get_async(b"long")), Err(Error::KeyLength { .. })));
        assert_eq!(store.map_types("cask")?, None);
        Ok(())
    });
}

#[test]
fn a_load_of_several_groups_stores_all_rows() {
    with_stores(&|store| {
        let (map, value) = (store.large_map::<u32, Vec<u8>>("map")?, [7_u8; 5000]);
        assert_eq!(map.load((0..500).map(|key| (key, value)))?, 500);
        assert!(map.keys().map(Result::unwrap).eq(0..500));
        Ok(())
    });
}

#[test]
fn a_handle_without_the_indexes_can_neither_load_nor_batch() {
    with_stores(&|store| {
        store.indexed_map::<u32, u64>("map", &[&VALUE])?.build_indexes()?;
        let (plain, mut batch) = (store.map::<u32, u64>("map")?, store.batch());
        plain.put_in(&mut batch, &1, &1)?;
        for result in [batch.commit(), plain.load((0..20_000).map(|key| (key, 1))).map(drop)] {
            assert!(matches!(result, Err(Error::IndexNotDeclared { .. })), "{result:?}");
        }
        assert!(plain.is_empty());
        Ok(())
    });
}

#[test]
fn a_map_that_spans_independent_shards_gets_no_indexes() {
    let options = crate::common::tiny(4).independent_shards(true);
    let store = options.open_in(crate::common::world(1).0, crate::common::ROOT).unwrap();
    store.map::<u32, u64>("map").unwrap();
    assert_says(
        &store.indexed_map::<u32, u64>("map", &[&VALUE]).unwrap_err(),
        &["lies on several shards"],
    );
}
