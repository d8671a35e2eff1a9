//! Handles from before a promotion write to the promoted store.

use super::*;
use slotcask::{CaskOptions, Lock, TableOptions};

#[test]
fn tables_of_bytes_take_each_write() {
    let pair = Pair::new();
    let open = |store: &Store| {
        let fixed = TableOptions::fixed(1, 1).ordered(true).deadlines(true).pinned(0);
        let cask = store.cask_or_create("cask", CaskOptions::new().ordered(true).pinned(0));
        (
            store.table_or_create("fixed", fixed).unwrap(),
            cask.unwrap(),
            store.large("large").unwrap(),
        )
    };
    open(&pair.store);
    let ((fixed, cask, large), mut batch) = (open(&pair.copy), pair.copy.batch());
    pair.copy.promote().unwrap();
    macro_rules! each {
        ($($table:ident),*) => {$(
            $table.put_many(&[("a", "1"), ("b", "1"), ("c", "1"), ("d", "1")]).unwrap();
            $table.write("e", "1").unwrap().wait().unwrap();
            // The shard's thread may still be making room.
            until("room", || match $table.try_write("f", "1") {
                Err(Error::WouldBlock) => false,
                written => written.unwrap().wait().is_ok(),
            });
            $table.write_delete("e").unwrap().wait().unwrap();
            assert!($table.delete("f").unwrap());
            $table.compare_and_swap("b", Some(b"1"), Some(b"2")).unwrap().unwrap();
            $table.update("b", |old| old.map(|it| vec![it[0] + 1])).unwrap();
            $table.expire_at("b", 1 << 42).unwrap().unwrap();
            assert_eq!($table.pop_last().unwrap().unwrap().0, b"d");
            assert_eq!($table.delete_prefix("c").unwrap(), 1);
            assert_eq!($table.pop_first().unwrap().unwrap().0, b"a");
            assert_eq!(all($table.scan().unwrap()), [(b"b".to_vec(), b"3".to_vec())]);
        )*};
    }
    each!(fixed, cask, large);
    large.erase("b").and(large.clear_range::<&[u8]>(..)).unwrap();
    batch.put(&fixed, "x", "1").unwrap().delete(&cask, "b").unwrap();
    assert_eq!(batch.get(&cask, "b").unwrap(), None);
    batch.commit().unwrap();
    assert_eq!((fixed.len(), cask.len(), large.len().unwrap()), (2, 0, 0));
    assert_eq!(cask.load([("k", "v")]).unwrap(), 1);
    let taken = cask.extract_if::<&[u8], _, _>(.., &WriteOptions::new(), |_, _| true).unwrap();
    assert_eq!((all(taken).len(), cask.len()), (1, 0));
}

#[test]
fn queues_indexes_locks_and_leases_work() {
    let pair = Pair::new();
    let open = |store: &Store| {
        let users = store.indexed_map::<u32, u64>("users", &[&BY_VALUE]).unwrap();
        let large = store.indexed_large_map::<u32, u64>("large", &[&BY_VALUE]).unwrap();
        let lock = Lock::new(&store.cask("locks").unwrap(), "door", PATIENCE);
        (store.queue::<u64>("jobs", Retry::attempts(2)).unwrap(), users, large, lock)
    };
    let (jobs, users, ..) = open(&pair.store);
    jobs.push(&1).and(users.build_indexes()).and(users.put(&1, &10)).unwrap();
    pair.catch_up();
    let ((jobs, users, large, lock), leases) = (open(&pair.copy), pair.copy.leases());
    assert_eq!(users.by(&BY_VALUE).get(&10).unwrap(), Some((1, 10)));
    pair.copy.promote().unwrap();

    let job = jobs.take(1, PATIENCE, PATIENCE).unwrap().remove(0);
    pair.copy.transact(|tx| tx.put(&users, &1, &11).and(tx.ack(&job))).unwrap();
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| jobs.take(1, PATIENCE, PATIENCE).unwrap().len());
        jobs.push(&2).unwrap();
        assert_eq!(worker.join().unwrap(), 1);
    });
    assert_eq!(
        (all(users.by(&BY_VALUE).iter()), users.verify_indexes().unwrap()),
        (vec![(1, 11)], 1)
    );
    large.put(&2, &20).and(large.build_indexes()).and(large.put(&3, &30)).unwrap();
    assert_eq!(all(large.by(&BY_VALUE).iter()), [(2, 20), (3, 30)]);
    assert!(users.drop_index("value").unwrap());

    let held = lock.acquire("me", PATIENCE).unwrap();
    assert!(lock.try_acquire("you").unwrap().is_none());
    leases.keep_alive(held.lease()).and(held.release()).unwrap();
    run(lock.acquire_async("you", PATIENCE)).unwrap().release().unwrap();
    leases.revoke(leases.grant(PATIENCE).unwrap()).unwrap();
}

#[test]
fn the_store_changes_its_tables() {
    let pair = Pair::new();
    pair.store.cask("cache").unwrap();
    let (copy, prices) = (&pair.copy, pair.copy.map::<u32, u64>("prices").unwrap());
    let cache = copy.cask_or_create("cache", CaskOptions::new().rows_max(40)).unwrap();
    copy.promote().unwrap();
    (0..400_u32).for_each(|key| cache.put(key.to_le_bytes(), "v").unwrap());
    assert!(cache.len() <= 40, "the limit of the handle is lost: {} rows", cache.len());

    let open = |name: &str| copy.map::<u32, u64>(name);
    assert!(
        copy.migrate_in_place("double", "prices", open, open, |k, v| Some((k, 2 * v))).unwrap()
    );
    assert!(copy.migrate("nothing", |_| Ok(())).unwrap() && copy.is_migrated("nothing").unwrap());
    prices.put(&3, &60).unwrap();
    assert_eq!(all(prices.iter()), [(1, 20), (2, 40), (3, 60)]);
    copy.load_map::<u32, u64>("loaded", [(1, 1)]).unwrap();
    copy.fixed_map::<u32, u64>("fixed").unwrap().put(&1, &1).unwrap();
    copy.create_cask("new", &CaskOptions::new()).unwrap().put("k", "v").unwrap();
    copy.clear_table("new")
        .and(copy.rename_table("new", "old"))
        .and(copy.drop_table("old"))
        .unwrap();
}

#[test]
fn a_transaction_conflicts_when_another_table_takes_the_name_that_it_has_read() {
    macro_rules! check {
        ($open:expr) => {
            for reads_range in [false, true] {
                let (pair, open) = (Pair::new(), $open);
                open(&pair.store, "map").unwrap();
                let map = open(&pair.copy, "map").unwrap();
                let store = pair.copy.promote().unwrap();
                open(&store, "import").unwrap().put(&1, &500).unwrap();
                let tx = store.begin(&WriteOptions::new()).unwrap();
                match reads_range {
                    true => assert!(tx.range(&map, .., 1).unwrap().is_empty()),
                    false => assert_eq!(tx.get(&map, &1).unwrap(), None),
                }
                store.rename_table("import", "map").unwrap();
                let committed = tx.put(&map, &1, &1).and_then(|()| store.commit(tx));
                assert!(!matches!(committed, Ok(true)), "{}, {reads_range}", stringify!($open));
                assert_eq!(map.get(&1).unwrap(), Some(500));
            }
        };
    }
    check!(|store: &Store, name| store.map_with::<u32, u64>(name, CaskOptions::new().pinned(0)));
    check!(|store: &Store, name| store
        .large_map_with::<u32, u64>(name, slotcask::LargeOptions::new().pinned(0)));
}
