//! Creations, clears, drops and revocations wait for followers, as puts do.

use slotcask::{
    CaskOptions, Error, Follower, FollowerOptions, Leader, LeaderOptions, Options, Store,
    TableOptions, WriteOptions,
};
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
    let dir = tempfile::tempdir().unwrap();
    let store = options().open(dir.path()).unwrap();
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
    for (call, result) in results.iter().enumerate() {
        assert!(matches!(result, Err(Error::NotEnoughReplicas { .. })), "{call}: {result:?}");
    }
    let names: Vec<_> = store.tables().unwrap().into_iter().map(|table| table.name).collect();
    assert_eq!((names, table.len()), (vec!["fixed".to_owned(), "t".to_owned()], 0));
}

#[test]
fn the_follower_has_them_when_they_return() {
    let dir = tempfile::tempdir().unwrap();
    let store = options().open(dir.path().join("leader")).unwrap();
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
    let dir = tempfile::tempdir().unwrap();
    let store = options().open(dir.path()).unwrap();
    store.map::<u32, u32>("old").unwrap().put(&1, &2).unwrap();
    let _leader = lead(&store, Duration::ZERO);
    assert!(matches!(store.rename_table("old", "new"), Err(Error::NotEnoughReplicas { .. })));
    assert_eq!(store.map::<u32, u32>("new").unwrap().get(&1).unwrap(), Some(2));
    let loaded = store.load_map::<u32, u32>("loaded", [(3_u32, 4_u32)]);
    assert!(matches!(loaded, Err(Error::NotEnoughReplicas { .. })));
    assert_eq!(store.large_map::<u32, u32>("loaded").unwrap().get(&3).unwrap(), Some(4));
}
