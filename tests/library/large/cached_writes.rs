//! Spills and merges keep rows in the cache, unless nobody reads them.

use super::{fill, key, stats, value};
use crate::common::{ROOT, tiny};
use slotcask::{Durability, Store};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{CachePool, SimDisk, SimOptions};
use std::sync::Arc;

const ROWS: u64 = 5000;

/// A store with a pool of `limit` bytes. Unread rows may take `unread` of them.
fn store(limit: usize, unread: u64) -> (Store, Arc<CachePool>) {
    let pool = CachePool::new(Arc::new(SimClock::new()), move |_| Some(limit));
    let options = tiny(1).segment_size(1 << 20).log_size(16 << 20).durability(Durability::Buffered);
    let env = env_of(1, &SimDisk::new(SimOptions::default()));
    (options.shared_cache(Arc::clone(&pool), unread).open_in(env, ROOT).unwrap(), pool)
}

/// Gets all rows, and returns the number of reads.
fn reads_of_gets(store: &Store, version: u64) -> u64 {
    let (table, before) = (store.large("t").unwrap(), stats(store).large_reads);
    for row in 0..ROWS {
        assert_eq!(table.get(key(row)).unwrap().unwrap(), value(row, version).as_bytes());
    }
    stats(store).large_reads - before
}

#[test]
fn rows_stay_cached_through_spills_and_merges() {
    // The first table is small enough, and the second one is read.
    for (unread, is_read) in [(8 << 20, false), (64 << 10, true)] {
        let (store, _) = store(32 << 20, unread);
        for version in 0..3 {
            fill(&store.large("t").unwrap(), ROWS, version);
            if is_read {
                store.large("t").unwrap().first().unwrap();
            }
            store.checkpoint().unwrap();
            assert_eq!(reads_of_gets(&store, version), 0, "after a spill, {unread}");
            store.merge().unwrap();
            assert_eq!(reads_of_gets(&store, version), 0, "after a merge, {unread}");
        }
        assert!(stats(&store).large_memory_bytes < ROWS * 150, "{:?}", stats(&store));
    }
}

#[test]
fn a_bulk_writer_leaves_the_pool_empty() {
    let (store, pool) = store(32 << 20, 64 << 10);
    fill(&store.large("t").unwrap(), ROWS, 0);
    store.checkpoint().unwrap();
    assert_eq!(pool.used(), 0);
}

#[test]
fn a_spill_stays_within_the_pool() {
    let (store, pool) = store(512 << 10, 8 << 20);
    fill(&store.large("t").unwrap(), ROWS, 0);
    store.checkpoint().unwrap();
    assert!((256 << 10..=512 << 10).contains(&pool.used()), "{pool:?}");
    assert!(reads_of_gets(&store, 0) > 0);
}
