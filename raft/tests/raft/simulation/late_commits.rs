//! A node's log is nearly full of entries that wait for a slow majority. They are then committed one at a time, so each
//! commit gets a flush of its own. The purge that follows must still find room.

use crate::common::{DIR, config, entry};
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::LogIdOf;
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::consensus::adapter::{LogStore, TypeConfig};
use slotcask_raft::{Group, GroupId, LogId, RaftLog};

const SEGMENT: u64 = 64 << 10;

fn open(disk: &SimDisk) -> RaftLog {
    let config = config().segment_size(SEGMENT).size_max(super::life::SMALL_LOG);
    RaftLog::open_in(env_of(1, disk), DIR, config).unwrap()
}

/// Appends entries to 12 of the 14 segments that take entries. Returns the last index.
fn fill(group: &Group) -> u64 {
    let mut last = group.state().last.map_or(0, |last| last.index);
    while group.log().stat().log.used_bytes < 12 * SEGMENT {
        last += 1;
        group.append(&[entry(1, last, 2000)]).unwrap();
        group.log().poll().unwrap();
    }
    last
}

#[test]
fn late_commits_leave_room_for_a_purge() {
    let id = |index| LogIdOf::<TypeConfig>::new_term_index(1, index);
    let disk = SimDisk::new(SimOptions::default());
    let log = open(&disk);
    let group = log.group(GroupId(1));
    let mut store = LogStore::new(group.clone());
    let last = fill(&group);
    let after_kill = || open(&disk.after_kill()).group(GroupId(1)).state();
    super::simulate(1, async {
        for index in 1..=last {
            store.save_committed(Some(id(index))).await.unwrap();
            log.poll().unwrap();
            assert_eq!(group.state().committed, Some(LogId::new(1, index)));
        }
        assert!(after_kill().committed.is_some(), "commits are saved while the log has room");
        store.purge(id(last - 1)).await.unwrap();
    });
    log.poll().unwrap();
    assert!(fill(&group) > last, "the purge has freed no segment");
    assert_eq!(after_kill(), group.state());
}
