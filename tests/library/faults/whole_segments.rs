//! Version 0.1.0 created all segments and spares at their full size. Such stores can be opened, and so can stores that
//! were killed while a segment grew.

use crate::common::{ROOT, b, picture, store_with, table, tiny};
use slotcask::{CaskOptions, Store};
use slotcask_format::file_name::shard_dir;
use slotcask_io::SimDisk;
use slotcask_io::sim::env_of;
use std::path::Path;

const SEGMENT: usize = 16 << 10;
const KEYS: u64 = 400;

fn fill(store: &Store) {
    let (fixed, cask) = (table(store, "f"), store.create_cask("c", &CaskOptions::new()).unwrap());
    for key in 0..KEYS {
        fixed.put(b(key), b(key + 1)).unwrap();
        cask.put(b(key), [key as u8; 200]).unwrap();
    }
    (0..KEYS).step_by(3).for_each(|key| assert!(cask.delete(b(key)).unwrap()));
}

fn check(store: &Store) {
    let (fixed, cask) = (store.open_table("f").unwrap(), store.open_cask("c").unwrap());
    for key in 0..KEYS {
        assert_eq!(fixed.get(b(key)).unwrap().as_deref(), Some(&b(key + 1)[..]));
        let value = (key % 3 != 0).then(|| vec![key as u8; 200]);
        assert_eq!(cask.get(b(key)).unwrap(), value, "{key}");
    }
}

/// Extends every segment and spare with zeros to its full size. Returns the number of files that were shorter.
fn lengthen(disk: &SimDisk) -> usize {
    let dir = Path::new(ROOT).join(shard_dir(0));
    let is_log = |path: &Path| {
        path.strip_prefix(&dir).is_ok_and(|it| it.to_string_lossy().starts_with("log-"))
    };
    let short =
        picture(disk).into_iter().filter(|(path, bytes)| is_log(path) && bytes.len() < SEGMENT);
    short
        .map(|(path, mut bytes)| {
            bytes.resize(SEGMENT, 0);
            disk.put_file(&path, &bytes);
        })
        .count()
}

#[test]
fn a_store_with_whole_segments_is_opened() {
    for is_closed in [true, false] {
        let (store, disk) = store_with(1, tiny(1));
        fill(&store);
        if is_closed {
            store.close().unwrap();
        }
        let disk = disk.after_kill();
        drop(store);
        assert!(lengthen(&disk) > 0, "no segment was shorter than 0.1.0 makes them");
        let store = tiny(1).open_in(env_of(2, &disk), ROOT).unwrap();
        check(&store);
        store.open_table("f").unwrap().put(b(KEYS), b(0)).unwrap();
        store.close().unwrap();
        let store = tiny(1).read_only(true).open_in(env_of(3, &disk), ROOT).unwrap();
        check(&store);
    }
}

/// Needs a real disk, on which a truncated file is shorter at once for all its readers, and mapped pages after its end
/// become invalid.
#[test]
fn the_opening_that_cuts_data_files_reads_them() {
    const MEBIBYTE: u64 = 1 << 20;
    for is_mapped in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let options = slotcask::Options::new()
            .shards(1)
            .log_size(8 * MEBIBYTE)
            .value_cache(0)
            .durability(slotcask::Durability::Buffered)
            .map_data_files(is_mapped);
        let store = options.clone().open(dir.path()).unwrap();
        let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
        let value = |key: u64| vec![key as u8; 60_000];
        (0..KEYS).for_each(|key| cask.put(b(key), value(key)).unwrap());
        store.checkpoint().unwrap();
        store.close().unwrap();
        drop((cask, store));
        let mut lengthened = 0;
        for entry in std::fs::read_dir(dir.path().join(shard_dir(0))).unwrap() {
            let path = entry.unwrap().path();
            let is_segment = path.extension().is_some_and(|extension| extension == "segment");
            let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
            if is_segment && file.metadata().unwrap().len() < MEBIBYTE {
                file.set_len(MEBIBYTE).unwrap();
                lengthened += 1;
            }
        }
        assert!(lengthened > 10, "{lengthened}");
        let store = options.open(dir.path()).unwrap();
        let cask = store.open_cask("c").unwrap();
        for key in 0..KEYS {
            assert_eq!(cask.get(b(key)).unwrap(), Some(value(key)), "{key}, mapped: {is_mapped}");
        }
    }
}
