//! A closed store releases all files, io_uring instances and memory. The test has its own process, so that it can count
//! them.

#![cfg(target_os = "linux")]

use crate::alone::alone;
use slotcask::{CaskOptions, Options, TableOptions, Ticket};
use slotcask_testing::files::status_kib;
use std::path::Path;

/// Open descriptors of the process, including those of deleted files.
fn open_now() -> impl Iterator<Item = String> {
    let links = std::fs::read_dir("/proc/self/fd").unwrap();
    let targets = links.filter_map(|link| std::fs::read_link(link.unwrap().path()).ok());
    targets.map(|target| target.to_string_lossy().into_owned())
}

/// Open files in `dir`.
fn open_in(dir: &Path) -> Vec<String> {
    open_now().filter(|name| name.starts_with(&*dir.to_string_lossy())).collect()
}

fn rings() -> usize {
    open_now().filter(|name| name.contains("io_uring")).count()
}

/// Memory use of the process in bytes.
fn memory() -> u64 {
    status_kib("RssAnon:") << 10
}

#[test]
fn a_closed_store_keeps_no_file_no_ring_and_no_memory() {
    alone(|| {
        let dir = tempfile::tempdir().unwrap();
        let path = std::fs::canonicalize(dir.path()).unwrap().join("store");
        let value = vec![7; 1000];
        let mut after_some = 0;
        for cycle in 0..24_u64 {
            let store = Options::new().shards(2).log_size(16 << 20).open(&path).unwrap();
            let fixed = store.create_table("t", TableOptions::fixed(8, 1000));
            let fixed = fixed.or_else(|_| store.open_table("t")).unwrap();
            let cask = store.create_cask("c", &CaskOptions::new());
            let cask = cask.or_else(|_| store.open_cask("c")).unwrap();
            let tickets: Vec<Ticket> = (0..1000_u64)
                .map(u64::to_le_bytes)
                .flat_map(|key| [cask.write(key, &value), fixed.write(key, &value)])
                .map(Result::unwrap)
                .collect();
            tickets.into_iter().for_each(|ticket| ticket.wait().unwrap());
            cask.put("waits for its own sync", &value).unwrap();
            assert!(!open_in(&path).is_empty(), "the files of an open store are seen");
            if cycle % 2 == 0 {
                store.close().unwrap();
            }
            drop((store, fixed, cask));
            let reader = Options::new().read_only(true).open(&path).unwrap();
            assert_eq!(
                reader.open_cask("c").unwrap().get(7_u64.to_le_bytes()).unwrap(),
                Some(value.clone())
            );
            drop(reader);
            assert_eq!(open_in(&path), Vec::<String>::new(), "cycle {cycle}");
            if cycle == 7 {
                after_some = memory();
            }
        }
        // 16 leaked stores would need several megabytes each.
        let grown = memory().saturating_sub(after_some);
        assert!(grown < 24 << 20, "{grown} bytes more after 16 openings");
        // A limited number of io_uring instances is kept for reuse after their threads have ended.
        assert!(rings() <= 64, "{} rings", rings());
    });
}

#[test]
fn an_old_handle_keeps_no_space_of_a_cleared_large_table() {
    let dir = tempfile::tempdir().unwrap();
    let path = std::fs::canonicalize(dir.path()).unwrap().join("store");
    let layers = || open_in(&path).into_iter().filter(|name| name.contains("layer-")).count();
    let store = Options::new().open(&path).unwrap();
    let old = store.load_map::<u64, u64>("t", (0..1000_u64).map(|at| (at, at))).unwrap();
    assert_eq!((old.get(&7).unwrap(), layers()), (Some(7), 1));
    store.close().unwrap();

    let store = Options::new().read_only(true).open(&path).unwrap();
    let reader = store.large_map::<u64, u64>("t").unwrap();
    assert_eq!((reader.get(&7).unwrap(), layers()), (Some(7), 1));
    store.close().unwrap();

    let store = Options::new().open(&path).unwrap();
    store.clear_table("t").unwrap();
    store.checkpoint().unwrap();
    assert_eq!(layers(), 0);
    assert!(matches!(old.get(&7), Err(slotcask::Error::Closed)));
}
