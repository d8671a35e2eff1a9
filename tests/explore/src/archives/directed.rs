//! Directed cases for situations that the random simulations of archives do not reach.

use super::Site;
use super::steps::{DAY, archived, count_up, findings, put, refusal, refused, take_over, value_at};
use super::transfers::directed::writes_during_a_round_are_archived_whole;
use slotcask::archive::{Change, Error, Phase};
use slotcask::{EncryptionKeys, Lock, Store};
use slotcask_io::Clock;
use std::panic::catch_unwind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CASES: [fn(); 8] = [
    one_of_two_rivals_wins,
    an_encrypted_store_has_an_encrypted_archive,
    hole_is_refused,
    epochs_never_repeat,
    a_base_waits_for_its_parts,
    a_shard_that_lags_in_a_base_brings_no_dropped_table_back,
    writes_during_a_round_are_archived_whole,
    a_clock_that_is_set_back_hides_no_archived_write,
];

/// Runs the cases until one fails. Returns the number of cases that ran, and the violation.
#[must_use]
pub fn run() -> (usize, Option<String>) {
    match CASES.into_iter().position(|case| catch_unwind(case).is_err()) {
        Some(at) => (at + 1, Some(format!("directed case {} panicked", at + 1))),
        None => (CASES.len(), None),
    }
}

fn one_of_two_rivals_wins() {
    let mut site = Site::new(1, 1);
    let (mut own, rival) = (site.create().unwrap(), Arc::new(Mutex::new(site.create().unwrap())));
    // The rival begins its line after the first store has found the archive empty.
    let racing = Arc::clone(&rival);
    site.memory.before_puts(move |_| racing.lock().unwrap().work());
    own.work();
    site.memory.before_puts(|_| {});
    assert!(rival.lock().unwrap().status().line.is_some());
    assert_eq!(own.status().line, None);
    refused(&site, &mut own, "another store");
    assert_eq!(site.memory.names("lines/").len(), 1, "both rivals have a line");
}

fn an_encrypted_store_has_an_encrypted_archive() {
    let (old, new) = (EncryptionKeys::new([1; 32]), EncryptionKeys::new([2; 32]));
    let mut site = Site::new(1, 1);
    site.keys = Some(old.clone());
    let mut node = site.create().unwrap();
    for _ in 0..2 {
        put(&node, "k", "MARKER");
        site.flush(&mut node).unwrap();
    }
    assert!(
        !site
            .memory
            .state()
            .objects
            .values()
            .any(|it| it.windows(6).any(|bytes| bytes == b"MARKER")),
        "the archive has a value in plain text"
    );
    assert!(site.restore(None).unwrap().store.is_encrypted());
    site.keys = None;
    assert!(matches!(refusal(&mut site, None), Error::KeyNeeded { .. }));
    // An encrypted exploration cannot create a plain store.
    if !crate::encrypted::is_on() {
        let mut plain = site.create().unwrap();
        plain.work();
        assert_eq!(plain.status().phase, Phase::Refused);
    }
    site.keys = Some(new.clone());
    assert!(matches!(refusal(&mut site, None), Error::WrongKey { .. }));

    // After a rotation, the archive has objects of both keys.
    site.keys = Some(new.or(&old));
    let mut node = site.open(node.close().unwrap()).unwrap();
    put(&node, "k", "rotated");
    site.flush(&mut node).unwrap();
    assert_eq!((value_at(&mut site, None).unwrap().as_str(), node.status().gaps), ("rotated", 0));
}

fn hole_is_refused() {
    let (mut site, mut node, _) = archived(2);
    let times = count_up(&site, &mut node, 12);
    let whole = site.memory.state().objects.clone();
    let chunks = site.memory.names("log/");
    for lost in [2, 10] {
        let name = &chunks[chunks.len() - 12 + lost];
        for foreign in [None, Some(b"text".to_vec()), Some(whole[&chunks[0]].clone())] {
            site.memory.state().objects = whole.clone();
            site.memory.state().objects.remove(name);
            site.memory.state().objects.extend(foreign.clone().map(|bytes| (name.clone(), bytes)));
            match (refusal(&mut site, None), foreign) {
                (Error::Missing { before, .. }, None)
                | (Error::Damaged { before, .. }, Some(_)) => {
                    assert_eq!(before, Some(times[lost - 1]));
                }
                other => panic!("{other:?}"),
            }
            assert_eq!(value_at(&mut site, Some(times[lost - 1])).unwrap(), (lost - 1).to_string());
            assert_eq!(findings(&mut site).len(), 1);
        }
    }
    // A new base serves the times after it.
    node.writer.want_base();
    site.pass(1000, &mut [&mut node]);
    assert_eq!(value_at(&mut site, None).unwrap(), "11");
}

fn epochs_never_repeat() {
    let token = |store: &Store| {
        let lock =
            Lock::new(&store.cask("locks").unwrap(), store.history().last().to_le_bytes(), DAY);
        lock.try_acquire("holder").unwrap().unwrap().token()
    };
    let (mut site, _, first) = archived(1);
    let mut node = site.restore(None).unwrap();
    take_over(&mut site, &mut node);
    // Each opening adds 1 to an epoch that began as the seconds since 1970, so the epochs outrun the clock.
    for _ in 0..40 {
        node = site.open(node.close().unwrap()).unwrap();
        node.store.begin_epoch().unwrap();
    }
    let (epoch, last) = (node.store.history().last(), token(&node.store));
    site.flush(&mut node).unwrap();
    for lag_ms in [0, 3_600_000] {
        site.clock.set_wall_ms(site.clock.wall_ms() - lag_ms);
        let again = site.restore(Some(first)).unwrap().store;
        assert!(
            again.history().last() > epoch && token(&again) > last,
            "an epoch or a token repeats with a clock that lags by {lag_ms} ms"
        );
    }
}

fn a_base_waits_for_its_parts() {
    let (mut site, mut node, _) = archived(1);
    let old = node.status().base;
    site.memory.state().refuses = |name| !name.starts_with("log/") && !name.contains("done");
    put(&node, "k", "second");
    node.writer.want_base();
    site.pass(3000, &mut [&mut node]);
    assert_eq!(node.status().base, old, "a base counts without its parts");
    site.memory.state().refuses = |_| false;
    site.pass(60_000, &mut [&mut node]);
    assert!(node.status().base > old);
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
}

/// In the log of a base, one shard can be many changes of the catalogue ahead of another.
fn a_shard_that_lags_in_a_base_brings_no_dropped_table_back() {
    let (mut site, mut node, _) = archived(2);
    let store = node.store.clone();
    let fill = |name: &str, shard: u32, count: usize| {
        let keys = (0_u32..).map(u32::to_le_bytes).filter(|key| store.shard_of(key) == shard);
        let table = store.cask(name).unwrap();
        keys.take(count).for_each(|key| table.put(key, [7; 1000]).unwrap());
        store.sync().unwrap();
    };
    // The first step reads nearly all live records, so the log of the base has the later writes.
    fill("t", 0, 40);
    node.writer.want_base();
    site.pass(100, &mut []);
    node.bases.step();
    // The shards take turns after each MiB.
    fill("t", 1, 3300);
    fill("x", 1, 1200);
    store.drop_table("x").unwrap();
    fill("x", 0, 3500);
    let written = site.now();
    site.pass(5000, &mut [&mut node]);
    assert!(node.status().base > Some(written));
    let rows = site.restore(None).unwrap().store.open_cask("x").unwrap().len();
    assert_eq!(rows, 3500, "rows of a dropped table are restored");
}

fn a_clock_that_is_set_back_hides_no_archived_write() {
    // After one of the short steps, the next round ends a millisecond before the write's date.
    for (back_ms, restarts) in (100..110).chain([600]).flat_map(|ms| [(ms, false), (ms, true)]) {
        let mut site = Site::new(1, 1);
        site.tick = Duration::from_millis(2);
        let mut node = site.create().unwrap();
        put(&node, "k", "first");
        let first = site.flush(&mut node).unwrap();
        site.clock.advance(site.settings.interval);
        // The round flushes this write, and so dates it some milliseconds after its chunk.
        node.store.cask("t").unwrap().put("k", "last").unwrap();
        node.work();
        let (wall_ms, mut changes) = (node.status().restorable.unwrap().ms() - back_ms, 0);
        assert_eq!(value_at(&mut site, None).unwrap(), "last");
        let count = &mut |change: &Change<'_>| {
            changes += u32::from(change.table == "t");
            true
        };
        site.archive().unwrap().changes((first, None), None, count).unwrap();
        assert_eq!(changes, 1, "the changes lack a write of the newest state");
        site.clock.set_wall_ms(wall_ms);
        if restarts {
            site.tick = Duration::ZERO;
            node = site.open(node.close().unwrap()).unwrap();
            site.clock.set_wall_ms(wall_ms);
        }
        let flushed = site.flush(&mut node).unwrap();
        let value = value_at(&mut site, Some(flushed)).unwrap();
        assert_eq!(value, "last", "back by {back_ms} ms, restarts: {restarts}");
    }
}
