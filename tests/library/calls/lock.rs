//! `Lock`: one holder at a time, with ascending tokens.

use crate::common::{World, real_store, reopen, tiny};
use slotcask::{CaskOptions, Error, Lock, Options, WriteOptions};
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);

#[test]
fn one_holds_it_and_tokens_rise_over_releases_losses_and_restarts() {
    let world = World::new(tiny(2));
    let (store, disk, clock) = (world.open(), world.disk, world.clock);
    let table = store.create_cask("locks", &CaskOptions::new()).unwrap();
    let lock = Lock::new(&table, "job", TTL);
    let first = lock.try_acquire("a").unwrap().unwrap();
    assert!(lock.try_acquire("b").unwrap().is_none());
    assert_eq!(lock.holder().unwrap().unwrap(), b"a");
    // Keys that are attached to the lock's lease are removed with it.
    table.put_with("job/note", "1", &WriteOptions::new().lease(first.lease())).unwrap();
    let mut tokens = vec![first.token()];
    first.release().unwrap();
    assert!(table.is_empty());
    let second = lock.try_acquire("b").unwrap().unwrap();
    tokens.push(second.token());
    clock.advance(TTL);
    assert!(matches!(second.keep_alive(), Err(Error::NoSuchLease { .. })));
    store.poll().unwrap();
    let third = lock.try_acquire("c").unwrap().unwrap();
    tokens.push(third.token());
    // A former holder that releases the lock does not affect the current one.
    drop(second);
    assert_eq!(lock.holder().unwrap().unwrap(), b"c");
    assert_eq!(store.leases().list().unwrap().len(), 1);
    store.close().unwrap();
    drop((third, lock, table, store));
    let store = reopen(&disk, 2).unwrap();
    let table = store.open_cask("locks").unwrap();
    let lock = Lock::new(&table, "job", TTL);
    let lease = store.leases().list().unwrap()[0].id;
    store.leases().revoke(lease).unwrap();
    tokens.push(lock.try_acquire("d").unwrap().unwrap().token());
    assert!(tokens.is_sorted_by(|a, b| a < b && a.to_string() < b.to_string()), "{tokens:?}");
}

#[test]
fn many_threads_hold_it_one_after_the_other() {
    let (_dir, store) = real_store(Options::new().shards(1).log_size(4 << 20));
    let table = store.create_cask("locks", &CaskOptions::new()).unwrap();
    let lock = Lock::new(&table, "count", Duration::from_secs(60));
    table.put("sum", "0").unwrap();
    std::thread::scope(|scope| {
        for name in 0..4 {
            let (lock, table) = (&lock, &table);
            scope.spawn(move || {
                for _ in 0..8 {
                    let held = lock.acquire([name], Duration::from_secs(60)).unwrap();
                    // No other writer comes between the read and the write.
                    let sum = String::from_utf8(table.get("sum").unwrap().unwrap()).unwrap();
                    let sum: u32 = sum.parse().unwrap();
                    table.put("sum", (sum + 1).to_string()).unwrap();
                    held.release().unwrap();
                }
            });
        }
    });
    assert_eq!(table.get("sum").unwrap().unwrap(), b"32");
    let held = lock.try_acquire("last").unwrap().unwrap();
    let late = lock.acquire("other", Duration::ZERO).unwrap_err();
    assert!(matches!(late, Error::TimedOut { accepted: false }), "{late}");
    drop(held);
    assert_eq!(lock.holder().unwrap(), None);
}

#[test]
fn a_holder_learns_that_a_cache_has_evicted_its_lock() {
    let (store, _disk) = crate::common::store(1, 1);
    let cache = store.create_cask("cache", &CaskOptions::new().rows_max(4)).unwrap();
    let lock = Lock::new(&cache, "job", TTL);
    let first = lock.try_acquire("a").unwrap().unwrap();
    first.keep_alive().unwrap();
    (0..200_u8).for_each(|key| cache.put([key], "").unwrap());
    let second = lock.try_acquire("b").unwrap().expect("the key was evicted");
    assert!(matches!(first.keep_alive(), Err(Error::NoSuchLease { .. })));
    second.keep_alive().unwrap();
}
