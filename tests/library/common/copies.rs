//! Leaders and followers on the loopback address.

use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Options, Store};
use slotcask_testing::wait::PATIENCE;
use std::path::Path;

/// Starts a leader on a free port.
pub fn lead(store: &Store) -> Leader {
    Leader::start(store, LeaderOptions::new(([127, 0, 0, 1], 0).into())).unwrap()
}

/// Starts a follower whose copy has these options.
pub fn follow(path: impl AsRef<Path>, leader: &Leader, store: Options) -> Follower {
    let options = FollowerOptions::new().store(store);
    Follower::start(path.as_ref(), leader.address().to_string(), options).unwrap()
}

/// Like [`follow`], and waits until the copy is current.
pub fn follow_to_end(path: impl AsRef<Path>, leader: &Leader, store: Options) -> Follower {
    let follower = follow(path, leader, store);
    assert!(follower.wait_until_current(PATIENCE), "{:?}", follower.status());
    follower
}
