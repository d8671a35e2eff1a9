//! Bulk loads without faults.

use super::{
    Pair, Rows, World, compare, key, load, noise, options, ordered, pairs, put, seal, shuffled,
};
use crate::common::{ROOT, Random, seed_count, with_seeds};
use slotcask::{CaskOptions, Error};

/// Pairs with repeated keys, some of whose values are empty or too large for a sorted file.
fn mixed(random: &mut Random, count: u64, keys: u64) -> Vec<Pair> {
    let mut pairs: Vec<Pair> = Vec::new();
    for _ in 0..count {
        let len = match random.below(300) {
            0 => 32_700 + random.below(100),
            1 => 40_000 + random.below(40_000),
            2..10 => 0,
            10..14 => random.below(9000),
            _ => random.below(150),
        };
        let recent = pairs.iter().rev().nth(random.below(3) as usize);
        let repeats = recent.filter(|(_, value)| len.max(value.len() as u64) > 30_000);
        let key = repeats.map_or_else(|| key(random.below(keys)), |(key, _)| key.clone());
        pairs.push((key, noise(random, len)));
    }
    pairs
}

#[test]
fn the_last_pair_of_each_key_counts() {
    with_seeds(seed_count(6), |seed| {
        let world = World::new(options(1 + seed as u32 % 3));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        load(&table, &mut rows, mixed(&mut Random(seed), 3000, 1200));
        assert!(!world.sorted_files().is_empty());
        assert_eq!(table.len(), rows.len() as u64);
        world.compare_and_close((store, table), &rows);
    });
}

#[test]
fn every_shard_gets_files_and_the_log_gets_few_bytes() {
    for numbers in [(0..4000).collect(), shuffled(1, 4000)] {
        let world = World::new(options(3));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        load(&table, &mut rows, pairs(1, numbers, 400));
        let mut dirs: Vec<_> = world.sorted_files();
        dirs.dedup_by(|a, b| a.parent() == b.parent());
        assert_eq!(dirs.len(), 3);
        assert!(world.sorted_bytes() > 4000 * 400 * 9 / 10);
        let logged: u64 = store.stats().unwrap().shards.iter().map(|it| it.flushed_bytes).sum();
        assert!(logged < 4000 * 400 / 2, "{logged} bytes were logged");
        // The rows are durable without a sync.
        compare(&world.crashed().open_table().1, &rows);
        world.compare_and_close((store, table), &rows);
    }
}

#[test]
pub(super) fn loaded_rows_replace_older_ones() {
    let world = World::new(options(1));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    put(&table, &mut rows, pairs(1, (0..600).step_by(2), 300));
    seal(&store);
    load(&table, &mut rows, pairs(2, (0..600).step_by(3), 300));
    // These records are not even flushed when the next load begins.
    put(&table, &mut rows, pairs(3, (0..600).step_by(5), 20));
    assert!(table.delete(key(300)).unwrap());
    table.delete_range(key(400)..key(450)).unwrap();
    let before = world.sorted_files();
    load(&table, &mut rows, pairs(4, (200..500).rev(), 300));
    assert!(world.sorted_files().iter().any(|file| !before.contains(file)));
    put(&table, &mut rows, pairs(5, [250, 420], 10));
    world.compare_and_close((store, table), &rows);

    let (store, table) = world.open_table();
    seal(&store);
    assert!(store.merge().unwrap());
    world.compare_and_close((store, table), &rows);
}

#[test]
fn an_empty_or_short_load_writes_no_file() {
    let world = World::new(options(2));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    load(&table, &mut rows, Vec::new());
    compare(&table, &rows);
    load(&table, &mut rows, pairs(1, 0..20, 100));
    compare(&world.crashed().open_table().1, &rows);
    assert_eq!(world.sorted_files().len(), 0);
    world.compare_and_close((store, table), &rows);
}

#[test]
fn the_pairs_before_a_key_that_is_too_long_are_stored() {
    let world = World::new(options(1));
    let (store, table) = world.create(&ordered().key_len_max(20));
    let mut all = pairs(1, shuffled(1, 2000), 100);
    all[1500].0 = vec![b'k'; 21];
    let refused = table.put(&all[1500].0, "").unwrap_err();
    assert_eq!(table.load(all.clone()).unwrap_err().to_string(), refused.to_string());
    assert!(!world.sorted_files().is_empty());
    let rows = all[..1500].iter().cloned().collect();
    compare(&world.crashed().open_table().1, &rows);
    world.compare_and_close((store, table), &rows);
}

#[test]
fn unordered_tables_and_caches_are_loaded_through_the_log() {
    let world = World::new(options(2));
    let ((store, table), mut rows) = (world.create(&CaskOptions::new()), Rows::new());
    load(&table, &mut rows, mixed(&mut Random(1), 2000, 900));
    assert_eq!(world.sorted_files().len(), 0);
    world.compare_and_close((store, table), &rows);

    let world = World::new(options(1));
    let (_store, table) = world.create(&ordered().rows_max(100));
    load(&table, &mut Rows::new(), pairs(1, 0..600, 100));
    assert_eq!(world.sorted_files().len(), 0);
    assert!((1..=100).contains(&table.len()), "{} rows", table.len());
}

#[test]
fn a_store_that_cannot_be_written_refuses_a_load() {
    let world = World::new(options(1));
    let (store, table) = world.create(&ordered());
    store.close().unwrap();
    assert!(matches!(table.load(pairs(1, 0..500, 100)), Err(Error::Closed)));
    drop((store, table));
    let reader = options(1).read_only(true).open_in(world.env(), ROOT).unwrap();
    let refused = reader.open_cask("c").unwrap().load(pairs(1, 0..500, 100));
    assert!(matches!(refused, Err(Error::ReadOnly { .. })), "{refused:?}");
    assert_eq!(world.sorted_files().len(), 0);
}

/// Loads 600 rows, and calls `meanwhile` as soon as the first file is written. That file is not committed yet.
pub(super) fn load_around(
    world: &World,
    table: &slotcask::CaskTable,
    meanwhile: impl FnOnce(),
) -> (Rows, slotcask::Result<u64>) {
    let (all, before) = (pairs(9, 0..600, 200), world.sorted_files());
    let mut meanwhile = Some(meanwhile);
    let loaded = table.load(all.iter().cloned().inspect(|_| {
        if let Some(meanwhile) = meanwhile.take_if(|_| world.sorted_files() != before) {
            meanwhile();
        }
    }));
    assert!(meanwhile.is_none(), "no file was written");
    (all.into_iter().collect(), loaded)
}

#[test]
pub(super) fn a_write_between_plan_and_commit_keeps_its_order() {
    for write in 0..4 {
        let world = World::new(options(1));
        let (store, table) = world.create(&ordered());
        put(&table, &mut Rows::new(), pairs(1, 0..10, 20));
        let mut version = None;
        let (rows, loaded) = load_around(&world, &table, || {
            table.put(key(1), "earlier").unwrap();
            table.put(key(2), "earlier").unwrap();
            version = table.version(key(2)).unwrap();
            match write {
                0 => assert!(table.delete(key(3)).unwrap()),
                1 => assert_eq!(table.delete_range(key(0)..key(5)).unwrap(), 5),
                2 => store.clear_table("c").unwrap(),
                _ => seal(&store),
            }
        });
        assert_eq!(loaded.unwrap(), 600);
        assert!(table.version(key(2)).unwrap() > version, "the version went back");
        world.compare_and_close((store, table), &rows);
    }
}

#[test]
fn a_single_change_between_plan_and_commit_is_noticed() {
    for change in 0..5 {
        let world = World::new(options(1));
        let (store, table) = world.create(&ordered());
        let other = store.create_cask("other", &ordered()).unwrap();
        let (rows, loaded) = load_around(&world, &table, || match change {
            // The first two find no rows to remove.
            0 => (0..2).for_each(|_| store.clear_table("c").unwrap()),
            1 => (0..2).for_each(|_| assert_eq!(table.delete_prefix("row").unwrap(), 0)),
            2 => store.begin_epoch().unwrap(),
            3 => put(&other, &mut Rows::new(), pairs(1, 0..50, 20)),
            _ => {
                seal(&store);
                store.merge().unwrap();
            }
        });
        println!("change {change}");
        assert_eq!(loaded.unwrap(), 600);
        world.compare_and_close((store, table), &rows);
        let (store, table) = world.open_table();
        assert!(table.delete(key(599)).unwrap() && table.delete(key(0)).unwrap());
        seal(&store);
        store.merge().unwrap();
        let rows = rows.into_iter().skip(1).take(598).collect();
        world.compare_and_close((store, table), &rows);
    }
}

#[test]
fn a_load_ends_and_leaves_no_file_if_its_table_is_dropped() {
    let world = World::new(options(1));
    let (store, table) = world.create(&ordered());
    let (_, loaded) = load_around(&world, &table, || store.drop_table("c").unwrap());
    assert_eq!(loaded.unwrap_err().to_string(), table.put("k", "v").unwrap_err().to_string());
    assert_eq!(world.sorted_files().len(), 0);
}

#[test]
fn a_store_with_threads_is_loaded_beside_a_writer_of_another_table() {
    let world = World::new(options(2).background(true));
    let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
    let (other, mut others) = (store.create_cask("other", &ordered()).unwrap(), Rows::new());
    std::thread::scope(|scope| {
        scope.spawn(|| put(&other, &mut others, pairs(1, shuffled(1, 1500), 100)));
        load(&table, &mut rows, pairs(2, shuffled(2, 5000), 200));
    });
    assert!(!world.sorted_files().is_empty());
    compare(&other, &others);
    world.compare_and_close((store, table), &rows);
}
