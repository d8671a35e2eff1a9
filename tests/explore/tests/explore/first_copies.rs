//! The live records of a first copy take sequences of their own. No reader may take them for the leader's log.

use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Options, Store};
use std::path::Path;
use std::time::Duration;

/// Follows `leader` until the copy has the key `last`.
fn follow(dir: &Path, leader: &Store, last: &str) -> (Follower, Store) {
    let leader = Leader::start(leader, LeaderOptions::new("127.0.0.1:0".parse().unwrap())).unwrap();
    let options = Options::new().log_size(8 << 20).history_time(Duration::from_secs(600));
    let follower =
        Follower::start(dir, leader.address().to_string(), FollowerOptions::new().store(options))
            .unwrap();
    for _ in 0..6000 {
        let has_it = |copy: &Store| {
            copy.open_cask("t").and_then(|table| table.contains(last)).unwrap_or(false)
        };
        if let Some(copy) = follower.store().filter(has_it) {
            return (follower, copy);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the follower lacks {last}: {:?}", follower.status());
}

#[test]
fn a_new_copy_that_keeps_its_history_does_not_serve_its_live_records_as_log() {
    let dir = tempfile::tempdir().unwrap();
    let leader = Options::new().log_size(8 << 20).open(dir.path().join("leader")).unwrap();
    let table = leader.cask("t").unwrap();
    table.put("a", "1").unwrap();
    follow(&dir.path().join("old"), &leader, "a").0.stop();
    // The live records are b, a and c. The old copy is at the position of b, which it lacks.
    ["b", "a", "c"].into_iter().for_each(|key| table.put(key, "2").unwrap());
    let (_follower, new) = follow(&dir.path().join("new"), &leader, "c");
    let (_follower, old) = follow(&dir.path().join("old"), &new, "c");
    assert_eq!(old.open_cask("t").unwrap().get("b").unwrap().as_deref(), Some(&b"2"[..]));
}
