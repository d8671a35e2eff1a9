//! Large tables with damaged files, and on a full disk.

use super::{fill, filled, key, rows, stats, value};
use crate::common::{
    ROOT, assert_says, crash, files_named, fill_disk, reopen, store, tiny, world_with,
};
use slotcask::{Error, LargeOptions};
use slotcask_io::sim::{SimDisk, SimOptions};
use std::path::PathBuf;

/// A closed store with an old layer, and a newer one that replaces a row, deletes one and clears a
/// range. Returns the file of the newer layer.
fn two_layers() -> (SimDisk, PathBuf) {
    let (store, disk) = store(1, 1);
    let table = store.large("t").unwrap();
    fill(&table, 200, 1);
    store.checkpoint().unwrap();
    store.merge().unwrap();
    table.put(key(10), value(10, 2)).unwrap();
    table.erase(key(11)).unwrap();
    table.clear_range(key(12)..key(13)).unwrap();
    store.close().unwrap();
    let newest = files_named(&disk, 0, "layer-").into_iter().max().unwrap();
    (disk, newest)
}

#[test]
fn damage_never_uncovers_an_older_row() {
    let (disk, newest) = two_layers();
    let (size, mut errors) = (disk.read_all(&newest).unwrap().len() as u64, 0);
    let expected = [(10, Some(value(10, 2).into_bytes())), (11, None), (12, None)];
    for byte in (0..size).step_by(size as usize / 4096 * 5).filter(|byte| byte % 4096 < 400) {
        let disk = disk.fork();
        disk.flip_bit(&newest, 8 * byte);
        let Ok(store) = reopen(&disk, 1) else { continue };
        let table = store.open_large("t").unwrap();
        _ = store.merge();
        for (at, expected) in &expected {
            match table.get(key(*at)) {
                Ok(found) => assert_eq!(found, *expected, "byte {byte}"),
                Err(error) => errors += u32::from(error.is_corruption()),
            }
        }
        let scanned = table.range(key(10)..key(13)).unwrap().filter_map(Result::ok);
        assert!(
            scanned
                .zip(filled(10..11, 2).into_iter().chain(filled(0..2, 0)))
                .all(|(found, newest)| found == newest)
        );
        assert_eq!(table.get(key(150)).unwrap(), Some(value(150, 1).into()));
    }
    assert!(errors > 10);
}

#[test]
fn a_missing_or_short_file_stops_the_opening() {
    let (disk, newest) = two_layers();
    let name = newest.file_name().unwrap().to_str().unwrap();
    let (missing, short) = (disk.fork(), disk.fork());
    missing.delete_file(&newest);
    assert_says(&reopen(&missing, 1).unwrap_err(), &[name, "missing"]);
    short.truncate(&newest, disk.read_all(&newest).unwrap().len() as u64 - 4096);
    assert!(reopen(&short, 1).unwrap_err().to_string().contains(name));
}

#[test]
fn writes_go_on_while_a_damaged_file_stops_a_merge() {
    let (disk, _) = two_layers();
    let oldest = files_named(&disk, 0, "layer-").into_iter().min().unwrap();
    disk.flip_bit(&oldest, 8 * (disk.read_all(&oldest).unwrap().len() as u64 - 4096 + 30));
    let store = reopen(&disk, 1).unwrap();
    let table = store.open_large("t").unwrap();
    fill(&table, 1000, 3);
    assert!(store.merge().unwrap_err().is_corruption());
    let figures = stats(&store);
    assert!(figures.damaged_records > 0 && figures.large_layers < 16, "{figures:?}");
    assert_eq!(table.get(key(0)).unwrap(), Some(value(0, 3).into()));
}

#[test]
fn a_range_delete_that_meets_damage_removes_nothing() {
    let (disk, newest) = two_layers();
    disk.flip_bit(&newest, 8 * (disk.read_all(&newest).unwrap().len() as u64 - 4096 + 30));
    let table = reopen(&disk, 1).unwrap().open_large("t").unwrap();
    assert!(table.delete_prefix("key").unwrap_err().is_corruption());
    assert_eq!(table.get(key(150)).unwrap(), Some(value(150, 1).into()));
}

#[test]
fn a_full_disk_refuses_puts_loses_nothing_and_can_be_emptied() {
    for (seed, capacity) in [(1, 6 << 20), (2, 7 << 20), (3, 9 << 20)] {
        let (env, disk) = world_with(
            seed,
            SimOptions { capacity_bytes: Some(capacity), ..SimOptions::default() },
        );
        let options = tiny(1)
            .segment_size(512 << 10)
            .log_size(2 << 20)
            .durability(slotcask::Durability::Buffered);
        let store = options.clone().open_in(env, ROOT).unwrap();
        let table = store.large("t").unwrap();
        let scattered = |at: u64| at * 7919 % 1_000_003;
        let put = |at: u64| table.put(key(scattered(at)), value(at, 1));
        let (count, error) = (0..).find_map(|at| Some((at, put(at).err()?))).unwrap();
        assert!(matches!(error, Error::DiskFull { .. }) && count > 15_000, "{count}: {error}");
        store.sync().unwrap();
        assert_eq!(table.len().unwrap(), count);
        let again = options.open_in(slotcask_io::sim::env_of(9, &crash(&disk)), ROOT).unwrap();
        assert_eq!(rows(&again.open_large("t").unwrap()), rows(&table));

        let mut loader = store.loader("more", &LargeOptions::new()).unwrap();
        assert!((0..100_000).any(|at| loader.push(key(at), value(at, 1)).is_err()));
        assert!(matches!(loader.finish(), Err(Error::DiskFull { .. })));

        match seed {
            1 => table.clear_range(key(400_000)..).unwrap(),
            2 => (0..count)
                .filter(|at| at % 3 > 0)
                .for_each(|at| table.erase(key(scattered(at))).unwrap()),
            _ => store.clear_table("t").unwrap(),
        }
        (count..count + 3000).for_each(|at| put(at).unwrap());
        store.close().unwrap();
    }
}

#[test]
fn a_full_disk_takes_the_files_of_a_snapshot() {
    let (env, _) =
        world_with(4, SimOptions { capacity_bytes: Some(6 << 20), ..SimOptions::default() });
    let store = tiny(1).segment_size(512 << 10).log_size(2 << 20).open_in(env, ROOT).unwrap();
    let table = store.large("t").unwrap();
    fill(&table, 16_000, 1);
    let snapshot = store.snapshot().unwrap();
    fill(&table, 16_000, 2);
    assert!(matches!(table.at(&snapshot).len(), Err(Error::SnapshotOver { .. })));
    assert_eq!(rows(&table), filled(0..16_000, 2));
}

#[test]
fn an_opening_keeps_the_reserve_for_the_rows_that_it_redoes() {
    let (store, disk) = store(5, 1);
    fill(&store.large("t").unwrap(), 100, 1);
    let reserve = |disk: &SimDisk| {
        disk.read_all("/store/shard-000/large-reserve.tmp".as_ref()).map_or(0, |it| it.len())
    };
    let disk = disk.after_kill();
    let (before, store) = (reserve(&disk), reopen(&disk, 1).unwrap());
    assert!(before > 0 && reserve(&disk) == before);
    store.drop_table("t").unwrap();
    store.poll().unwrap();
    assert_eq!(reserve(&disk), 0);
}

#[test]
fn short_runs_leave_few_layers_in_and_beside_a_damaged_table() {
    let (store, disk) = store(6, 1);
    store.close().unwrap();
    let run = |name: &str, number: u64| {
        let store = reopen(&disk, 1).unwrap();
        let table = store.large(name).unwrap();
        table.put(key(number), value(number, 1)).unwrap();
        assert!(table.stats().layers <= 25, "run {number}: {:?}", table.stats());
        store.close().unwrap();
    };
    (0..5).for_each(|_| run("damaged", 0));
    files_named(&disk, 0, "layer-").iter().for_each(|file| {
        disk.flip_bit(file, 8 * (disk.read_all(file).unwrap().len() as u64 - 4096 + 30));
    });
    (0..30).for_each(|number| run("healthy", number));
    (0..60).for_each(|number| run("damaged", number % 3));
    let store = reopen(&disk, 1).unwrap();
    assert_eq!(store.open_large("damaged").unwrap().get(key(0)).unwrap(), Some(value(0, 1).into()));
    assert_eq!(rows(&store.open_large("healthy").unwrap()), filled(0..30, 1));
    assert!(store.merge().unwrap_err().is_corruption());
}

#[test]
fn the_reserve_covers_the_files_that_remain_of_a_larger_table() {
    let (store, disk) = store(7, 1);
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..10_000).for_each(|at| loader.push(key(at), [7; 3000]).unwrap());
    let table = loader.finish().unwrap();
    table.clear_range(..key(9800)).unwrap();
    store.checkpoint().unwrap();
    store.merge().unwrap();
    table.put(key(0), "first").unwrap();
    let size = |path: &PathBuf| disk.read_all(path).unwrap().len();
    let largest = files_named(&disk, 0, "layer-").iter().map(size).max().unwrap();
    let reserve = size(&"/store/shard-000/large-reserve.tmp".into());
    assert!(largest > 100_000 && reserve > largest, "{reserve} for a file of {largest}");
}

#[test]
fn a_loaded_table_takes_deletes_after_others_have_filled_the_disk() {
    let (env, disk) =
        world_with(8, SimOptions { capacity_bytes: Some(2 << 20), ..SimOptions::default() });
    let store = tiny(1).open_in(env, ROOT).unwrap();
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..300).for_each(|at| loader.push(key(at), value(at, 1)).unwrap());
    loader.finish().unwrap();
    store.close().unwrap();
    let store = reopen(&disk, 1).unwrap();
    fill_disk(&disk);
    let table = store.open_large("t").unwrap();
    assert_eq!(table.delete_range(key(100)..).unwrap(), 200);
    assert_eq!(rows(&table), filled(0..100, 1));
}

#[test]
fn a_put_on_a_full_disk_waits_for_the_merge_that_frees_deleted_rows() {
    let (env, disk) =
        world_with(9, SimOptions { capacity_bytes: Some(12 << 20), ..SimOptions::default() });
    let options = tiny(1).segment_size(512 << 10).log_size(2 << 20);
    let store = options.clone().open_in(env, ROOT).unwrap();
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..2000).for_each(|at| loader.push(key(at), [7; 2000]).unwrap());
    let table = loader.finish().unwrap();
    // Too few for a merge on a disk with room, even at a close.
    (0..2000).step_by(6).for_each(|at| table.erase(key(at)).unwrap());
    store.close().unwrap();
    let store = options.background(true).open_in(slotcask_io::sim::env_of(9, &disk), ROOT).unwrap();
    let table = store.open_large("t").unwrap();
    table.put(key(0), "first").unwrap();
    fill_disk(&disk);
    (2000..2060).for_each(|at| table.put(key(at), [8; 2000]).unwrap());
    assert_eq!(table.len().unwrap(), 1727);
}
