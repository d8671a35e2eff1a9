//! A leader and a follower in one process, over loopback.

use crate::common::copies::{follow, follow_to_end, lead};
use crate::common::real_store;
use slotcask::{
    Durability, Error, Follower, FollowerOptions, Leader, LeaderOptions, Options, Store, Table,
    TableOptions, WriteOptions,
};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn options() -> Options {
    Options::new().shards(2).log_size(64 << 20)
}

fn lead_at(store: &Store, port: u16) -> Leader {
    Leader::start(store, LeaderOptions::new(([127, 0, 0, 1], port).into())).expect("a leader")
}

/// All rows of both tables, as text.
fn rows(store: &Store) -> Vec<String> {
    let mut rows = Vec::new();
    if let Ok(table) = store.open_table("users") {
        for row in table.iter() {
            let (key, value) = row.expect("a row");
            rows.push(format!("users {key:?} {value:?}"));
        }
    }
    if let Ok(table) = store.open_cask("files") {
        for row in table.iter() {
            let (key, value) = row.expect("a row");
            rows.push(format!("files {key:?} {} {:?}", value.len(), value.first()));
        }
    }
    rows.sort();
    rows
}

/// Asserts that both stores have the same rows, and reports the first difference.
fn assert_same(found: &[String], expected: &[String]) {
    let at = found.iter().zip(expected).position(|(found, expected)| found != expected);
    let at = at.unwrap_or(found.len().min(expected.len()));
    let (lengths, first) = ((found.len(), expected.len()), (found.get(at), expected.get(at)));
    assert!(found == expected, "{lengths:?} rows, first difference {first:?}");
}

fn users(store: &Store) -> Table {
    store
        .open_table("users")
        .or_else(|_| store.create_table("users", TableOptions::fixed(8, 8)))
        .expect("a table")
}

fn write(store: &Store, from: u64, to: u64) {
    let users = users(store);
    let files = store.cask("files").expect("a table");
    let buffered = WriteOptions::new().durability(Durability::Buffered);
    for key in from..to {
        users.put_with(key.to_le_bytes(), (key * 7).to_le_bytes(), &buffered).expect("a write");
        let value = vec![key as u8; (key % 900) as usize + 1];
        files.put_with(key.to_le_bytes(), &value, &buffered).expect("a write");
        if key % 5 == 4 {
            users.delete((key - 2).to_le_bytes()).expect("a delete");
            files.delete((key - 3).to_le_bytes()).expect("a delete");
        }
    }
    store.sync().expect("a sync");
}

#[test]
fn a_follower_copies_goes_on_and_is_promoted() {
    let (dir, store) = real_store(options());
    write(&store, 0, 500);
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let copy = follower.store().expect("a copy");
    assert_same(&rows(&copy), &rows(&store));
    // Replication continues with tables that were created and dropped.
    store.drop_table("files").expect("dropped");
    write(&store, 500, 900);
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert_same(&rows(&copy), &rows(&store));
    let table = copy.open_table("users").expect("a table");
    let refused = table.put([0; 8], [0; 8]);
    assert!(
        matches!(&refused, Err(Error::NotLeader { leader: at }) if *at == leader.address().to_string())
    );
    let siblings = [leader.address().to_string()];
    let all = rows(&store);
    leader.stop();
    store.close().expect("closed");
    let promoted = follower.promote().expect("a store");
    for repeated in [follower.promote(), follower.promote_with(&siblings, PATIENCE)] {
        let error = repeated.expect_err("a refusal").to_string();
        assert!(error.contains("already promoted"), "{error}");
    }
    assert_same(&rows(&promoted), &all);
    write(&promoted, 900, 1000);
    let more = rows(&promoted);
    promoted.close().expect("closed");
    let again = options().open(dir.path().join("copy")).expect("a store of its own");
    assert_same(&rows(&again), &more);
}

#[test]
fn a_follower_has_many_small_maps() {
    let dir = tempfile::tempdir().expect("a directory");
    let (here, there) = (dir.path().join("leader"), dir.path().join("copy"));
    let store = options().shards(1).open(here).expect("a store");
    let write = |from: u64, to: u64| {
        let buffered = WriteOptions::new().durability(Durability::Buffered);
        for number in from..to {
            let map = store.map::<u64, u64>(&format!("map {number}")).expect("a map");
            map.put_with(&number, &(number * 7), &buffered).expect("a write");
        }
        store.sync().expect("a sync");
    };
    let compare = |copy: &Store, count: u64| {
        for number in 0..count {
            let map = copy.map::<u64, u64>(&format!("map {number}")).expect("the map");
            assert_eq!(map.get(&number).expect("a read"), Some(number * 7));
        }
    };
    write(0, 500);
    store.checkpoint().expect("a checkpoint");
    let leader = lead(&store);
    let own = FollowerOptions::new().store(options().shards(1));
    let follower = Follower::start(&there, leader.address().to_string(), own).expect("a follower");
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    compare(&follower.store().expect("a copy"), 500);
    write(500, 1000);
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    compare(&follower.store().expect("a copy"), 1000);
    leader.stop();
    let promoted = follower.promote().expect("a store");
    promoted.close().expect("closed");
    compare(&options().shards(1).open(there).expect("a store of its own"), 1000);
}

#[test]
fn a_follower_that_was_away_goes_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let (here, there) = (dir.path().join("leader"), dir.path().join("copy"));
    let store = options().open(&here).expect("a store");
    write(&store, 0, 100);
    let leader = lead(&store);
    let follower = follow_to_end(&there, &leader, options());
    drop(follower);
    write(&store, 100, 200);
    // Open the leader again, which begins an epoch.
    let port = leader.address().port();
    drop(leader);
    store.close().expect("closed");
    let store = options().open(&here).expect("a store");
    write(&store, 200, 300);
    let leader = lead_at(&store, port);
    let follower = follow(&there, &leader, options());
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert_same(&rows(&follower.store().expect("a copy")), &rows(&store));
}

#[test]
fn a_former_leader_follows_and_keeps_what_it_had_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let store = options().open(&first).expect("a store");
    write(&store, 0, 100);
    let leader = lead(&store);
    let follower = follow(&second, &leader, options());
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    drop(leader);
    // These writes reach no other store.
    write(&store, 100, 150);
    let promoted = follower.promote().expect("a store");
    write(&promoted, 200, 250);
    let alone = rows(&store);
    store.close().expect("closed");
    let leader = lead(&promoted);
    let follower = follow(&first, &leader, options());
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    assert_same(&rows(&follower.store().expect("a copy")), &rows(&promoted));
    let aside = follower.status().aside.expect("the records that only it had");
    let kept = Options::new().adopt_copy(true).open(&aside);
    assert_same(&rows(&kept.expect("a store of its own")), &alone);
}

#[test]
fn an_older_copy_makes_room_for_a_new_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let (here, there) = (dir.path().join("leader"), dir.path().join("copy"));
    let small = || Options::new().shards(2).segment_size(64 << 10).log_size(2 << 20);
    let store = small().open(&here).expect("a store");
    write(&store, 0, 100);
    let leader = lead(&store);
    let follower = follow_to_end(&there, &leader, options());
    drop((follower, leader));
    // The leader writes without the follower.
    store.close().expect("closed");
    let store = small().open(&here).expect("a store");
    write(&store, 100, 8000);
    store.checkpoint().expect("a checkpoint");
    let leader = lead(&store);
    let options = FollowerOptions::new().store(options()).replace_copy(true);
    let follower =
        Follower::start(&there, leader.address().to_string(), options).expect("a follower");
    while !follower.wait_until_current(Duration::from_millis(1)) {
        if follower.status().copy.is_some_and(|copy| copy.bytes > 0) {
            let older = follower.store();
            assert!(older.is_none() || follower.status().copy.is_none(), "both copies are there");
        }
    }
    assert!(follower.status().shards[0].copied_bytes > 0, "{:?}", follower.status());
    assert_same(&rows(&follower.store().expect("a copy")), &rows(&store));
}

#[test]
fn writes_wait_for_followers_where_that_is_asked_for() {
    let (dir, store) = real_store(options());
    let users = users(&store);
    let address = ([127, 0, 0, 1], 0).into();
    let wait = |timeout| LeaderOptions::new(address).sync_replicas(1, timeout);
    let leader = Leader::start(&store, wait(Duration::from_millis(20))).expect("a leader");
    let alone = users.put([1; 8], [1; 8]);
    assert!(matches!(alone, Err(Error::NotEnoughReplicas { have: 0, wanted: 1, .. })), "{alone:?}");
    assert_eq!(users.get([1; 8]).expect("a read").as_deref(), Some(&[1; 8][..]));
    leader.stop();
    users.put([2; 8], [2; 8]).expect("its own disk is enough again");
    let leader = Leader::start(&store, wait(PATIENCE)).expect("a leader");
    let follower = follow(dir.path().join("copy"), &leader, options());
    users.put([3; 8], [3; 8]).expect("a write that a follower has");
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    users.put([4; 8], [4; 8]).expect("a write that a follower has");
    let copy = follower.store().expect("a copy").open_table("users").expect("a table");
    assert_eq!(copy.get([4; 8]).expect("a read").as_deref(), Some(&[4; 8][..]));
}

#[test]
fn what_cannot_be_is_said() {
    let (dir, store) = real_store(options());
    let everywhere = Leader::start(&store, LeaderOptions::new(([0, 0, 0, 0], 0).into()));
    let text = everywhere.expect_err("others could connect").to_string();
    assert!(text.contains("secret"), "{text}");
    let leader = lead(&store);
    let taken = Leader::start(&store, LeaderOptions::new(leader.address()));
    let text = taken.expect_err("the port is in use").to_string();
    assert!(text.contains("choose another port"), "{text}");
    // A follower with another store is refused.
    write(&store, 0, 10);
    let other = dir.path().join("other");
    let own = options().open(&other).expect("a store");
    write(&own, 0, 20);
    let all = rows(&own);
    own.close().expect("closed");
    let follower = follow(&other, &leader, options());
    assert!(!follower.wait_until_current(PATIENCE));
    let status = follower.status();
    assert!(status.last_error.as_deref().is_some_and(|why| why.contains("store")), "{status:?}");
    assert_same(&rows(&follower.store().expect("what was there")), &all);
}

#[test]
fn a_batch_that_deletes_a_key_and_puts_it_again_arrives() {
    let (dir, store) = real_store(options());
    write(&store, 0, 10);
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let (users, key) = (users(&store), 1_u64.to_le_bytes());
    let mut batch = store.batch();
    batch.delete(&users, key).expect("a delete");
    batch.put(&users, key, [9; 8]).expect("a put");
    batch.put(&users, key, [8; 8]).expect("a put");
    batch.commit().expect("a batch");
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert_same(&rows(&follower.store().expect("a copy")), &rows(&store));
}

#[test]
fn a_copy_of_an_empty_store_that_fell_behind_is_made_anew() {
    let dir = tempfile::tempdir().expect("a directory");
    let (here, there) = (dir.path().join("leader"), dir.path().join("copy"));
    let store = options().open(&here).expect("a store");
    let leader = lead(&store);
    let follower = follow_to_end(&there, &leader, options());
    drop(follower);
    write(&store, 0, 500);
    // Remove the records that the follower needs next from the log.
    store.rotate().expect("another segment");
    store.checkpoint().expect("a checkpoint");
    for _ in 0..2 {
        let follower = follow(&there, &leader, options());
        leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
        assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
        assert_same(&rows(&follower.store().expect("a copy")), &rows(&store));
    }
}
