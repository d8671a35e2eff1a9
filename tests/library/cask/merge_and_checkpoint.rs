//! A merge holds the upkeep lock of its shard until it ends. It must do other upkeep for writers in between.

use crate::common::{ROOT, b, files_named, first_shard, reopen, seal, table, tiny, world};
use slotcask::{CaskOptions, CaskTable, Durability, Error, Store, Table};
use slotcask_format::BLOCK_SIZE;
use slotcask_io::SimDisk;
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind};

/// A store with buffered writes, so that few flushes fill the segments.
fn store(seed: u64) -> (Store, SimDisk) {
    let (env, disk) = world(seed);
    (tiny(1).durability(Durability::Buffered).open_in(env, ROOT).unwrap(), disk)
}

/// Creates a fixed table with too many rows to fit in the manifest, so that it has its own files.
fn table_with_files(store: &Store) -> Table {
    let table = table(store, "f");
    (0..40).for_each(|key| table.put(b(key), b(key)).unwrap());
    table
}

/// Fills the log until a checkpoint is due, and leaves two data files with dead records.
fn wasteful(store: &Store) -> CaskTable {
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    for round in 0..2 {
        for key in 0..25_u64 {
            table.put(b(key + round * 25), vec![round as u8; 400]).unwrap();
        }
        seal(store);
        store.checkpoint().unwrap();
    }
    for key in (0..50).filter(|key| key % 3 == 0) {
        table.delete(b(key)).unwrap();
    }
    for key in 100..190_u64 {
        table.put(b(key), vec![9; 400]).unwrap();
    }
    table
}

fn expected(table: &CaskTable) {
    for key in 0..50_u64 {
        let value = (key % 3 != 0).then(|| vec![(key / 25) as u8; 400]);
        assert_eq!(table.get(b(key)).unwrap(), value, "key {key}");
    }
    for key in 100..190_u64 {
        assert_eq!(table.get(b(key)).unwrap(), Some(vec![9; 400]), "key {key}");
    }
}

#[test]
fn checkpoints_go_on_in_the_middle_of_a_merge() {
    let (store, disk) = store(60);
    let table = wasteful(&store);
    let before = first_shard(&store).checkpoints;
    assert!(store.merge().unwrap());
    assert!(first_shard(&store).checkpoints > before);
    expected(&table);
    // The manifest lists the outputs of the checkpoint and of the merge.
    drop((table, store));
    let store = reopen(&disk, 1).unwrap();
    expected(&store.open_cask("c").unwrap());
}

#[test]
fn fixed_tables_grow_in_the_middle_of_a_merge() {
    let (store, disk) = store(61);
    let fixed = table_with_files(&store);
    let _cask = wasteful(&store);
    let allocated = || {
        let files = files_named(&disk, 0, "slots");
        files.iter().map(|path| disk.read_all(path).unwrap().len()).sum::<usize>()
    };
    let before = allocated();
    let slot_size =
        store.stats().unwrap().tables.iter().map(|table| table.slot_size).max().unwrap();
    // The table grows by four pages. Fill the third one, after which growth is due.
    for key in 0..(2 * BLOCK_SIZE / slot_size + 20) as u64 {
        fixed.put(b(key), b(key)).unwrap();
    }
    assert_eq!(allocated(), before);
    assert!(store.merge().unwrap());
    assert!(allocated() > before);
}

#[test]
fn a_merge_answers_with_the_checkpoint_that_failed_in_its_middle() {
    let (store, disk) = store(62);
    let fixed = table_with_files(&store);
    let _cask = wasteful(&store);
    fixed.put(b(0), b(0)).unwrap();
    disk.inject(Fault::forever(OpFilter::Kind(OpKind::Write), 0, FaultError::Eio).on_path("slots"));
    let error = store.merge().unwrap_err();
    assert!(matches!(error, Error::Poisoned { .. }), "{error}");
}
