//! A data file that another program cuts short while the store is open. A real file system is needed, because only
//! there an open data file remembers its size.

#![expect(clippy::disallowed_methods, reason = "another program changes real files")]

use crate::common::seal;
use slotcask::{CaskOptions, CaskTable, Durability, Error, Options, Result, Store};
use std::path::{Path, PathBuf};

const ROWS: u8 = 100;

fn value(key: u8) -> Vec<u8> {
    vec![key; 3000]
}

fn options() -> Options {
    let options = Options::new().shards(1).segment_size(1 << 20).log_size(8 << 20);
    options.background(false).durability(Durability::Buffered).value_cache(0)
}

/// Writes the rows into one merged file, and returns its path.
fn fill(dir: &Path, ordered: bool) -> PathBuf {
    let store = options().open(dir).unwrap();
    let table = store.create_cask("c", &CaskOptions::new().ordered(ordered)).unwrap();
    for _ in 0..8 {
        (0..ROWS).for_each(|key| table.put([key], value(key)).unwrap());
    }
    seal(&store);
    store.merge().unwrap();
    store.close().unwrap();
    let paths = std::fs::read_dir(dir.join("shard-000")).unwrap().map(|file| file.unwrap().path());
    let merged: Vec<_> = paths.filter(|path| path.extension() == Some("cask".as_ref())).collect();
    assert_eq!(merged.len(), 1, "{merged:?}");
    merged[0].clone()
}

/// Checks that `read` reports the file as corrupt, both when it is the first to reach the new end and later.
fn is_corrupt_for(ordered: bool, read: impl Fn(&Store, &CaskTable) -> Result<()>) {
    for len in [8192, 10_000] {
        let dir = tempfile::tempdir().unwrap();
        let file = fill(&dir.path().join("s"), ordered);
        let store = options().open(dir.path().join("s")).unwrap();
        let table = store.cask("c").unwrap();
        let whole = std::fs::read(&file).unwrap();
        assert_eq!(table.get([0]).unwrap(), Some(value(0)));
        std::fs::File::options().write(true).open(&file).unwrap().set_len(len).unwrap();
        for _ in 0..2 {
            match read(&store, &table) {
                Err(Error::Corrupt { path, .. }) => assert_eq!(path, file),
                other => panic!("ordered: {ordered}, {len} bytes: {other:?}"),
            }
        }
        store.close().unwrap();
        // Nothing has dropped the rows, so a copy of the file brings them back.
        assert!(file.exists());
        std::fs::write(&file, whole).unwrap();
        let store = options().open(dir.path().join("s")).unwrap();
        let table = store.cask("c").unwrap();
        (1..ROWS).for_each(|key| assert_eq!(table.get([key]).unwrap(), Some(value(key))));
    }
}

#[test]
fn gets_report_it_as_corrupt() {
    for ordered in [false, true] {
        is_corrupt_for(ordered, |_, table| table.get([ROWS - 1]).map(drop));
        is_corrupt_for(ordered, |_, table| table.get_many(&[[ROWS - 2], [ROWS - 1]]).map(drop));
    }
}

#[test]
fn scans_report_it_as_corrupt() {
    is_corrupt_for(false, |_, table| table.iter().try_for_each(|pair| pair.map(drop)));
    is_corrupt_for(true, |_, table| table.iter().try_for_each(|pair| pair.map(drop)));
    is_corrupt_for(true, |_, table| table.scan()?.try_for_each(|pair| pair.map(drop)));
}

#[test]
fn merges_report_it_as_corrupt() {
    for ordered in [false, true] {
        is_corrupt_for(ordered, |store, table| {
            // A dead record makes the file worth merging.
            table.put([0], value(0))?;
            store.rotate()?;
            store.checkpoint()?;
            store.merge().map(drop)
        });
    }
}

#[test]
fn its_memory_map_is_not_read_once_the_cut_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let file = fill(&dir.path().join("s"), false);
    let store = options().map_data_files(true).open(dir.path().join("s")).unwrap();
    let table = store.cask("c").unwrap();
    table.put([0], value(0)).unwrap();
    seal(&store);
    assert_eq!(table.get([1]).unwrap(), Some(value(1)));
    std::fs::File::options().write(true).open(&file).unwrap().set_len(8192).unwrap();
    // The long reads of a merge do not use the map. A get from the map would raise SIGBUS.
    assert!(matches!(store.merge(), Err(Error::Corrupt { .. })));
    assert!(matches!(table.get([ROWS - 1]), Err(Error::Corrupt { .. })));
}
