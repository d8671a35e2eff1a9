//! Counts the bytes that openings and scans read from sorted files.

use super::{Rows, World, load, options, ordered, pairs, shuffled};
use crate::common::ROOT;
use slotcask_io::Env;
use slotcask_testing::disk::{Call, hook_disk};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Counts the bytes that are read from files with these endings.
pub fn counting(env: Env, endings: &'static [&'static str]) -> (Env, Arc<AtomicU64>) {
    let read = Arc::new(AtomicU64::new(0));
    let count = read.clone();
    let env = hook_disk(env, move |call, path| {
        let is_data = path.extension().is_some_and(|ending| endings.iter().any(|it| ending == *it));
        if let (Call::Read(len), true) = (call, is_data) {
            count.fetch_add(len as u64, Relaxed);
        }
        Ok(())
    });
    (env, read)
}

#[test]
fn an_opening_reads_only_key_lists_and_a_scan_reads_each_byte_about_once() {
    const COUNT: u64 = 20_000;
    for numbers in [(0..COUNT).collect(), shuffled(1, COUNT)] {
        let world = World::new(options(1).segment_size(2 << 20).log_size(12 << 20));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        load(&table, &mut rows, pairs(1, numbers, 200));
        store.close().unwrap();
        drop((store, table));
        let size = world.sorted_bytes();
        assert!(size > COUNT * 200, "{size} bytes in sorted files");

        let (env, read) = counting(world.env(), &["cask"]);
        let store = world.options.clone().open_in(env, ROOT).unwrap();
        let table = store.open_cask("c").unwrap();
        let opening = read.swap(0, Relaxed);
        assert!((1..size / 10).contains(&opening), "the opening read {opening} of {size} bytes");
        assert!(table.scan().unwrap().keys().map(|key| key.unwrap()).eq(rows.keys().cloned()));
        assert_eq!(read.load(Relaxed), 0, "a scan of keys");
        for descends in [false, true] {
            let scan = table.scan().unwrap();
            let scan = if descends { scan.descending() } else { scan };
            assert!(scan.map(|pair| pair.unwrap()).collect::<Rows>() == rows);
            let scanned = read.swap(0, Relaxed);
            let about_once = size * 3 / 4..size * 5 / 4;
            assert!(about_once.contains(&scanned), "{scanned} of {size}, descending: {descends}");
        }
    }
}
