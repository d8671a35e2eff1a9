//! The handles of a follower read the table that has their name, and its lookups outlast a new version of an index.

use super::*;
use slotcask::CaskOptions;

/// Replaces a map from `u32` to `u64` that `$old` opens by one that `$new` opens.
macro_rules! replaced {
    ($name:ident, $old:expr, $new:expr) => {
        #[test]
        fn $name() {
            let (pair, old, new) = (Pair::new(), $old, $new);
            old(&pair.store, "map").unwrap().put(&1, &1).unwrap();
            pair.catch_up();
            let map = old(&pair.copy, "map").unwrap();
            let (mut changes, before) =
                (map.watch().start().unwrap(), pair.copy.snapshot().unwrap());
            let replace = |value: u64| {
                new(&pair.store, "import").unwrap().put_many(&[(1, value), (2, 0)]).unwrap();
                pair.store.rename_table("import", "map").unwrap();
            };
            let reads = |value: u64| {
                let rows = [(1, value), (2, 0)];
                assert!(format!("{:?} {:?}", map.len(), map.is_empty()).contains('2'));
                assert_eq!(run(map.get_async(&1)).unwrap(), Some(value));
                assert_eq!(map.get(&1).unwrap(), Some(value));
                assert_eq!(map.get_many(&[2, 3]).unwrap(), [Some(0), None]);
                assert!(map.contains(&2).unwrap() && map.expiry(&2).unwrap().is_some());
                assert_eq!((all(map.iter()), all(map.keys())), (rows.to_vec(), vec![1, 2]));
                assert_eq!(all(map.range(2..)), [(2, 0)]);
                assert_eq!(all(map.at(&pair.copy.snapshot().unwrap()).iter()), rows);
                assert_eq!(map.watch().scan().unwrap().0, rows);
            };
            replace(2);
            pair.catch_up();
            reads(2);
            assert_refused(map.at(&before).get(&1), "dropped");
            drop(before);
            let mut next = || format!("{:?}", changes.recv_timeout(PATIENCE).unwrap().unwrap());
            assert_eq!(next(), "Reread");
            new(&pair.store, "map").unwrap().put(&1, &3).unwrap();
            assert_eq!(next(), "Put { key: 1, value: 3 }");

            pair.copy_anew(|| replace(4));
            reads(4);
            pair.store.drop_table("map").unwrap();
            pair.catch_up();
            assert_refused(map.get(&1), "dropped");
            new(&pair.store, "map").unwrap().put_many(&[(1, 5), (2, 0)]).unwrap();
            pair.catch_up();
            reads(5);
            pair.copy.promote().unwrap();
            writes!(map, pair.copy);
        }
    };
}

fn slots(store: &Store, name: &str) -> Result<slotcask::Map<u32, u64>> {
    store.map(name)
}

fn cask(store: &Store, name: &str) -> Result<slotcask::Map<u32, u64>> {
    store.map_with(name, CaskOptions::new())
}

fn large(store: &Store, name: &str) -> Result<slotcask::LargeMap<u32, u64>> {
    store.large_map(name)
}

fn indexed(store: &Store, name: &str) -> Result<slotcask::IndexedMap<u32, u64>> {
    store.indexed_map(name, &[&BY_VALUE])
}

replaced!(slots_replace_slots, slots, slots);
replaced!(a_cask_replaces_slots, slots, cask);
replaced!(slots_replace_a_cask, cask, slots);
replaced!(a_large_map_is_replaced, large, large);
replaced!(an_indexed_map_is_replaced, indexed, indexed);

#[test]
fn lookups_and_tables_of_bytes_follow_a_rename() {
    let pair = Pair::new();
    let replace = |value: u64| {
        let users = indexed(&pair.store, "import").unwrap();
        users.build_indexes().and(users.put(&7, &value)).unwrap();
        pair.store.rename_table("import", "users").unwrap();
        pair.store.cask("import").unwrap().put("k", value.to_string()).unwrap();
        pair.store.rename_table("import", "cask").unwrap();
        pair.store.fixed_map::<u32, u64>("import").unwrap().put(&7, &value).unwrap();
        pair.store.rename_table("import", "fixed").unwrap();
        pair.catch_up();
    };
    replace(0);
    let (users, cask) = (indexed(&pair.copy, "users").unwrap(), pair.copy.cask("cask").unwrap());
    let fixed = pair.copy.fixed_map::<u32, u64>("fixed").unwrap();
    for value in 0..3 {
        assert_eq!(all(users.by(&BY_VALUE).iter()), [(7, value)]);
        assert_eq!(cask.scan_and_watch("").unwrap().0[&b"k"[..]], value.to_string().as_bytes());
        assert_eq!(fixed.get(&7).unwrap(), Some(value));
        replace(value + 1);
    }
    pair.store.fixed_map::<u32, f64>("import").unwrap().put(&7, &0.5).unwrap();
    pair.store.rename_table("import", "fixed").unwrap();
    large(&pair.store, "import").and(pair.store.rename_table("import", "users")).unwrap();
    pair.catch_up();
    assert_refused(fixed.get(&7), "f64");
    assert_refused(users.get(&7), "large");
}

#[test]
fn busy_readers_get_no_error_from_migrations() {
    let (pair, is_over) = (Pair::new(), AtomicBool::new(false));
    let prices = slots(&pair.copy, "prices").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut last = 0;
            while !is_over.load(Ordering::Relaxed) {
                let price = prices.get(&1).unwrap().unwrap();
                assert!(price >= last && prices.contains(&2).unwrap() && prices.len() == 2);
                last = price;
            }
        });
        let migrated = (0..12).try_for_each(|number| {
            let open = |name: &str| [slots, cask][number / 2 % 2](&pair.store, name);
            let old = |name: &str| slots(&pair.store, name);
            let raise = |key, value| Some((key, value + 1));
            pair.store.migrate_in_place(&number.to_string(), "prices", old, open, raise).map(drop)
        });
        let followed = pair.copy.wait_for(&pair.store.position().unwrap(), PATIENCE);
        is_over.store(true, Ordering::Relaxed);
        migrated.and(followed).unwrap();
    });
    assert_eq!(prices.get(&1).unwrap(), Some(22));
}

#[test]
fn lookups_work_whichever_side_has_the_newer_index() {
    const HALVED: Index<u64, u64> = Index::new("value", 2, |value| vec![*value / 2]);
    let pair = Pair::new();
    let open = |store: &Store, index: &Index<u64, u64>| {
        store.indexed_map::<u32, u64>("users", &[index]).unwrap()
    };
    let written = open(&pair.store, &BY_VALUE);
    written.put_many(&[(1, 31), (2, 30), (3, 10), (4, 50)]).unwrap();
    let (old, new) = (open(&pair.copy, &BY_VALUE), open(&pair.copy, &HALVED));
    for index in [&BY_VALUE, &HALVED] {
        open(&pair.store, index).build_indexes().unwrap();
        pair.catch_up();
        assert_eq!(all(old.by(&BY_VALUE).range(30..50)), [(2, 30), (1, 31)]);
        assert_eq!(all(new.by(&HALVED).all(&15)), [(1, 31), (2, 30)]);
        assert_eq!(all(new.by(&HALVED).iter().rev()), [(4, 50), (2, 30), (1, 31), (3, 10)]);
        assert_eq!(old.by(&BY_VALUE).get(&15).unwrap(), None);
    }
    // A leader can build its version.
    assert_refused(written.by(&BY_VALUE).get(&10), "value");
}

#[test]
fn a_fixed_map_waits_for_the_number_types_of_its_new_table() {
    let pair = Pair::new();
    pair.store.fixed_map::<u64, u64>("t").unwrap();
    pair.catch_up();
    let map = pair.copy.fixed_map::<u64, u64>("t").unwrap();
    pair.store.drop_table("t").unwrap();
    pair.store.create_table("t", slotcask::TableOptions::fixed(8, 8)).unwrap();
    pair.catch_up();
    assert!(!matches!(map.get(&1), Ok(Some(_))));
    pair.store.fixed_map::<u64, f64>("t").unwrap().put(&1, &0.5).unwrap();
    pair.catch_up();
    assert!(matches!(map.get(&1), Err(Error::SchemaMismatch { .. })), "{:?}", map.get(&1));
}
