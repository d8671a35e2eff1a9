//! Several threads write to one shard, and meet at its lock.

use crate::common::{ROOT, b, store_with, tiny, world};
use slotcask::{CaskOptions, Durability, Error, Expiry, Store, TableOptions, WriteOptions};
use slotcask_io::sim::{Fault, FaultError, OpFilter, OpKind};
use std::sync::Barrier;
use std::time::Duration;

const THREADS: u64 = 6;

fn store() -> Store {
    let options = tiny(1).segment_size(1 << 20).log_size(8 << 20);
    options.durability(Durability::Buffered).open_in(world(1).0, ROOT).unwrap()
}

/// Calls `put` on each thread `rounds` times, with a new number each time. In each round, the threads meet at the lock,
/// because an update holds it for a while.
fn crowd(store: &Store, rounds: u64, put: impl Fn(u64) + Sync) {
    let gate = store.table_or_create("gate", TableOptions::fixed(1, 1).pinned(0)).unwrap();
    let barrier = Barrier::new(THREADS as usize + 1);
    let (barrier, put) = (&barrier, &put);
    let failed = std::thread::scope(|scope| {
        let threads = (0..THREADS).map(|thread| {
            scope.spawn(move || {
                let round = |round| {
                    barrier.wait();
                    // The other threads must not wait for one that has failed.
                    let call = std::panic::AssertUnwindSafe(|| put(round * THREADS + thread));
                    let failed = std::panic::catch_unwind(call).is_err();
                    barrier.wait();
                    failed
                };
                (0..rounds).map(round).filter(|failed| *failed).count()
            })
        });
        let threads: Vec<_> = threads.collect();
        for round in 0..rounds {
            let mut is_first = true;
            let hold = |_: Option<&[u8]>| {
                if std::mem::take(&mut is_first) {
                    barrier.wait();
                    std::thread::sleep(Duration::from_millis(2));
                }
                Some(vec![round as u8])
            };
            gate.update_with([0], &WriteOptions::new(), hold).unwrap();
            barrier.wait();
        }
        threads.into_iter().map(|thread| thread.join().unwrap()).sum::<usize>()
    });
    assert_eq!(failed, 0);
}

#[test]
fn each_put_is_applied_once_and_visible_when_it_returns() {
    const ROUNDS: u64 = 30;
    let store = store();
    let fixed = store.create_table("fixed", TableOptions::fixed(8, 8).deadlines(true)).unwrap();
    let plain = store.cask("plain").unwrap();
    let ordered = store.create_cask("ordered", &CaskOptions::new().ordered(true)).unwrap();
    crowd(&store, ROUNDS, |n| {
        let expires = n % 2 == 0;
        let options = WriteOptions::new();
        let options = if expires { options.ttl(Duration::from_secs(60)) } else { options };
        let value = b(n).repeat(if n % 3 == 0 { 1 } else { 1 + n as usize % 7 * 12 });
        let cask = if n % 3 == 1 { &plain } else { &ordered };
        let (found, expiry) = if n % 3 == 0 {
            fixed.put_with(b(n), &value, &options).unwrap();
            (fixed.get(b(n)), fixed.expiry(b(n)))
        } else {
            let ticket = cask.write_with(b(n), &value, &options).unwrap();
            assert_eq!(cask.version(b(n)).unwrap(), Some(ticket.sequence()));
            (cask.get(b(n)), cask.expiry(b(n)))
        };
        assert_eq!(found.unwrap(), Some(value));
        assert_eq!(expiry.unwrap() != Some(Expiry::Never), expires);
    });
    assert_eq!(store.stats().unwrap().shards[0].puts, ROUNDS * (THREADS + 1));
}

#[test]
fn each_put_gets_its_own_result() {
    let store = store();
    let few = store.create_table("few", TableOptions::fixed(8, 8).slot_count_max(1)).unwrap();
    (0..).find(|n| few.put(b(u64::MAX - n), b(0)).is_err()).unwrap();
    let cache = store.create_cask("cache", &CaskOptions::new().rows_max(10)).unwrap();
    let (dropped, kept) = (store.cask("dropped").unwrap(), store.cask("kept").unwrap());
    store.drop_table("dropped").unwrap();
    crowd(&store, 30, |n| match n % 4 {
        0 => assert!(matches!(few.put(b(n), b(n)), Err(Error::SlotsExhausted { .. }))),
        1 => cache.put(b(n), b(n)).unwrap(),
        2 => assert!(matches!(dropped.put(b(n), b(n)), Err(Error::TableDropped { .. }))),
        _ => kept.put(b(n), b(n)).unwrap(),
    });
    assert!(cache.len() <= 10, "{} rows", cache.len());
    let snapshot = store.snapshot().unwrap();
    crowd(&store, 10, |n| kept.put(b(n), "new").unwrap());
    for n in 0..10 * THREADS {
        assert_eq!(kept.at(&snapshot).get(b(n)).unwrap(), (n % 4 == 3).then(|| b(n).to_vec()));
    }
}

#[test]
fn no_writer_applies_a_put_to_a_table_whose_clear_was_interrupted() {
    let options = tiny(2).independent_shards(true).durability(Durability::Buffered);
    let (store, disk) = store_with(1, options);
    store.create_table("gate", TableOptions::fixed(1, 1).pinned(0)).unwrap();
    let on_first = |name| store.create_cask(name, &CaskOptions::new().pinned(0)).unwrap();
    let (cleared, kept) = (on_first("cleared"), on_first("kept"));
    let failure = Fault::once(OpFilter::Kind(OpKind::Sync), 0, FaultError::Eio);
    disk.inject(failure.on_path("shard-001/log"));
    store.clear_table("cleared").unwrap_err();
    // The next opening completes the clear, and would lose such a put.
    crowd(&store, 20, |n| match n % 2 {
        0 => drop(cleared.put(b(n), b(n)).unwrap_err()),
        _ => kept.put(b(n), b(n)).unwrap(),
    });
}

#[test]
fn writers_at_full_speed_read_their_own_puts() {
    let store = store();
    let fixed = store.create_table("fixed", TableOptions::fixed(8, 8)).unwrap();
    let ordered = store.create_cask("ordered", &CaskOptions::new().ordered(true)).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..3 {
            let (fixed, ordered) = (&fixed, &ordered);
            scope.spawn(move || {
                for n in 0..10_000 {
                    let key = b(n % 500 * 3 + thread);
                    fixed.put(key, b(n)).unwrap();
                    ordered.put(key, b(n)).unwrap();
                    let found = [fixed.get(key).unwrap(), ordered.get(key).unwrap()];
                    assert_eq!(found, [Some(b(n).to_vec()), Some(b(n).to_vec())]);
                }
            });
        }
    });
    assert_eq!(store.stats().unwrap().shards[0].puts, 60_000);
}
