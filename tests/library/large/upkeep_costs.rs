//! A manifest record lists all tables. Merges and backups of many small tables share their records, and an idle shard
//! visits no table.

use crate::common::{ROOT, World, crash, store_with, tiny};
use slotcask::{Durability, Options, Store};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{Env, SimDisk};
use slotcask_testing::clocks::count_readings;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

fn options() -> Options {
    tiny(1).segment_size(1 << 20).log_size(16 << 20).durability(Durability::Buffered)
}

/// Gives each table a layer with one more row.
fn add_layer(store: &Store, tables: u64, row: u64) {
    for table in 0..tables {
        store.large(&format!("tenant-{table}")).unwrap().put(row.to_string(), "value").unwrap();
    }
    store.checkpoint().unwrap();
}

fn assert_rows(store: &Store, tables: u64, rows: u64) {
    for table in 0..tables {
        assert_eq!(store.open_large(&format!("tenant-{table}")).unwrap().len().unwrap(), rows);
    }
}

/// The syncs of `job`, apart from one for the file of each table.
fn other_syncs(disk: &SimDisk, tables: u64, job: impl FnOnce()) -> u64 {
    let syncs = || disk.op_count(OpFilter::Kind(OpKind::Sync));
    let before = syncs();
    job();
    syncs() - before - tables
}

#[test]
fn ten_times_the_tables_take_no_more_manifest_records() {
    let [few, many] = [30, 300].map(|tables| {
        let (store, disk) = store_with(1, options());
        (0..2).for_each(|row| add_layer(&store, tables, row));
        let asked = other_syncs(&disk, tables, || assert!(store.merge().unwrap()));
        (2..5).for_each(|row| add_layer(&store, tables, row));
        let due = other_syncs(&disk, tables, || assert!(store.poll().unwrap()));
        assert_eq!(super::stats(&store).large_files, tables);
        let backup = other_syncs(&disk, tables, || drop(store.backup("/backup").unwrap()));
        for root in [ROOT, "/backup"] {
            let options = options().adopt_copy(true);
            assert_rows(&options.open_in(env_of(2, &crash(&disk)), root).unwrap(), tables, 5);
        }
        [asked, due, backup]
    });
    println!("{few:?} and {many:?} syncs");
    assert!(few.iter().zip(many).all(|(few, many)| many <= 2 * few));
}

/// The choice of a merge reads the clock, so the readings count the visits of tables.
#[test]
fn an_idle_minute_visits_no_table() {
    let [few, many] = [10, 100].map(|tables| {
        let world = World::new(options());
        let (clock, readings) = count_readings(world.clock.clone());
        let store = options().open_in(Env { clock, ..world.env() }, ROOT).unwrap();
        add_layer(&store, tables, 0);
        let minute = || {
            for _ in 0..60 {
                world.clock.advance(Duration::from_secs(1));
                store.poll().unwrap();
            }
            readings.swap(0, Relaxed)
        };
        minute();
        minute()
    });
    assert_eq!(few, many);
}
