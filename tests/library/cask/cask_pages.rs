//! Paged reads of keys. Continuing from a returned position skips no key that exists throughout, despite writes, merges
//! and expiry.

use crate::common::{ROOT, seal, timed_world, tiny};
use slotcask::{CaskOptions, CaskTable, Durability, Options, WriteOptions};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::collections::BTreeSet;
use std::time::Duration;

/// Reads a page from a position, and returns the position of the next one.
type Page<'a> = &'a dyn Fn(u64) -> (Vec<Vec<u8>>, u64);

fn all(page_from: Page<'_>, mut between: impl FnMut(u32)) -> Vec<Vec<u8>> {
    let (mut position, mut all, mut page) = (0, Vec::new(), 0);
    loop {
        let (mut keys, next) = page_from(position);
        assert!(next == 0 || next > position, "positions grow");
        assert!(next < 1 << 53, "JavaScript has no larger integers");
        all.append(&mut keys);
        if next == 0 {
            return all;
        }
        position = next;
        between(page);
        page += 1;
    }
}

#[test]
fn keys_that_stay_come_once() {
    keys_stay(|table| {
        let table = table.clone();
        Box::new(move |position| table.keys_from(position, 40).unwrap())
    });
}

#[test]
fn keys_that_stay_come_once_when_they_are_read_ahead() {
    keys_stay(|table| {
        let pages = table.key_pages();
        Box::new(move |position| pages.page(position, 40).unwrap())
    });
}

fn keys_stay(pages: impl Fn(&CaskTable) -> Box<dyn Fn(u64) -> (Vec<Vec<u8>>, u64)>) {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new().shards(3).durability(Durability::Buffered).log_size(8 << 20);
    let store = options.open(directory.path().join("db")).unwrap();
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    let key = |number: u32| number.to_le_bytes().to_vec();
    for number in 0..5_000 {
        table.put(key(number), [7; 400]).unwrap();
    }
    let later = WriteOptions::new().deadline_ms(u64::MAX - 1);
    table.put_with(b"later", b"", &later).unwrap();
    let found = all(&*pages(&table), |page| {
        // Between pages, add and remove keys, change values, and move records to other files.
        table.put(key(1_000_000 + page), b"new").unwrap();
        table.put(key(page), b"changed").unwrap();
        if page == 30 {
            seal(&store);
            store.merge().unwrap();
        }
    });
    let new: BTreeSet<Vec<u8>> = (1_000_000..1_010_000).map(key).collect();
    let steady: Vec<Vec<u8>> = found.into_iter().filter(|found| !new.contains(found)).collect();
    let unique: BTreeSet<Vec<u8>> = steady.iter().cloned().collect();
    assert_eq!(unique.len(), steady.len(), "a key came twice");
    assert!((0..5_000).all(|number| unique.contains(&key(number))));
    assert!(unique.contains(&b"later"[..]));
}

#[test]
fn all_keys_in_small_pages_take_few_reads_of_the_disk() {
    let disk = SimDisk::new(SimOptions::default());
    // Each flush begins at a new block.
    let options = tiny(1).durability(Durability::Buffered);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    for number in 0..5_000_u32 {
        table.put(number.to_le_bytes(), [7; 20]).unwrap();
    }
    store.close().unwrap();
    let store = tiny(1).open_in(env_of(1, &disk), ROOT).unwrap();
    let table = store.open_cask("t").unwrap();
    let pages = table.key_pages();
    for step in [1, 2] {
        let before = disk.op_count(OpFilter::Kind(OpKind::Read));
        let found = all(&|position| pages.page(position, 10).unwrap(), |_| {});
        let reads = disk.op_count(OpFilter::Kind(OpKind::Read)) - before;
        assert_eq!(found.len(), 5_000 / step);
        assert!(reads < 500, "{reads} with every key of {step}");
        // A merge moves the other half, which invalidates values that were read ahead.
        for number in (1..5_000_u32).step_by(2) {
            table.delete(number.to_le_bytes()).unwrap();
        }
        seal(&store);
        store.merge().unwrap();
    }
}

#[test]
fn what_was_read_ahead_is_not_given_when_it_has_changed() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new().durability(Durability::Buffered);
    let store = options.open(directory.path().join("db")).unwrap();
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    let key = |number: u32| number.to_le_bytes().to_vec();
    (0..2_000).for_each(|number| table.put(key(number), b"x").unwrap());
    let pages = table.key_pages();
    let whole = || {
        let mut found = all(&|position| pages.page(position, 10).unwrap(), |_| {});
        found.sort();
        found
    };
    let expected = |numbers: Vec<u32>| {
        let mut keys: Vec<_> = numbers.into_iter().map(key).collect();
        keys.sort();
        keys
    };
    assert_eq!(whole(), expected((0..2_000).collect()));
    (0..500).for_each(|number| assert!(table.delete(key(number)).unwrap()));
    (2_000..2_500).for_each(|number| table.put(key(number), b"x").unwrap());
    (500..600).for_each(|number| table.put(key(number), b"changed").unwrap());
    assert_eq!(whole(), expected((500..2_500).collect()));
    assert!(whole().contains(&table.random_key().unwrap().unwrap()));
    store.clear_table("t").unwrap();
    assert_eq!((whole(), table.random_key().unwrap()), (Vec::new(), None));
}

#[test]
fn tables_without_keys_and_on_one_shard() {
    let directory = tempfile::tempdir().unwrap();
    let store = Options::new().shards(2).open(directory.path().join("db")).unwrap();
    let pinned = store.create_cask("pinned", &CaskOptions::new().pinned(1)).unwrap();
    assert_eq!(pinned.keys_from(0, 10).unwrap(), (Vec::new(), 0));
    pinned.put(b"", b"empty").unwrap();
    assert_eq!(pinned.keys_from(0, 10).unwrap(), (vec![Vec::new()], 0));
    assert_eq!(pinned.keys_from(u64::MAX, 10).unwrap(), (Vec::new(), 0));
}

#[test]
fn one_ticket_for_all_that_a_shard_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new().shards(2).durability(Durability::Buffered);
    let store = options.open(directory.path().join("db")).unwrap();
    let table = store.cask("t").unwrap();
    (0..100_u32).for_each(|number| table.put(number.to_le_bytes(), b"x").unwrap());
    for shard in 0..2 {
        store.accepted(shard).unwrap().wait().unwrap();
    }
    let stats = store.stats().unwrap();
    assert!(stats.shards.iter().all(|shard| shard.durable_sequence == shard.last_sequence));
    assert!(store.accepted(2).is_err());
}

#[test]
fn random_keys_do_not_depend_on_the_gaps_between_hashes() {
    let (store, _disk) = crate::common::store(1, 2);
    for count in [2, 3, 16, 100] {
        let table = store.cask(&count.to_string()).unwrap();
        (0..count).for_each(|key| table.put([key], "").unwrap());
        let mut draws = vec![0; usize::from(count)];
        for _ in 0..100 * draws.len() {
            draws[usize::from(table.random_key().unwrap().unwrap()[0])] += 1;
        }
        let least = if count <= 16 { 50 } else { 15 };
        assert!(draws.iter().all(|drawn| *drawn >= least), "{draws:?}");
    }
}

#[test]
fn a_random_key_is_found_among_expired_ones() {
    let (env, _disk, clock) = timed_world(1);
    let store = tiny(2).open_in(env, ROOT).unwrap();
    let (table, ttl) = (store.cask("t").unwrap(), Duration::from_secs(1));
    (0..100).for_each(|key| table.put_with([key], "", &WriteOptions::new().ttl(ttl)).unwrap());
    clock.advance(2 * ttl);
    assert_eq!(table.random_key().unwrap(), None);
    table.put("live", "").unwrap();
    (0..50).for_each(|_| assert_eq!(table.random_key().unwrap().unwrap(), b"live"));
}
