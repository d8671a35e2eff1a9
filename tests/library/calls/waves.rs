//! Stores with several shards: when they get waves, and what real threads see of writes over shards. The explorer's `waves`
//! has the crashes.

use crate::common::{ROOT, assert_says, crash, real_store, store_with, tiny, world};
use slotcask::{Durability, Error, Index, IndexedMap, Map, Options, Result, Store};
use slotcask_io::sim::env_of;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const ACCOUNTS: u64 = 32;

fn accounts(store: &Store) -> Map<u64, i64> {
    store.map("accounts").unwrap()
}

fn transfer(store: &Store, n: u64) -> Result<()> {
    let (accounts, from) = (accounts(store), n % ACCOUNTS);
    store.transact(|tx| {
        for (id, amount) in [(from, -1), ((from + 1 + n % 7) % ACCOUNTS, 1)] {
            tx.put(&accounts, &id, &(tx.get(&accounts, &id)?.unwrap_or(0) + amount))?;
        }
        Ok(())
    })
}

fn sum(store: &Store) -> i64 {
    accounts(store).at(&store.snapshot().unwrap()).iter().map(|row| row.unwrap().1).sum()
}

/// Runs `beside` again and again while `writers` threads run `write` with the numbers below `count`.
fn under_load(writers: u64, count: u64, write: impl Fn(u64) + Sync, beside: impl Fn() + Sync) {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                beside();
            }
        });
        let write = &write;
        let own =
            |first| scope.spawn(move || (first..count).step_by(writers as usize).for_each(write));
        let ended =
            Vec::from_iter(Vec::from_iter((0..writers).map(own)).into_iter().map(|it| it.join()));
        is_done.store(true, Relaxed);
        ended.into_iter().for_each(|ended| ended.unwrap());
    });
}

#[test]
fn only_new_stores_with_several_shards_begin_with_waves() {
    for (options, has_waves) in
        [(tiny(1), false), (tiny(4), true), (tiny(4).independent_shards(true), false)]
    {
        assert_eq!(options.open_in(world(1).0, ROOT).unwrap().has_waves(), has_waves);
    }
}

#[test]
fn an_earlier_store_gets_waves_with_its_first_write_over_shards() {
    let (store, disk) = store_with(1, tiny(4).independent_shards(true));
    assert!(store.has_independent_shards());
    store.close().unwrap();

    let store = tiny(4).durability(Durability::Buffered).open_in(env_of(2, &disk), ROOT).unwrap();
    let map = accounts(&store);
    (0..ACCOUNTS).for_each(|id| map.put(&id, &0).unwrap());
    assert_eq!(store.transact(|tx| tx.range(&map, .., 99)).unwrap().len(), 32);
    assert!(!store.has_waves() && !store.has_independent_shards());
    (0..8).for_each(|n| transfer(&store, n).unwrap());
    assert!(store.has_waves());
    // One shard's ticket now covers the earlier writes of all.
    map.write(&0, &map.get(&0).unwrap().unwrap()).unwrap().wait().unwrap();

    let crashed = crash(&disk);
    let refusal = tiny(4).independent_shards(true).open_in(env_of(3, &crashed), ROOT).unwrap_err();
    assert_says(&refusal, &["independent_shards", "leave the option out"]);
    let again = tiny(4).open_in(env_of(3, &crashed), ROOT).unwrap();
    assert!(
        again.has_waves()
            && accounts(&again).iter().map(Result::unwrap).eq(map.iter().map(Result::unwrap))
    );
}

#[test]
fn waves_begin_beside_synced_writers() {
    let dir = tempfile::tempdir().unwrap();
    let options = || Options::new().shards(4).log_size(16 << 20);
    options().independent_shards(true).open(dir.path()).unwrap().close().unwrap();
    let store = options().open(dir.path()).unwrap();
    let feed = store.map::<u64, u64>("feed").unwrap();
    let write = |n| if n < 400 || n % 4 > 0 { feed.put(&n, &n) } else { transfer(&store, n) };
    under_load(8, 800, |n| write(n).unwrap(), || assert_eq!(sum(&store), 0));
    store.close().unwrap();
    let store = options().open(dir.path()).unwrap();
    assert_eq!(
        (store.has_waves(), sum(&store), store.map::<u64, u64>("feed").unwrap().len()),
        (true, 0, 700)
    );
}

#[test]
fn readers_of_all_shards_see_whole_transfers() {
    let options = Options::new().shards(4).log_size(4 << 20).durability(Durability::Buffered);
    let (_dir, store) = real_store(options);
    let (map, total) =
        (accounts(&store), |rows: Vec<(u64, i64)>| rows.iter().map(|row| row.1).sum::<i64>());
    under_load(
        3,
        6000,
        |n| transfer(&store, n).unwrap(),
        || {
            assert_eq!(sum(&store), 0);
            // The closure itself must not see half a transfer, even in a run that is repeated.
            store
                .transact(|tx| tx.range(&map, .., 99).map(|rows| assert_eq!(total(rows), 0)))
                .unwrap();
        },
    );
}

#[test]
fn a_range_misses_no_pair_of_put_many() {
    let options = Options::new().shards(4).log_size(16 << 20).durability(Durability::Buffered);
    let (_dir, store) = real_store(options);
    let feed = store.map::<u64, String>("feed").unwrap();
    let pairs = |n: u64| Vec::from_iter((16 * n..16 * (n + 1)).map(|id| (id, "post")));
    under_load(
        1,
        1000,
        |n| feed.put_many(&pairs(n)).unwrap(),
        || {
            let newest = Vec::from_iter(
                feed.range(feed.len().saturating_sub(16)..).take(64).map(|row| row.unwrap().0),
            );
            assert!(newest.windows(2).all(|pair| pair[1] == pair[0] + 1), "{newest:?}");
        },
    );
}

#[test]
fn a_map_on_all_shards_gets_a_unique_index() {
    const VALUE: Index<u64, u64> = Index::unique("value", 1, |value| vec![*value]);
    let (store, disk) = store_with(1, tiny(4));
    let plain = store.map_with::<u64, u64>("rows", slotcask::CaskOptions::new()).unwrap();
    (0..40).for_each(|id| plain.put(&id, &(id + 100)).unwrap());
    let open =
        |store: &Store| -> IndexedMap<u64, u64> { store.indexed_map("rows", &[&VALUE]).unwrap() };
    let rows = open(&store);
    rows.build_indexes().unwrap();
    for id in 40..80 {
        rows.put(&id, &(id + 100)).unwrap();
        assert!(matches!(rows.put(&(id + 500), &(id + 60)), Err(Error::Duplicate { .. })));
    }
    let rows = open(&tiny(4).open_in(env_of(2, &crash(&disk)), ROOT).unwrap());
    assert!((0..80).all(|id| rows.by(&VALUE).get(&(id + 100)).unwrap() == Some((id, id + 100))));
}

#[cfg(feature = "replication")]
#[test]
fn a_follower_shows_whole_transfers_while_its_sessions_apply_side_by_side() {
    use slotcask::{Leader, LeaderOptions};
    let (dir, patience) = (tempfile::tempdir().unwrap(), std::time::Duration::from_secs(120));
    let options = || Options::new().log_size(16 << 20).leader_timeout(patience);
    let store = options()
        .shards(4)
        .durability(Durability::Buffered)
        .open(dir.path().join("leader"))
        .unwrap();
    let (_, feed) = (accounts(&store), store.map::<u64, Vec<u8>>("feed").unwrap());
    let leader = Leader::start(&store, LeaderOptions::new(([127, 0, 0, 1], 0).into())).unwrap();
    let copy = options().leader_addr(leader.address()).open(dir.path().join("copy")).unwrap();
    let write = |n: u64| transfer(&store, n).and_then(|()| feed.put(&(n % 512), &vec![7; 4000]));
    under_load(2, 6000, |n| write(n).unwrap(), || assert_eq!(sum(&copy), 0));
    store.sync().unwrap();
    leader.wait_replicas(1, patience).unwrap();
    assert!(
        copy.has_waves()
            && accounts(&copy)
                .iter()
                .map(Result::unwrap)
                .eq(accounts(&store).iter().map(Result::unwrap))
    );
}

/// Each flush of the leader, however full, must fit into one of its follower.
#[test]
fn no_flush_holds_more_than_the_largest_batch() {
    let store = tiny(2).durability(Durability::Buffered).open_in(world(1).0, ROOT).unwrap();
    let table = store.create_cask("t", &slotcask::CaskOptions::new().pinned(0)).unwrap();
    // A record has 40 bytes besides its key and value.
    let put = |size: usize| table.put([0; 8], vec![0; size - 48]).unwrap();
    let flushes = || store.stats().unwrap().shards[0].flushes;
    // The longest value leaves room for an expiry time.
    put(store.batch_len_max() - 16);
    for (excess, expected) in [(0, 1), (8, 2)] {
        store.rotate().and_then(|()| store.sync()).unwrap();
        let before = flushes();
        put(store.batch_len_max() - 64);
        put(64 + excess);
        store.sync().unwrap();
        assert_eq!(flushes() - before, expected, "{excess} bytes beyond the limit");
    }
}

#[test]
fn the_scan_of_a_watch_has_whole_transfers() {
    let options = Options::new().shards(4).log_size(16 << 20).durability(Durability::Buffered);
    let (_dir, store) = real_store(options);
    let scan = || {
        let (rows, _) = accounts(&store).watch().scan().unwrap();
        assert_eq!(rows.iter().map(|(_, balance)| balance).sum::<i64>(), 0);
    };
    under_load(2, 40_000, |n| transfer(&store, n).unwrap(), scan);
}

#[cfg(feature = "replication")]
#[test]
fn a_follower_shows_whole_clears() {
    use slotcask::{Leader, LeaderOptions};
    let (dir, patience) = (tempfile::tempdir().unwrap(), std::time::Duration::from_secs(120));
    let options = || Options::new().log_size(16 << 20).leader_timeout(patience);
    let store = options().shards(4).open(dir.path().join("leader")).unwrap();
    let map = accounts(&store);
    let leader = Leader::start(&store, LeaderOptions::new(([127, 0, 0, 1], 0).into())).unwrap();
    let copy = options().leader_addr(leader.address()).open(dir.path().join("copy")).unwrap();
    let fill = || store.transact(|tx| (0..ACCOUNTS).try_for_each(|id| tx.put(&map, &id, &1)));
    let write = |_| {
        fill().and_then(|()| map.clear()).and_then(|()| fill()).unwrap();
        leader.wait_replicas(1, patience).unwrap();
    };
    let rows = accounts(&copy);
    let read = || {
        let snapshot = copy.snapshot().unwrap();
        match rows.at(&snapshot).iter().collect::<Result<Vec<_>>>() {
            Ok(rows) => assert!([0, ACCOUNTS].contains(&(rows.len() as u64)), "{rows:?}"),
            Err(error) => assert!(matches!(error, Error::SnapshotOver { .. }), "{error}"),
        }
    };
    under_load(1, 60, write, read);
    assert_eq!(sum(&copy), 32);
}

#[test]
fn a_closed_store_with_an_older_copy_of_one_shard_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (root, older) = (dir.path().join("store"), dir.path().join("older"));
    let open = || Options::new().shards(4).log_size(16 << 20).open(&root);
    let live = || {
        let store = open().unwrap();
        (0..ACCOUNTS).for_each(|n| transfer(&store, n).unwrap());
        store.close().unwrap();
    };
    live();
    let shard = root.join("shard-001");
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        std::fs::create_dir(to).unwrap();
        for file in std::fs::read_dir(from).unwrap().map(|file| file.unwrap()) {
            std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    };
    copy(&shard, &older);
    live();
    std::fs::remove_dir_all(&shard).unwrap();
    copy(&older, &shard);
    assert_says(&open().unwrap_err(), &["shard-001", "restore the store"]);
}
