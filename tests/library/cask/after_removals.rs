//! An idle store frees the disk space of deleted and cleared rows, and of dropped tables, also after a reopening.

use crate::common::{ROOT, World, crash, seal, tiny};
use slotcask::{CaskOptions, Durability, Error, Options, Store, TableOptions};
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind, env_of};
use std::time::Duration;

const ROWS: u32 = 800;
const VALUE: [u8; 4000] = [1; 4000];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    Deletes,
    Range,
    Clear,
    Drop,
}

fn options() -> Options {
    tiny(1).segment_size(4 << 20).log_size(32 << 20).value_cache(0).durability(Durability::Buffered)
}

/// Lets five seconds pass, and returns the size of all files.
fn rest(world: &World, store: &Store) -> u64 {
    world.wait(store, 5);
    world.size()
}

/// Fills the table `t`, and removes its rows. The rows have `left` the log before, or are still in it.
macro_rules! fill_and_remove {
    ($store:expr, $table:expr, $left:expr, $removal:expr) => {{
        let table = $table.unwrap();
        (0..ROWS).for_each(|key| table.put(key.to_le_bytes(), VALUE).unwrap());
        if $left {
            $store.rotate().unwrap();
            $store.checkpoint().unwrap();
        }
        match $removal {
            Removal::Deletes => {
                (0..ROWS).for_each(|key| _ = table.delete(key.to_le_bytes()).unwrap())
            }
            Removal::Range => _ = table.delete_range([0; 4]..[255; 4]).unwrap(),
            Removal::Clear => $store.clear_table("t").unwrap(),
            Removal::Drop => $store.drop_table("t").unwrap(),
        }
        $store.sync().unwrap();
    }};
}

fn space_returns(is_fixed: bool) {
    let mut failed = Vec::new();
    for removal in [Removal::Deletes, Removal::Range, Removal::Clear, Removal::Drop] {
        let ordered = matches!(removal, Removal::Range | Removal::Drop);
        for (end, left) in
            ["stay", "close", "crash"].into_iter().flat_map(|end| [(end, false), (end, true)])
        {
            let (mut world, mut store) = World::opened(options());
            if is_fixed {
                let options = TableOptions::fixed(4, VALUE.len()).ordered(ordered);
                fill_and_remove!(store, store.create_table("t", &options), left, removal);
            } else {
                let options = CaskOptions::new().ordered(ordered);
                fill_and_remove!(store, store.create_cask("t", &options), left, removal);
            }
            if end == "close" {
                store.close().unwrap();
            }
            if end != "stay" {
                world.disk = crash(&world.disk);
                store = world.open();
                // Watchers and followers get a minute to resume.
                (0..12).for_each(|_| _ = rest(&world, &store));
            }
            let size = rest(&world, &store);
            if size > 2 << 20 {
                failed.push((removal, end, left, size));
            }
            world.disk = crash(&world.disk);
            assert!(world.open().tables().unwrap().iter().all(|table| table.len == 0));
        }
    }
    assert_eq!(failed, []);
}

#[test]
fn space_returns_from_cask_tables() {
    space_returns(false);
}

#[test]
fn space_returns_from_fixed_tables() {
    space_returns(true);
}

#[test]
fn slots_return_after_the_last_snapshot() {
    let (world, store) = World::opened(options());
    let options = TableOptions::fixed(4, VALUE.len());
    fill_and_remove!(store, store.create_table("t", &options), true, Removal::Deletes);
    let snapshot = store.snapshot().unwrap();
    assert!(rest(&world, &store) > 3 << 20);
    drop(snapshot);
    assert!(rest(&world, &store) < 2 << 20, "{:?}", world.disk.files());
}

#[test]
fn overwrites_and_few_deletes_leave_the_log_to_its_readers() {
    let (world, store) = World::opened(options());
    let table = store.cask("t").unwrap();
    (0..ROWS).for_each(|key| table.put((key % 20).to_le_bytes(), VALUE).unwrap());
    table.delete([0; 4]).unwrap();
    rest(&world, &store);
    assert_eq!(store.stats().unwrap().shards[0].checkpoints, 0);
}

#[test]
fn an_opening_leaves_the_log_to_readers_that_come_within_a_minute() {
    let (mut world, store) = World::opened(options());
    fill_and_remove!(store, store.cask("t"), false, Removal::Clear);
    world.disk = crash(&world.disk);
    let store = world.open();
    (0..11).for_each(|_| assert!(rest(&world, &store) > 3 << 20));
}

#[test]
fn space_returns_after_a_failed_checkpoint() {
    let (world, store) = World::opened(options());
    let options = TableOptions::fixed(4, VALUE.len());
    fill_and_remove!(store, store.create_table("t", &options), true, Removal::Deletes);
    world.disk.inject(no_descriptors());
    for _ in 0..5 {
        world.clock.advance(Duration::from_secs(1));
        while store.poll().unwrap_or(false) {}
    }
    world.disk.clear_faults();
    let sizes = [(); 8].map(|()| rest(&world, &store));
    assert!(sizes[7] < 2 << 20, "{sizes:?}");
}

#[test]
fn a_failing_checkpoint_does_not_use_up_the_log() {
    let (world, store) = World::opened(options());
    let options = TableOptions::fixed(4, VALUE.len());
    fill_and_remove!(store, store.create_table("t", &options), true, Removal::Deletes);
    let (trickle, segment) =
        (store.cask("trickle").unwrap(), || store.stats().unwrap().shards[0].segment);
    let before = segment();
    world.disk.inject(no_descriptors());
    for _ in 0..20 {
        trickle.put("key", "value").unwrap();
        store.sync().unwrap();
        world.clock.advance(Duration::from_secs(1));
        while store.poll().unwrap_or(false) {}
    }
    assert_eq!(segment(), before + 1);
}

#[test]
fn an_opening_leaves_the_deletes_of_a_large_table_to_readers() {
    let (mut world, store) = World::opened(options());
    fill_and_remove!(store, store.large("t"), false, Removal::Deletes);
    world.disk = crash(&world.disk);
    let store = world.open();
    (0..11).for_each(|_| _ = rest(&world, &store));
    assert_eq!(store.stats().unwrap().shards[0].checkpoints, 0);
    (0..2).for_each(|_| _ = rest(&world, &store));
    assert!(rest(&world, &store) < 2 << 20, "{:?}", world.disk.files());
}

#[test]
fn merges_of_overwritten_large_rows_leave_the_log_to_its_readers() {
    let (world, store) = World::opened(options());
    let table = store.large("t").unwrap();
    for _ in 0..7 {
        (0..ROWS / 8).for_each(|key| table.put(key.to_le_bytes(), VALUE).unwrap());
        store.checkpoint().unwrap();
    }
    assert!(store.merge().unwrap());
    let checkpoints = || store.stats().unwrap().shards[0].checkpoints;
    let before = checkpoints();
    rest(&world, &store);
    assert_eq!(checkpoints(), before);
}

#[test]
fn a_merge_without_descriptors_deletes_no_history() {
    let world = World::new(options());
    let options = tiny(1).segment_size(1 << 20).log_size(16 << 20).history_size(8 << 20);
    let store = options.open_in(env_of(1, &world.disk), ROOT).unwrap();
    let table = store.cask("t").unwrap();
    for rows in [20, 10] {
        (0..rows).for_each(|key: u32| table.put(key.to_le_bytes(), VALUE).unwrap());
        seal(&store);
    }
    let history = || store.stats().unwrap().shards[0].history_bytes;
    let before = history();
    world.disk.inject(Fault::forever(OpFilter::Kind(OpKind::Create), 0, FaultError::Emfile));
    assert!(store.merge().unwrap(), "the reserve needs no new descriptor");
    assert!(before > 0 && history() == before);
}

#[test]
fn a_lack_of_descriptors_deletes_no_history() {
    let world = World::new(options());
    let options = tiny(1).segment_size(1 << 20).log_size(16 << 20).history_size(8 << 20);
    let store = options.open_in(env_of(1, &world.disk), ROOT).unwrap();
    let table = store.create_table("t", TableOptions::fixed(4, VALUE.len())).unwrap();
    table.put([0; 4], VALUE).unwrap();
    seal(&store);
    let history = || store.stats().unwrap().shards[0].history_bytes;
    let before = history();
    world.disk.inject(no_descriptors());
    let refused = (1..ROWS).find_map(|key| table.put(key.to_le_bytes(), VALUE).err());
    assert!(matches!(refused, Some(Error::DiskFull { .. })), "{refused:?}");
    assert!(before > 0 && history() == before);
}

fn no_descriptors() -> Fault {
    Fault::forever(OpFilter::Kind(OpKind::Open), 0, FaultError::Emfile).on_path("table-")
}
