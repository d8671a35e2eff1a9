//! The compared Raft logs.

use crate::engine::Outcome;
use raft_engine::LogBatch;
use raft_log::api::raft_log_writer::RaftLogWriter;
use slotcask_raft::{Entry, Group, GroupId, LogId, RaftLog, RaftLogConfig};
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::Thread;

/// Bytes of an entry.
const SIZE: usize = 256;

/// One group of a log.
pub trait Log: Sized {
    /// Name of the log in reports.
    const NAME: &'static str;

    /// Creates a log in an empty directory.
    fn open(dir: &Path) -> Outcome<Self>;
    /// Appends entries with these indexes.
    fn append(&mut self, indexes: RangeInclusive<u64>) -> Outcome<()>;
    /// Syncs all entries. If the log can do so in the background, returns at once and reports the end of the sync to
    /// `flushes`.
    fn flush(&mut self, flushes: &Arc<Flushes>) -> Outcome<()>;
    /// Syncs all entries before it returns.
    fn sync(&mut self, flushes: &Arc<Flushes>) -> Outcome<()> {
        self.flush(flushes)?;
        flushes.wait()
    }
}

/// The number of flushes in flight. One thread can wait until there are none.
#[derive(Debug)]
pub struct Flushes {
    in_flight: AtomicU64,
    failed: AtomicBool,
    waiting: Thread,
}

/// Reports the end of one flush.
pub struct Flush(Arc<Flushes>);

impl Flushes {
    /// Creates a counter for the current thread.
    pub fn new() -> Arc<Self> {
        let (in_flight, failed) = (AtomicU64::new(0), AtomicBool::new(false));
        Arc::new(Self { in_flight, failed, waiting: std::thread::current() })
    }

    fn start(self: &Arc<Self>) -> Flush {
        self.in_flight.fetch_add(1, SeqCst);
        Flush(self.clone())
    }

    fn wait(&self) -> Outcome<()> {
        while self.in_flight.load(SeqCst) > 0 {
            std::thread::park();
        }
        if self.failed.load(SeqCst) { Err("a flush has failed".into()) } else { Ok(()) }
    }
}

impl Flush {
    fn end(&self, is_durable: bool) {
        self.0.failed.fetch_or(!is_durable, SeqCst);
        if self.0.in_flight.fetch_sub(1, SeqCst) == 1 {
            self.0.waiting.unpark();
        }
    }
}

impl raft_log::Callback for Flush {
    fn send(self, result: io::Result<()>) {
        self.end(result.is_ok());
    }
}

/// slotcask-raft.
pub struct Ours {
    log: RaftLog,
    group: Group,
}

impl Log for Ours {
    const NAME: &'static str = crate::bars::OURS;

    fn open(dir: &Path) -> Outcome<Self> {
        let log = RaftLog::open(dir.join("log"), RaftLogConfig::default())?;
        let group = log.group(GroupId(1));
        Ok(Self { log, group })
    }

    fn append(&mut self, indexes: RangeInclusive<u64>) -> Outcome<()> {
        let entry = |index| Entry::new(LogId::new(1, index), vec![b'x'; SIZE]);
        self.group.append(&indexes.map(entry).collect::<Vec<_>>())?;
        Ok(())
    }

    fn flush(&mut self, flushes: &Arc<Flushes>) -> Outcome<()> {
        let flush = flushes.start();
        self.log.flush(true, move |result| flush.end(result.is_ok()));
        Ok(())
    }

    fn sync(&mut self, _: &Arc<Flushes>) -> Outcome<()> {
        Ok(self.log.sync()?)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Kinds;

impl raft_log::Types for Kinds {
    type LogId = (u64, u64);
    type LogPayload = Vec<u8>;
    type Vote = (u64, u64);
    type Callback = Flush;
    type UserData = String;

    fn log_index(id: &Self::LogId) -> u64 {
        id.1
    }

    fn payload_size(payload: &Self::LogPayload) -> u64 {
        payload.len() as u64
    }
}

/// raft-log.
pub type Peer = raft_log::RaftLog<Kinds>;

impl Log for Peer {
    const NAME: &'static str = "raft-log";

    fn open(dir: &Path) -> Outcome<Self> {
        Ok(Self::open(Arc::new(raft_log::Config::new(dir.display())))?)
    }

    fn append(&mut self, indexes: RangeInclusive<u64>) -> Outcome<()> {
        let entries = indexes.map(|index| ((1, index), vec![b'x'; SIZE]));
        RaftLogWriter::append(self, entries)?;
        Ok(())
    }

    fn flush(&mut self, flushes: &Arc<Flushes>) -> Outcome<()> {
        Ok(RaftLogWriter::flush(self, true, Some(flushes.start()))?)
    }
}

/// raft-engine. Its flushes block, and each write of this thread causes one.
pub struct Engine {
    log: raft_engine::Engine,
    batch: LogBatch,
}

impl Log for Engine {
    const NAME: &'static str = "raft-engine";

    fn open(dir: &Path) -> Outcome<Self> {
        let dir = dir.display().to_string();
        let config = raft_engine::Config { dir, ..raft_engine::Config::default() };
        let log = raft_engine::Engine::open(config)?;
        Ok(Self { log, batch: LogBatch::with_capacity(128) })
    }

    fn append(&mut self, mut indexes: RangeInclusive<u64>) -> Outcome<()> {
        indexes.try_for_each(|index| {
            Ok(self.batch.put(1, index.to_le_bytes().to_vec(), vec![b'x'; SIZE])?)
        })
    }

    fn flush(&mut self, _: &Arc<Flushes>) -> Outcome<()> {
        self.log.write(&mut self.batch, true)?;
        Ok(())
    }
}
