//! Uploads bases when they are due, and runs the upkeep between them.
//!
//! `done` is put last: after all parts, and after the chunks that reach the base's moment. A later line that continues
//! those chunks therefore has all records of the base in its own history.

use crate::error::{Error, Result};
use crate::names::LineId;
use crate::objects::Base;
use crate::writer::upkeep::Upkeep;
use crate::writer::upload::Upload;
use crate::writer::{BaseReader, LOOK_EVERY, LastBase, Moment, Retry, Run, Writer};
use slotcask_format::mutants;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which a base looks whether the chunks have reached it.
const CHUNKS_EVERY: Duration = Duration::from_millis(10);

/// The actor that uploads bases and runs retention.
#[derive(Debug)]
pub struct BaseWriter {
    retry: Retry,
    work: Work,
}

#[derive(Debug)]
struct Work {
    writer: Arc<Writer>,
    upload: Option<Upload>,
    /// Number of the last base. No number is used twice, because a failed put may still arrive.
    number: u64,
    /// No base begins before this time on the monotonic clock.
    base_at: Duration,
    upkeep: Upkeep,
}

impl BaseWriter {
    /// Creates the actor.
    #[must_use]
    pub fn new(writer: Arc<Writer>) -> Self {
        let (base_at, upkeep) = Default::default();
        let work = Work { writer, upload: None, number: 0, base_at, upkeep };
        Self { retry: Retry::default(), work }
    }

    /// Does the work that is due. Returns the time until the next step.
    pub fn step(&mut self) -> Duration {
        let writer = Arc::clone(&self.work.writer);
        let wait = self.retry.run(&writer, |state| &mut state.base_error, |_| self.work.step());
        self.work.upkeep.step(&writer, self.work.upload.is_some());
        wait
    }
}

impl Work {
    fn step(&mut self) -> Result<Duration> {
        let (run, wanted_ms) = {
            let state = self.writer.state.lock();
            (state.run.clone().filter(|_| !state.is_stopped), state.base_wanted_ms)
        };
        if self
            .upload
            .as_ref()
            .is_some_and(|upload| run.as_ref().is_none_or(|run| run.line != upload.line))
        {
            self.end_upload();
        }
        let Some(run) = run else { return Ok(LOOK_EVERY) };
        if self.upload.is_none()
            && self.writer.now() >= self.base_at
            && self.is_due(&run, wanted_ms)
        {
            let reader = self.writer.source.base()?;
            let mut base = self.writer.base.lock();
            if self.writer.state.lock().is_stopped {
                return Ok(LOOK_EVERY);
            }
            self.number += 1;
            (*base, self.upload) = (Some(reader), Some(Upload::new(run.line, self.number)));
        }
        self.advance(run.line)
    }

    fn is_due(&self, run: &Run, wanted_ms: u64) -> bool {
        let Some(base) = run.base.filter(|base| base.time_ms >= wanted_ms) else { return true };
        let settings = &self.writer.settings;
        let age = Duration::from_millis(self.writer.source.now_ms().saturating_sub(base.time_ms));
        let logged = run.made.log_bytes.saturating_sub(base.log_bytes);
        let has_outgrown =
            logged > base.bytes.max(settings.base_after) && age >= settings.base_spacing;
        // An idle store gets a base too, though seldom, so that retention can remove its empty chunks.
        let every =
            if logged > 0 { settings.base_every } else { settings.keep.max(settings.base_every) };
        has_outgrown || age >= every
    }

    fn end_upload(&mut self) {
        if let Some(upload) = self.upload.take().filter(|upload| !upload.may_be_done()) {
            self.upkeep.abandon(upload.line, upload.number);
        }
        *self.writer.base.lock() = None;
        self.writer.state.lock().base_moved = None;
    }

    /// Makes the next parts, unless some are pending.
    fn read(&mut self) -> Result<()> {
        let writer = &*self.writer;
        let Some(upload) = self.upload.as_mut().filter(|it| !it.is_read && it.pending.is_empty())
        else {
            return Ok(());
        };
        let line = upload.line;
        let made =
            || writer.state.lock().run_of(line).map(|run| run.made.clone()).unwrap_or_default();
        let choose = |reader: &mut dyn BaseReader| {
            // Chunks that were made before the moment have no later records.
            let before = made();
            let (Moment { time_ms, ends }, description) = reader.choose()?;
            writer.check_clock();
            let time_ms = time_ms.max(made().time_ms + 1);
            Ok(Base {
                time_ms,
                first: before.next,
                log_bytes: before.log_bytes,
                ends,
                description,
                ..Base::default()
            })
        };
        let mut base = writer.base.lock();
        writer.guard_base(&mut base);
        let reader = base.as_mut().ok_or(Error::BaseTooSlow)?;
        let may_read_live = writer.now() >= writer.state.lock().merges_until;
        upload.read(
            (&writer.bucket, writer.settings.object_size),
            &mut **reader,
            may_read_live.then_some(&choose),
        )?;
        if upload.is_read {
            *base = None;
        }
        writer.state.lock().base_moved = (!upload.is_read).then(|| writer.now());
        Ok(())
    }

    /// Ends the base because of `error`, and returns that. Another base begins after a pause.
    fn give_up(&mut self, line: LineId, error: Error) -> Error {
        self.end_upload();
        self.base_at = self.writer.now() + self.writer.settings.stall;
        let error = if matches!(error, Error::LogGone) { Error::BaseTooSlow } else { error };
        if let Some(run) = self.writer.state.lock().run_of(line) {
            run.base_failure = Some(error.clone());
        }
        error
    }

    fn advance(&mut self, line: LineId) -> Result<Duration> {
        self.read().map_err(|error| self.give_up(line, error))?;
        let (writer, mut bytes) = (&*self.writer, 0);
        let Some(upload) = &mut self.upload else { return Ok(LOOK_EVERY) };
        let put = upload.put_parts(&writer.bucket, &mut bytes);
        writer.state.lock().uploaded_bytes += bytes;
        if !(upload.is_read && mutants::active("done_before_parts")) {
            put?;
            if !upload.is_read || !upload.pending.is_empty() {
                return Ok(if bytes > 0 { Duration::ZERO } else { LOOK_EVERY });
            }
        }
        let moment = Moment { time_ms: upload.base.time_ms, ends: upload.base.ends.clone() };
        let until = {
            let mut state = writer.state.lock();
            if state.run_of(line).is_some() {
                state.want(&moment);
            }
            state
                .run_of(line)
                .filter(|run| run.confirmed.covers(&moment))
                .map(|run| run.confirmed.next)
        };
        let Some(until) = until else { return Ok(CHUNKS_EVERY) };
        // Restores would ignore the base of a replaced writer.
        if !writer.bucket.is_newest(line)? {
            writer.state.lock().run.take_if(|run| run.line == line);
            return Ok(LOOK_EVERY);
        }
        // A starting archiver that needs room takes these parts for those of an ended line.
        if !mutants::active("done_before_parts")
            && !writer.bucket.has_parts(line, upload.number, &upload.base)?
        {
            let error = Error::Unavailable {
                action: "complete",
                url: writer.bucket.url_of(&line.base(upload.number)),
                reason: "some of its parts have vanished".to_owned(),
                advice: "another base follows. Check that nothing else deletes objects there",
            };
            return Err(self.give_up(line, error));
        }
        upload.put_done(&writer.bucket, until)?;
        let Base { time_ms, first, bytes, log_bytes, .. } = upload.base;
        tracing::info!(url = writer.bucket.url(), bytes, "the archive has a new base");
        let mut state = writer.state.lock();
        if let Some(run) = state.run_of(line) {
            (run.base, run.base_failure) =
                (Some(LastBase { time_ms, first, bytes, log_bytes }), None);
        }
        state.note_restorable();
        self.upload = None;
        Ok(Duration::ZERO)
    }
}
