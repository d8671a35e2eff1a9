//! A store that has led keeps the log that its followers and watchers lack, without a setting.

use crate::common::copies::lead;
use crate::common::real_store;
use crate::layers::until;
use slotcask::{Durability, Error, Options, Store};
use slotcask_testing::wait::PATIENCE;
use std::path::Path;
use tempfile::TempDir;

/// Size of the log over both shards. The default limit is four times as much.
const LOG: usize = 2 << 20;

fn options() -> Options {
    Options::new().shards(2).log_size(LOG as u64).durability(Durability::Buffered)
}

/// Lets the copy in `path` catch up, and runs `then` while it follows. Returns whether it copied the store.
fn follow<T>(store: &Store, path: &Path, then: impl FnOnce(Store) -> T) -> (bool, T) {
    let leader = lead(store);
    let copy = options().leader_addr(leader.address()).open(path).unwrap();
    // The opened copy must have reported its position.
    store.cask("marks").unwrap().put("key", "value").unwrap();
    leader.wait_replicas(1, PATIENCE).unwrap();
    let shards = copy.follower().unwrap().status().shards;
    (shards.iter().any(|shard| shard.copied_bytes > 0), then(copy))
}

fn copies(store: &Store, dir: &TempDir) -> bool {
    follow(store, &dir.path().join("copy"), |copy| copy.close().unwrap()).0
}

/// A store with `rows` bytes of rows, whose follower has caught up and left.
fn led(options: Options, rows: usize) -> (Store, TempDir) {
    let (dir, store) = real_store(options);
    let table = store.cask("rows").unwrap();
    (0..=rows / 1000).for_each(|key| table.put(key.to_le_bytes(), [1; 1000]).unwrap());
    assert!(copies(&store, &dir));
    (store, dir)
}

/// Overwrites one key with `bytes` in all, and empties the log.
fn churn(store: &Store, bytes: usize) {
    let table = store.cask("hot").unwrap();
    for _ in 0..2 {
        (0..=bytes / 2000).for_each(|_| table.put("key", [2; 1000]).unwrap());
        store.rotate().and(store.checkpoint()).unwrap();
    }
}

fn reopen(store: Store) -> Store {
    store.close().unwrap();
    Options::new().durability(Durability::Buffered).open(store.path()).unwrap()
}

fn history_bytes(store: &Store) -> u64 {
    store.stats().unwrap().shards.iter().map(|shard| shard.history_bytes).sum()
}

#[test]
fn a_follower_resumes_after_plain_openings_and_the_history_then_leaves() {
    let (mut store, dir) = led(options(), 0);
    churn(&store, LOG);
    for _ in 0..5 {
        store = reopen(store);
        store.cask("hot").unwrap().put("key", "value").and(store.checkpoint()).unwrap();
    }
    assert!(history_bytes(&store) > 0);
    assert!(!copies(&store, &dir));
    until("the history has left", || history_bytes(&store) == 0);
}

#[test]
fn a_copy_that_has_never_reported_its_position_resumes() {
    let (dir, store) = real_store(options());
    churn(&store, 0);
    let leader = lead(&store);
    // The opening returns when the copy is complete, usually before the copy has connected again.
    options().leader_addr(leader.address()).open(dir.path().join("copy")).unwrap().close().unwrap();
    drop(leader);
    let store = reopen(store);
    churn(&store, LOG);
    assert!(!copies(&store, &dir));
    until("the history has left", || history_bytes(&store) == 0);
}

#[test]
fn the_history_ends_where_a_copy_is_cheaper() {
    // All writes go to one shard, which may use the share of the other one too.
    for (rows, missed, is_copied) in [(0, 3, false), (0, 6, true), (9, 6, false), (9, 12, true)] {
        let (store, dir) = led(options(), rows * LOG);
        churn(&store, missed * LOG);
        assert_eq!(history_bytes(&store) < LOG as u64, is_copied, "{rows}, {missed}");
        assert_eq!(copies(&store, &dir), is_copied, "{rows}, {missed}");
    }
}

#[test]
fn a_bulk_load_leaves_the_log_whole_for_an_absent_follower() {
    let (store, dir) = led(options(), 0);
    let store = reopen(store);
    let loaded = store.map::<u32, Vec<u8>>("loaded").unwrap();
    let rows = || (0..2000).map(|key| (key, vec![3; 1000]));
    loaded.load(rows()).unwrap();
    store.load_map::<u32, Vec<u8>>("large", rows()).unwrap();
    assert!(!copies(&store, &dir));
}

#[test]
fn the_store_remembers_its_limit() {
    for (limit, missed, is_copied) in [(0, 0, true), (1, 2, true), (20, 8, false)] {
        let (store, dir) = led(options().history_limit(limit * LOG as u64), 0);
        let store = reopen(store);
        churn(&store, missed * LOG);
        assert_eq!(copies(&store, &dir), is_copied, "{limit}");
    }
}

#[test]
fn a_watcher_resumes_although_the_follower_has_gone_on() {
    let (store, dir) = led(options(), 0);
    let posts = store.map::<u32, u32>("posts").unwrap();
    let (slow, mut fast) = (posts.watch().start().unwrap(), posts.watch().start().unwrap());
    posts.put(&1, &1).unwrap();
    churn(&store, LOG);
    posts.put(&2, &2).unwrap();
    assert!(fast.by_ref().take(2).all(|change| change.is_ok()));
    let position = slow.position();
    drop((slow, fast, posts));
    assert!(!copies(&store, &dir));
    let store = reopen(store);
    churn(&store, 0);
    let posts = store.map::<u32, u32>("posts").unwrap();
    posts.watch().from(position.clone()).start().unwrap();
    churn(&store, 6 * LOG);
    let late = posts.watch().from(position).start().map(drop);
    assert!(matches!(late, Err(Error::Compacted { .. })), "{late:?}");
}

#[test]
fn a_former_leader_resumes_from_its_successor() {
    let (store, dir) = led(options(), 0);
    let (_, promoted) = follow(&store, &dir.path().join("copy"), |copy| {
        store.close().unwrap();
        copy.promote().unwrap()
    });
    churn(&promoted, LOG);
    let (is_copied, former) = follow(&promoted, store.path(), |former| former);
    assert!(!is_copied);
    until("the history has left", || history_bytes(&promoted) == 0);
    former.close().unwrap();
}

#[test]
fn without_a_history_a_follower_resumes_from_the_last_segment_of_a_closed_leader() {
    let (store, dir) = led(options(), 0);
    store.close().unwrap();
    let store = options().history_limit(0).open(store.path()).unwrap();
    let leader = lead(&store);
    let table = store.cask("hot").unwrap();
    (0..40).for_each(|_| table.put("key", [2; 1000]).unwrap());
    leader.stop();
    assert!(!copies(&reopen(store), &dir));
}

#[test]
fn a_watcher_of_a_lone_store_resumes_after_a_closing_and_another_short_run() {
    let (_dir, store) = real_store(Options::new().durability(Durability::Buffered));
    let posts = store.map::<u32, Vec<u8>>("posts").unwrap();
    let position = posts.watch().start().unwrap().position();
    (0..3000).for_each(|_| posts.put(&0, &[1; 1000]).unwrap());
    let store = reopen(store);
    let posts = store.map::<u32, Vec<u8>>("posts").unwrap();
    let mut watcher = posts.watch().from(position).start().unwrap();
    assert_eq!(watcher.by_ref().take(3000).flatten().count(), 3000);
    (0..3000).for_each(|_| posts.put(&0, &[2; 1000]).unwrap());
    store.sync().unwrap();
    assert_eq!(watcher.by_ref().take(3000).flatten().count(), 3000);
    let (position, store) = (watcher.position(), reopen(store));
    store.map::<u32, Vec<u8>>("posts").unwrap().put(&1, &[3]).unwrap();
    let posts = reopen(store).map::<u32, Vec<u8>>("posts").unwrap();
    assert!(posts.watch().from(position).start().unwrap().next().unwrap().is_ok());
}

#[cfg(feature = "archive")]
#[test]
fn a_closing_keeps_the_records_that_a_stopped_archiver_lacks() {
    use slotcask::archive::{ArchiveOptions, Archiver};
    let dir = tempfile::tempdir().unwrap();
    let store =
        Options::new().durability(Durability::Buffered).open(dir.path().join("db")).unwrap();
    let table = store.cask("hot").unwrap();
    let archiver = Archiver::start(&store, &ArchiveOptions::new(dir.path().join("archive")));
    let archiver = archiver.unwrap();
    archiver.flush(PATIENCE).and_then(|_| archiver.stop(PATIENCE)).unwrap();
    (0..1000).for_each(|_| table.put("key", [2; 1000]).unwrap());
    assert!(reopen(store).recovery().shards[0].records_read >= 1000);
}
