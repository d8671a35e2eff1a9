//! Expired rows are removed as fast as they were written: expiry records list them by hash, so the removal reads no
//! row.

use crate::common::{World, calls_of, seal, settle, tiny};
use slotcask::changes::{Action, Next};
use slotcask::{CaskOptions, CaskTable, Durability, Options, WriteOptions};
use slotcask_io::sim::OpKind;
use std::time::Duration;

const ROWS: u32 = 3000;

fn options() -> Options {
    tiny(1).segment_size(1 << 20).log_size(8 << 20).value_cache(0).durability(Durability::Buffered)
}

fn reads(world: &World) -> u64 {
    calls_of(&world.disk, OpKind::Read)
}

fn fill(table: &CaskTable, keys: std::ops::Range<u32>, ttl: Option<Duration>) {
    let options = ttl.map_or_else(WriteOptions::new, |ttl| WriteOptions::new().ttl(ttl));
    for key in keys {
        table.put_with(key.to_le_bytes(), [7; 100], &options).unwrap();
    }
}

#[test]
fn expired_rows_leave_without_being_read() {
    for ordered in [false, true] {
        let world = World::new(options());
        let store = world.open();
        let table = store.create_cask("c", &CaskOptions::new().ordered(ordered)).unwrap();
        fill(&table, 0..ROWS, Some(Duration::from_secs(2)));
        fill(&table, ROWS..ROWS + 10, None);
        seal(&store);
        let before = reads(&world);
        world.clock.advance(Duration::from_secs(4));
        settle(&store);
        assert_eq!(table.len(), 10);
        assert_eq!(store.stats().unwrap().shards[0].expired, u64::from(ROWS));
        // Merges read files in large pieces, so the number of reads is small.
        let reads = reads(&world) - before;
        assert!(reads < u64::from(ROWS) / 50, "{reads} reads for {ROWS} rows");
        if ordered {
            let left: Vec<_> = table.scan().unwrap().keys().map(|key| key.unwrap()).collect();
            assert_eq!(left.len(), 10);
        }
        // The next opening does not restore them.
        drop((table, store));
        let store = world.open();
        let table = store.open_cask("c").unwrap();
        assert_eq!((table.len(), table.iter().count()), (10, 10));
    }
}

#[test]
fn a_row_that_was_written_again_does_not_leave_with_the_old_one() {
    let world = World::new(options());
    let store = world.open();
    let table = store.cask("c").unwrap();
    fill(&table, 0..200, Some(Duration::from_secs(2)));
    fill(&table, 0..50, None);
    fill(&table, 50..100, Some(Duration::from_secs(60)));
    table.delete(100_u32.to_le_bytes()).unwrap();
    world.clock.advance(Duration::from_secs(4));
    settle(&store);
    assert_eq!(table.len(), 100);
    world.clock.advance(Duration::from_secs(60));
    settle(&store);
    assert_eq!(table.len(), 50);
    assert!((0..50_u32).all(|key| table.contains(key.to_le_bytes()).unwrap()));
}

#[test]
fn readers_of_the_log_are_told_which_keys_expired() {
    let world = World::new(options());
    let store = world.open();
    let table = store.cask("c").unwrap();
    fill(&table, 0..300, Some(Duration::from_secs(2)));
    let mut changes = store.changes(0, 1).unwrap();
    let mut expected: Vec<_> =
        (0..300_u32).map(|key| changes.hash_of(&key.to_le_bytes())).collect();
    world.clock.advance(Duration::from_secs(4));
    settle(&store);
    store.sync().unwrap();
    let mut expired = Vec::new();
    while let Next::Run(run) = changes.read().unwrap() {
        for change in run {
            if let Action::Expired { keys } = change.action {
                expired.extend(keys);
            }
        }
    }
    expired.sort();
    expected.sort();
    assert_eq!(expired, expected);
}

#[test]
fn a_table_of_expired_rows_is_empty_without_reading_them_all() {
    let world = World::new(options());
    let store = world.open();
    let table = store.cask("c").unwrap();
    fill(&table, 0..ROWS, Some(Duration::from_secs(2)));
    seal(&store);
    world.clock.advance(Duration::from_secs(4));
    let before = reads(&world);
    assert!(table.is_empty());
    assert!(reads(&world) - before <= 20, "{} reads", reads(&world) - before);
    fill(&table, ROWS..ROWS + 1, None);
    assert!(!table.is_empty());
}

#[test]
fn expired_rows_do_not_count() {
    let world = World::new(options());
    let store = world.open();
    let (numbers, texts) =
        (store.map::<u64, u64>("numbers").unwrap(), store.map::<String, String>("texts").unwrap());
    let ttl = WriteOptions::new().ttl(Duration::from_secs(2));
    let fill = || {
        for number in 0..50 {
            numbers.put_with(&number, &number, &ttl).unwrap();
            texts.put_with(&format!("{number:02}"), "a text", &ttl).unwrap();
        }
    };
    fill();
    assert!(!numbers.is_empty() && !texts.is_empty());
    world.clock.advance(Duration::from_secs(3));
    assert!(numbers.is_empty() && texts.is_empty());
    // Nothing is removed in the background yet.
    assert_eq!((numbers.len(), texts.len()), (50, 50));
    for number in 40..60 {
        numbers.put(&number, &number).unwrap();
        texts.put(&format!("{number:02}"), "another text").unwrap();
    }
    assert!(!numbers.is_empty() && !texts.is_empty());
    assert_eq!(numbers.delete_range(30..45).unwrap(), 5);
    assert_eq!(texts.delete_range("30".."45").unwrap(), 5);
    assert_eq!((numbers.iter().count(), texts.iter().count()), (15, 15));
    settle(&store);
    assert_eq!((numbers.delete_range(..).unwrap(), texts.delete_range(..).unwrap()), (15, 15));
    assert!(numbers.is_empty() && texts.is_empty());
}

#[test]
fn catalogue_changes_go_on_between_the_steps_of_a_merge() {
    let world = World::new(options());
    let store = world.open();
    let table = store.cask("c").unwrap();
    let merges = || store.stats().unwrap().shards[0].merges;
    // Returns whether the merge has read before and after a whole change.
    let changes_within_merge = || {
        // Some rows of each file stay, so that the merge must read it.
        let key = |number| if number % 100 == 99 { 20_000 + number } else { number % 20_000 };
        for key in (0..20_000).chain((0..80_000_u32).map(key)) {
            table.put(key.to_le_bytes(), [7; 300]).unwrap();
        }
        seal(&store);
        let (before, first, mut spans) = (merges(), reads(&world), Vec::new());
        std::thread::scope(|scope| {
            let merging = scope.spawn(|| store.merge().unwrap());
            while !merging.is_finished() {
                let began = reads(&world);
                store.create_cask("d", &CaskOptions::new()).unwrap();
                spans.push((began, reads(&world)));
                store.drop_table("d").unwrap();
            }
            assert!(merging.join().unwrap());
        });
        assert!(merges() > before);
        spans.iter().any(|(began, ended)| first < *began && *ended < reads(&world))
    };
    // On a busy machine, a merge can end while this thread waits for a processor.
    assert!((0..20).any(|_| changes_within_merge()), "no change within any merge");
    assert!((0..20_000_u32).all(|key| table.contains(key.to_le_bytes()).unwrap()));
}
