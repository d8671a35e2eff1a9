//! Guards, drops and renames where a cluster differs from a store.

use super::super::trio::{PATIENCE, Trio, addresses, ask, options, settled};
use super::open;
use super::shared::users::{EMAIL, User, check, own_user, users};
use slotcask::{Index, Store, WriteOptions};
use slotcask_raft::cluster::leave;
use slotcask_raft::{Cluster, Error};
use std::assert_matches;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn indexes_and_their_guards_survive_both_conversions() {
    const LOW: Index<u64, u8> = Index::new("low", 1, |value| vec![*value as u8]);
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let (path, plain) = (dir.path().join("member"), dir.path().join("plain"));
    let store = slotcask::Options::new().log_size(8 << 20).open(&path).unwrap();
    // A fixed table, which the cluster replaces.
    store.map::<u64, u64>("numbers").unwrap();
    let (numbers, lease) = (
        store.indexed_map::<u64, u64>("numbers", &[&LOW]).unwrap(),
        store.leases().grant(HOUR).unwrap(),
    );
    numbers.put(&1, &1).and(numbers.put_with(&2, &2, &WriteOptions::new().lease(lease))).unwrap();
    numbers.build_indexes().and(store.close()).unwrap();

    let member = Cluster::open(&path, &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    member.rename_table("numbers", "renamed").unwrap();
    assert!(member.map::<u64, u8>("renamed").is_err());
    let refused = member.map::<u64, u64>("renamed").unwrap().put(&3, &3);
    assert_matches!(refused, Err(Error::IndexNotDeclared { .. }));
    let numbers = member.indexed_map::<u64, u64>("renamed", &[&LOW]).unwrap();
    assert_eq!(numbers.put(&3, &3).and_then(|()| numbers.verify_indexes()).unwrap(), 3);
    member.stop().unwrap();

    leave(&path, &plain).unwrap();
    let store = Store::open(plain).unwrap();
    assert!(store.map::<u64, u64>("renamed").unwrap().put(&4, &4).is_err());
    let numbers = store.indexed_map::<u64, u64>("renamed", &[&LOW]).unwrap();
    assert_eq!(numbers.verify_indexes().unwrap(), 3);
    store.leases().revoke(lease).unwrap();
    assert_eq!(numbers.verify_indexes().unwrap(), 2);
}

#[test]
fn a_member_that_was_away_applies_renames_and_drops() {
    let mut trio = Trio::steady();
    let [leader, other, away] = trio.roles();
    let live = settled(|| trio.member(other).map::<u32, u32>("live")).unwrap();
    settled(|| trio.member(leader).clear_table("live")).unwrap();
    trio.stop(away);
    let member = trio.member(leader);
    for round in 0..3 {
        let import = settled(|| member.map::<u32, u32>("import")).unwrap();
        // These values expire around the rename.
        (1..20).for_each(|ms| {
            import
                .put_with(&ms, &0, &WriteOptions::new().ttl(Duration::from_millis(ms.into())))
                .unwrap()
        });
        import.put(&0, &round).and_then(|()| member.rename_table("import", "live")).unwrap();
        assert_eq!(live.get(&0).unwrap(), Some(round), "a handle follows its name");
    }
    let map = users(member).unwrap();
    map.put(&1, &own_user(1, 0))
        .and_then(|()| map.build_indexes())
        .and_then(|()| member.drop_table("users"))
        .unwrap();
    assert!(matches!(map.get(&1), Err(Error::Store(slotcask::Error::NoSuchTable { .. }))));
    trio.start(away);
    trio.equal_rows();
    let member = trio.member(away);
    assert_eq!(settled(|| member.map::<u32, u32>("live")?.get(&0)).unwrap(), Some(2));
    settled(|| {
        users(member).and_then(|map| map.build_indexes().and_then(|()| check(member, &map)))
    })
    .unwrap();
}

#[test]
fn an_application_cannot_write_past_an_index() {
    let trio = Trio::new();
    let member = trio.member(0);
    let map = settled(|| member.indexed_map::<u32, User>("counters", &[&EMAIL])).unwrap();
    settled(|| map.build_indexes()).unwrap();
    assert!(ask(member, "name").is_err());
    assert_eq!(settled(|| map.first()).unwrap(), None);
}

#[test]
fn a_range_beyond_a_transaction_is_deleted_in_parts() {
    let (member, _dir) = open();
    let map = member.map::<(u32, String), ()>("map").unwrap();
    let (long, count) = ("x".repeat(2000), 1000);
    (0..count).step_by(50).for_each(|first| {
        map.put_many(&(first..first + 50).map(|n| ((n, &long), ())).collect::<Vec<_>>()).unwrap()
    });
    let at_once = member.transact(|tx| (0..count).try_for_each(|n| tx.delete(&map, &(n, &long))));
    assert_matches!(at_once, Err(Error::TooLarge { .. }));
    assert_eq!((map.delete_range((1, "")..).unwrap(), map.len()), (u64::from(count) - 1, 1));
}

#[test]
fn an_atomic_range_beyond_a_transaction_is_refused_whole() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let atomic = slotcask::Options::new().log_size(8 << 20).atomic_range_deletes(true);
    let member = Cluster::open(dir.path(), &options(&own, &own[0]).store(atomic)).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    let (map, long) = (member.map::<(u32, String), ()>("map").unwrap(), "x".repeat(2000));
    for first in (0..1000_u32).step_by(50) {
        map.put_many(&(first..first + 50).map(|n| ((n, &long), ())).collect::<Vec<_>>()).unwrap();
    }
    assert_matches!(map.delete_range(..), Err(Error::TooLarge { .. }));
    assert_eq!((map.delete_range((990, "")..).unwrap(), map.len()), (10, 990));
}

#[test]
fn a_migration_that_merges_rows_is_refused_or_reported() {
    for is_strict in [true, false] {
        let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
        let store = slotcask::Options::new().log_size(8 << 20).strict_migrations(is_strict);
        let member = Cluster::open(dir.path(), &options(&own, &own[0]).store(store)).unwrap();
        member.wait_ready(PATIENCE).unwrap();
        let [old, new] = ["old", "new"].map(|name| member.map::<u32, u32>(name).unwrap());
        old.put_many(&Vec::from_iter((0..300).map(|key| (key, 0)))).unwrap();
        let result = member.migrate_rows("001", &old, &new, |key, value| Some((key % 299, value)));
        let health = member.store().health().to_string();
        match result {
            Ok(_) => assert!(!is_strict && health.contains("\"old\""), "{health}"),
            Err(error) => assert!(is_strict && error.to_string().contains("0x0000012b"), "{error}"),
        }
    }
}

#[test]
fn a_quiet_watch_resumes_after_a_purge() {
    let (member, _dir) = open();
    let (map, other) = (member.map::<u8, u8>("map").unwrap(), member.cask("other").unwrap());
    let mut changes = map.watch().start().unwrap();
    let early = changes.position();
    super::shared::until("a purge", || {
        settled(|| other.put(&vec![0], &vec![7; 100_000])).unwrap();
        assert!(changes.recv_timeout(Duration::ZERO).is_none());
        map.watch().from(early).start().unwrap().recv_timeout(Duration::ZERO).is_some()
    });
    map.put(&1, &1).unwrap();
    let next = map.watch().from(changes.position()).start().unwrap().recv_timeout(PATIENCE);
    assert_matches!(next, Some(Ok(slotcask::MapChange::Put { key: 1, .. })));
}

#[test]
fn a_put_that_began_before_the_first_rename_meets_the_new_types() {
    let (member, _dir) = open();
    let (old, mut is_renamed) = (member.map::<u32, u32>("live").unwrap(), false);
    let import = member.map::<String, String>("import").unwrap();
    import.put("a", "b").unwrap();
    let put = member.transact(|tx| {
        tx.put(&old, &1, &1)?;
        if !std::mem::replace(&mut is_renamed, true) {
            member.rename_table("import", "live")?;
        }
        Ok(())
    });
    assert_matches!(put, Err(Error::Store(slotcask::Error::SchemaMismatch { .. })));
    assert_eq!(member.cask("live").unwrap().len(), 1);
}

#[test]
fn a_store_that_lacks_its_last_entries_leaves_with_its_indexes() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let [path, early, plain] = ["member", "early", "plain"].map(|name| dir.path().join(name));
    let open = || {
        let member = Cluster::open(&path, &options(&own, &own[0])).unwrap();
        member.wait_ready(PATIENCE).map(|()| member).unwrap()
    };
    let copy = |from: &Path, to: &Path| {
        assert!(Command::new("cp").arg("-aT").args([from, to]).status().unwrap().success());
    };
    let member = open();
    let store = member.store().path().to_owned();
    users(&member).and_then(|map| map.put(&1, &own_user(1, 0))).and(member.stop()).unwrap();
    copy(&store, &early);
    let member = open();
    let map = users(&member).unwrap();
    map.build_indexes().and_then(|()| map.put(&2, &own_user(2, 1))).and(member.stop()).unwrap();
    // A kill may leave the store in this state, because only the Raft log is synced.
    std::fs::remove_dir_all(&store).unwrap();
    copy(&early, &store);
    slotcask::Options::new().adopt_copy(true).open(&store).unwrap();
    leave(&path, &plain).unwrap();
    let map = Store::open(plain).unwrap().indexed_map::<u32, User>("users", &[&EMAIL]).unwrap();
    assert_eq!(map.verify_indexes().unwrap(), 2);
}

#[test]
fn a_drop_right_after_a_start_needs_the_releases_of_all_members() {
    let mut trio = Trio::new();
    let [leader, other, away] = trio.roles();
    settled(|| trio.member(leader).cask("old")).unwrap();
    trio.stop(away);
    // This member has opened no map, and so has saved no releases.
    trio.stop(other);
    trio.start(other);
    let refusal = settled(|| trio.member(other).drop_table("old")).unwrap_err();
    let away = &trio.addresses[away];
    assert_matches!(&refusal, Error::NotUpgraded { members, .. } if members.contains(away));
}
