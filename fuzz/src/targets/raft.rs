//! The Raft log, and the small files of a member.

use crate::place::kind_seed;
use crate::target::Outcome;
use slotcask_format::StoreId;
use slotcask_format::record::{Record, RecordKind, record_size};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_log::recovery::{LogVisitor, Opening};
use slotcask_log::{Append, LogConfig, LogError, LogIdent, Urgency};
use slotcask_raft::format::{CommandHeader, IDENTITY_FILE, Identity};
use slotcask_raft::{Entry, GroupId, LogState, RaftLog, RaftLogConfig};
use std::path::Path;

const DIR: &str = "/raft";
const SEGMENT_SIZE: u64 = 16 << 10;
const SEGMENTS: u32 = 8;
/// Maximum bytes of an input. Their records fit into the first segment.
const INPUT_MAX: usize = 2048;

fn open(disk: &SimDisk) -> slotcask_raft::Result<RaftLog> {
    let config = RaftLogConfig::default().segment_size(SEGMENT_SIZE).background(false);
    RaftLog::open_in(env_of(1, disk), DIR, config.size_max(u64::from(SEGMENTS) * SEGMENT_SIZE))
}

struct Ignore;

impl LogVisitor for Ignore {
    type Error = LogError;

    fn record(&mut self, _: &Record<'_>) -> Result<(), LogError> {
        Ok(())
    }
}

/// Creates a Raft log with the records of an input: group, length of the value, key, value. All checksums are valid.
fn disk_of(mut data: &[u8]) -> Option<SimDisk> {
    let disk = SimDisk::new(SimOptions::default());
    open(&disk).and_then(|log| log.close()).expect("a simulated disk works");
    let file = disk.read_all(&Path::new(DIR).join(IDENTITY_FILE)).expect("the log has an identity");
    let store = StoreId(Identity::decode(&file).expect("it is intact").id);
    let ident = LogIdent { store, shard: 0, dir: DIR.into() };
    let config = LogConfig::new(SEGMENT_SIZE, SEGMENTS);
    let mut opening = Opening::read(&env_of(2, &disk), &ident, &config).expect("the log opens");
    opening.scan(opening.state().redo_sequence, &mut Ignore).expect("the log is intact");
    let log = opening.start(()).expect("the log starts");
    while let [group, len, rest @ ..] = data {
        let (key, rest) = rest.split_at_checked(CommandHeader::SIZE)?;
        let (value, rest) = rest.split_at_checked(usize::from(*len))?;
        data = rest;
        log.prepare().expect("a simulated disk has room");
        let mut guard = log.lock();
        guard.reserve(record_size(0, key.len(), value.len()), Urgency::Normal).ok()?;
        let (table, kind) = (u32::from(*group), RecordKind::Put);
        guard.append(Append { table, slot: 0, kind, flags: 0, extension: &[], key, value });
    }
    log.close().expect("a simulated disk works");
    Some(disk)
}

fn contents(log: &RaftLog) -> Vec<(GroupId, LogState, Vec<Entry>)> {
    let of_group = |id| {
        let group = log.group(id);
        let (first, state) = (group.first_index(), group.state());
        let end = state.last.map_or(first, |last| last.index + 1).max(first);
        let entries = group.read(first..end).expect("an accepted log has its entries");
        assert!(entries.iter().map(|entry| entry.id.index).eq(first..end));
        (id, state, entries)
    };
    log.groups().into_iter().map(of_group).collect()
}

/// An accepted log has all entries that its state names, and opens again with the same contents.
pub fn log(data: &[u8]) -> Outcome {
    let Some(disk) = disk_of(&data[..data.len().min(INPUT_MAX)]) else { return Outcome::Rejected };
    let Ok(log) = open(&disk) else { return Outcome::Rejected };
    let found = contents(&log);
    log.close().expect("a simulated disk works");
    let again = open(&disk).expect("an accepted log opens again");
    assert_eq!(contents(&again), found);
    Outcome::Accepted
}

/// Repairs the checksum of a file that begins with its magic, and ends with its checksum.
pub fn reseal_file(data: &mut [u8]) {
    if let Some((body, sum)) = data.split_last_chunk_mut::<8>()
        && let Some(magic) = body.first_chunk()
    {
        *sum = kind_seed(u32::from_le_bytes(*magic)).checksum(body).to_le_bytes();
    }
}

/// The seeds of the files, with their checksums.
pub fn file_seeds() -> Vec<Vec<u8>> {
    let mut seeds = crate::lines::inputs(include_str!("../../seeds/raft_file.txt"));
    seeds.iter_mut().for_each(|seed| reseal_file(seed));
    seeds
}
