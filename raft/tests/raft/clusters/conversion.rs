//! A store becomes a cluster and a store again, with its maps, leases and the order of its fencing tokens.

use super::trio::{PATIENCE, addresses, options, settled};
use slotcask::{Options, Store, WriteOptions};
use slotcask_raft::Cluster;
use slotcask_raft::cluster::{Lock, leave};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn token_of(store: &Store) -> slotcask::FencingToken {
    let lock = slotcask::Lock::new(&store.cask("locks").unwrap(), "job", HOUR);
    lock.acquire("", PATIENCE).unwrap().token()
}

#[test]
fn maps_leases_and_tokens_survive_both_conversions() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let (path, plain) = (dir.path().join("member"), dir.path().join("plain"));
    let open = || Options::new().shards(1).log_size(8 << 20).open(&path).unwrap();
    // Each opening begins an epoch.
    let before = (0..5).map(|_| token_of(&open())).max().unwrap();
    let store = open();
    let (numbers, lease) = (store.map::<u64, u64>("numbers").unwrap(), store.leases().grant(HOUR));
    let leased = WriteOptions::new().lease(lease.clone().unwrap());
    numbers.put(&1, &100).unwrap();
    numbers.put_with(&2, &200, &WriteOptions::new().ttl(HOUR)).unwrap();
    numbers.put_with(&3, &300, &leased).unwrap();
    store.cask("hosts").unwrap().put_with("one", "up", &leased).unwrap();
    store.close().unwrap();

    let member = Cluster::open(&path, &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    let error = settled(|| member.map::<u64, i64>("numbers")).unwrap_err();
    assert!(error.to_string().contains("u64 to u64"), "{error}");
    let numbers = settled(|| member.map::<u64, u64>("numbers")).unwrap();
    assert_eq!(numbers.get_many(&[1, 2, 3]).unwrap(), [Some(100), Some(200), Some(300)]);
    assert!(numbers.expiry(&2).unwrap().unwrap().left().is_some());
    member.leases().revoke(lease.unwrap()).unwrap();
    assert_eq!((numbers.len(), member.cask("hosts").unwrap().len()), (2, 0));
    let lock = Lock::new(&member.cask("locks").unwrap(), "job", HOUR);
    let during = lock.acquire("", PATIENCE).unwrap().token();
    settled(|| member.map::<String, u32>("ages")).unwrap();
    member.stop().unwrap();

    leave(&path, &plain).unwrap();
    let store = Store::open(plain).unwrap();
    assert_eq!(store.map_types("ages").unwrap(), Some(("String".into(), "u32".into())));
    assert_eq!(store.map::<u64, u64>("numbers").unwrap().get(&1).unwrap(), Some(100));
    let after = token_of(&store);
    assert!(before < during && during < after, "{before}, {during}, {after}");
}
