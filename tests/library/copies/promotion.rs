//! Epochs that begin with a promotion.

use crate::common::copies::lead;
use slotcask::{
    Durability, EpochKind, Follower, FollowerOptions, FollowerState, Leader, LeaderOptions,
    Options, Store, WriteOptions,
};
use std::io::Read;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn open(path: &Path) -> Store {
    Options::new().shards(2).log_size(64 << 20).open(path).expect("a store")
}

fn follow(path: &Path, leader: &Leader) -> Follower {
    let follower = Follower::start(path, leader.address().to_string(), FollowerOptions::new());
    follower.expect("a follower")
}

/// A promoted copy is closed and opened before its first write. The new epoch must still invalidate the last records of
/// the former leader.
#[test]
fn a_promotion_is_known_before_the_first_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let store = open(&first);
    let table = store.cask("t").expect("a table");
    table.put("shared", "1").expect("a write");
    let leader = lead(&store);
    let follower = follow(&second, &leader);
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    follower.stop();
    table.put("alone", "2").expect("a write");
    drop(leader);
    store.close().expect("closed");

    let copy = Options::new().read_only(true).open(&second).expect("a copy");
    assert!(copy.is_copy());
    drop(copy);
    let promoted = Options::new().promote_copy(true).open(&second).expect("a store");
    assert_eq!(promoted.history().epochs.last().map(|epoch| epoch.kind), Some(EpochKind::Promoted));
    assert!(!promoted.is_copy());
    promoted.close().expect("closed");
    let promoted = Store::open(&second).expect("a store");
    let leader = lead(&promoted);
    let follower = follow(&first, &leader);
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    assert!(follower.status().aside.is_some(), "the record that only it had is kept");
    let copy = follower.store().expect("a copy").open_cask("t").expect("a table");
    assert_eq!(copy.get("alone").expect("a read"), None);
    assert_eq!(copy.get("shared").expect("a read").as_deref(), Some(&b"1"[..]));
}

/// A promoted follower lacks the last writes. It fetches them by briefly following another follower.
#[test]
fn a_promotion_takes_what_other_followers_have() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(&dir.path().join("leader"));
    let table = store.cask("t").expect("a table");
    table.put("early", "1").expect("a write");
    let leader = lead(&store);
    let late = follow(&dir.path().join("late"), &leader);
    let ahead = follow(&dir.path().join("ahead"), &leader);
    for follower in [&late, &ahead] {
        assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    }
    late.stop();
    for key in 0..100_u32 {
        table.put(key.to_string(), "2").expect("a write");
    }
    leader.wait_replicas(1, PATIENCE).expect("the other one has them");
    drop(leader);
    store.close().expect("closed");

    let nobody = late.promote_with(&["127.0.0.1:1".to_owned()], Duration::from_millis(200));
    let refusal = nobody.expect_err("nobody listens there").to_string();
    assert!(refusal.contains("127.0.0.1:1"), "{refusal}");
    let copy = ahead.store().expect("a copy");
    let sibling = lead(&copy);
    let promoted = late.promote_with(&[sibling.address().to_string()], PATIENCE).expect("a store");
    let table = promoted.cask("t").expect("a table");
    for key in 0..100_u32 {
        assert_eq!(table.get(key.to_string()).expect("a read").as_deref(), Some(&b"2"[..]));
    }
    table.put("new", "3").expect("a write");
    // The other follower continues from its current state.
    drop((sibling, copy));
    ahead.stop();
    let leader = lead(&promoted);
    let ahead = follow(&dir.path().join("ahead"), &leader);
    assert!(ahead.wait_until_current(PATIENCE), "{:?}", ahead.status());
    assert_eq!(ahead.status().aside, None);
}

/// A follower can itself be followed, also while it is copied again from its leader.
#[test]
fn a_follower_is_followed() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(&dir.path().join("leader"));
    let table = store.cask("t").expect("a table");
    table.put("key", "1").expect("a write");
    let leader = lead(&store);
    let first = follow(&dir.path().join("first"), &leader);
    assert!(first.wait_until_current(PATIENCE), "{:?}", first.status());
    let between = lead(&first.store().expect("a copy"));
    let second = follow(&dir.path().join("second"), &between);
    assert!(second.wait_until_current(PATIENCE), "{:?}", second.status());
    table.put("key", "2").expect("a write");
    store.create_cask("later", &slotcask::CaskOptions::new()).expect("a table");
    store.cask("later").expect("a table").put("key", "3").expect("a write");
    leader.wait_replicas(1, PATIENCE).expect("the first one");
    let at = first.status().shards;
    for (shard, at) in at.iter().enumerate() {
        assert!(second.wait_for(shard as u32, at.applied, PATIENCE), "{:?}", second.status());
    }
    let copy = second.store().expect("a copy");
    let value = |table: &str| copy.open_cask(table).expect("a table").get("key").expect("a read");
    assert_eq!(value("t").as_deref(), Some(&b"2"[..]));
    assert_eq!(value("later").as_deref(), Some(&b"3"[..]));
}

/// Waits until `is` returns true.
fn await_that(follower: &Follower, is: impl Fn() -> bool) {
    let look_every = Duration::from_millis(1);
    for _ in 0..PATIENCE.as_millis() / look_every.as_millis() {
        if is() {
            return;
        }
        std::thread::sleep(look_every);
    }
    panic!("{:?}", follower.status());
}

/// A relay to a leader that delivers only the first `room` bytes of each connection.
#[expect(clippy::disallowed_methods, reason = "the network between two servers")]
fn blocked_link(leader: SocketAddr, room: u64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for near in listener.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(leader) else { return };
            let pair = || near.try_clone().ok().zip(far.try_clone().ok()).expect("descriptors");
            let ((mut near, mut far), (mut up, mut down)) = (pair(), pair());
            open.push(pair());
            std::thread::spawn(move || std::io::copy(&mut up, &mut down));
            std::thread::spawn(move || std::io::copy(&mut (&mut far).take(room), &mut near));
        }
    });
    address
}

/// The leader no longer has the log that the first follower needs, and the new copy is stalled.
#[test]
fn a_follower_of_a_follower_that_is_copied_anew_is_behind_and_not_leaderless() {
    let dir = tempfile::tempdir().expect("a directory");
    let small = || Options::new().shards(2).segment_size(64 << 10).log_size(2 << 20);
    let store = small().open(dir.path().join("leader")).expect("a store");
    let write = |store: &Store, keys: std::ops::Range<u32>| {
        let table = store.cask("t").expect("a table");
        let buffered = WriteOptions::new().durability(Durability::Buffered);
        for key in keys {
            table.put_with(key.to_string(), vec![7; 1000], &buffered).expect("a write");
        }
        store.sync().expect("a sync");
    };
    write(&store, 0..20);
    let leader = lead(&store);
    let first = follow(&dir.path().join("first"), &leader);
    assert!(first.wait_until_current(PATIENCE), "{:?}", first.status());
    drop((first, leader));
    store.close().expect("closed");
    let store = small().history_limit(0).open(dir.path().join("leader")).expect("a store");
    write(&store, 20..4000);
    store.checkpoint().expect("a checkpoint");
    let leader = lead(&store);

    let path = dir.path().join("first");
    let link = blocked_link(leader.address(), 64 << 10);
    let first = Follower::start(&path, link, FollowerOptions::new()).expect("a follower");
    await_that(&first, || first.status().state == FollowerState::Copying);
    let between = lead(&first.store().expect("the older copy"));
    let second = follow(&dir.path().join("second"), &between);
    await_that(&second, || {
        let status = second.status();
        let is_known = !status.shards.is_empty() && status.shards.iter().all(|at| at.lag.is_some());
        status.state == FollowerState::Following && is_known
    });
    let status = second.status();
    assert!(!status.is_leaderless, "{status:?}");
    assert!(status.shards.iter().all(|at| at.lag_records() > 0), "{status:?}");
    assert!(status.shards.iter().all(|at| at.lag > Some(Duration::ZERO)), "{status:?}");
}

/// The process of a leader that hands over may end at any time. Its store must not lead again.
#[test]
fn a_store_that_was_handed_over_takes_no_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let store = open(&first);
    store.cask("t").expect("a table").put("a", "1").expect("a write");
    let leader = lead(&store);
    let follower = follow(&second, &leader);
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    leader.hand_over(leader.followers()[0].follower).expect("handed over");
    drop((leader, follower));
    store.close().expect("closed");
    let store = open(&first);
    assert!(store.is_copy());
    let refused = store.open_cask("t").expect("a table").put("a", "2");
    assert!(matches!(refused, Err(slotcask::Error::NotLeader { .. })), "{refused:?}");
}

/// A leader that was shut down and restarted may have accepted writes, so its later silence must not count as a clean
/// shutdown.
#[test]
fn a_leader_that_came_back_is_not_taken_for_one_that_ended() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let store = open(&first);
    store.cask("t").expect("a table").put("a", "1").expect("a write");
    let leader = lead(&store);
    let address = leader.address();
    let follower = follow(&second, &leader);
    leader.wait_replicas(1, PATIENCE).expect("a follower that has all");
    let await_closed = |wanted: bool| {
        let is_wanted =
            || follower.status().shards.iter().all(|shard| shard.is_closed_by_leader == wanted);
        await_that(&follower, is_wanted);
    };
    drop(leader);
    await_closed(true);
    let leader = Leader::start(&store, LeaderOptions::new(address)).expect("a leader");
    await_closed(false);
    drop(leader);
}
