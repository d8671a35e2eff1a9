//! Removed and expired rows give their space back without a call of `checkpoint` or `merge`.

use super::key;
use crate::common::{Running, World, tiny};
use slotcask::{Durability, LargeTable, Options, WriteOptions};
use slotcask_io::sim::{OpFilter, OpKind};
use slotcask_io::{SimDisk, SimOptions};
use std::time::Duration;

const ROWS: u64 = 200;
const VALUE: [u8; 10_000] = [7; 10_000];
const FULL: u64 = ROWS * VALUE.len() as u64;
const TTL: Duration = Duration::from_secs(20);

fn options() -> Options {
    tiny(1).segment_size(1 << 20).log_size(16 << 20).durability(Durability::Buffered)
}

fn start() -> Running {
    World::new(options()).run()
}

fn sync_and_crash(world: Running) -> Running {
    world.store.sync().unwrap();
    world.crash()
}

fn table(world: &Running) -> LargeTable {
    world.store.large("t").unwrap()
}

fn fill(world: &Running, options: &WriteOptions) {
    (0..ROWS).for_each(|row| table(world).put_with(key(row), VALUE, options).unwrap());
}

fn rest(world: &Running, seconds: u64) {
    for _ in 0..seconds {
        world.clock.advance(Duration::from_secs(1));
        world.store.poll().unwrap();
    }
}

/// Bytes of the layer files, the reserve and the memtables.
fn bytes(world: &Running) -> u64 {
    file_bytes(world) + super::stats(&world.store).large_memory_bytes
}

fn file_bytes(world: &Running) -> u64 {
    let is_large = |name: &str| name.contains("layer") || name.contains("large");
    let files =
        world.disk.files().into_iter().filter(|(path, _)| is_large(&path.to_string_lossy()));
    files.map(|(_, size)| size).sum()
}

fn assert_freed(world: &Running, case: &str, left: u64) {
    rest(world, 2 * TTL.as_secs());
    assert!(bytes(world) < FULL / 4, "{case}: {} bytes", bytes(world));
    assert_eq!(table(world).len().unwrap(), left, "{case}");
}

const STOPS: [fn(Running) -> Running; 3] = [|world| world, sync_and_crash, Running::reopen];

#[test]
fn removed_rows_leave_an_idle_store() {
    type Removal = (&'static str, u64, fn(&Running));
    let removals: [Removal; 7] = [
        ("erase", 0, |it| (0..ROWS).for_each(|row| table(it).erase(key(row)).unwrap())),
        ("delete_prefix", 0, |it| _ = table(it).delete_prefix("key").unwrap()),
        ("clear_range", 2, |it| table(it).clear_range(key(1)..key(ROWS - 1)).unwrap()),
        ("short ranges", 0, |it| {
            (0..ROWS / 10)
                .for_each(|at| table(it).clear_range(key(10 * at)..key(10 * at + 10)).unwrap());
        }),
        ("clear", 0, |it| it.store.clear_table("t").unwrap()),
        ("drop", 0, |it| it.store.drop_table("t").unwrap()),
        ("expiry", 0, |it| fill(it, &WriteOptions::new().ttl(TTL))),
    ];
    for (name, left, remove) in removals {
        for (case, stop) in STOPS.iter().enumerate() {
            for is_spilled in [false, true] {
                let world = start();
                fill(&world, &WriteOptions::new());
                if is_spilled {
                    world.store.checkpoint().unwrap();
                }
                rest(&world, 2);
                assert!(bytes(&world) >= FULL);
                remove(&world);
                assert_freed(&stop(world), &format!("{name}, stop {case}, {is_spilled}"), left);
            }
        }
    }
}

#[test]
fn a_few_large_rows_count_among_many_small_ones() {
    let world = start();
    let small =
        |from: u64| (from..from + 1500).for_each(|row| table(&world).put(key(row), "").unwrap());
    fill(&world, &WriteOptions::new());
    small(ROWS);
    world.store.checkpoint().unwrap();
    small(ROWS + 1500);
    (0..ROWS).for_each(|row| table(&world).erase(key(row)).unwrap());
    assert_freed(&world, "mixed", 3000);
}

#[test]
fn expired_large_values_count_by_their_bytes() {
    let world = start();
    fill(&world, &WriteOptions::new().ttl(TTL));
    for (row, part) in (0..ROWS).flat_map(|row| [(row, "a"), (row, "b")]) {
        table(&world).put(key(row) + part, "note").unwrap();
    }
    world.store.checkpoint().unwrap();
    assert_freed(&world, "beside small rows", 2 * ROWS);
}

#[test]
fn space_follows_the_live_rows_after_a_close_or_an_idle_minute() {
    const LIVE: u64 = 4 * ROWS;
    type Change = fn(&LargeTable, u64);
    let overwrite: Change = |table, at| table.put(key(at * 7 % LIVE), VALUE).unwrap();
    let queue: Change = |table, at| {
        table.put(key(LIVE + at), VALUE).unwrap();
        table.pop_first().unwrap().unwrap();
    };
    for (name, change) in [("overwrites", overwrite), ("queue", queue)] {
        for (count, is_closed) in [(LIVE / 4, true), (2 * LIVE, true), (2 * LIVE, false)] {
            let world = start();
            (0..LIVE).for_each(|row| table(&world).put(key(row), VALUE).unwrap());
            world.store.checkpoint().unwrap();
            (0..count).for_each(|at| change(&table(&world), at));
            if is_closed {
                world.store.close().unwrap()
            } else {
                rest(&world, 60)
            }
            let (bytes, case) = (file_bytes(&world), format!("{name}, {count}, {is_closed}"));
            assert!(bytes < 4 * FULL * 3 / 2 + (1 << 20), "{case}: {bytes} bytes");
            let world = world.crash();
            rest(&world, 3);
            assert!(file_bytes(&world) <= bytes + (64 << 10), "{case}: the reserve has grown");
            assert_eq!(table(&world).len().unwrap(), LIVE, "{case}");
        }
    }
}

#[test]
fn an_idle_table_frees_its_memtable_and_a_writer_restores_its_reserve() {
    let world = World::new(options().value_cache(0)).run();
    fill(&world, &WriteOptions::new());
    rest(&world, 60);
    assert!(super::stats(&world.store).large_memory_bytes < FULL / 20);
    assert!(file_bytes(&world) < FULL * 3 / 2, "{} bytes", file_bytes(&world));
    table(&world).put(key(0), VALUE).unwrap();
    assert!(file_bytes(&world) > 2 * FULL, "{} bytes", file_bytes(&world));
}

#[test]
fn a_nearly_full_disk_keeps_the_reserve_for_merges() {
    let capacity_bytes = Some(32 * FULL);
    let disk = SimDisk::new(SimOptions { capacity_bytes, ..SimOptions::default() });
    let world = World::new(options()).on(disk).run();
    fill(&world, &WriteOptions::new());
    world.store.close().unwrap();
    assert!(file_bytes(&world) > 2 * FULL, "{} bytes", file_bytes(&world));
}

#[test]
fn the_dead_rows_of_small_tables_add_up() {
    let world = start();
    let table = |row: u64| world.store.large(&format!("tenant-{}", row / 10)).unwrap();
    (0..ROWS).for_each(|row| table(row).put(key(row), VALUE).unwrap());
    world.store.checkpoint().unwrap();
    (0..ROWS).for_each(|row| table(row).erase(key(row)).unwrap());
    rest(&world, 5);
    assert_eq!(super::stats(&world.store).large_bytes, 0);
}

#[test]
fn live_rows_and_a_few_dead_ones_cause_no_work() {
    for stop in STOPS {
        let world = start();
        fill(&world, &WriteOptions::new());
        world.store.checkpoint().unwrap();
        let lasting = WriteOptions::new().ttl(Duration::from_secs(3600));
        (ROWS..ROWS + 50)
            .for_each(|row| table(&world).put_with(key(row), VALUE, &lasting).unwrap());
        (0..10).for_each(|row| table(&world).erase(key(row)).unwrap());
        let world = stop(world);
        // The idle store empties its log once.
        rest(&world, 100);
        let kinds = [OpKind::Read, OpKind::Write, OpKind::Allocate];
        let calls = || kinds.map(|kind| world.disk.op_count(OpFilter::Kind(kind)));
        let before = calls();
        rest(&world, 60);
        assert_eq!((calls(), super::stats(&world.store).large_merges), (before, 0));
    }
}

#[test]
fn expired_rows_of_layers_leave_the_log_too() {
    let world = World::new(options().segment_size(4 << 20).log_size(32 << 20)).run();
    fill(&world, &WriteOptions::new().ttl(TTL));
    world.store.checkpoint().unwrap();
    assert_freed(&world, "expired", 0);
    let files = world.disk.files();
    assert!(files.iter().all(|(_, size)| *size < FULL / 2), "{files:?}");
}

#[test]
fn a_trickle_of_writes_does_not_keep_the_reserve() {
    let world = start();
    fill(&world, &WriteOptions::new());
    (0..ROWS).for_each(|row| table(&world).erase(key(row)).unwrap());
    for _ in 0..20 {
        for _ in 0..5 {
            table(&world).write(key(0), "value").unwrap().wait().unwrap();
        }
        rest(&world, 1);
    }
    assert!(bytes(&world) < FULL / 2, "{} bytes", bytes(&world));
}
