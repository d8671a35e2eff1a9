//! Under a demand for followers, every call that may write waits for them.

use crate::common::{copies, real_store};
use slotcask::{
    CaskOptions, Error, Follower, FollowerOptions, Leader, LeaderOptions, Options, PromotionLoss,
    Store, SyncLevel, TableOptions, WriteOptions,
};
use slotcask_testing::wait::block_on;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn options() -> Options {
    Options::new().shards(2).log_size(8 << 20)
}

fn lead(store: &Store, timeout: Duration) -> Leader {
    let options = LeaderOptions::new(([127, 0, 0, 1], 0).into()).sync_replicas(1, timeout);
    Leader::start(store, options).unwrap()
}

#[test]
fn without_a_follower_they_take_effect_and_fail() {
    let (_dir, store) = real_store(options());
    let (table, lease) = (store.cask("t").unwrap(), store.leases().grant(PATIENCE).unwrap());
    table.put("key", "").unwrap();
    let _leader = lead(&store, Duration::ZERO);
    let results = [
        store.create_cask("cask", &CaskOptions::new()).map(drop),
        store.create_table("fixed", TableOptions::fixed(1, 1)).map(drop),
        store.clear_table("t"),
        store.drop_table("cask"),
        store.leases().revoke(lease),
    ];
    assert_all_lack_followers(&results);
    let names: Vec<_> = store.tables().unwrap().into_iter().map(|table| table.name).collect();
    assert_eq!((names, table.len()), (vec!["fixed".to_owned(), "t".to_owned()], 0));
}

#[test]
fn the_follower_has_them_when_they_return() {
    let (dir, store) = real_store(options());
    store.cask("first").unwrap();
    let leader = lead(&store, PATIENCE);
    let (path, address) = (dir.path().join("copy"), leader.address().to_string());
    let follower = Follower::start(path, address, FollowerOptions::new().store(options())).unwrap();
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    let copy = follower.store().unwrap();

    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    let there = copy.open_cask("t").unwrap();
    let (lease, pairs) =
        (store.leases().grant(PATIENCE).unwrap(), [0, 1, 2, 3].map(|n| ([n], [n])));
    table.put_many_with(&pairs, &WriteOptions::new().lease(lease)).unwrap();
    store.leases().revoke(lease).unwrap();
    assert_eq!(there.len(), 0);
    table.put_many(&pairs).unwrap();
    store.clear_table("t").unwrap();
    assert_eq!(there.len(), 0);
    store.drop_table("t").unwrap();
    assert!(matches!(copy.open_cask("t"), Err(Error::NoSuchTable { .. })));
}

#[test]
fn without_a_follower_maps_are_renamed_and_loaded() {
    let (_dir, store) = real_store(options());
    store.map::<u32, u32>("old").unwrap().put(&1, &2).unwrap();
    let _leader = lead(&store, Duration::ZERO);
    assert!(matches!(store.rename_table("old", "new"), Err(Error::NotEnoughReplicas { .. })));
    assert_eq!(store.map::<u32, u32>("new").unwrap().get(&1).unwrap(), Some(2));
    let loaded = store.load_map::<u32, u32>("loaded", [(3_u32, 4_u32)]);
    assert!(matches!(loaded, Err(Error::NotEnoughReplicas { .. })));
    assert_eq!(store.large_map::<u32, u32>("loaded").unwrap().get(&3).unwrap(), Some(4));
}

fn follow(dir: &std::path::Path, leader: &Leader) -> Follower {
    let (address, options) =
        (leader.address().to_string(), FollowerOptions::new().store(options()));
    let follower = Follower::start(dir.join("copy"), address, options).unwrap();
    leader.wait_replicas(1, PATIENCE).unwrap();
    follower
}

#[track_caller]
fn assert_all_lack_followers(results: &[slotcask::Result<()>]) {
    for (call, result) in results.iter().enumerate() {
        assert!(matches!(result, Err(Error::NotEnoughReplicas { .. })), "{call}: {result:?}");
    }
}

#[test]
fn a_call_that_finds_its_work_done_waits_too() {
    let (_dir, store) = real_store(options());
    let (map, large) =
        (store.map::<u32, u32>("map").unwrap(), store.large_map::<u32, u32>("large").unwrap());
    let table = store.create_cask("ordered", &CaskOptions::new().ordered(true)).unwrap();
    let _leader = lead(&store, Duration::ZERO);
    let extracted = table.extract_if::<&[u8], _, _>(.., &WriteOptions::new(), |_, _| true);
    assert_all_lack_followers(&[
        map.delete(&1).map(drop),
        map.pop_first().map(drop),
        map.retain(|_, _| false).map(drop),
        extracted.and_then(|mut pairs| pairs.try_for_each(|pair| pair.map(drop))),
        store.transact(|tx| tx.get(&map, &1).map(drop)),
        large.delete(&1).map(drop),
        large.pop_first().map(drop),
        large.retain(|_, _| false).map(drop),
    ]);
}

#[test]
fn the_demand_of_a_store_holds_before_and_after_its_leader() {
    let dir = tempfile::tempdir().unwrap();
    options().open(dir.path()).unwrap().cask("t").unwrap();
    let store = options().sync_replicas(1, Duration::from_millis(5)).open(dir.path()).unwrap();
    let table = store.cask("t").unwrap();
    for _ in ["before", "after"] {
        assert_all_lack_followers(&[
            table.put("key", "value"),
            table.write("key", "value").unwrap().wait(),
            block_on(table.write("key", "value").unwrap()),
            table.get_durable("key").map(drop),
            store.sync(),
        ]);
        let ticket = table.write("key", "value").unwrap();
        assert!(
            !ticket.wait_timeout(Duration::from_millis(20)).unwrap() && !ticket.poll().unwrap()
        );
        drop(copies::lead(&store));
    }
    store.close().unwrap();
}

#[test]
fn the_follower_shows_what_is_confirmed_at_either_level() {
    for level in [SyncLevel::Durable, SyncLevel::Received] {
        let dir = tempfile::tempdir().unwrap();
        options().open(dir.path().join("leader")).unwrap().cask("t").unwrap();
        let demanding = options().sync_replicas(1, PATIENCE).sync_level(level);
        let store = demanding.open(dir.path().join("leader")).unwrap();
        let (table, leader) = (store.cask("t").unwrap(), copies::lead(&store));
        let follower = follow(dir.path(), &leader);
        let there = follower.store().unwrap().open_cask("t").unwrap();
        let write = |writer: u8| {
            for round in 0..60_u8 {
                // Some flushes are too long to send their own records.
                let value = vec![round; if round % 7 == 0 { 50_000 } else { 8 }];
                match round % 3 {
                    0 => table.put([writer], &value).unwrap(),
                    1 => table.write([writer], &value).unwrap().wait().unwrap(),
                    _ => block_on(table.write([writer], &value).unwrap()).unwrap(),
                }
                assert_eq!(there.get([writer]).unwrap(), Some(value), "{level:?}");
            }
        };
        std::thread::scope(|scope| {
            (0..8).for_each(|writer| drop(scope.spawn(move || write(writer))))
        });
    }
}

#[test]
fn a_promoted_store_has_the_demand_of_its_options() {
    let (dir, store) = real_store(options());
    store.cask("t").unwrap();
    let leader = copies::lead(&store);
    let demanding = options().sync_replicas(1, Duration::ZERO).leader_addr(leader.address());
    let copy = demanding.open(dir.path().join("copy")).unwrap();
    copy.wait_for(&store.position().unwrap(), PATIENCE).unwrap();
    copy.sync().unwrap();
    assert_all_lack_followers(&[copy.promote().unwrap().cask("t").unwrap().put("key", "")]);
}

#[test]
fn a_leader_ends_only_its_own_demand() {
    let (_dir, store) = real_store(options());
    let (table, demanding) = (store.cask("t").unwrap(), lead(&store, Duration::ZERO));
    drop(copies::lead(&store));
    assert_all_lack_followers(&[table.put("key", "")]);
    drop(demanding);
    table.put("key", "").unwrap();
}

#[test]
fn a_follower_learns_of_writes_after_the_stop_of_its_leader() {
    for writes_on in [false, true] {
        let (dir, store) = real_store(options());
        let (table, leader) = (store.cask("t").unwrap(), lead(&store, PATIENCE));
        let follower = follow(dir.path(), &leader);
        table.put("key", "confirmed").unwrap();
        drop(leader);
        if writes_on {
            table.put("key", "alone").unwrap();
        }
        store.close().unwrap();
        let loss = follower.promotion_loss();
        assert_eq!(loss, writes_on.then_some(PromotionLoss::Records(1)), "{:?}", follower.status());
    }
}

#[test]
fn a_follower_doubts_the_end_of_a_store_that_leads_again_elsewhere() {
    let (dir, store) = real_store(options());
    let (table, leader) = (store.cask("t").unwrap(), lead(&store, PATIENCE));
    let follower = follow(dir.path(), &leader);
    table.put("key", "confirmed").unwrap();
    drop(leader);
    let _elsewhere = copies::lead(&store);
    table.put("key", "alone").unwrap();
    assert!(follower.promotion_loss().is_some(), "{:?}", follower.status());
}

#[test]
fn a_repeated_migration_waits_for_the_followers_that_the_first_call_lacked() {
    let (_dir, store) = real_store(options());
    let open = |name: &str| store.map::<u32, u32>(name);
    let (old, new) = (open("old").unwrap(), open("new").unwrap());
    old.put(&1, &1).and(open("kept").unwrap().put(&1, &1)).unwrap();
    let migrate = || {
        [
            store.migrate("once", |_| Ok(())),
            store.migrate_rows("rows", &old, &new, |key, value| Some((key, value))),
            store.migrate_in_place("in place", "kept", open, open, |key, value| Some((key, value))),
            store.is_migrated("once"),
        ]
    };
    assert!(migrate().into_iter().all(Result::unwrap));
    let _leader = lead(&store, Duration::ZERO);
    assert_all_lack_followers(&migrate().map(|result| result.map(drop)));
}

#[test]
fn a_timeout_or_the_close_ends_the_wait_for_followers() {
    let (_dir, store) = real_store(options().sync_replicas(1, Duration::MAX));
    let table = store.cask("t").unwrap();
    let (ticket, awaited) = (table.write("a", "").unwrap(), table.write("b", "").unwrap());
    let short = WriteOptions::new().timeout(Duration::from_millis(20));
    let timed = table.put_with("c", "", &short);
    assert!(matches!(timed, Err(Error::NotEnoughReplicas { .. } | Error::TimedOut { .. })));
    std::thread::scope(|scope| {
        let waits = [scope.spawn(|| table.put("d", "")), scope.spawn(|| block_on(awaited))];
        crate::layers::until("the write", || table.contains("d").unwrap());
        store.close().unwrap();
        assert_all_lack_followers(&waits.map(|wait| wait.join().unwrap()));
    });
    assert_all_lack_followers(&[ticket.poll().map(drop), ticket.wait_timeout(PATIENCE).map(drop)]);
}
