//! Reads a closed log without changing it.

use crate::error::{Error, Result};
use crate::format::{Command, IDENTITY_FILE};
use crate::ids::GroupId;
use crate::log::config::RaftLogConfig;
use crate::log::directory;
use crate::log::dump::Dump;
use crate::log::replay::Replay;
use slotcask_format::record::Record;
use slotcask_io::Env;
use slotcask_log::LogError;
use slotcask_log::recovery::LogVisitor;
use std::path::Path;

/// A record of a Raft log, as returned by [`inspect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// Number of the record in the log.
    pub sequence: u64,
    /// The group that the record belongs to.
    pub group: GroupId,
    /// The command in the record's key.
    pub command: Command,
    /// Length of the record's value in bytes.
    pub value_len: usize,
    /// Segment with the record.
    pub segment: u64,
    /// Offset in the segment in bytes.
    pub offset: u64,
}

struct Inspector<'a> {
    replay: Replay,
    found: &'a mut dyn FnMut(Finding),
}

impl LogVisitor for Inspector<'_> {
    type Error = LogError;

    fn record(&mut self, _: &Record<'_>) -> Result<(), LogError> {
        unreachable!("records come with their places")
    }

    fn record_at(
        &mut self,
        record: &Record<'_>,
        segment: u64,
        offset: u64,
    ) -> Result<(), LogError> {
        if let Ok(command) = Command::decode(record.key) {
            let (sequence, group) = (record.sequence, GroupId(record.table));
            let value_len = record.value.len();
            (self.found)(Finding { sequence, group, command, value_len, segment, offset });
        }
        self.replay.record_at(record, segment, offset)
    }
}

/// Reads the closed log in `dir` and verifies all checksums. Returns the groups as recovery would find them, and a
/// one-line description of the log's end. Passes every record to `found`; an entry above 16 MiB has two records.
///
/// # Errors
/// The same errors as opening the log.
pub fn inspect(env: &Env, dir: &Path, mut found: impl FnMut(Finding)) -> Result<(Dump, String)> {
    let Some(identity) = directory::identity(env, dir)? else {
        let reason =
            format!("the file `{IDENTITY_FILE}` is missing: this directory is not a Raft log");
        return Err(Error::Corrupt { path: dir.to_owned(), reason });
    };
    let _lock = directory::lock(env, dir, false)?;
    let segment_size = identity.segment_size.get();
    let config = RaftLogConfig { size_max: u64::MAX, ..RaftLogConfig::default() };
    let mut opening = directory::read(env, dir, &identity, &config.of_log(segment_size)?)?;
    let mut inspector = Inspector { replay: Replay::new(dir), found: &mut found };
    let report = opening.scan(opening.state().redo_sequence, &mut inspector)?;
    let groups = inspector.replay.finish()?;
    let end = format!(
        "{} records, last {}; {}: {}; {} flushes cut off",
        report.records,
        report.last_sequence,
        report.row.name,
        report.row.why,
        report.truncated_flushes
    );
    Ok((Dump::of(&groups), end))
}
