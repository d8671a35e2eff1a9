//! Thousands of tables with one row each need no files, and no syncs beyond those of their rows. Reopening the store
//! takes few reads. A table gets files only when it grows.

use crate::common::{ROOT, b, calls_of, files_named, tiny};
use slotcask::{Durability, Options, Store, TableOptions, WriteOptions, tools};
use slotcask_io::sim::{OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};

const TABLES: u64 = 1000;

fn options(shards: u32) -> Options {
    tiny(shards).segment_size(1 << 20).log_size(u64::from(shards) * (16 << 20))
}

fn open(disk: &SimDisk, shards: u32) -> Store {
    options(shards).open_in(env_of(1, disk), ROOT).unwrap()
}

/// Creates two maps with one row each: numbers in a fixed table, and texts in a cask table.
fn put(store: &Store, number: u64, options: &WriteOptions) {
    let numbers = store.map::<u64, u64>(&format!("numbers {number}")).unwrap();
    numbers.put_with(&number, &(number * 2), options).unwrap();
    let texts = store.map::<String, String>(&format!("texts {number}")).unwrap();
    texts.put_with(&number.to_string(), "a text", options).unwrap();
}

fn compare(store: &Store) {
    for number in 0..TABLES {
        let numbers = store.map::<u64, u64>(&format!("numbers {number}")).unwrap();
        assert_eq!(numbers.get(&number).unwrap(), Some(number * 2));
        let texts = store.map::<String, String>(&format!("texts {number}")).unwrap();
        assert_eq!(texts.get(&number.to_string()).unwrap().as_deref(), Some("a text"));
    }
    assert_eq!(store.tables().unwrap().len() as u64, 2 * TABLES + 1);
}

#[test]
fn many_maps_cost_as_much_as_their_rows() {
    for shards in [1, 4] {
        let disk = SimDisk::new(SimOptions::default());
        let store = open(&disk, shards);
        put(&store, 0, &WriteOptions::new());
        let (files, syncs) = (disk.files().len(), calls_of(&disk, OpKind::Sync));
        (1..TABLES).for_each(|number| put(&store, number, &WriteOptions::new()));
        let syncs = calls_of(&disk, OpKind::Sync) - syncs;
        // One sync per row. With several shards, creating a table also syncs each shard.
        let each = if shards == 1 { 1 } else { 1 + u64::from(shards) };
        assert!(
            syncs <= 2 * TABLES * each + 100 * u64::from(shards),
            "{syncs} syncs with {shards} shards"
        );
        let grown = disk.files().len() - files;
        assert!(grown < 20 + 20 * shards as usize, "{grown} files with {shards} shards");
        let memory: u64 = store.tables().unwrap().iter().map(|table| table.memory_bytes).sum();
        assert!(memory / (2 * TABLES) < 6000, "{memory} bytes with {shards} shards");

        let syncs = calls_of(&disk, OpKind::Sync);
        store.close().unwrap();
        let syncs = calls_of(&disk, OpKind::Sync) - syncs;
        assert!(syncs < 50 * u64::from(shards), "{syncs} syncs of a close");
        let reads = calls_of(&disk, OpKind::Read);
        let store = open(&disk, shards);
        let reads = calls_of(&disk, OpKind::Read) - reads;
        assert!(reads < 200 * u64::from(shards), "{reads} reads of an opening");
        compare(&store);
        store.close().unwrap();
        let report = tools::check(&env_of(2, &disk), ROOT.as_ref(), &mut |_, _| {}).unwrap();
        assert!(report.is_sound(), "{:?}", report.findings);
    }
}

#[test]
fn a_backup_has_small_tables() {
    let disk = SimDisk::new(SimOptions::default());
    let store = open(&disk, 2);
    let buffered = WriteOptions::new().durability(Durability::Buffered);
    (0..TABLES).for_each(|number| put(&store, number, &buffered));
    store.backup("/backup").unwrap();
    compare(&options(2).open_in(env_of(3, &disk), "/backup").unwrap());
}

#[test]
fn a_table_gets_files_when_it_grows_and_loses_nothing() {
    for rows in [1, 5, 20, 30, 300] {
        for checkpoints in 0..3 {
            let disk = SimDisk::new(SimOptions::default());
            let store = open(&disk, 1);
            let table = store.create_table("t", TableOptions::fixed(8, 8).ordered(true)).unwrap();
            for row in 0..rows {
                table.put(b(row), b(row + 1)).unwrap();
                if row == rows / 2 && checkpoints > 0 {
                    store.checkpoint().unwrap();
                }
            }
            table.delete(b(0)).unwrap();
            if checkpoints == 2 {
                store.checkpoint().unwrap();
            }
            // A table has no files while its slots fit in 1000 bytes: 25 slots of 40 bytes.
            assert_eq!(files_named(&disk, 0, "table-").is_empty(), rows <= 25, "{rows} rows");
            for crashed in [crate::common::crash(&disk), crate::common::crash_keeping_all(&disk)] {
                for _ in 0..2 {
                    let store = open(&crashed, 1);
                    let table = store.open_table("t").unwrap();
                    let found: Vec<_> = table.scan().unwrap().map(|pair| pair.unwrap()).collect();
                    let mut expected: Vec<_> =
                        (1..rows).map(|row| (b(row).to_vec(), b(row + 1).to_vec())).collect();
                    expected.sort();
                    assert_eq!(found, expected, "{rows} rows, {checkpoints} checkpoints");
                    store.close().unwrap();
                }
            }
        }
    }
}

#[test]
fn a_small_table_that_was_cleared_or_dropped_stays_so() {
    let disk = SimDisk::new(SimOptions::default());
    let store = open(&disk, 2);
    for name in ["cleared", "dropped", "kept"] {
        let table = crate::common::table(&store, name);
        (0..10).for_each(|row| table.put(b(row), b(row)).unwrap());
    }
    store.checkpoint().unwrap();
    let manifests = calls_of(&disk, OpKind::Sync);
    store.drop_table("dropped").unwrap();
    assert!(calls_of(&disk, OpKind::Sync) - manifests <= 2, "the log alone has the drop");
    store.clear_table("cleared").unwrap();
    store.open_table("cleared").unwrap().put(b(7), b(8)).unwrap();
    let check = |store: &Store| {
        let len = |name| store.open_table(name).map(|table| table.iter().count()).ok();
        assert_eq!([len("cleared"), len("dropped"), len("kept")], [Some(1), None, Some(10)]);
    };
    check(&open(&crate::common::crash(&disk), 2));
    store.checkpoint().unwrap();
    check(&open(&crate::common::crash(&disk), 2));
    store.close().unwrap();
    check(&open(&disk, 2));
}
