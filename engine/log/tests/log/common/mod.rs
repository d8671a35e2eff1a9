//! Shared helpers: a small log on a simulated disk, and readers that check it.

#![allow(dead_code)]

use slotcask_format::StoreId;
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, decode, record_size,
};
use slotcask_io::sim::env_of;
use slotcask_io::{Env, SimDisk, SimOptions, sim_env};
use slotcask_log::recovery::{LogVisitor, Opening};
use slotcask_log::{
    Append, Cursor, LogConfig, LogError, LogIdent, Preparation, Run, ShardLog, Urgency,
};
use std::path::Path;

pub const SEGMENT: u64 = 16 << 10;

pub fn ident() -> LogIdent {
    LogIdent::new(Path::new("/"), StoreId([5; 16]), 0)
}

pub fn config(history_segments: u64) -> LogConfig {
    LogConfig { history_size: Some(history_segments * SEGMENT), ..LogConfig::new(SEGMENT, 8) }
}

pub struct Ignore;

impl LogVisitor for Ignore {
    type Error = LogError;

    fn record(&mut self, _: &Record<'_>) -> Result<(), LogError> {
        Ok(())
    }
}

/// A new log in its first epoch.
pub fn fresh(config: &LogConfig, options: SimOptions) -> (Env, SimDisk, ShardLog<()>) {
    let (env, disk) = sim_env(1, options);
    env.disk.create_dir(&ident().dir).unwrap();
    env.disk.sync_dir(Path::new("/")).unwrap();
    Opening::create(&env, &ident(), config).unwrap();
    let log = open(&disk, config).unwrap();
    log.lock().set_epoch(1);
    (env, disk, log)
}

/// Opens the log on a disk, in its last epoch.
pub fn open(disk: &SimDisk, config: &LogConfig) -> Result<ShardLog<()>, LogError> {
    let mut opening = Opening::read(&env_of(2, disk), &ident(), config)?;
    opening.scan(1, &mut Ignore)?;
    opening.start(())
}

/// Returns a value that encodes the sequence of its record.
pub fn value_of(sequence: u64, len: usize) -> Vec<u8> {
    let mut value = vec![sequence as u8; len.max(8)];
    value[..8].copy_from_slice(&sequence.to_le_bytes());
    value
}

/// Appends a batch, or a single record if `count` is 1, with values of `len` bytes. Returns the last sequence.
pub fn append(log: &ShardLog<()>, count: usize, len: usize) -> u64 {
    let size = count * record_size(0, 8, len.max(8));
    loop {
        let mut guard = log.lock();
        if guard.reserve(size, Urgency::Normal).is_ok() {
            for at in 0..count {
                let mut flags = if count == 1 { 0 } else { FLAG_BATCH };
                if count > 1 && at == 0 {
                    flags |= FLAG_BATCH_FIRST;
                }
                if count > 1 && at + 1 == count {
                    flags |= FLAG_BATCH_LAST;
                }
                let value = value_of(guard.next_sequence(), len);
                let (kind, key) = (RecordKind::Put, &[1; 8]);
                guard.append(Append {
                    table: 1,
                    slot: 0,
                    kind,
                    flags,
                    extension: &[],
                    key,
                    value: &value,
                });
            }
            return guard.last_sequence();
        }
        drop(guard);
        if log.prepare().unwrap() == Preparation::AtLimit {
            checkpoint(log);
        }
    }
}

/// Appends records and makes them durable, in a flush of their own.
pub fn write(log: &ShardLog<()>, count: usize, len: usize) -> u64 {
    let last = append(log, count, len);
    log.sync().unwrap();
    last
}

/// Removes all segments from the log that a checkpoint can remove.
pub fn checkpoint(log: &ShardLog<()>) {
    log.sync().unwrap();
    let redo = log.lock().next_sequence();
    log.leaving(redo).unwrap();
    log.commit_checkpoint(redo, |_| {}).unwrap();
}

/// Starts a new segment, and removes all older ones from the log.
pub fn leave(log: &ShardLog<()>) {
    while !log.lock().rotate() {
        log.prepare().unwrap();
    }
    checkpoint(log);
}

/// Returns the sequence and epoch of each record in a run, after checking them against the run's
/// metadata.
pub fn records(run: Run, bytes: &[u8]) -> Vec<(u64, u32)> {
    let mut found = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let (record, size) = decode(ident().record_seed(), rest).unwrap();
        assert_eq!(record.value[..8], record.sequence.to_le_bytes(), "another record's value");
        assert_eq!(record.epoch, run.epoch);
        found.push((record.sequence, record.epoch));
        rest = &rest[size..];
    }
    let sequences: Vec<u64> = found.iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(sequences, (run.first..=run.last).collect::<Vec<_>>());
    assert!(run.last <= run.end);
    found
}

/// Reads until there are no further durable records.
pub fn read_on(log: &ShardLog<()>, at: &mut Cursor, max: usize) -> Vec<(u64, u32)> {
    let mut found = Vec::new();
    let mut bytes = Vec::new();
    while let Some(run) = log.read_run(at, max, &mut bytes).unwrap() {
        found.extend(records(run, &bytes));
        bytes.clear();
    }
    found
}

/// All sequences from `from` on.
pub fn sequences(log: &ShardLog<()>, from: u64) -> Vec<u64> {
    let mut at = log.cursor(from).unwrap();
    read_on(log, &mut at, 4000).into_iter().map(|(sequence, _)| sequence).collect()
}
