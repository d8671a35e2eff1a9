//! A program opens its store for a moment, again and again. A closed log continues where it ends, so such runs cost few
//! syncs, and the power may fail at any point of them.

use crate::common::{ROOT, moments_during, picture};
use slotcask::{Options, Store, WriteOptions};
use slotcask_io::sim::{CrashPlan, OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::Arc;
use std::time::Duration;

fn options(shards: u32) -> Options {
    Options::new().shards(shards).background(false).huge_pages(false)
}

fn open(disk: &SimDisk, shards: u32) -> Store {
    options(shards).open_in(env_of(disk.io_count(), disk), ROOT).unwrap()
}

/// Returns the values of a cask table and a fixed one.
fn read(store: &Store) -> (Option<String>, Option<u64>) {
    let text = store.map::<String, String>("settings").unwrap().get("theme").unwrap();
    (text, store.map::<u32, u64>("counters").unwrap().get(&0).unwrap())
}

fn closed_store(shards: u32) -> SimDisk {
    let disk = SimDisk::new(SimOptions::default());
    let store = open(&disk, shards);
    store.map::<String, String>("settings").unwrap().put("theme", "dark").unwrap();
    store.map::<u32, u64>("counters").unwrap().put(&0, &0).unwrap();
    store.close().unwrap();
    disk
}

fn count_up(disk: &SimDisk, shards: u32) -> u64 {
    let store = open(disk, shards);
    let counters = store.map::<u32, u64>("counters").unwrap();
    let next = counters.get(&0).unwrap().unwrap() + 1;
    counters.put(&0, &next).unwrap();
    store.close().unwrap();
    next
}

fn count(disk: &SimDisk, kinds: &[OpKind]) -> u64 {
    kinds.iter().map(|kind| disk.op_count(OpFilter::Kind(*kind))).sum()
}

#[test]
fn a_run_that_only_reads_changes_no_file() {
    for shards in [1, 4] {
        let disk = closed_store(shards);
        let (before, writes) = (picture(&disk), count(&disk, &[OpKind::Write, OpKind::Sync]));
        let store = open(&disk, shards);
        assert_eq!(read(&store), (Some("dark".to_owned()), Some(0)));
        assert!(open(&disk.after_kill(), shards).recovery().clean);
        store.close().unwrap();
        assert_eq!(count(&disk, &[OpKind::Write, OpKind::Sync]), writes);
        assert!(picture(&disk) == before);
    }
}

#[test]
fn a_run_with_one_put_makes_six_syncs_and_the_store_stays_small() {
    for shards in [1, 4] {
        let disk = closed_store(shards);
        let syncs = || count(&disk, &[OpKind::Sync, OpKind::SyncDir]);
        let runs = Vec::from_iter((1..=200).map(|run| {
            let before = syncs();
            assert_eq!(count_up(&disk, shards), run);
            syncs() - before
        }));
        // The other runs grow the segment, or end it.
        assert!(runs.iter().filter(|syncs| **syncs <= 6).count() >= 180, "{runs:?}");
        assert!(runs.iter().sum::<u64>() < 13 * 100, "{runs:?}");
        let size: u64 = disk.files().into_iter().map(|(_, size)| size).sum();
        assert!(size < u64::from(shards) << 21, "{size}");
    }
}

/// The killed process may have written the mark of its closing without a sync, and the next one overwrites that mark.
#[test]
fn a_kill_in_one_run_and_a_power_failure_in_the_next_lose_nothing() {
    for shards in [1, 4] {
        let disk = closed_store(shards);
        for killed in moments_during(&disk, || _ = count_up(&disk, shards)) {
            let (disk, mut last) = (killed.after_kill(), 0);
            let failures = moments_during(&disk, || last = count_up(&disk, shards));
            for (seed, failed) in (0..).zip(failures) {
                for mut plan in [CrashPlan::keep_none(), CrashPlan::random(seed)] {
                    let (text, found) = read(&open(&failed.crash(&mut plan), shards));
                    assert_eq!(text.as_deref(), Some("dark"));
                    assert!(
                        found.is_some_and(|found| found <= last),
                        "{found:?} after {last} runs"
                    );
                }
            }
            let store = open(&disk.crash(&mut CrashPlan::keep_none()), shards);
            assert_eq!(read(&store).1, Some(last));
        }
    }
}

#[test]
fn a_value_that_a_reading_run_saw_expire_stays_expired_if_the_clock_goes_back() {
    let (disk, clock) = (closed_store(1), Arc::new(SimClock::new()));
    let open = |clock| options(1).open_in(Env { clock, ..env_of(1, &disk) }, ROOT).unwrap();
    let hour = Duration::from_secs(3600);
    let settings = open(clock.clone()).map::<String, String>("settings").unwrap();
    settings.put_with("theme", "light", &WriteOptions::new().ttl(hour)).unwrap();
    drop(settings);
    clock.advance(2 * hour);
    assert_eq!(read(&open(clock)).0, None);
    assert_eq!(read(&open(Arc::new(SimClock::new()))).0, None);
}

#[test]
fn a_short_run_that_writes_removes_the_rows_that_have_expired() {
    let (disk, clock) = (closed_store(1), Arc::new(SimClock::new()));
    let minute = Duration::from_secs(60);
    for run in 0..5_u32 {
        let env = Env { clock: clock.clone(), ..env_of(run.into(), &disk) };
        let store = options(1).background(true).flush_interval(minute).open_in(env, ROOT).unwrap();
        let cache = store.map::<u32, String>("cache").unwrap();
        assert_eq!(cache.len(), u64::from(run > 0), "only the last run's row is left");
        cache.put_with(&run, "page", &WriteOptions::new().ttl(Duration::from_secs(5))).unwrap();
        store.close().unwrap();
        clock.advance(minute);
    }
}

#[test]
fn the_keys_of_long_values_need_no_reads_after_an_opening() {
    let disk = closed_store(1);
    let store = open(&disk, 1);
    let rows = Vec::from_iter((0..1000_u32).map(|key| (key, vec![1_u8; 1000])));
    store.map::<u32, Vec<u8>>("long").unwrap().put_many(&rows).unwrap();
    store.close().unwrap();
    let map = open(&disk, 1).map::<u32, Vec<u8>>("long").unwrap();
    let reads = count(&disk, &[OpKind::Read]);
    let mut keys = map.keys().map(Result::unwrap);
    assert!(keys.by_ref().take(10).eq(0..10));
    // The loop shows the rows of its beginning.
    map.put(&5000, &[2]).and_then(|()| map.delete(&900)).unwrap();
    assert!(keys.eq(10..1000));
    assert!(count(&disk, &[OpKind::Read]) < reads + 5);
}
