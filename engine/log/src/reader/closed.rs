//! Reads the log of a shard that is not open for writing.

use crate::config::LogIdent;
use crate::error::Result;
use crate::reader::recent::Flush;
use crate::reader::{Cursor, Gone, Run, SequenceMap, Source};
use crate::recovery::Opening;
use slotcask_format::file_name::ShardFile;
use slotcask_io::{Env, File, OpenMode};
use std::sync::Arc;

/// A reader of the log and kept history of a shard that is not open for writing. It returns only
/// records that are known to be durable. After a crash this excludes the last flush, although the
/// next writable opening recovers it.
#[derive(Debug)]
pub struct ClosedLog {
    env: Env,
    ident: LogIdent,
    segment_size: u64,
    trail: SequenceMap,
    durable: u64,
}

impl Opening {
    /// Returns a reader of the log. The log must not be written to while the reader exists.
    ///
    /// # Panics
    /// Panics if the log was not scanned.
    #[must_use]
    pub fn reader(&self) -> ClosedLog {
        let end = self.end.as_ref().expect("the log is scanned before it is read");
        let history = self.state().history.iter();
        let mut trail = SequenceMap::default();
        history.for_each(|kept| trail.push(kept.generation, kept.first_sequence));
        end.placed.iter().for_each(|(generation, first)| trail.push(*generation, *first));
        ClosedLog {
            env: self.env.clone(),
            ident: self.ident.clone(),
            segment_size: self.config.segment_size,
            trail,
            durable: end.watermark.min(end.last_sequence),
        }
    }
}

impl ClosedLog {
    /// First sequence that can be read.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        self.trail.oldest()
    }

    /// Same as [`crate::ShardLog::cursor`].
    ///
    /// # Errors
    /// [`Gone`] if `from` is no longer in the log or its kept history.
    pub fn cursor(&self, from: u64) -> Result<Cursor, Gone> {
        let from = from.max(1);
        if from <= self.durable {
            self.find(from)?;
        }
        Ok(Cursor::new(from, Arc::default()))
    }

    /// Same as [`crate::ShardLog::read_run`].
    ///
    /// # Errors
    /// [`crate::LogError::Corrupt`] when a flush is damaged.
    pub fn read_run(&self, at: &mut Cursor, max: usize, out: &mut Vec<u8>) -> Result<Option<Run>> {
        at.read(self, max, out)
    }
}

impl Source for ClosedLog {
    fn ident(&self) -> &LogIdent {
        &self.ident
    }

    fn segment_size(&self) -> u64 {
        self.segment_size
    }

    fn durable(&self) -> u64 {
        self.durable
    }

    fn recent(&self, _sequence: u64) -> Option<Arc<Flush>> {
        None
    }

    fn find(&self, sequence: u64) -> Result<u64, Gone> {
        self.trail.find(sequence).ok_or_else(|| Gone { oldest: self.trail.oldest() })
    }

    fn open(&self, generation: u64) -> Result<Arc<dyn File>> {
        let path = self.ident.dir.join(ShardFile::Segment(generation).name());
        Ok(self.env.disk.open(&path, OpenMode::Read)?)
    }
}
