//! Readers of the log get all durable records, in whole batches, and no others.

use crate::common::{
    append, checkpoint, config, fresh, leave, open, read_on, records, sequences, write,
};
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_io::SimOptions;
use slotcask_io::sim::{CrashPlan, OpFilter, OpKind};
use slotcask_log::{Gone, LogError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[test]
fn every_position_leads_to_the_end() {
    let (_, _, log) = fresh(&config(20), SimOptions::default());
    let mut empty = 0;
    for at in 0..40_usize {
        append(&log, 1, at * 13 % 500);
        if at % 3 == 0 {
            log.sync().unwrap();
        }
        if at % 10 == 9 {
            log.sync().unwrap();
            empty += u32::from(log.lock().append_idle_flush(FLUSH_IDLE));
        }
    }
    log.sync().unwrap();
    assert!(empty > 0, "there was no flush without records");
    for from in 1..=41 {
        assert_eq!(sequences(&log, from), (from..=40).collect::<Vec<_>>());
    }
}

#[test]
fn a_reader_that_keeps_up_reads_no_file() {
    let (_, disk, log) = fresh(&config(0), SimOptions::default());
    write(&log, 1, 100);
    let mut at = log.cursor(2).unwrap();
    let reads = disk.op_count(OpFilter::Kind(OpKind::Read));
    for expected in 2..60 {
        assert_eq!(read_on(&log, &mut at, 4000), []);
        write(&log, 1, 300);
        assert_eq!(read_on(&log, &mut at, 4000), [(expected, 1)]);
    }
    assert_eq!(disk.op_count(OpFilter::Kind(OpKind::Read)), reads);
    // A later reader finds older records on disk.
    drop(at);
    write(&log, 1, 10);
    let mut late = log.cursor(59).unwrap();
    assert_eq!(read_on(&log, &mut late, 4000), [(59, 1), (60, 1)]);
    assert!(disk.op_count(OpFilter::Kind(OpKind::Read)) > reads);
}

#[test]
fn batches_stay_whole() {
    let (_, _, log) = fresh(&config(0), SimOptions::default());
    append(&log, 1, 100);
    append(&log, 5, 100);
    append(&log, 1, 100);
    log.sync().unwrap();
    let mut bytes = Vec::new();
    let mut at = log.cursor(1).unwrap();
    let mut runs = Vec::new();
    while let Some(run) = log.read_run(&mut at, 300, &mut bytes).unwrap() {
        records(run.clone(), &bytes);
        bytes.clear();
        runs.push((run.first, run.last));
    }
    assert_eq!(runs, [(1, 1), (2, 6), (7, 7)]);
    // A cursor in the middle of a batch returns the whole batch.
    let mut at = log.cursor(4).unwrap();
    let run = log.read_run(&mut at, 1, &mut bytes).unwrap().unwrap();
    assert_eq!((run.first, run.last, run.end), (2, 6, 7));
}

#[test]
fn a_run_ends_where_an_epoch_begins() {
    let (_, _, log) = fresh(&config(0), SimOptions::default());
    write(&log, 3, 10);
    log.lock().set_epoch(4);
    write(&log, 1, 10);
    let mut bytes = Vec::new();
    let mut at = log.cursor(1).unwrap();
    let first = log.read_run(&mut at, usize::MAX, &mut bytes).unwrap().unwrap();
    assert_eq!((first.last, first.epoch), (3, 1));
    let second = log.read_run(&mut at, usize::MAX, &mut bytes).unwrap().unwrap();
    assert_eq!((second.first, second.last, second.epoch), (4, 4, 4));
    assert!(second.time_floor_ms >= first.time_floor_ms && first.time_floor_ms > 0);
}

#[test]
fn nothing_is_given_before_it_is_durable() {
    let (_, disk, log) = fresh(&config(0), SimOptions::default());
    let log = Arc::new(log);
    write(&log, 1, 10);
    let mut at = log.cursor(2).unwrap();
    append(&log, 1, 10);
    assert_eq!(read_on(&log, &mut at, 4000), []);
    // Called during the flush, right before its sync.
    let (given, inner) = (Arc::new(AtomicU64::new(0)), log.clone());
    let told = given.clone();
    disk.pause_at(disk.calls() + 1, move || {
        assert_eq!(read_on(&inner, &mut inner.cursor(2).unwrap(), 4000), []);
        told.store(1, Ordering::Relaxed);
    });
    log.sync().unwrap();
    assert_eq!(given.load(Ordering::Relaxed), 1);
    assert_eq!(read_on(&log, &mut at, 4000), [(2, 1)]);
}

#[test]
fn an_opening_after_a_kill_repeats_records_and_the_reader_does_not() {
    let (_, disk, log) = fresh(&config(0), SimOptions::default());
    for _ in 0..5 {
        write(&log, 2, 50);
    }
    drop(log);
    // No later flush proves that the last one is durable, so each opening rewrites it.
    for _ in 0..3 {
        let log = open(&disk, &config(0)).unwrap();
        assert_eq!(sequences(&log, 1), (1..=10).collect::<Vec<_>>());
        drop(log);
    }
    let log = open(&disk, &config(0)).unwrap();
    log.lock().set_epoch(2);
    write(&log, 1, 50);
    let mut at = log.cursor(9).unwrap();
    assert_eq!(read_on(&log, &mut at, 4000), [(9, 1), (10, 1), (11, 2)]);
}

#[test]
fn a_torn_flush_is_passed_where_a_later_opening_began_again() {
    let (_, disk, log) = fresh(&config(0), SimOptions::default());
    write(&log, 1, 50);
    write(&log, 1, 50);
    append(&log, 4, 2000);
    // The sync fails, so the power failure below can lose the flush.
    let calls = disk.op_count(OpFilter::Kind(OpKind::Sync));
    disk.inject(slotcask_io::sim::Fault::forever(
        OpFilter::Kind(OpKind::Sync),
        0,
        slotcask_io::sim::FaultError::Eio,
    ));
    assert!(log.sync().is_err());
    assert!(disk.op_count(OpFilter::Kind(OpKind::Sync)) > calls);
    drop(log);
    disk.clear_faults();
    let disk = disk.crash(&mut CrashPlan::keep_none());
    let log = open(&disk, &config(0)).unwrap();
    log.lock().set_epoch(2);
    write(&log, 1, 50);
    let mut at = log.cursor(1).unwrap();
    assert_eq!(read_on(&log, &mut at, 4000), [(1, 1), (2, 1), (3, 2)]);
}

#[test]
fn a_reader_that_is_too_slow_is_told_what_there_is() {
    let (_, _, log) = fresh(&config(0), SimOptions::default());
    for _ in 0..4 {
        write(&log, 1, 50);
    }
    let mut slow = log.cursor(2).unwrap();
    leave(&log);
    write(&log, 1, 50);
    let gone = Gone { oldest: 5 };
    assert_eq!(log.cursor(4).unwrap_err(), gone);
    // These flushes were written before the cursor existed, so they are not in memory either.
    let mut bytes = Vec::new();
    let error = log.read_run(&mut slow, 4000, &mut bytes).unwrap_err();
    assert!(matches!(error, LogError::Gone(found) if found == gone), "{error}");
    assert_eq!(sequences(&log, 5), [5]);
}

#[test]
fn who_asked_is_told_what_is_durable() {
    let (_, _, log) = fresh(&config(0), SimOptions::default());
    let told = Arc::new(AtomicU64::new(0));
    log.on_durable(|_| panic!("a hook that fails"));
    let heard = told.clone();
    log.on_durable(move |durable| heard.store(durable, Ordering::Relaxed));
    write(&log, 3, 50);
    assert_eq!(told.load(Ordering::Relaxed), 3);
    checkpoint(&log);
    write(&log, 1, 50);
    assert_eq!(told.load(Ordering::Relaxed), 4);
}
