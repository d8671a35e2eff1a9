//! Operations during which the store is closed or their table is cleared.

use crate::failing::{durable, open, seal};
use slotcask::{CaskOptions, CaskTable, Error, Store, WriteOptions};
use slotcask_explore::life::{ROOT, options};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How long to wait for a call that is expected to block.
const PATIENCE: Duration = Duration::from_millis(4);
/// Timeout for an event that must occur.
const DEADLINE: Duration = Duration::from_secs(60);

fn disk() -> SimDisk {
    SimDisk::new(SimOptions::default())
}

fn key(n: u32) -> [u8; 4] {
    n.to_le_bytes()
}

/// Creates a data file that is mostly of table `b`, with five records of table `a`.
fn two_tables(store: &Store, of_a: &WriteOptions) -> (CaskTable, CaskTable) {
    let a = store.create_cask("a", &CaskOptions::new()).unwrap();
    let b = store.create_cask("b", &CaskOptions::new()).unwrap();
    store.rotate().unwrap();
    for n in 0..5 {
        a.put_with(key(n), vec![1; 200], of_a).unwrap();
    }
    for n in 0..30 {
        b.put(key(n), vec![2; 1300]).unwrap();
    }
    store.sync().unwrap();
    (a, b)
}

fn void(store: &Store, drops: bool) {
    if drops { store.drop_table("a") } else { store.clear_table("a") }.unwrap();
    seal(store);
}

#[test]
fn an_iterator_goes_on_when_its_table_is_cleared() {
    let store = open(&disk());
    let (a, b) = two_tables(&store, &WriteOptions::new());
    let (mut of_a, mut of_b) = (a.iter(), b.iter());
    of_a.next().unwrap().unwrap();
    of_b.next().unwrap().unwrap();
    void(&store, false);
    // Iterators return the pairs as they were when the iteration began.
    assert_eq!(of_a.filter(|pair| pair.is_ok()).count(), 4);
    assert_eq!(of_b.filter(|pair| pair.is_ok()).count(), 29);
}

#[test]
fn a_get_in_the_middle_of_which_the_table_goes_finds_the_value_or_none() {
    for drops in [false, true] {
        let disk = disk();
        let store = open(&disk);
        let (a, _b) = two_tables(&store, &WriteOptions::new());
        let other = store.clone();
        disk.pause_at(disk.calls(), move || {
            std::thread::spawn(move || void(&other, drops)).join().unwrap();
        });
        match a.get(key(2)) {
            Ok(found) => assert!(found.is_none_or(|value| value == [1; 200])),
            Err(Error::TableDropped { .. }) if drops => {}
            Err(error) => panic!("drops {drops}: {error}"),
        }
        assert!(!disk.unpause(), "the get read no disk");
    }
}

#[test]
fn records_of_a_cleared_table_vanish_without_a_word() {
    for drops in [false, true] {
        let clock = Arc::new(SimClock::new());
        let env = Env { clock: clock.clone(), ..env_of(1, &disk()) };
        let store = options(false).open_in(env, ROOT).unwrap();
        let _tables = two_tables(&store, &WriteOptions::new().ttl(Duration::from_secs(60)));
        void(&store, drops);
        clock.advance(Duration::from_secs(120));
        for _ in 0..8 {
            store.poll().unwrap();
        }
    }
}

#[test]
fn nothing_is_written_to_a_table_that_is_half_cleared() {
    for is_drop in [false, true] {
        let disk = disk();
        let open = || {
            let options = options(false).shards(3).log_size(768 << 10);
            options.open_in(env_of(1, &disk), ROOT).unwrap()
        };
        let store = open();
        let table = store.create_cask("c", &CaskOptions::new()).unwrap();
        let keys: Vec<[u8; 4]> = (0..60).map(key).collect();
        for key in &keys {
            table.put_with(key, b"old", &durable()).unwrap();
        }
        let shards: Vec<u32> = keys.iter().map(|key| store.shard_of(key)).collect();
        let of = |wanted| {
            let pairs = keys.iter().zip(&shards);
            pairs.filter(move |(_, shard)| **shard == wanted).map(|(key, _)| key)
        };
        let fault = Fault::forever(OpFilter::Kind(OpKind::Sync), 0, FaultError::Eio);
        disk.inject(fault.on_path("shard-001"));
        table.put_with(of(1).next().unwrap(), b"x", &durable()).unwrap_err();
        if is_drop {
            store.drop_table("c").unwrap_err();
        } else {
            store.clear_table("c").unwrap_err();
        }
        let mut acknowledged = Vec::new();
        for key in of(2) {
            match table.put_with(key, b"new", &durable()) {
                Ok(()) => acknowledged.push(*key),
                Err(Error::CatalogueInterrupted { .. }) if !is_drop => {}
                Err(Error::TableDropped { .. }) if is_drop => {}
                Err(error) => panic!("{error}"),
            }
        }
        let read = table.get(of(2).next().unwrap()).unwrap_err();
        assert!(matches!(read, Error::CatalogueInterrupted { .. }) != is_drop, "{read}");
        store.close().unwrap_err();
        drop(table);
        disk.clear_faults();
        let store = open();
        if is_drop {
            assert!(acknowledged.is_empty());
            store.open_cask("c").unwrap_err();
            continue;
        }
        let table = store.open_cask("c").unwrap();
        for key in acknowledged {
            assert_eq!(table.get(key).unwrap().as_deref(), Some(&b"new"[..]));
        }
        assert_eq!(table.len(), 0);
        table.put_with(key(1), b"new", &durable()).unwrap();
    }
}

#[test]
fn a_second_close_waits_for_the_first() {
    let disk = disk();
    let store = open(&disk);
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    table.put("k", "v").unwrap();
    let (other, copy) = (store.clone(), disk.clone());
    let (sender, second) = mpsc::channel();
    disk.pause_at(disk.calls(), move || {
        let (done, closed) = mpsc::channel();
        let closing = std::thread::spawn(move || {
            other.close().unwrap();
            let after = copy.crash(&mut CrashPlan::keep_none());
            // The receiver may have stopped waiting.
            let _ = done.send(());
            after
        });
        // `close` blocks until this paused call continues.
        let _ = closed.recv_timeout(PATIENCE);
        sender.send(closing).unwrap();
    });
    store.close().unwrap();
    let after: JoinHandle<SimDisk> = second.recv().unwrap();
    let store = open(&after.join().unwrap());
    assert_eq!(store.open_cask("c").unwrap().get("k").unwrap().as_deref(), Some(&b"v"[..]));
}

/// The log is full, and a paused merge blocks a writer that needs room. Then the store is closed.
fn close_beside_a_waiting_writer(seed: u64, rotates: bool) -> bool {
    let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
    let store = open(&disk);
    let table = store.create_cask("c", &CaskOptions::new()).unwrap();
    for round in 0..2 {
        for n in 0..60 {
            table.put(key(n), vec![round; 200]).unwrap();
        }
        seal(&store);
    }
    let large = vec![7; 3000];
    let mut n = 0;
    loop {
        n += 1;
        let written = table.try_write(key(1000 + n % 50), &large);
        if matches!(written, Err(Error::WouldBlock)) {
            // Either the queue or the log is full.
            store.sync().unwrap();
            if matches!(table.try_write(key(1), &large), Err(Error::WouldBlock)) {
                break;
            }
        }
    }
    let is_late = Arc::new(AtomicBool::new(false));
    let (sender, threads) = mpsc::channel();
    let (late, disk2, store2) = (is_late.clone(), disk.clone(), store.clone());
    disk.pause_at(disk.calls() + 2, move || {
        let (store3, reader) = (store2.clone(), table.clone());
        let (done, written) = mpsc::channel();
        let writer = std::thread::spawn(move || {
            let written = if rotates { store3.rotate() } else { table.put(key(1), large) };
            let _ = done.send(());
            written
        });
        // The writer waits for the merge, which is paused here.
        let _ = written.recv_timeout(PATIENCE);
        let closer = std::thread::spawn(move || {
            let closed = store2.close();
            // The store is closed, so any further disk call is a violation.
            let at = disk2.calls();
            disk2.pause_at(at, move || late.store(true, Ordering::Relaxed));
            closed
        });
        let begun = Instant::now();
        while !matches!(reader.get(key(1)), Err(Error::Closed)) {
            assert!(begun.elapsed() < DEADLINE, "the store is not closed");
            std::thread::yield_now();
        }
        sender.send((writer, closer)).unwrap();
    });
    // The merge may return that the store is closed.
    let _ = store.merge();
    let (writer, closer) = threads.recv().unwrap();
    let _ = writer.join().unwrap();
    closer.join().unwrap().unwrap();
    is_late.load(Ordering::Relaxed)
}

#[test]
fn a_closed_store_leaves_the_disk_alone() {
    // The threads compete for the lock. Without the check, at least one in six attempts fails.
    for seed in 0..40 {
        for rotates in [false, true] {
            assert!(!close_beside_a_waiting_writer(seed, rotates), "seed {seed}");
        }
    }
}
