//! Kept history: it respects its limit, survives restarts, and makes room on a full disk.

use crate::common::{SEGMENT, append, checkpoint, config, fresh, leave, open, sequences, write};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_io::SimOptions;
use slotcask_log::{Gone, LogConfig, ShardLog, Urgency};

/// Writes `count` segments with one record each, then removes them from the log.
fn fill(log: &ShardLog<()>, count: usize) {
    for _ in 0..count {
        write(log, 1, 50);
        leave(log);
    }
}

fn generations(log: &ShardLog<()>) -> Vec<u64> {
    log.manifest_state().history.iter().map(|kept| kept.generation).collect()
}

#[test]
fn the_oldest_goes_first_and_openings_keep_the_rest() {
    let (_, disk, log) = fresh(&config(3), SimOptions::default());
    fill(&log, 5);
    assert_eq!(log.cursor(2).unwrap_err(), Gone { oldest: 3 });
    assert_eq!(sequences(&log, 3), [3, 4, 5]);
    let kept = generations(&log);
    assert_eq!(kept.len(), 3);
    drop(log);
    let log = open(&disk, &config(3)).unwrap();
    assert_eq!(generations(&log), kept);
    assert_eq!(sequences(&log, 3), [3, 4, 5]);
    drop(log);
    // A smaller limit removes the files at the next opening.
    let files = |disk: &slotcask_io::SimDisk| {
        disk.files().iter().filter(|(path, _)| path.to_string_lossy().contains(".segment")).count()
    };
    let before = files(&disk);
    let log = open(&disk, &config(1)).unwrap();
    assert_eq!(log.oldest(), 5);
    assert!(files(&disk) < before);
    drop(log);
    let log = open(&disk, &config(0)).unwrap();
    assert_eq!(generations(&log), []);
    assert_eq!(log.oldest(), 6);
}

#[test]
fn without_history_the_manifest_is_what_it_was() {
    let (_, _, log) = fresh(&config(0), SimOptions::default());
    fill(&log, 3);
    assert_eq!(generations(&log), []);
}

#[test]
fn a_missing_segment_ends_the_history_and_refuses_no_opening() {
    let (env, disk, log) = fresh(&config(4), SimOptions::default());
    fill(&log, 4);
    let lost = generations(&log)[1];
    drop(log);
    env.disk.remove(&crate::common::ident().dir.join(format!("log-{lost:016}.segment"))).unwrap();
    let log = open(&disk, &config(4)).unwrap();
    assert_eq!(sequences(&log, 3), [3, 4]);
    assert_eq!(log.cursor(2).unwrap_err(), Gone { oldest: 3 });
}

/// Removes all segments from the log and lists them as data files.
fn seal(log: &ShardLog<()>) -> Vec<u64> {
    while !log.lock().rotate() {
        log.prepare().unwrap();
    }
    log.sync().unwrap();
    let redo = log.lock().next_sequence();
    let data: Vec<DataFileState> = log
        .leaving(redo)
        .unwrap()
        .iter()
        .map(|left| DataFileState {
            generation: left.generation,
            origin: DataOrigin::Sealed,
            end: left.end,
            frame_checksum: 0,
            records: 1,
            sequence_min: 1,
            sequence_max: 1,
            epoch_min: 1,
            epoch_max: 1,
        })
        .collect();
    log.commit_checkpoint(redo, |state| state.data.extend(data.iter().copied())).unwrap();
    data.iter().map(|file| file.generation).collect()
}

#[test]
fn data_files_are_history_and_merges_leave_them_to_it() {
    let (_, _, log) = fresh(&config(2), SimOptions::default());
    let mut sealed = Vec::new();
    for _ in 0..4 {
        write(&log, 1, 50);
        sealed.extend(seal(&log));
    }
    // The data files do not count against the limit.
    assert_eq!(sequences(&log, 1), [1, 2, 3, 4]);
    log.commit_merge(true, |state| state.data.clear()).unwrap();
    assert_eq!(sequences(&log, 3), [3, 4]);
    assert_eq!(log.cursor(2).unwrap_err(), Gone { oldest: 3 });
    let taken: Vec<bool> = sealed.iter().map(|generation| log.take_back(*generation)).collect();
    assert_eq!(taken, [false, false, true, true]);
    assert_eq!(sequences(&log, 3), [3, 4]);
}

#[test]
fn a_file_that_keydirs_point_to_stays_when_history_is_done_with_it() {
    let (env, _, log) = fresh(&config(1), SimOptions::default());
    write(&log, 1, 50);
    let sealed = seal(&log)[0];
    log.commit_merge(true, |state| state.data.clear()).unwrap();
    // Checkpoints continue while a merge updates keydirs.
    fill(&log, 3);
    assert_eq!(log.oldest(), 4);
    let path = crate::common::ident().dir.join(format!("log-{sealed:016}.segment"));
    assert!(env.disk.stat(&path).unwrap().is_some());
    assert!(!log.take_back(sealed), "the merge removes it");
}

#[test]
fn a_merge_on_a_full_disk_leaves_nothing_to_history() {
    let (_, _, log) = fresh(&config(9), SimOptions::default());
    write(&log, 1, 50);
    let sealed = seal(&log);
    fill(&log, 1);
    log.commit_merge(false, |state| state.data.clear()).unwrap();
    assert!(!log.take_back(sealed[0]));
    assert_eq!(log.oldest(), 2);
}

/// Returns a log whose history leaves less than a segment of free disk space.
fn on_a_full_disk() -> (ShardLog<()>, LogConfig) {
    let config = LogConfig { history_size: Some(1 << 30), ..LogConfig::new(SEGMENT, 8) };
    let options = SimOptions { capacity_bytes: Some(40 * SEGMENT), ..SimOptions::default() };
    let (_, _, log) = fresh(&config, options);
    for _ in 0..60 {
        write(&log, 1, 50);
        leave(&log);
    }
    (log, config)
}

#[test]
fn history_goes_before_a_write_is_refused() {
    let (log, _) = on_a_full_disk();
    let oldest = log.oldest();
    assert!(oldest > 1, "the disk was large enough for all of it");
    assert_eq!(sequences(&log, oldest), (oldest..=60).collect::<Vec<_>>());
    assert!(log.refusal().is_none());
}

#[test]
fn what_is_held_goes_when_a_write_would_be_refused() {
    let (log, _) = on_a_full_disk();
    let hold = log.hold(log.oldest());
    let oldest = log.oldest();
    // Preparing segments ahead of need does not remove held history.
    while !log.lock().rotate() {
        if log.prepare().is_err() {
            break;
        }
    }
    let refused = log.prepare().is_err();
    assert!(refused && log.oldest() == oldest, "history that is held made room");
    // Only a refused write removes held history.
    while log.oldest() == oldest {
        let mut guard = log.lock();
        let is_refused = guard.reserve(4000, Urgency::Normal).is_err();
        drop(guard);
        if is_refused {
            log.prepare().unwrap();
        } else {
            append(&log, 1, 3900);
        }
    }
    drop(hold);
    checkpoint(&log);
}
