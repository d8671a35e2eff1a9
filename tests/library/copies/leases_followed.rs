//! Leases on a follower. A follower expires no leases. After its promotion, each lease restarts with its full time to
//! live.

use crate::common::copies::{follow, lead};
use slotcask::{CaskOptions, Error, LeaseId, Lock, Options, Store, WriteOptions};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_millis(500);

fn options() -> Options {
    Options::new().shards(2).log_size(64 << 20)
}

/// Grants a lease in `store` and waits until it expires. This gives other stores the same time to expire theirs.
fn pass(store: &Store) {
    let table = store.cask("passing").expect("a table");
    let lock = Lock::new(&table, "time", TTL);
    let held = lock.try_acquire("a").expect("a lock").expect("a free lock");
    lock.acquire("b", PATIENCE)
        .expect("a lock that is free when its time has passed")
        .release()
        .expect("released");
    assert!(held.keep_alive().is_err());
}

#[test]
fn a_follower_ends_no_lease_and_a_promoted_one_does() {
    let dir = tempfile::tempdir().expect("a directory");
    let elsewhere = options().open(dir.path().join("elsewhere")).expect("a store");
    let store = options().open(dir.path().join("leader")).expect("a store");
    let table = store.create_cask("c", &CaskOptions::new()).expect("a table");
    let (leases, id) = (store.leases(), LeaseId::new(5).expect("an id"));
    // This lease is granted before the first copy, so the follower receives it with the image.
    leases.grant_as(id, PATIENCE).expect("a lease");
    for key in 0..20_u8 {
        table.put_with([key], "1", &WriteOptions::new().lease(id)).expect("a write");
    }
    let leader = lead(&store);
    let copy = dir.path().join("copy");
    let follower = follow(&copy, &leader, options());
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    // The follower receives this lease through the log.
    let short = LeaseId::new(6).expect("an id");
    leases.grant_as(short, TTL).expect("a lease");
    while table.put_with("short", "1", &WriteOptions::new().lease(short)).is_err() {
        // On a slow machine, the lease may have ended before the put.
        let _ = leases.revoke(short);
        leases.grant_as(short, TTL).expect("a lease");
    }
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    leader.stop();
    store.close().expect("closed");
    let copy = follower.store().expect("a copy");
    let there = copy.open_cask("c").expect("a table");
    let before: Vec<_> = there.iter().map(|pair| pair.expect("a pair")).collect();
    pass(&elsewhere);
    let after: Vec<_> = there.iter().map(|pair| pair.expect("a pair")).collect();
    assert_eq!(before, after, "a follower took out what its leader had not");
    assert!(copy.leases().get(id).expect("leases").is_some());
    assert_eq!(copy.leases().keys(id).expect("keys").len(), 20);
    for refused in [copy.leases().grant(TTL).map(drop), copy.leases().keep_alive(id).map(drop)] {
        assert!(matches!(refused, Err(Error::NotLeader { .. })), "{refused:?}");
    }
    drop((copy, there));
    let promoted = follower.promote().expect("a store");
    let table = promoted.open_cask("c").expect("a table");
    // Each call waits for one expiry round of the promoted store. After the second call, the first round has removed
    // all its keys.
    pass(&promoted);
    pass(&promoted);
    assert_eq!(promoted.leases().keep_alive(id).expect("a lease that lives on"), PATIENCE);
    assert!(!table.contains("short").expect("a read"));
    assert_eq!(promoted.leases().list().expect("leases").len(), 1);
    promoted.leases().revoke(id).expect("revoked");
    assert!(table.is_empty());
}
