//! A process runs out of file descriptors during writes. Calls that need one are refused, no shard is poisoned, and
//! writes work again once descriptors are free. Readers close files to release descriptors. If a merge removes such a
//! file, the next read does not report an error.

#![expect(clippy::disallowed_methods, reason = "descriptors of the process are held by real files")]

use crate::alone::alone_after;
use slotcask::{CaskTable, Durability, Error, Options};
use slotcask_io::{CachePool, Env, IoError, OsOptions};
use slotcask_testing::disk::{Call, hook_disk, without_pins};
use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Duration, Instant};

/// Runs the calling test in a child process with a limit of 100 descriptors.
fn limited(test: impl FnOnce()) {
    alone_after("ulimit -n 100", test);
}

#[test]
fn writes_work_again_when_descriptors_come_back() {
    limited(|| {
        for (free, background) in [(0, true), (0, false), (1, true), (1, false), (2, false)] {
            refused_for_a_while(free, background);
        }
    });
}

#[test]
fn the_shared_cache_keeps_a_limit_that_it_cannot_read() {
    alone_after("ulimit -n 100 && ulimit -d 262144", || {
        let pool = CachePool::of_process();
        let (limit, client) = (pool.limit(), pool.client(false));
        let _all = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
        // A pool that has refused a share measures ten times a second.
        let (share, start) = (client.share(), Instant::now());
        while start.elapsed() < Duration::from_millis(300) {
            assert!(!share.grow(limit + 1), "{pool:?} had {limit}");
            client.tend();
        }
        assert_eq!(pool.limit(), limit);
    });
}

/// Writes several times the size of the log with `free` descriptors left.
fn refused_for_a_while(free: usize, background: bool) {
    let dir = tempfile::tempdir().unwrap();
    let options = || {
        let options = Options::new().shards(1).segment_size(64 << 10).log_size(512 << 10);
        options.background(background)
    };
    let store = options().open(dir.path()).unwrap();
    let cask = store.cask("c").unwrap();
    let mut model = BTreeMap::new();
    let mut held: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    held.truncate(held.len() - free);
    for n in 0..300_u64 {
        let (key, value) = (n % 50, vec![n as u8; 10_000]);
        match cask.put(key.to_le_bytes(), &value) {
            Ok(()) => drop(model.insert(key, value)),
            Err(error) => {
                assert!(error.is_out_of_resources(), "{free} free: {error}");
                let said = error.to_string();
                assert!(said.contains("ulimit -n") && !said.contains("space"), "{said}");
            }
        }
    }
    drop(held);
    cask.put("after", "x").unwrap_or_else(|error| panic!("{free} free, {background}: {error}"));
    drop(cask);
    store.close().unwrap();
    let cask = options().open(dir.path()).unwrap().cask("c").unwrap();
    for (key, value) in &model {
        assert_eq!(cask.get(key.to_le_bytes()).unwrap().as_deref(), Some(&value[..]), "{key}");
    }
}

#[test]
fn data_files_are_more_than_descriptors() {
    limited(|| {
        for map in [false, true] {
            more_files_than_descriptors(map);
        }
    });
}

/// Writes about 200 data files, reads all of them, iterates while a merge removes them, and opens the store again.
fn more_files_than_descriptors(map: bool) {
    const KEYS: u64 = 10_000;
    let dir = tempfile::tempdir().unwrap();
    let options = || {
        let options = Options::new().shards(1).segment_size(64 << 10).log_size(512 << 10);
        options.durability(Durability::Buffered).value_cache(0).map_data_files(map)
    };
    let value = |key: u64| vec![key as u8; 1000];
    let store = options().open(dir.path()).unwrap();
    let cask = store.cask("c").unwrap();
    for key in 0..KEYS {
        cask.put(key.to_le_bytes(), value(key)).unwrap();
    }
    store.checkpoint().unwrap();
    let check = |cask: &CaskTable| {
        for key in (0..KEYS / 5).map(|n| n * 7919 % KEYS) {
            assert_eq!(cask.get(key.to_le_bytes()).unwrap(), Some(value(key)), "{key}");
        }
    };
    check(&cask);
    let files = std::fs::read_dir(dir.path().join("shard-000")).unwrap().count();
    assert!(files > 120, "{files} files");
    drop(cask);
    store.close().unwrap();
    let store = options().open(dir.path()).unwrap();
    let cask = store.cask("c").unwrap();
    check(&cask);
    for key in (0..KEYS).filter(|key| key % 4 == 0) {
        assert!(cask.delete(key.to_le_bytes()).unwrap());
    }
    let mut iter = cask.iter();
    let mut found: u64 = iter.by_ref().take(100).map(|row| row.unwrap().1.len() as u64).sum();
    store.merge().unwrap();
    found += iter.map(|row| row.unwrap().1.len() as u64).sum::<u64>();
    assert_eq!(found, KEYS / 4 * 3 * 1000);
    drop(cask);
    store.close().unwrap();
}

/// The real disk, without permission to open the lock file.
fn without_lock() -> Env {
    let env = without_pins(Env::system(OsOptions { direct: false, uring: false }));
    hook_disk(env, |call, path| match call {
        Call::Lock => {
            Err(IoError::from_os("lock", path, &std::io::ErrorKind::PermissionDenied.into()))
        }
        _ => Ok(()),
    })
}

#[test]
fn a_file_that_a_writer_removed_is_no_error_of_the_disk() {
    limited(|| {
        const KEYS: u64 = 5000;
        let dir = tempfile::tempdir().unwrap();
        let options = || {
            let options = Options::new().shards(1).segment_size(64 << 10).log_size(384 << 10);
            options.background(false).durability(Durability::Buffered).value_cache(0)
        };
        let store = options().open(dir.path()).unwrap();
        let cask = store.cask("c").unwrap();
        let fill = |version: u8| {
            for key in 0..KEYS {
                cask.put(key.to_le_bytes(), vec![version; 1000]).unwrap();
            }
        };
        fill(1);
        store.sync().unwrap();
        let reader = options().read_only(true).open_in(without_lock(), dir.path()).unwrap();
        let read = reader.open_cask("c").unwrap();
        fill(2);
        store.merge().unwrap();
        let mut locked = 0;
        for key in 0..KEYS {
            match read.get(key.to_le_bytes()) {
                Ok(value) => assert_eq!(value, Some(vec![1; 1000]), "{key}"),
                Err(Error::Locked { path }) => {
                    assert_eq!(path, dir.path());
                    locked += 1;
                }
                Err(error) => panic!("{key}: {error}"),
            }
        }
        assert!(locked > KEYS / 2, "{locked}");
        assert!(read.iter().any(|row| matches!(row, Err(Error::Locked { .. }))));
    });
}
