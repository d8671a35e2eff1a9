//! Damage that other Raft logs mistake for an incomplete last write, and incomplete writes that they mistake for
//! damage.

use crate::common::model::contents;
use crate::common::{Random, entry, open};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::{Error, GroupId, LogId, RaftLog, Vote};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

const GROUP: GroupId = GroupId(1);

/// A log after `kill -9` with 40 synced entries, ten per flush. An empty flush marks the last one as complete.
fn killed() -> SimDisk {
    let disk = SimDisk::new(SimOptions::default());
    let log = open(&disk).unwrap();
    log.group(GROUP).save_vote(Vote::new(1, 1)).unwrap();
    for index in 1..=40 {
        log.group(GROUP).append(&[entry(1, index, 500)]).unwrap();
        if index % 10 == 0 {
            log.poll().unwrap();
        }
    }
    disk.after_kill()
}

/// Segments with entries, oldest first.
fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let holds_entries = |path: &PathBuf| {
        let bytes = disk.read_all(path).unwrap();
        path.extension().is_some_and(|extension| extension == "segment")
            && bytes.windows(8).any(|bytes| bytes == b"........")
    };
    let mut paths: Vec<PathBuf> = disk.files().into_iter().map(|(path, _)| path).collect();
    paths.retain(holds_entries);
    paths.sort();
    paths
}

fn is_refused(disk: &SimDisk, what: &str) {
    for _ in 0..2 {
        let error = open(disk).map(drop).unwrap_err();
        assert!(error.is_corrupt(), "{what}: {error}");
    }
}

/// In the raft-log crate, a damaged length passes for an incomplete record, and all later records are dropped.
#[test]
fn a_flipped_length_is_refused_and_loses_nothing() {
    let disk = killed();
    let path = segments(&disk)[0].clone();
    let bytes = disk.read_all(&path).unwrap();
    // The length of a value in the header of its record.
    let length = 500_u32.to_le_bytes();
    let places: Vec<usize> =
        (4096..bytes.len() - 4).filter(|at| bytes[*at..*at + 4] == length).collect();
    assert!(places.len() >= 10, "{places:?}");
    for bit in [0, 9, 20] {
        let image = disk.fork();
        image.flip_bit(&path, places[7] as u64 * 8 + bit);
        is_refused(&image, &format!("bit {bit}"));
    }
    assert_eq!(contents(&open(&disk).unwrap()).unwrap()[&GROUP].entries.len(), 40);
}

/// The raft-log crate removes a file whose first record is damaged, including its votes.
#[test]
fn a_flipped_first_record_of_a_segment_is_refused() {
    let disk = killed();
    let segments = segments(&disk);
    assert!(segments.len() > 1);
    for path in segments {
        // Flip a bit in the first flush header, in the first record header, and in that record's body.
        for at in [4096 + 8, 4096 + 96 + 16, 4096 + 96 + 50] {
            let image = disk.fork();
            image.flip_bit(&path, at * 8);
            is_refused(&image, &format!("{} at {at}", path.display()));
        }
    }
}

/// After a crash, a file system may have the end of a flush but not its middle. The raft-log crate then refuses to
/// open, although the flush was never acknowledged.
#[test]
fn a_hole_in_what_was_not_acknowledged_is_cut_off() {
    let disk = killed();
    let log = open(&disk).unwrap();
    let acknowledged = contents(&log).unwrap();
    // These entries fit into one flush before the segment must grow.
    for index in 41..=46 {
        log.group(GROUP).append(&[entry(1, index, 500)]).unwrap();
    }
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let taken = cuts.clone();
    disk.watch(move |disk| taken.lock().unwrap().push(disk));
    log.sync().unwrap();
    disk.unwatch();
    // The power fails after the whole flush is written, but before it is synced.
    let cut = cuts.lock().unwrap().pop().unwrap();
    assert_eq!(cut.pending_summary().writes.len(), 1);
    let image = cut.crash(&mut CrashPlan::keep_all());
    let path = segments(&image).pop().unwrap();
    let bytes = image.read_all(&path).unwrap();
    assert!(bytes.windows(5).any(|bytes| bytes == b"1-45 "), "the flush is there");
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() as u64 / 512;
    image.zero_sector(&path, end - 4);
    let log = open(&image).unwrap();
    assert_eq!(contents(&log).unwrap(), acknowledged);
    log.group(GROUP).append(&[entry(1, 41, 100)]).unwrap();
    log.sync().unwrap();
}

/// Flips 300 bits in the files of a log. The log must either return all its data, or report the damage when it is
/// opened or the entry is read.
#[test]
fn no_flipped_bit_changes_anything_silently() {
    let disk = killed();
    let expected = contents(&open(&disk.fork()).unwrap()).unwrap();
    let files: Vec<(PathBuf, u64)> = disk.files().into_iter().filter(|(_, len)| *len > 0).collect();
    let mut random = Random(5);
    let (mut refused, flips) = (0, 1500);
    for _ in 0..flips {
        let (path, len) = &files[random.below(files.len() as u64) as usize];
        let bit = random.below(len * 8);
        let image = disk.fork();
        image.flip_bit(path, bit);
        let found = open(&image).and_then(|log| contents(&log));
        match found {
            Ok(found) => assert_eq!(found, expected, "bit {bit} of {}", path.display()),
            Err(error) => {
                assert!(error.is_corrupt(), "bit {bit} of {}: {error}", path.display());
                refused += 1;
            }
        }
    }
    assert!(refused > flips / 20, "{refused}");
}

#[test]
fn nothing_is_accepted_after_a_failed_sync() {
    let disk = SimDisk::new(SimOptions::default());
    let log = open(&disk).unwrap();
    let group = log.group(GROUP);
    group.append(&[entry(1, 1, 10)]).unwrap();
    log.sync().unwrap();
    let (told, failed) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let flush = |log: &RaftLog| {
        let (told, failed) = (told.clone(), failed.clone());
        log.flush(true, move |result| {
            told.fetch_add(1, Ordering::Relaxed);
            failed.fetch_add(
                u32::from(matches!(result, Err(Error::Poisoned { .. }))),
                Ordering::Relaxed,
            );
        });
    };
    group.append(&[entry(1, 2, 10)]).unwrap();
    flush(&log);
    flush(&log);
    disk.inject(Fault::once(OpFilter::Kind(OpKind::Sync), 0, FaultError::Eio));
    assert!(matches!(log.poll(), Err(Error::Poisoned { .. })));
    for _ in 0..3 {
        assert!(matches!(group.append(&[entry(1, 3, 10)]), Err(Error::Poisoned { .. })));
        assert!(matches!(group.save_vote(Vote::new(9, 1)), Err(Error::Poisoned { .. })));
        assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));
    }
    flush(&log);
    assert_eq!((told.load(Ordering::Relaxed), failed.load(Ordering::Relaxed)), (3, 3));
    assert!(log.stat().log.poisoned.is_some());
    // Synced writes survive the next opening.
    drop(log);
    let log = open(&disk.crash(&mut CrashPlan::keep_none())).unwrap();
    assert_eq!(log.group(GROUP).state().last, Some(LogId::new(1, 1)));
}

#[test]
fn no_log_is_made_where_something_else_stands() {
    let disk = SimDisk::new(SimOptions::default());
    let env = slotcask_io::sim::env_of(1, &disk);
    slotcask::Options::new()
        .background(false)
        .log_size(1 << 20)
        .open_in(env, crate::common::DIR)
        .unwrap()
        .close()
        .unwrap();
    let error = open(&disk).unwrap_err();
    assert!(
        error.is_corrupt() && error.to_string().contains("choose an empty directory"),
        "{error}"
    );
    // The identity file was removed.
    let disk = killed();
    disk.delete_file(&PathBuf::from(crate::common::DIR).join("raft-log"));
    is_refused(&disk, "no identity");
}
