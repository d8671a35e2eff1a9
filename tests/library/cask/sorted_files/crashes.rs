//! Power cuts during loads, and load records that stay in the log.

use super::{Rows, World, compare, key, load, options, ordered, pairs, put, rows_of, seal};
use crate::common::{crash, moments_during};
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, NamePlan, SizePlan, WritePlan};
use std::path::Path;

/// A load of several files over rows in a file and in the log. Returns the disk before each of its steps and after
/// it, and the rows before and after it.
fn cut_load(world: &World) -> (Vec<SimDisk>, Rows, Rows) {
    let ((store, table), mut old) = (world.create(&ordered()), Rows::new());
    load(&table, &mut old, pairs(1, (0..120).step_by(3), 600));
    put(&table, &mut old, pairs(2, (0..120).step_by(10), 30));
    store.sync().unwrap();
    let (mut new, before) = (old.clone(), world.sorted_files().len());
    let mut cuts = moments_during(&world.disk, || load(&table, &mut new, pairs(3, 10..100, 3300)));
    assert!(before > 0 && world.sorted_files().len() >= before + 2);
    cuts.push(world.disk.fork());
    (cuts, old, new)
}

#[test]
pub(super) fn a_power_cut_at_any_step_of_a_load_keeps_old_or_new_values() {
    let world = World::new(options(1));
    let (cuts, old, new) = cut_load(&world);
    let mut partly = 0;
    for (step, cut) in cuts.iter().enumerate() {
        let no_names = CrashPlan::new(WritePlan::All, NamePlan::None, SizePlan::Current, 0);
        let random = CrashPlan::random(step as u64);
        for mut plan in [CrashPlan::keep_none(), CrashPlan::keep_all(), no_names, random] {
            let at = format!("step {step}, {plan:?}");
            let world = world.on(cut.crash(&mut plan));
            let checked = world.check();
            assert!(checked.is_sound(), "{at}: {:?}", checked.findings);
            let (store, table) = world.open_table();
            let rows = rows_of(&table);
            assert!(rows.keys().all(|key| new.contains_key(key)), "{at}");
            for (key, value) in &new {
                let found = rows.get(key);
                assert!(found == Some(value) || found == old.get(key), "{at}");
            }
            assert!(step + 1 < cuts.len() || rows == new, "{at}: the load was acknowledged");
            partly += u32::from(rows != old && rows != new);
            assert!(rows_of(&world.crashed().open_table().1) == rows, "{at}: the second opening");
            store.close().unwrap();
            drop((store, table));
            world.assert_clean();
            compare(&world.open_table().1, &rows);
        }
    }
    assert!(partly > 0, "no cut fell between two files");
}

/// A store that lost power when all load records were durable, but the manifest did not list their files yet.
pub(super) fn unlisted(options: slotcask::Options) -> (World, Rows) {
    let world = World::new(options);
    let (cuts, _, new) = cut_load(&world);
    let has_all = |cut: &&SimDisk| rows_of(&world.on(crash(cut)).open_table().1) == new;
    let world = world.on(crash(cuts.iter().find(has_all).unwrap()));
    let (mut loads, root) = (0, Path::new(crate::common::ROOT));
    let mut count = |line: &str| loads += u32::from(line.contains("Load"));
    slotcask::tools::dump_log(&world.env(), root, None, &mut count).unwrap();
    assert!(loads >= 2, "{loads} load records");
    (world, new)
}

#[test]
fn tools_and_readers_find_the_files_of_load_records() {
    let (world, rows) = unlisted(options(1));
    assert!(world.check().is_sound());
    assert_eq!(world.check().keys, rows.len() as u64);
    assert!(world.salvage().0 == rows);
    let reader = World { options: options(1).read_only(true), ..world.crashed() };
    compare(&reader.open_table().1, &rows);
    world.compare_and_close(world.open_table(), &rows);
    assert!(world.salvage().0 == rows);
}

#[test]
fn rows_of_load_records_can_be_changed_and_merged() {
    let (world, mut rows) = unlisted(options(1));
    let (store, table) = world.open_table();
    put(&table, &mut rows, pairs(4, [11, 50], 20));
    table.delete_range(key(20)..key(45)).unwrap();
    rows.retain(|held, _| !(key(20)..key(45)).contains(held));
    store.merge().unwrap();
    store.sync().unwrap();
    compare(&world.crashed().open_table().1, &rows);
    assert!(world.crashed().salvage().0 == rows);
    seal(&store);
    store.merge().unwrap();
    world.compare_and_close((store, table), &rows);
}

#[test]
fn clearing_or_dropping_a_table_frees_the_files_of_its_load_records() {
    let (loaded, _) = unlisted(options(1));
    for (drops, crashes) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = loaded.crashed();
        let (mut store, mut table) = world.open_table();
        if drops {
            store.drop_table("c").unwrap();
            table = store.create_cask("c", &ordered()).unwrap();
        } else {
            store.clear_table("c").unwrap();
        }
        let mut rows = Rows::new();
        put(&table, &mut rows, pairs(4, [50], 20));
        store.sync().unwrap();
        assert!(world.crashed().salvage().0 == rows);
        if crashes {
            world = world.crashed();
            assert!(world.check().is_sound(), "{:?}", world.check().findings);
            (store, table) = world.open_table();
            // This opening may have removed the files, while their records are still in the log.
            let again = world.crashed();
            compare(&again.open_table().1, &rows);
            let (saved, findings) = again.salvage();
            assert!(saved == rows && findings.is_empty(), "{findings:?}");
        }
        seal(&store);
        store.merge().unwrap();
        assert_eq!(world.sorted_bytes(), 0, "drops: {drops}, crashes: {crashes}");
        world.compare_and_close((store, table), &rows);
    }
}

#[test]
fn the_missing_file_of_a_load_record_is_reported() {
    let (world, rows) = unlisted(options(1));
    let file = world.sorted_files().pop().unwrap();
    world.disk.delete_file(&file);
    let refused = world.crashed().open_at(crate::common::ROOT).map(drop).unwrap_err();
    crate::common::assert_says(&refused, &[&file.file_name().unwrap().to_string_lossy()]);
    assert!(!world.check().is_sound());
    let (saved, findings) = world.salvage();
    assert!(findings.iter().any(|finding| finding.path == file), "{findings:?}");
    assert!(saved[&key(10)] == rows[&key(10)]);
}

/// Another table makes the sequence of the loaded rows durable before their load record is written.
#[test]
pub fn a_durable_read_waits_for_the_load_record() {
    let world = World::new(options(1));
    let (store, table) = world.create(&ordered());
    let other = store.create_cask("other", &slotcask::CaskOptions::new()).unwrap();
    let mut rows = pairs(1, 0..2000, 100).into_iter();
    let first = rows.next().unwrap();
    let until_written = rows.take_while(|_| world.sorted_files().is_empty());
    // A large value commits the written file.
    let large = std::iter::once_with(|| {
        other.put("key", "value").unwrap();
        store.sync().unwrap();
        (b"large".to_vec(), vec![7; 40_000])
    });
    let mut after_crash = None;
    let read = std::iter::from_fn(|| {
        assert_eq!(table.get_durable(&first.0).unwrap(), Some(first.1.clone()));
        after_crash = Some(world.crashed().open_table().1.get(&first.0).unwrap());
        None
    });
    table.load([first.clone()].into_iter().chain(until_written).chain(large).chain(read)).unwrap();
    assert_eq!(after_crash, Some(Some(first.1)));
}
