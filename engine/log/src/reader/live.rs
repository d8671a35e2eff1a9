//! Reading a log that is open for writing.

use crate::config::LogIdent;
use crate::error::Result;
use crate::reader::recent::Flush;
use crate::reader::{Cursor, Gone, Hold, Position, Run, Source, Standing};
use crate::shard::ShardLog;
use slotcask_format::file_name::ShardFile;
use slotcask_format::history::History;
use slotcask_format::mutants;
use slotcask_io::{File, OpenMode};
use std::sync::Arc;

impl<S> ShardLog<S> {
    /// Creates a reader that begins with sequence `from`, which may lie in the future. While a reader exists, the
    /// newest flushes stay in memory, so a reader that keeps up reads no files.
    ///
    /// # Errors
    /// [`Gone`] if `from` is no longer in the log or its kept history.
    pub fn cursor(&self, from: u64) -> Result<Cursor, Gone> {
        let from = from.max(1);
        self.find(from)?;
        Ok(Cursor::new(from, self.recent.interest()))
    }

    /// Appends the next records to `out`, encoded as in the log: header, extension, key, value and padding. Returns
    /// `None` if there are no further durable records.
    ///
    /// Reads at most `max` bytes, but at least one batch. A cursor in the middle of a batch returns the whole batch, so
    /// the run may begin before the requested sequence.
    ///
    /// # Errors
    /// [`crate::LogError::Gone`] when the reader was too slow, and [`crate::LogError::Corrupt`] when a flush is
    /// damaged. An error does not move the cursor.
    pub fn read_run(&self, at: &mut Cursor, max: usize, out: &mut Vec<u8>) -> Result<Option<Run>> {
        at.read(self, max, out)
    }

    /// True if one flush in memory has all durable records from `from` on, and at most `max` bytes.
    #[must_use]
    pub fn is_at_hand(&self, from: u64, max: usize) -> bool {
        let is_all = |flush: Arc<Flush>| {
            flush.header.next_sequence() > self.durable() && flush.body.len() <= max
        };
        Source::recent(self, from).is_some_and(is_all)
    }

    /// Keeps the log readable from `from` on, within the limits that [`Hold`] describes.
    #[must_use]
    pub fn hold(&self, from: u64) -> Hold {
        self.holds.hold(from, self.recent.interest())
    }

    /// Registers `hook` to be called with the highest durable sequence whenever that advances,
    /// until the log is closed. Registering does not wake the shard's thread.
    ///
    /// The hook runs during a flush, before the waiting writers are woken. The hook must return soon and must not wait
    /// for a flush itself ([`crate::is_waking`]).
    pub fn on_durable(&self, hook: impl Fn(u64) + Send + Sync + 'static) {
        self.hooks.add(Box::new(hook));
    }

    /// True while a cursor, a hold or a [`crate::Keeping`] exists, or an absent reader needs the log.
    #[must_use]
    pub fn has_readers(&self) -> bool {
        self.recent.is_wanted() || self.keeps.oldest() != u64::MAX || self.retained.has_readers()
    }

    /// Makes the records up to `sequence` unreadable, as if they had left the kept history. The history loses them when
    /// they leave the log; until then, each opening must bar them again.
    pub fn bar_readers_through(&self, sequence: u64) {
        if !mutants::active("load_keeps_history") {
            let mut trail = self.trail.lock();
            trail.barred = trail.barred.max(sequence);
        }
    }

    /// The highest sequence that was passed to [`ShardLog::bar_readers_through`], or 0.
    #[must_use]
    pub fn barred(&self) -> u64 {
        self.trail.lock().barred
    }

    /// First sequence that can be read.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        self.trail.lock().oldest()
    }

    /// Checks whether `position` is part of this shard's epoch `history`, and whether the records
    /// after it can still be read.
    #[must_use]
    pub fn standing(&self, position: Position, history: &History) -> Standing {
        position.standing(history, self.ident.shard, self.oldest(), self.durable())
    }
}

impl<S> Source for ShardLog<S> {
    fn ident(&self) -> &LogIdent {
        &self.ident
    }

    fn segment_size(&self) -> u64 {
        self.config.segment_size
    }

    fn durable(&self) -> u64 {
        let durable = self.commit.durable();
        match mutants::active("reader_serves_unsynced") {
            true => self.recent.last().map_or(durable, |last| last.max(durable)),
            false => durable,
        }
    }

    fn recent(&self, sequence: u64) -> Option<Arc<Flush>> {
        self.recent.find(sequence).filter(|_| sequence > self.trail.lock().barred)
    }

    fn find(&self, sequence: u64) -> Result<u64, Gone> {
        let trail = self.trail.lock();
        trail.find(sequence).ok_or_else(|| Gone { oldest: trail.oldest() })
    }

    fn open(&self, generation: u64) -> Result<Arc<dyn File>> {
        if let Some(file) = self.files.get(generation) {
            return Ok(file);
        }
        // Kept history is opened on demand: it may have more files than there are descriptors.
        let path = self.ident.dir.join(ShardFile::Segment(generation).name());
        Ok(self.env.disk.open(&path, OpenMode::Pooled)?)
    }
}
