//! Disk usage of a log: small logs take little space, yet always enough for the next flush and the next opening.

use crate::common::{append, checkpoint, fresh, ident, open, sequences, write};
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_io::sim::CrashPlan;
use slotcask_io::{Env, OpenMode, SimOptions};
use slotcask_log::{LogConfig, LogError, Refusal, ShardLog, Urgency};
use slotcask_testing::disk::fill_disk;
use std::path::Path;

const SEGMENT: u64 = 16 << 20;

fn bytes_on_disk(env: &Env) -> u64 {
    env.disk.list(&ident().dir).unwrap().iter().map(|entry| entry.stat.len).sum()
}

fn prepare_all(log: &ShardLog<()>) {
    while log.prepare().unwrap() == slotcask_log::Preparation::Made {}
}

#[test]
fn a_new_log_takes_a_mebibyte() {
    let (env, _, log) = fresh(&LogConfig::new(SEGMENT, 8), SimOptions::default());
    write(&log, 1, 100);
    prepare_all(&log);
    assert!(bytes_on_disk(&env) <= 1 << 20, "{}", bytes_on_disk(&env));
}

#[test]
fn a_log_grows_with_what_it_holds_and_shrinks_when_it_is_closed() {
    let (env, disk, log) = fresh(&LogConfig::new(SEGMENT, 8), SimOptions::default());
    let last = (0..300).map(|_| write(&log, 1, 100_000)).last().unwrap();
    prepare_all(&log);
    let held = 300 * 100_000;
    let taken = bytes_on_disk(&env);
    assert!(taken > held && taken < 2 * held, "{taken}");
    checkpoint(&log);
    log.close().unwrap();
    drop(log);
    // The active segment still holds records that the last checkpoint made unnecessary.
    assert!(bytes_on_disk(&env) < SEGMENT + (1 << 20), "{}", bytes_on_disk(&env));
    let log = open(&disk, &LogConfig::new(SEGMENT, 8)).unwrap();
    assert_eq!(write(&log, 1, 100), last + 1);
}

#[test]
fn a_log_that_shrinks_while_it_is_open_goes_on() {
    let config = LogConfig::new(SEGMENT, 8);
    let (env, disk, log) = fresh(&config, SimOptions::default());
    for _ in 0..150 {
        write(&log, 1, 100_000);
    }
    prepare_all(&log);
    let before = bytes_on_disk(&env);
    // No-op: no flush follows the last one, so the next opening may have to write it again and needs the space.
    log.shrink().unwrap();
    assert_eq!(bytes_on_disk(&env), before);
    assert!(log.lock().append_idle_flush(FLUSH_IDLE));
    assert!(log.flush_background());
    log.shrink().unwrap();
    let after = bytes_on_disk(&env);
    assert!(after < before && after < 150 * 102_400 + (3 << 19), "{before} {after}");
    let last = (0..40).map(|_| write(&log, 1, 200_000)).last().unwrap();
    let image = disk.fork().crash(&mut CrashPlan::keep_none());
    let log = open(&image, &config).unwrap();
    assert_eq!(sequences(&log, 1), (1..=last).collect::<Vec<_>>());
}

#[test]
fn an_opening_of_a_full_disk_has_room_for_the_largest_flush() {
    for len in [100, 200_000, 3_000_000, 15_000_000] {
        let capacity = SimOptions { capacity_bytes: Some(100 << 20), ..SimOptions::default() };
        let config = LogConfig::new(SEGMENT, 8);
        let (env, disk, log) = fresh(&config, capacity);
        write(&log, 1, 100);
        prepare_all(&log);
        let last = write(&log, 1, len);
        let _filler = fill_disk(&*env.disk);
        // No flush follows this one, so the next opening has to write it again.
        let killed = disk.fork();
        let log = open(&killed, &config).unwrap_or_else(|error| panic!("{len}: {error}"));
        assert_eq!(sequences(&log, 1), (1..=last).collect::<Vec<_>>(), "{len}");
    }
}

#[test]
fn a_full_disk_refuses_what_can_wait_and_takes_what_gives_space_back() {
    let capacity = SimOptions { capacity_bytes: Some(20 << 20), ..SimOptions::default() };
    let config = LogConfig::new(SEGMENT, 8);
    let (env, disk, log) = fresh(&config, capacity);
    write(&log, 1, 100);
    prepare_all(&log);
    let filler = fill_disk(&*env.disk);
    let reserve = |urgency| -> Result<(), LogError> {
        loop {
            let refusal = match log.lock().reserve(1000, urgency) {
                Ok(()) => return Ok(()),
                Err(refusal) => refusal,
            };
            assert!(matches!(refusal, Refusal::NoSegment), "{refusal:?}");
            log.prepare()?;
        }
    };
    let mut last = 1;
    while reserve(Urgency::Normal).is_ok() {
        last = append(&log, 1, 800);
        log.sync().unwrap();
    }
    assert!(reserve(Urgency::Normal).unwrap_err().is_out_of_resources());
    assert!(reserve(Urgency::Reserve).is_ok(), "deletes have a segment of their own");
    filler.truncate(0).unwrap();
    assert_eq!(write(&log, 1, 800), last + 1);
    assert_eq!(sequences(&log, 1), (1..=last + 1).collect::<Vec<_>>());
    drop(log);
    let log = open(&disk, &config).unwrap();
    assert_eq!(sequences(&log, 1), (1..=last + 1).collect::<Vec<_>>());
}

#[test]
fn a_flush_that_grew_its_segment_survives_a_power_failure() {
    for seed in 0..40 {
        let config = LogConfig::new(SEGMENT, 8);
        let (_, disk, log) = fresh(&config, SimOptions::default());
        let last = (0..6).map(|at| write(&log, 1, 20_000 << at)).last().unwrap();
        // The segment grows for this record. The record is not synced, so the crash may lose it,
        // but must not lose older ones.
        append(&log, 1, 2_000_000);
        let image = disk.fork().crash(&mut CrashPlan::random(seed));
        let log = open(&image, &config).unwrap_or_else(|error| panic!("{seed}: {error}"));
        let found = sequences(&log, 1);
        assert!(found.len() as u64 >= last, "{seed}: {}", found.len());
    }
}

#[test]
fn a_large_write_that_was_refused_costs_later_ones_no_history() {
    let oldest = |is_refused: bool| {
        let config = LogConfig { history_size: Some(20 * SEGMENT), ..LogConfig::new(SEGMENT, 8) };
        let capacity = SimOptions { capacity_bytes: Some(40 << 20), ..SimOptions::default() };
        let (env, disk, log) = fresh(&config, capacity);
        let leave = || {
            while !log.lock().rotate() {
                log.prepare().unwrap();
            }
            checkpoint(&log);
        };
        for _ in 0..5 {
            write(&log, 1, 50);
            leave();
        }
        let used: u64 = disk.files().iter().map(|(_, len)| len).sum();
        let filler = env.disk.open(Path::new("/filler"), OpenMode::Create).unwrap();
        filler.allocate((25 << 20) - used).unwrap();
        if is_refused {
            while log.lock().reserve(10 << 20, Urgency::Normal).is_err() {
                if log.prepare().is_err() {
                    break;
                }
            }
        }
        let before = log.lock().last_sequence();
        for _ in 0..5 {
            write(&log, 1, 50);
            leave();
            prepare_all(&log);
        }
        assert!(log.refusal().is_none(), "{:?}", log.refusal());
        before + 1 - log.oldest().min(before + 1)
    };
    // The refused write itself may remove history. Later writes must not remove more.
    assert!(oldest(false) > 0);
    assert!(oldest(true) <= oldest(false));
}
