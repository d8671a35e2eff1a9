//! A short read needs the disk only once, whichever call makes it. Long scans leave the cache alone.

use crate::common::{ROOT, reads_during};
use slotcask::{CaskOptions, Compression, Durability, Index, LargeOptions, Options, Store};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};

const ROWS: u64 = 300;

fn options(shards: u32) -> Options {
    let options = Options::new().shards(shards).segment_size(1 << 20).log_size(16 << 20);
    options.background(false).durability(Durability::Buffered).scrub_rate(0)
}

/// Returns a store that `fill` has written before its opening.
fn reopened(options: &Options, fill: impl Fn(&Store)) -> (Store, SimDisk) {
    let disk = SimDisk::new(SimOptions::default());
    let open = || options.clone().open_in(env_of(1, &disk), ROOT).unwrap();
    let store = open();
    fill(&store);
    store.close().unwrap();
    (open(), disk)
}

/// `read` returns whether it has found the right rows.
fn assert_cached(disk: &SimDisk, name: &str, read: impl Fn() -> bool) {
    assert!(read(), "{name}");
    assert_eq!(reads_during(disk, || assert!(read(), "{name}")), 0, "{name}");
}

/// A value that is too long for the pages of an ordered table.
fn value(row: u64) -> String {
    format!("{row:>3000}")
}

macro_rules! check_map {
    ($options:expr, |$store:ident| $open:expr) => {{
        let open = |$store: &Store| $open.unwrap();
        let (store, disk) = reopened($options, |store| {
            (0..ROWS).for_each(|row| open(store).put(&row, &value(row)).unwrap());
        });
        let (map, pairs) =
            (open(&store), |rows: std::ops::Range<u64>| rows.map(|it| (it, value(it))));
        let check = |name: &str, read: &dyn Fn() -> bool| {
            assert_cached(&disk, &format!("{name} of {}", stringify!($open)), read);
        };
        check("first", &|| map.first().unwrap() == Some((0, value(0))));
        check("last", &|| map.last().unwrap() == Some((ROWS - 1, value(ROWS - 1))));
        check("range", &|| map.range(20..).take(10).flatten().eq(pairs(20..30)));
        check("rev", &|| map.range(..60).rev().take(10).flatten().eq(pairs(50..60).rev()));
        check("iter", &|| map.iter().take(10).flatten().eq(pairs(0..10)));
        check("get_many", &|| {
            map.get_many(&[70, 90]).unwrap() == [70, 90].map(|it| Some(value(it)))
        });
        check("transaction", &|| {
            store.transact(|tx| tx.get(&map, &100)).unwrap() == Some(value(100))
        });
        let snapshot = store.snapshot().unwrap();
        (150..200).for_each(|row| map.put(&row, "later").unwrap());
        check("replaced row", &|| map.at(&snapshot).get(&155).unwrap() == Some(value(155)));
        check("replaced range", &|| {
            map.at(&snapshot).range(170..180).flatten().eq(pairs(170..180))
        });
    }};
}

#[test]
fn short_reads_of_maps_need_the_disk_once() {
    let mut all = vec![options(1), options(4)];
    #[cfg(feature = "encryption")]
    all.push(options(1).encryption(slotcask::EncryptionKeys::new([1; 32])));
    for options in &all {
        check_map!(options, |store| store.map::<u64, String>("t"));
        check_map!(options, |store| store.large_map::<u64, String>("t"));
        if cfg!(feature = "lz4") {
            let cask = CaskOptions::new().compression(Compression::Lz4);
            check_map!(options, |store| store.map_with::<u64, String>("t", &cask));
            let large = LargeOptions::new().compression(Compression::Lz4);
            check_map!(options, |store| store.large_map_with::<u64, String>("t", &large));
        }
    }
}

#[test]
fn lookups_in_a_large_index_need_the_disk_once() {
    const TEXT: Index<String, String> = Index::unique("text", 1, |text| vec![text.clone()]);
    let open = |store: &Store| store.indexed_large_map::<u64, String>("t", &[&TEXT]).unwrap();
    let (store, disk) = reopened(&options(1), |store| {
        open(store).build_indexes().unwrap();
        (0..ROWS).for_each(|row| open(store).put(&row, &row.to_string()).unwrap());
    });
    let by = open(&store).by(&TEXT);
    assert_cached(&disk, "get", || by.get("7").unwrap().is_some());
    assert_cached(&disk, "iter", || by.iter().take(5).flatten().count() == 5);
}

#[test]
fn a_small_unordered_table_is_read_by_blocks_and_once() {
    let (store, disk) = reopened(&options(1), |store| {
        (0..150_u32).for_each(|row| store.cask("t").unwrap().put(row.to_le_bytes(), [1]).unwrap());
    });
    let table = store.cask("t").unwrap();
    let scan = || assert_eq!(table.iter().flatten().count(), 150);
    assert_eq!([reads_during(&disk, scan), reads_during(&disk, scan)], [1, 0]);
    assert_eq!(reads_during(&disk, || _ = table.key_pages().page(0, 20).unwrap()), 0);
}

#[test]
fn long_scans_cache_only_their_first_rows() {
    let (store, _) = reopened(&options(1), |store| {
        for row in 0..3000_u64 {
            store.cask("cask").unwrap().put(row.to_le_bytes(), value(row)).unwrap();
            store.large("large").unwrap().put(row.to_le_bytes(), value(row)).unwrap();
        }
        store.merge().unwrap();
    });
    assert_eq!(store.cask("cask").unwrap().iter().flatten().count(), 3000);
    assert_eq!(store.large("large").unwrap().len().unwrap(), 3000);
    let stats = store.stats().unwrap().shards.remove(0);
    assert!(stats.cache_bytes < 1 << 20 && stats.large_memory_bytes < 1 << 20, "{stats:?}");
}
