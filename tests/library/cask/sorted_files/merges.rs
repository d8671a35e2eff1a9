//! Merges that write and read sorted files, and the space that those take.

use super::{
    Rows, SEGMENT, World, compare, key, load, options, ordered, pairs, put, seal, shuffled,
};
use crate::common::{Random, seed_count, with_seeds};
use slotcask::{Error, WriteOptions};
use slotcask_io::{OpenMode, SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

#[test]
pub(super) fn a_merge_sorts_former_segments() {
    let world = World::new(options(1).segment_size(1 << 20).log_size(6 << 20));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    put(&table, &mut rows, pairs(1, shuffled(1, 10_000), 40));
    seal(&store);
    assert_eq!(world.sorted_files().len(), 0);
    let records = store.stats().unwrap().shards[0].cask_live_bytes;
    assert!(store.merge().unwrap());
    let size = world.sorted_bytes();
    assert!((10_000 * 40..records * 3 / 4).contains(&size), "{size} bytes for {records}");
    assert!(!store.merge().unwrap(), "sorted files are left alone");
    world.compare_and_close((store, table), &rows);
}

#[test]
fn a_merge_of_many_files_leaves_no_tombstones() {
    let world = World::new(options(1));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    put(&table, &mut rows, pairs(1, 0..15_000, 200));
    seal(&store);
    store.merge().unwrap();
    assert!(world.sorted_files().len() > 16, "more files than one merge takes");
    // The active segment is older than those files. Its new rows keep it from being copied when it leaves the log.
    for key in (0..15_000).step_by(100).map(key) {
        assert!(table.delete(&key).unwrap() && rows.remove(&key).is_some());
    }
    put(&table, &mut rows, pairs(2, 20_000..20_200, 200));
    seal(&store);
    assert!(store.merge().unwrap());
    assert_eq!(store.stats().unwrap().shards[0].tombstones_dropped, 150);
    world.compare_and_close((store, table), &rows);
}

#[test]
fn an_idle_shard_sorts_unless_its_cache_holds_the_rows() {
    for cache in [0, 8 << 20] {
        let world = World::new(options(1).value_cache(cache));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        put(&table, &mut rows, pairs(1, shuffled(1, 1500), 200));
        seal(&store);
        let pass = |ms| {
            world.clock.advance(Duration::from_millis(ms));
            assert!((0..1000).any(|_| !store.poll().unwrap()), "the work never ends");
        };
        let before = world.sorted_bytes();
        for number in 0..5 {
            put(&table, &mut rows, pairs(2, [5000 + number], 10));
            pass(1500);
        }
        assert_eq!(world.sorted_bytes(), before, "the shard was never idle");
        (0..6).for_each(|_| pass(1500));
        match cache {
            0 => assert!(world.sorted_bytes() > 1500 * 200, "{}", world.sorted_bytes()),
            _ => assert_eq!(world.sorted_bytes(), before),
        }
        world.compare_and_close((store, table), &rows);
    }
}

#[test]
fn removed_rows_stay_away_through_loads_merges_and_openings() {
    const KEYS: u64 = 700;
    with_seeds(seed_count(8), |seed| {
        let cache = [0, 0, 32 << 10, 4 << 20][seed as usize % 4];
        let mut world = World::new(options(1 + u32::from(seed % 3 == 0)).value_cache(cache));
        let kind = ordered();
        #[cfg(feature = "lz4")]
        let kind = if seed % 2 == 0 { kind.compression(slotcask::Compression::Lz4) } else { kind };
        let ((mut store, mut table), mut rows) = (world.create(&kind), Rows::new());
        // The rows that expire when the clock is next advanced, with their values.
        let (mut random, mut brief) = (Random(seed), BTreeMap::new());
        let mut merged_sorted_files = 0;
        for step in 0..70 {
            let (from, to) = (random.below(KEYS), random.below(KEYS));
            let (from, to) = (from.min(to), from.max(to));
            let mut some = pairs(seed << 8 | step, from..to, 8 + random.below(200));
            some.iter_mut().for_each(|(_, value)| value.extend([0; 60]));
            match random.below(12) {
                0..3 => load(&table, &mut rows, some),
                3 => put(&table, &mut rows, some),
                4 => {
                    let options = WriteOptions::new().ttl(Duration::from_secs(10));
                    for (key, value) in some.into_iter().step_by(2) {
                        table.put_with(&key, &value, &options).unwrap();
                        brief.insert(key.clone(), value.clone());
                        rows.insert(key, value);
                    }
                }
                5 => {
                    for key in (from..to).step_by(3).map(key) {
                        assert_eq!(table.delete(&key).unwrap(), rows.remove(&key).is_some());
                    }
                }
                6 => {
                    let range = key(from)..key(from.midpoint(to));
                    rows.retain(|key, _| !range.contains(key));
                    table.delete_range(range).unwrap();
                }
                7 => {
                    world.clock.advance(Duration::from_secs(20));
                    rows.retain(|key, value| brief.remove(key).as_ref() != Some(value));
                    store.poll().unwrap();
                }
                8 => seal(&store),
                9 | 10 => {
                    let before = world.sorted_files();
                    store.merge().unwrap();
                    let after = world.sorted_files();
                    merged_sorted_files += before.iter().filter(|it| !after.contains(it)).count();
                }
                _ => {
                    store.sync().unwrap();
                    world = world.crashed();
                    (store, table) = world.open_table();
                    compare(&table, &rows);
                }
            }
        }
        assert!(merged_sorted_files > 0);
        world.compare_and_close((store, table), &rows);
    });
}

#[cfg(feature = "lz4")]
#[test]
fn the_blocks_of_a_table_with_compression_are_compressed() {
    // No single value can be compressed, but neighbours are alike.
    let common = super::noise(&mut Random(1), 100);
    let all = || (0..5000).map(|number| (key(number), [&key(number)[..], &common].concat()));
    for loads in [true, false] {
        let sizes = [slotcask::Compression::None, slotcask::Compression::Lz4].map(|compression| {
            let world = World::new(options(1).segment_size(1 << 20).log_size(6 << 20));
            let (store, table) = world.create(&ordered().compression(compression));
            let mut rows = Rows::new();
            (if loads { load } else { put })(&table, &mut rows, all().collect());
            seal(&store);
            store.merge().unwrap();
            // The codec of the first block.
            let codec = world.disk.read_raw(&world.sorted_files()[0], 4096 + 19, 1);
            assert_eq!(codec, [u8::from(compression == slotcask::Compression::Lz4)]);
            world.compare_and_close((store, table), &rows);
            world.sorted_bytes()
        });
        assert!(sizes[1] * 3 < sizes[0], "{sizes:?}");
    }
}

#[test]
fn a_full_disk_refuses_a_load_until_deletes_free_sorted_files() {
    for deletes_ranges in [false, true] {
        let capacity_bytes = Some(24 * SEGMENT);
        let disk = SimDisk::new(SimOptions { capacity_bytes, ..SimOptions::default() });
        let world = World::new(options(1)).on(disk);
        let (store, table) = world.create(&ordered());
        let all: Rows = pairs(1, 0..4000, 1000).into_iter().collect();
        let refused = table.load(&all);
        assert!(matches!(refused, Err(Error::DiskFull { .. })), "{refused:?}");
        let mut rows = super::rows_of(&table);
        assert!(rows.iter().all(|(key, value)| all[key] == *value));
        let full = world.sorted_bytes();
        assert!(full > 8 * SEGMENT, "{full} bytes in sorted files");
        let other = world.env().disk.open(Path::new("/other"), OpenMode::Create).unwrap();
        assert!((1..1000).any(|blocks| other.allocate(blocks << 12).is_err()));

        // Every file keeps some rows, so only merges can free space.
        for first in (0..rows.len() as u64).step_by(8) {
            let keys = (first..first + 6).map(key);
            let held = keys.clone().filter(|key| rows.remove(key).is_some()).count();
            let removed = match deletes_ranges {
                true => table.delete_range(key(first)..key(first + 6)).unwrap() as usize,
                false => keys.filter(|key| table.delete(key).unwrap()).count(),
            };
            assert_eq!(removed, held);
        }
        store.merge().unwrap();
        assert!(world.sorted_bytes() < full / 2, "{} of {full} bytes", world.sorted_bytes());
        load(&table, &mut rows, pairs(2, 5000..5200, 1000));
        world.compare_and_close((store, table), &rows);
    }
}
