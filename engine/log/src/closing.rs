//! Closes a log, and wakes one that an opening has resumed.
//!
//! A resumed log is *dormant*: its manifest still has the [mark](crate::manifest) of the last closing. It refuses records
//! as a full log does, until [`ShardLog::prepare`] has replaced that mark. So a run without writes changes no file, and
//! a log whose manifest says "closed" has no flush beyond the end that it names.

use crate::error::Result;
use crate::segments::{Maintenance, Preparation};
use crate::shard::ShardLog;
use slotcask_format::flush::FLUSH_CLOSE;
use slotcask_format::manifest::{CleanEnd, ManifestState};
use slotcask_format::mutants;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use std::sync::atomic::Ordering;

impl<S> ShardLog<S> {
    /// Wakes a dormant log that has refused a write. Returns whether it did.
    pub(crate) fn wake_for_writer(&self, maintenance: &mut Maintenance) -> Result<bool> {
        let is_due = {
            let writer = &self.locked.lock().writer;
            writer.is_dormant && writer.turned_away
        };
        if is_due {
            self.wake(maintenance)
                .inspect_err(|error| maintenance.refused = Some(error.clone()))?;
        }
        Ok(is_due)
    }

    fn wake(&self, maintenance: &mut Maintenance) -> Result<()> {
        if maintenance.manifest.is_closed() && !mutants::active("waking_keeps_mark") {
            self.mark(maintenance, maintenance.state.clone())?;
        }
        self.locked.lock().writer.is_dormant = false;
        Ok(())
    }

    /// Ends the manifest with a mark that holds `state`.
    fn mark(&self, maintenance: &mut Maintenance, state: ManifestState) -> Result<()> {
        self.check_poison()?;
        let Maintenance { manifest, state: before, .. } = maintenance;
        let room = match manifest.is_full_for(&state) {
            true => manifest.replace(&self.env, &self.ident, before, &state),
            false => Ok(()),
        };
        let marked = room.and_then(|()| manifest.mark(&state).map_err(|error| (error, true)));
        marked.map_err(|failure| self.poison_if_grave(failure))?;
        *before = state;
        Ok(())
    }

    /// Closes the log cleanly: flushes everything, and records the end in the manifest.
    ///
    /// # Errors
    /// Fails if the log is poisoned or a write fails. The next opening then recovers the log.
    pub fn close(&self) -> Result<()> {
        self.close_with(true)
    }

    /// Like [`ShardLog::close`]. A dormant log stays as it is, unless its readers have moved or it `records_time`.
    ///
    /// # Errors
    /// Same as [`ShardLog::close`].
    pub fn close_with(&self, records_time: bool) -> Result<()> {
        self.sync()?;
        loop {
            match self.prepare() {
                Ok(Preparation::Made) => {}
                Ok(Preparation::Enough | Preparation::AtLimit) => break,
                // The closing flush may still fit in the current segment.
                Err(error) if error.is_out_of_resources() => break,
                Err(error) => return Err(error),
            }
        }
        if self.needs_closing_flush() {
            self.wake(&mut self.lock_maintenance())?;
            if !self.lock().append_idle_flush(FLUSH_CLOSE) {
                // The next opening treats this as a crash. No data is lost.
                return Ok(());
            }
        }
        let mut previous = 0;
        // Take the flush role, which also waits for a flush that another thread is writing.
        while !self.try_lead(|flush, _| {
            while self.has_unflushed() && !self.commit.is_poisoned() {
                flush();
            }
            previous = self.chain.lock().previous;
        }) {
            std::thread::yield_now();
        }
        self.check_poison()?;
        let end = {
            let writer = &self.locked.lock().writer;
            CleanEnd {
                generation: writer.place.generation,
                offset: writer.place.offset,
                sequence: writer.next_sequence - 1,
                flush_checksum: previous,
            }
        };
        let mut maintenance = self.lock_maintenance();
        let mut state = maintenance.state.clone();
        self.list_readers(&mut state);
        if maintenance.manifest.is_closed() && !records_time && state == maintenance.state {
            return Ok(());
        }
        state.clean = Some(end);
        state.durable_sequence = state.durable_sequence.max(self.durable());
        state.time_floor_ms = state.time_floor_ms.max(self.now_ms());
        self.mark(&mut maintenance, state)?;
        drop(maintenance);
        self.locked.lock().writer.proven = end.sequence;
        if let Err(error) = self.shrink() {
            tracing::warn!(%error, "could not release unused space of a closed log");
        }
        Ok(())
    }

    /// The mark proves the last flush durable, so a closing saves the sync of an empty flush. It needs one to name the
    /// newest manifest record, to begin the active segment, or to let the spare shrink below the size of the last flush:
    /// an opening that finds the mark torn would write that flush again.
    fn needs_closing_flush(&self) -> bool {
        let named = self.chain.lock().manifest_named;
        let writer = &self.locked.lock().writer;
        named != self.manifest_sequence.load(Ordering::Acquire)
            || writer.place.offset == SEGMENT_DATA_OFFSET
            || writer.step > self.config.step_min()
    }
}
