//! Typed maps behave like a `BTreeMap` for keys of several types, also after openings. Concurrent `pop` calls return
//! different pairs.

use crate::common::{reopen, store};
use slotcask::zerocopy::{FromBytes, Immutable, IntoBytes};
use slotcask::{
    CaskOptions, Error, Expiry, Key, Map, MapTable, Plain, Serde, Store, TableOptions, WriteOptions,
};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

fn pairs<K: slotcask::Key, V: slotcask::Value>(
    pairs: impl Iterator<Item = slotcask::Result<(K, V::Item)>>,
) -> Vec<(K, V::Item)> {
    pairs.collect::<slotcask::Result<_>>().unwrap()
}

#[test]
fn numbers_sort_as_numbers() {
    let (store, disk) = store(1, 2);
    let map = store.map::<i64, String>("temperatures").unwrap();
    for key in [300, -2, 257, 0, 2, -300, 1] {
        map.put(&key, &key.to_string()).unwrap();
    }
    let keys =
        |range: Vec<(i64, String)>| range.into_iter().map(|(key, _)| key).collect::<Vec<_>>();
    assert_eq!(keys(pairs::<_, String>(map.iter())), [-300, -2, 0, 1, 2, 257, 300]);
    assert_eq!(keys(pairs::<_, String>(map.range(-2..257))), [-2, 0, 1, 2]);
    assert_eq!(keys(pairs::<_, String>(map.range(2..=257).descending())), [257, 2]);
    assert_eq!(map.first().unwrap(), Some((-300, "-300".to_owned())));
    assert_eq!(map.last().unwrap().unwrap().0, 300);
    store.close().unwrap();
    let store = reopen(&disk, 2).unwrap();
    let map = store.map::<i64, String>("temperatures").unwrap();
    assert_eq!(map.get_many(&[1, 7]).unwrap(), [Some("1".to_owned()), None]);
    assert_eq!(map.delete_range(..0).unwrap(), 2);
    let mut sum = 0;
    for pair in &map {
        sum += pair.unwrap().0;
    }
    assert_eq!(sum, 560);
}

#[test]
fn tuples_have_prefixes() {
    let (store, _disk) = store(2, 2);
    let map = store.map::<(String, u32), ()>("visits").unwrap();
    let visits = [("a", 7), ("a\0", 1), ("ab", 3), ("a", 256), ("b", 1)];
    for (name, day) in visits {
        assert!(map.put_if_absent(&(name, day), &()).unwrap());
        assert!(!map.put_if_absent(&(name, day), &()).unwrap());
    }
    let of_a = pairs::<_, ()>(map.prefix(&("a",)));
    assert_eq!(of_a, [(("a".to_owned(), 7), ()), (("a".to_owned(), 256), ())]);
    let names = store.map::<String, u8>("names").unwrap();
    names.put_many(&[("anna", 1), ("anne", 2), ("bob", 3)]).unwrap();
    assert_eq!(pairs::<_, u8>(names.prefix("ann")).len(), 2);
    assert_eq!(pairs::<_, u8>(names.range("anne"..)).len(), 2);
}

#[test]
fn arrays_are_keys_and_prefixes_may_be_borrowed() {
    let (store, disk) = store(2, 2);
    let map = store.map::<[u64; 4], u8>("arrays").unwrap();
    for key in [[2, 0, 0, 0], [1, 2, 3, 4], [1, 2, 300, 0], [256, 0, 0, 0]] {
        map.put(&key, &7).unwrap();
    }
    let names = store.map::<String, u8>("names").unwrap();
    names.put_many(&[("anna", 1), ("anne", 2), ("bob", 3)]).unwrap();
    let prefix = "ann".to_owned();
    assert_eq!(pairs::<_, u8>(names.prefix(&prefix)).len(), 2);
    drop((map, names));
    store.close().unwrap();
    let store = reopen(&disk, 2).unwrap();
    let map = store.map::<[u64; 4], u8>("arrays").unwrap();
    let keys: Vec<_> =
        pairs::<_, u8>(map.iter()).into_iter().map(|(key, _)| key[..3].to_vec()).collect();
    assert_eq!(keys, [[1, 2, 3], [1, 2, 300], [2, 0, 0], [256, 0, 0]]);
}

#[test]
fn a_refused_put_says_what_cannot_be_stored() {
    let (store, _disk) = store(2, 1);
    let map = store.map::<u8, Serde<Option<Option<u8>>>>("options").unwrap();
    let error = map.put(&1, &Some(None)).unwrap_err();
    assert!(matches!(error, Error::Unstorable { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("Some(None)") && !text.contains("open"), "{text}");
    assert_eq!(map.get(&1).unwrap(), None);
}

#[derive(Debug, PartialEq, Clone, Copy, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Point {
    x: f32,
    y: f32,
}

#[test]
fn other_types_are_refused_by_name() {
    let (store, disk) = store(3, 1);
    let map = store.map::<u64, Plain<Point>>("points").unwrap();
    map.put(&1, &Point { x: 1.0, y: 2.0 }).unwrap();
    let refusal = |store: &Store| {
        let error = store.map::<i64, Plain<Point>>("points").unwrap_err();
        assert!(matches!(error, Error::SchemaMismatch { .. }), "{error}");
        error.to_string()
    };
    let text = refusal(&store);
    assert!(text.contains("u64 to Plain<Point> of 8 bytes"), "{text}");
    assert!(text.contains("i64 to Plain<Point> of 8 bytes"), "{text}");
    store.close().unwrap();
    let store = reopen(&disk, 1).unwrap();
    assert_eq!(refusal(&store), text);
    let map = store.map::<u64, Plain<Point>>("points").unwrap();
    assert_eq!(map.get(&1).unwrap(), Some(Point { x: 1.0, y: 2.0 }));
    // A new table with this name may have other types.
    store.drop_table("points").unwrap();
    store.map::<i64, u8>("points").unwrap();
}

#[test]
fn what_is_no_row_of_the_map_is_an_error_and_stays() {
    let (store, _disk) = store(4, 1);
    let map = store.map::<u64, String>("m").unwrap();
    map.put(&1, "one").unwrap();
    let bytes = store.cask("m").unwrap();
    bytes.put([0; 8], [0xFF]).unwrap();
    assert!(matches!(map.get(&0), Err(Error::Malformed { .. })));
    assert!(matches!(map.remove(&0), Err(Error::Malformed { .. })));
    assert!(matches!(map.pop_first(), Err(Error::Malformed { .. })));
    let updated = map.update(&0, |_| None);
    assert!(matches!(updated, Err(Error::Malformed { .. })));
    assert_eq!(bytes.get([0; 8]).unwrap().unwrap(), [0xFF]);
    // After an invalid row, the iteration continues.
    let all: Vec<_> = map.iter().collect();
    assert!(matches!(all[..], [Err(Error::Malformed { .. }), Ok((1, _))]), "{all:?}");
    store.drop_table("m").unwrap();
    let all: Vec<_> = map.iter().collect();
    assert!(matches!(all[..], [Err(Error::TableDropped { .. })]), "{all:?}");
}

#[test]
fn a_time_to_live_survives_an_update() {
    let (store, _disk) = store(5, 1);
    let map = store.map::<String, u32>("sessions").unwrap();
    let hour = WriteOptions::new().ttl(Duration::from_secs(3600));
    map.put_with("a", &1, &hour).unwrap();
    assert_eq!(map.modify("a", 0, |count| *count += 1).unwrap(), 2);
    assert_eq!(map.update("a", |old| old.map(|count| count * 10)).unwrap(), Some(20));
    assert!(matches!(map.expiry("a").unwrap(), Some(Expiry::At { .. })), "{:?}", map.expiry("a"));
    map.put("a", &3).unwrap();
    assert_eq!(map.expiry("a").unwrap(), Some(Expiry::Never));
    assert!(map.expire_in("a", Duration::from_secs(1)).unwrap().is_some());
    assert!(map.persist("a").unwrap().is_some());
    assert_eq!(map.modify("b", 5, |count| *count += 1).unwrap(), 6);
}

#[test]
fn batches_take_maps() {
    let (store, _disk) = store(6, 2);
    let pinned = CaskOptions::new().pinned(1);
    let names = store.map_with::<u32, String>("names", &pinned).unwrap();
    let ids = store.map_with::<String, u32>("ids", pinned).unwrap();
    let mut batch = store.batch();
    names.put_in(&mut batch, &7, "ann").unwrap();
    ids.put_in(&mut batch, "ann", &7).unwrap();
    ids.delete_in(&mut batch, "bob").unwrap();
    batch.commit().unwrap();
    assert_eq!(names.get(&7).unwrap().as_deref(), Some("ann"));
    assert_eq!(ids.get("ann").unwrap(), Some(7));
}

#[test]
fn a_map_takes_the_kind_of_table_that_fits_its_types() {
    let (store, disk) = store(8, 2);
    let is_fixed = |table: &MapTable| matches!(table, MapTable::Fixed(_));
    assert!(is_fixed(store.map::<(u32, i64), f64>("a").unwrap().table()));
    assert!(is_fixed(store.map::<u64, Plain<Point>>("b").unwrap().table()));
    assert!(is_fixed(store.map::<[u8; 32], [u8; 32]>("c").unwrap().table()));
    assert!(!is_fixed(store.map::<[u8; 32], [u8; 33]>("d").unwrap().table()));
    assert!(!is_fixed(store.map::<u64, Option<u8>>("e").unwrap().table()));
    assert!(!is_fixed(store.map::<(), u8>("f").unwrap().table()));
    // An existing map keeps its kind of table, whatever the default for a new one is.
    let old = store.map_with::<u64, u64>("old", CaskOptions::new()).unwrap();
    old.put(&256, &1).unwrap();
    store.close().unwrap();
    let store = reopen(&disk, 2).unwrap();
    let old = store.map::<u64, u64>("old").unwrap();
    assert!(!is_fixed(old.table()));
    assert_eq!(old.get(&256).unwrap(), Some(1));
    assert!(is_fixed(store.map_with::<(u32, i64), f64>("a", CaskOptions::new()).unwrap().table()));
}

#[test]
fn maps_of_both_kinds_open_for_reading() {
    let dir = tempfile::tempdir().unwrap();
    let options = || slotcask::Options::new().shards(1).log_size(16 << 20);
    let store = options().open(dir.path()).unwrap();
    store.map::<u64, u64>("numbers").unwrap().put(&256, &1).unwrap();
    store.map::<u64, String>("texts").unwrap().put(&256, "a").unwrap();
    store.close().unwrap();
    let store = slotcask::Options::new().read_only(true).open(dir.path()).unwrap();
    assert_eq!(store.map::<u64, u64>("numbers").unwrap().get(&256).unwrap(), Some(1));
    assert_eq!(store.map::<u64, String>("texts").unwrap().first().unwrap().unwrap().0, 256);
    assert!(matches!(store.map::<u64, i64>("numbers"), Err(Error::SchemaMismatch { .. })));
}

/// Fixed maps store numbers in little endian, ordered maps in big endian, so that keys sort by value.
#[test]
fn maps_and_tables_of_plain_bytes_are_not_taken_for_each_other() {
    let (store, _disk) = store(9, 1);
    let ordered = TableOptions::fixed(8, 8).ordered(true);
    let plain = store.create_table("plain", ordered).unwrap();
    plain.put(1_u64.to_le_bytes(), [0; 8]).unwrap();
    let refused = store.map::<u64, u64>("plain").unwrap_err();
    assert!(matches!(refused, Error::SchemaMismatch { .. }), "{refused}");
    store.map::<u64, u64>("typed").unwrap().put(&1, &1).unwrap();
    let refused = store.fixed_map::<u64, u64>("typed").unwrap_err();
    assert!(refused.to_string().contains("u64 to u64"), "{refused}");
    store.fixed_map::<u64, u64>("plain").unwrap();
    // An empty table without types is left by an interrupted creation of a map, so it can become one.
    plain.delete(1_u64.to_le_bytes()).unwrap();
    store.map::<u64, u64>("plain").unwrap();
}

#[test]
fn it_does_what_a_btree_map_does() {
    compare(7, |bits| ((bits % 3) as u8, "ab\0".repeat((bits >> 2) as usize % 3)));
    compare(8, |bits| ((bits % 3) as i8 - 1, bits.is_multiple_of(2), (bits >> 2) as u16 % 3 * 200));
}

/// Compares a map with a model. Keys have few different values, so that operations often hit existing ones.
fn compare<K: Key + Ord + Clone + Debug>(seed: u64, key_of: impl Fn(u64) -> K) {
    let (store, _disk) = store(seed, 2);
    let map = store.map::<K, i32>("m").unwrap();
    let mut model = BTreeMap::new();
    let mut random = fastrand::Rng::with_seed(seed);
    for n in 0..3000 {
        let bits = random.u64(..);
        let key = key_of(bits);
        match random.u32(..7) {
            0 | 1 => {
                map.put(&key, &n).unwrap();
                model.insert(key, n);
            }
            2 => assert_eq!(map.remove(&key).unwrap(), model.remove(&key)),
            3 => assert_eq!(map.pop_first().unwrap(), model.pop_first()),
            4 => assert_eq!(map.pop_last().unwrap(), model.pop_last()),
            5 => {
                let value = model.entry(key.clone()).or_insert(-1);
                *value *= 2;
                assert_eq!(map.modify(&key, -1, |value| *value *= 2).unwrap(), *value);
            }
            _ => {
                let expected: Vec<_> = model.range(key.clone()..).collect();
                let found = pairs::<_, i32>(map.range(key..));
                assert_eq!(
                    found.iter().map(|(key, value)| (key, value)).collect::<Vec<_>>(),
                    expected
                );
            }
        }
    }
    assert!(!model.is_empty());
}

#[test]
fn many_workers_get_each_key_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = slotcask::Options::new().shards(2).log_size(16 << 20).open(dir.path()).unwrap();
    let jobs: Map<u32, u32> = store.map("jobs").unwrap();
    let all: Vec<(u32, u32)> = (0..2000).map(|n| (n, n * 2)).collect();
    jobs.put_many(&all).unwrap();
    let mut taken: Vec<(u32, u32)> = std::thread::scope(|scope| {
        let work = || {
            let mut taken = Vec::new();
            while let Some(job) = jobs.pop_first().unwrap() {
                taken.push(job);
            }
            taken
        };
        let workers: Vec<_> = (0..8).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    taken.sort_unstable();
    assert_eq!(taken, all);
}

#[test]
fn long_tuples_have_prefixes() {
    let (store, _disk) = crate::common::store(1, 1);
    let map = store.map::<(u8, u8, u8, u8, u8, u8), ()>("m").unwrap();
    for key in [(1, 1, 1, 1, 1, 1), (1, 1, 1, 1, 2, 1), (2, 1, 1, 1, 1, 1)] {
        map.put(&key, &()).unwrap();
    }
    assert_eq!(map.prefix(&(1_u8,)).count(), 2);
    assert_eq!(map.prefix(&(1_u8, 1_u8, 1_u8, 1_u8, 2_u8)).count(), 1);
}

#[test]
fn ranges_of_a_long_transaction_show_its_writes() {
    let (store, _disk) = crate::common::store(1, 1);
    let (map, mut random) = (store.map::<u64, u64>("m").unwrap(), fastrand::Rng::with_seed(5));
    let mut model: std::collections::BTreeMap<u64, u64> = (0..50).map(|n| (2 * n, n)).collect();
    model.iter().for_each(|(key, value)| map.put(key, value).unwrap());
    let tx = store.begin(&WriteOptions::new()).unwrap();
    for step in 0..1000 {
        let [key, from, to] = [100; 3].map(|bound| random.u64(..bound));
        if random.bool() {
            model.insert(key, step);
            tx.put(&map, &key, &step).unwrap();
        } else {
            model.remove(&key);
            tx.delete(&map, &key).unwrap();
        }
        let limit = random.usize(..8);
        let pairs = model.iter().map(|(key, value)| (*key, *value));
        let within = pairs.filter(|(key, _)| (from..to).contains(key));
        let first: Vec<_> = within.clone().take(limit).collect();
        assert_eq!(tx.range(&map, from..to, limit).unwrap(), first);
        let last: Vec<_> = within.rev().take(limit).collect();
        assert_eq!(tx.range_descending(&map, from..to, limit).unwrap(), last);
    }
}
