//! Disk space: purges free it, groups that lag behind need little, and the error of a full log names the group with the
//! oldest entries.

use crate::common::model::contents;
use crate::common::{SEGMENT, config, entry, open};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::{Error, GroupId, LogId, RaftLog, Vote};

const BUSY: GroupId = GroupId(1);
const IDLE: GroupId = GroupId(2);

fn fresh() -> (SimDisk, RaftLog) {
    let disk = SimDisk::new(SimOptions::default());
    let log = open(&disk).unwrap();
    (disk, log)
}

#[test]
fn a_group_that_lags_behind_holds_no_space() {
    let (disk, log) = fresh();
    let idle = log.group(IDLE);
    idle.save_vote(Vote::new(7, 3)).unwrap();
    idle.save_user_data(Some(b"mine"[..].into())).unwrap();
    idle.append(&[entry(7, 1, 300), entry(7, 2, 300)]).unwrap();
    let expected = contents(&log).unwrap();
    // Write twenty times the maximum size of the log.
    let busy = log.group(BUSY);
    for index in 1..=2400 {
        busy.append(&[entry(1, index, 1000)]).unwrap();
        if index % 20 == 0 {
            busy.purge(LogId::new(1, index - 5)).unwrap();
            log.poll().unwrap();
        }
    }
    assert!(
        log.on_disk_size().unwrap() <= 8 * SEGMENT + (128 << 10),
        "{}",
        log.on_disk_size().unwrap()
    );
    assert!(log.stat().log.used_bytes < 6 * SEGMENT);
    drop((log, idle, busy));
    let log = open(&disk).unwrap();
    assert_eq!(contents(&log).unwrap()[&IDLE], expected[&IDLE]);
    assert_eq!(log.group(BUSY).read(2396..2401).unwrap().len(), 5);
}

#[test]
fn a_full_log_names_the_group_that_keeps_it_so() {
    let (_, log) = fresh();
    let busy = log.group(BUSY);
    let mut index = 0;
    let error = loop {
        index += 1;
        if let Err(error) = busy.append(&[entry(1, index, 1000)]) {
            break error;
        }
    };
    assert!(matches!(error, Error::Full { holder: BUSY, from: 1, .. }), "{error}");
    assert_eq!(
        busy.state().last,
        Some(LogId::new(1, index - 1)),
        "a refused append changes nothing"
    );
    // Purges are never refused, and make room.
    busy.save_vote(Vote::new(2, 1)).unwrap();
    busy.purge(LogId::new(1, index - 2)).unwrap();
    busy.append(&[entry(1, index, 1000)]).unwrap();
    assert_eq!(busy.read(index - 1..index + 1).unwrap().len(), 2);
}

#[test]
fn a_purge_beyond_the_end_empties_the_log() {
    let (disk, log) = fresh();
    let group = log.group(BUSY);
    group.append(&[entry(1, 1, 10), entry(1, 2, 10)]).unwrap();
    group.purge(LogId::new(4, 90)).unwrap();
    for log in [log.clone(), {
        log.close().unwrap();
        drop(log);
        open(&disk).unwrap()
    }] {
        let group = log.group(BUSY);
        let state = group.state();
        assert_eq!((state.purged, state.last), (Some(LogId::new(4, 90)), Some(LogId::new(4, 90))));
        assert_eq!(group.first_index(), 91);
        assert!(matches!(
            group.read(2..3),
            Err(Error::IndexNotFound { index: 2, first: 91, end: 91 })
        ));
    }
}

#[test]
fn a_log_keeps_the_segments_that_it_was_made_with() {
    let (disk, log) = fresh();
    log.group(BUSY).append(&[entry(1, 1, 10)]).unwrap();
    log.close().unwrap();
    drop(log);
    let env = slotcask_io::sim::env_of(1, &disk);
    let log = RaftLog::open_in(env, crate::common::DIR, config().segment_size(32 << 10)).unwrap();
    assert_eq!(log.group(BUSY).read(1..2).unwrap(), [entry(1, 1, 10)]);
}

#[test]
fn a_log_that_rewriting_cannot_shrink_is_full() {
    let (_, log) = fresh();
    let busy = log.group(BUSY);
    // Each segment takes one entry, which is small enough to be rewritten.
    let error = (1..100).find_map(|index| {
        let appended = busy.append(&[entry(1, index, SEGMENT as usize * 45 / 100)]);
        log.sync().unwrap();
        appended.err()
    });
    assert!(matches!(error, Some(Error::Full { holder: BUSY, from: 1, .. })), "{error:?}");
}
