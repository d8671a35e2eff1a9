//! Snapshots, watchers, followers and backups must never miss loaded rows without notice.

use super::crashes::unlisted;
use super::loads::load_around;
use super::{Rows, World, compare, key, load, options, ordered, pairs, put, seal, shuffled};
#[cfg(feature = "replication")]
use crate::common::copies::{follow_to_end, lead};
use slotcask::changes::Next;
use slotcask::watch::{EventKind, Position, Watcher};
use slotcask::{CaskTable, Error, Store};
use std::path::Path;

/// Polls the store until it has no work left, and returns the puts that the watcher gets. Returns `None` if the watch
/// ends because changes are no longer kept.
fn puts(store: &Store, watcher: &mut Watcher) -> Option<Rows> {
    let mut rows = Rows::new();
    store.sync().unwrap();
    loop {
        let mut is_busy = store.poll().unwrap();
        while let Some(event) = watcher.try_next() {
            is_busy = true;
            match event.kind {
                EventKind::Put { key, value, .. } => {
                    drop(rows.insert(key.to_vec(), value.to_vec()))
                }
                EventKind::Compacted { .. } => return None,
                EventKind::Canceled { reason } => panic!("{reason:?}"),
                _ => {}
            }
        }
        if !is_busy {
            return Some(rows);
        }
    }
}

fn resume(store: &Store, table: &CaskTable, position: &Position) -> Option<Rows> {
    match table.watch().from(position.clone()).start() {
        Err(Error::Compacted { .. }) => None,
        started => puts(store, &mut started.unwrap()),
    }
}

/// The current position, of a watcher that has ended.
fn position(store: &Store, table: &CaskTable) -> Position {
    let mut watcher = table.watch().start().unwrap();
    puts(store, &mut watcher).unwrap();
    watcher.position()
}

#[test]
pub(super) fn a_snapshot_does_not_see_a_load() {
    for begins_meanwhile in [false, true] {
        let world = World::new(options(1));
        let ((store, table), mut old) = (world.create(&ordered()), Rows::new());
        load(&table, &mut old, pairs(1, (0..600).step_by(2), 200));
        let (mut snapshot, mut new) = (None, Rows::new());
        if begins_meanwhile {
            let loaded = load_around(&world, &table, || snapshot = store.snapshot().ok());
            assert_eq!(loaded.1.unwrap(), 600);
            new = loaded.0;
        } else {
            snapshot = store.snapshot().ok();
            load(&table, &mut new, pairs(2, 0..600, 200));
        }
        let snapshot = snapshot.unwrap();
        for _ in 0..2 {
            let view = table.at(&snapshot);
            assert!(view.scan().unwrap().map(Result::unwrap).eq(old.clone()));
            assert!((0..600).map(key).all(|key| view.get(&key).unwrap().as_ref() == old.get(&key)));
            seal(&store);
            store.merge().unwrap();
        }
        drop(snapshot);
        world.compare_and_close((store, table), &new);
    }
}

#[test]
fn a_watcher_gets_every_loaded_row() {
    let world = World::new(options(2).history_size(1 << 30));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    let mut watcher = table.watch().start().unwrap();
    load(&table, &mut rows, pairs(1, shuffled(1, 1000), 200));
    assert!(puts(&store, &mut watcher) == Some(rows));

    let world = World::new(options(1).history_size(1 << 30));
    let ((store, table), mut watcher) = (world.create(&ordered()), None);
    let (rows, loaded) = load_around(&world, &table, || watcher = table.watch().start().ok());
    assert_eq!(loaded.unwrap(), 600);
    assert!(puts(&store, &mut watcher.unwrap()) == Some(rows));
}

#[test]
pub(super) fn a_watch_cannot_resume_from_before_a_load() {
    let world = World::new(options(1).history_size(1 << 30));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    put(&table, &mut rows, pairs(1, 0..10, 20));
    let before = position(&store, &table);
    put(&table, &mut rows, pairs(2, 0..10, 20));
    seal(&store);
    store.close().unwrap();
    drop((store, table));

    let (store, table) = world.open_table();
    assert_eq!(resume(&store, &table, &before).map(|rows| rows.len()), Some(10));
    store.close().unwrap();
    drop((store, table));

    let (store, table) = world.open_table();
    load(&table, &mut rows, pairs(3, 0..600, 200));
    assert!(!world.sorted_files().is_empty());
    let (after, mut later) = (position(&store, &table), Rows::new());
    put(&table, &mut later, pairs(4, 5..15, 20));
    let assert_resumes = |(store, table): &(Store, CaskTable)| {
        assert!(resume(store, table, &before).is_none());
        assert!(matches!(store.changes(0, 1).unwrap().read(), Ok(Next::Gone { .. })));
        assert!(resume(store, table, &after).as_ref() == Some(&later));
    };
    let open = (store, table);
    assert_resumes(&open);
    assert_resumes(&world.crashed().open_table());
    seal(&open.0);
    open.0.close().unwrap();
    drop(open);
    assert_resumes(&world.open_table());
}

#[test]
fn readers_cannot_pass_a_load_record_that_an_opening_found() {
    let (mut world, _) = unlisted(options(1).history_size(1 << 30));
    for _ in 0..3 {
        let (store, table) = world.open_table();
        // A reader from before a loaded row would miss that row.
        let loaded = table.version(key(50)).unwrap().unwrap();
        for from in [1, loaded] {
            assert!(matches!(store.changes(0, from).unwrap().read(), Ok(Next::Gone { .. })));
        }
        seal(&store);
        world = world.crashed();
    }
}

/// Overwrites a few keys with `count` puts, each of which takes a sequence.
fn use_sequences(table: &CaskTable, rows: &mut Rows, count: u64) {
    put(table, rows, pairs(0, (0..count).map(|number| number % 20), 1));
}

/// Backs up loaded rows, which follow `earlier` writes.
fn back_up(earlier: u64) {
    let world = World::new(options(2));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    use_sequences(&table, &mut rows, earlier);
    load(&table, &mut rows, pairs(1, shuffled(1, 2000), 150));
    put(&table, &mut rows, pairs(2, (0..2000).step_by(7), 100));
    table.delete_range(key(500)..key(600)).unwrap();
    rows.retain(|held, _| !(key(500)..key(600)).contains(held));
    assert!(!world.sorted_files().is_empty());
    store.backup("/backup").unwrap();
    let (copy, table) = world.open_at("/backup").unwrap();
    compare(&table, &rows);
    load(&table, &mut rows, pairs(3, 400..1000, 150));
    copy.close().unwrap();
    drop((copy, table));
    compare(&world.open_at("/backup").unwrap().1, &rows);
}

#[test]
fn a_backup_has_the_rows_of_sorted_files() {
    back_up(8000);
}

/// A copy gives each row a sequence of its own, but the rows of a loaded file share one.
#[test]
pub fn a_backup_can_have_more_rows_than_sequences() {
    back_up(0);
}

#[test]
fn a_backup_has_the_rows_of_load_records() {
    let (world, mut rows) = unlisted(options(1));
    let (store, table) = world.open_table();
    use_sequences(&table, &mut rows, 200);
    store.backup("/backup").unwrap();
    compare(&world.open_at("/backup").unwrap().1, &rows);
}

/// Follows a store that is loaded before and while it leads. `earlier` writes precede the first load.
#[cfg(feature = "replication")]
fn follow(earlier: u64) {
    use slotcask::Options;
    const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);
    let dir = tempfile::tempdir().unwrap();
    let options = || Options::new().shards(1).segment_size(1 << 20).log_size(8 << 20);
    let (mut rows, here) = (Rows::new(), dir.path().join("leader"));
    let data_files = || {
        let files = std::fs::read_dir(here.join("shard-000")).unwrap();
        files
            .filter(|file| file.as_ref().unwrap().path().extension() == Some("cask".as_ref()))
            .count()
    };
    for round in 0..2 {
        // Without the limit, the second load would go through the log, for the absent follower.
        let store = options().history_size(1 << 30).history_limit(0).open(&here).unwrap();
        let table = store.cask_or_create("c", ordered()).unwrap();
        use_sequences(&table, &mut rows, if round == 0 { earlier } else { 0 });
        // In the second round, the follower resumes from before this load.
        let before = data_files();
        load(&table, &mut rows, pairs(round, round * 500..round * 500 + 1000, 200));
        assert!(data_files() > before);
        let leader = lead(&store);
        let follower = follow_to_end(dir.path().join("copy"), &leader, options());
        let copy = follower.store().unwrap().open_cask("c").unwrap();
        compare(&copy, &rows);
        load(&table, &mut rows, pairs(round + 10, 2000..3000, 200));
        leader.wait_replicas(1, PATIENCE).unwrap();
        compare(&copy, &rows);
        drop((copy, follower));
        leader.stop();
        store.close().unwrap();
    }
}

#[cfg(feature = "replication")]
#[test]
fn a_follower_gets_the_rows_of_loads_with_and_without_a_leader() {
    follow(3000);
}

#[cfg(feature = "replication")]
#[test]
fn a_follower_can_copy_more_rows_than_sequences() {
    follow(0);
}

/// A cluster sends a backup to a member that is far behind, and that member may not be upgraded yet.
#[test]
fn a_backup_needs_no_release_with_sorted_files() {
    use slotcask_format::superblock::{FEATURE_SORTED_FILES, Superblock};
    let (world, mut rows) = (World::new(options(1)), Rows::new());
    let (store, table) = world.create(&ordered());
    load(&table, &mut rows, pairs(1, 0..3000, 100));
    assert!(!world.sorted_files().is_empty());
    // Overwrites during the backup leave mostly dead segments in it, whose live rows its checkpoints copy.
    let (written, rounds) = (pairs(2, 0..100, 100), std::sync::atomic::AtomicU32::new(0));
    let overwrite = |_| {
        if rounds.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0 {
            (0..60).for_each(|_| table.put_many(&written).unwrap());
        }
    };
    store.backup_with("/backup", &overwrite).unwrap();
    rows.extend(written);
    let superblock = world.disk.read_raw(Path::new("/backup/store"), 0, 8192);
    let (superblock, _) = Superblock::decode_file(&superblock).unwrap();
    assert_eq!(superblock.features_required.get() & FEATURE_SORTED_FILES, 0);
    for (path, _) in world.disk.files().iter().filter(|(path, _)| path.starts_with("/backup")) {
        let is_data = path.extension().is_some_and(|ending| ending == "cask");
        assert!(!is_data || world.disk.read_raw(path, 8, 4) != b"SCSO", "{path:?}");
    }
    compare(&world.open_at("/backup").unwrap().1, &rows);
}
