//! A backup replaces a store that has gone on for several epochs. Epochs and fencing tokens must not go back, and the
//! restored store must work with followers.

use crate::common::copies::{follow_to_end, lead};
use slotcask::{EpochKind, FencingToken, Follower, Leader, Lock, Options, Store};
use std::path::Path;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn options() -> Options {
    Options::new().shards(2).log_size(8 << 20)
}

fn token(store: &Store) -> FencingToken {
    let lock = Lock::new(&store.cask("locks").unwrap(), "lock", PATIENCE);
    lock.try_acquire("holder").unwrap().unwrap().token()
}

/// Makes a backup of a new store, which then goes on. Returns the store and its last token.
fn outlive(dir: &Path) -> (Store, FencingToken) {
    let mut store = options().open(dir.join("store")).unwrap();
    // No lock yet: a store with leases begins an epoch at each opening.
    store.cask("locks").unwrap();
    store.backup(dir.join("backup")).unwrap();
    for _ in 0..2 {
        store.close().unwrap();
        store = options().open(dir.join("store")).unwrap();
        token(&store);
    }
    let last = token(&store);
    (store, last)
}

fn follow(path: &Path, store: &Store) -> (Leader, Follower) {
    let leader = lead(store);
    let follower = follow_to_end(path, &leader, options());
    (leader, follower)
}

#[test]
fn the_first_write_after_a_restore_is_above_the_lost_store() {
    let dir = tempfile::tempdir().unwrap();
    let (lost, last) = outlive(dir.path());
    // `slotcask restore` also opens the store once without a write.
    options().open(dir.path().join("backup")).unwrap().close().unwrap();
    let restored = options().open(dir.path().join("backup")).unwrap();
    let first = token(&restored);
    assert!(first > last && first.to_string() > last.to_string(), "{first} after {last}");
    let epoch = restored.history().epochs.pop().unwrap();
    assert!(epoch.kind == EpochKind::Restored && epoch.number > lost.history().last());

    restored.close().unwrap();
    let restored = options().open(dir.path().join("backup")).unwrap();
    assert!(token(&restored) > first);
    let next = restored.history().epochs.pop().unwrap();
    assert_eq!((next.kind, next.number), (EpochKind::Reopened, epoch.number + 1));
}

#[test]
fn a_follower_of_a_restored_store_is_above_the_lost_store_too() {
    let dir = tempfile::tempdir().unwrap();
    let (_, last) = outlive(dir.path());
    let restored = options().open(dir.path().join("backup")).unwrap();
    let (leader, follower) = follow(&dir.path().join("copy"), &restored);
    leader.stop();
    assert!(token(&follower.promote().unwrap()) > last);
}

#[test]
fn a_restored_store_without_writes_can_follow_its_source() {
    let dir = tempfile::tempdir().unwrap();
    let (store, last) = outlive(dir.path());
    options().open(dir.path().join("backup")).unwrap().close().unwrap();
    let (leader, follower) = follow(&dir.path().join("backup"), &store);
    leader.stop();
    assert_eq!(token(&follower.promote().unwrap()).epoch, last.epoch + 1);
}

#[test]
fn tokens_stay_above_a_term_that_is_ahead_of_the_clock() {
    // A cluster takes its first term from the clock, and each election adds a second.
    const TERM: u32 = 0xe000_0000;
    let dir = tempfile::tempdir().unwrap();
    let (left, resharded) = (dir.path().join("left"), dir.path().join("resharded"));
    let store = options().open(&left).unwrap();
    slotcask::driven::begin_epoch_above(&store, TERM).unwrap();
    let first = token(&store);
    assert!(first.epoch > TERM, "{first}");
    store.close().unwrap();

    let store = options().open(&left).unwrap();
    let last = token(&store);
    assert!(last > first, "{last} after {first}");
    store.close().unwrap();

    let env = slotcask_io::Env::system(slotcask_io::OsOptions::default());
    slotcask::tools::reshard(&env, &left, &resharded, 1).unwrap();
    let next = token(&Store::open(&resharded).unwrap());
    assert!(next > last, "{next} after {last}");
}
