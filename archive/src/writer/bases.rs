//! Uploads bases when they are due, and runs retention between them.
//!
//! `done` is put last: after all parts, and after the chunks that reach the base's moment. A later line that continues
//! those chunks therefore has all records of the base in its own history.

use crate::bucket::{Bucket, Sealed};
use crate::error::Result;
use crate::names::LineId;
use crate::objects::{Base, Pieces};
use crate::survey::Survey;
use crate::writer::{BaseReader, LOOK_EVERY, LastBase, Moment, Retry, Run, Writer};
use slotcask_format::mutants;
use std::sync::Arc;
use std::time::Duration;

/// Parts to upload at once. The chunks need room on the same connection.
const PARTS_AT_ONCE: usize = 4;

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
    /// When the next pass of retention is due, on the monotonic clock.
    retain_at: Duration,
}

/// A base that is being uploaded.
#[derive(Debug)]
pub(super) struct Upload {
    line: LineId,
    number: u64,
    /// The content of `done`, as far as it is known.
    pub base: Base,
    is_chosen: bool,
    /// All parts are made.
    pub is_read: bool,
    /// Parts that are not confirmed.
    pending: Vec<Sealed>,
    done: Option<Sealed>,
}

impl Upload {
    pub(super) fn new(line: LineId, number: u64) -> Self {
        Self {
            line,
            number,
            base: Base::default(),
            is_chosen: false,
            is_read: false,
            pending: Vec::new(),
            done: None,
        }
    }

    /// Makes parts of `size` bytes until enough are pending. `choose` chooses the moment, and fills in the base.
    pub(super) fn read(
        &mut self,
        (bucket, size): (&Bucket, usize),
        reader: &mut dyn BaseReader,
        choose: &dyn Fn(&mut dyn BaseReader) -> Result<Base>,
    ) -> Result<()> {
        while !self.is_read && self.pending.len() < PARTS_AT_ONCE {
            let mut pieces = Pieces::default();
            while !self.is_read && pieces.0.len() < size {
                if reader.read(size - pieces.0.len(), &mut pieces)? {
                    continue;
                }
                self.is_read = std::mem::replace(&mut self.is_chosen, true);
                if !self.is_read {
                    self.base =
                        Base { parts: self.base.parts, bytes: self.base.bytes, ..choose(reader)? };
                }
            }
            self.pending.push(bucket.seal(self.line.part(self.number, self.base.parts), &pieces.0));
            self.base.parts += 1;
            self.base.bytes += pieces.0.len() as u64;
        }
        Ok(())
    }

    /// Puts the pending parts, and adds the confirmed bytes to `bytes`.
    pub(super) fn put_parts(&mut self, bucket: &Bucket, bytes: &mut u64) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let mut results = bucket.put_all(&self.pending.iter().collect::<Vec<_>>()).into_iter();
        let mut first_error = Ok(());
        self.pending.retain(|part| match results.next() {
            Some(Err(error)) => {
                first_error = first_error.clone().and(Err(error));
                true
            }
            _ => {
                *bytes += part.bytes.len() as u64;
                false
            }
        });
        first_error
    }

    /// Puts `done`. `until` counts only in the first call, because a repeated put must have the same content.
    pub(super) fn put_done(&mut self, bucket: &Bucket, until: u64) -> Result<()> {
        bucket.put(self.done.get_or_insert_with(|| {
            self.base.until = until;
            bucket.seal(self.line.done(self.number), &self.base.encode())
        }))
    }
}

impl BaseWriter {
    /// Creates the actor.
    #[must_use]
    pub fn new(writer: Arc<Writer>) -> Self {
        let work = Work { writer, upload: None, number: 0, retain_at: Duration::ZERO };
        Self { retry: Retry::default(), work }
    }

    /// Does the work that is due. Returns the time until the next step.
    pub fn step(&mut self) -> Duration {
        let writer = Arc::clone(&self.work.writer);
        self.retry.run(&writer, |state| &mut state.base_error, || self.work.step())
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
        if self.upload.is_none() && self.is_due(&run, wanted_ms) {
            let reader = self.writer.source.base()?;
            *self.writer.base.lock() = Some(reader);
            self.number += 1;
            self.upload = Some(Upload::new(run.line, self.number));
        }
        if self.upload.is_some() {
            return self.advance(run.line);
        }
        if self.writer.now() >= self.retain_at {
            // A failed pass is repeated sooner, but not so often that its requests cost much.
            self.retain_at = self.writer.now() + self.writer.settings.retain_every / 60;
            self.retain(run.line)?;
            self.retain_at = self.writer.now() + self.writer.settings.retain_every;
        }
        Ok(LOOK_EVERY)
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
        (self.upload, *self.writer.base.lock()) = (None, None);
        self.writer.state.lock().base_moved = None;
    }

    /// Reads the next parts. Returns false if the guard has ended the base.
    fn read(&mut self) -> Result<bool> {
        let writer = &*self.writer;
        let Some(upload) = self.upload.as_mut().filter(|it| !it.is_read && it.pending.is_empty())
        else {
            return Ok(true);
        };
        let line = upload.line;
        let made =
            || writer.state.lock().run_of(line).map(|run| run.made.clone()).unwrap_or_default();
        let choose = |reader: &mut dyn BaseReader| {
            // Chunks that were made before the moment have no later records.
            let before = made();
            let (Moment { time_ms, ends }, description) = reader.choose()?;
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
        let Some(reader) = base.as_mut() else { return Ok(false) };
        upload.read((&writer.bucket, writer.settings.object_size), &mut **reader, &choose)?;
        if upload.is_read {
            *base = None;
        }
        writer.state.lock().base_moved = (!upload.is_read).then(|| writer.now());
        Ok(true)
    }

    fn advance(&mut self, line: LineId) -> Result<Duration> {
        let read = self.read();
        if !matches!(read, Ok(true)) {
            self.end_upload();
        }
        let (writer, mut bytes) = (&*self.writer, 0);
        let Some(upload) = &mut self.upload else { return read.map(|_| LOOK_EVERY) };
        let put = upload.put_parts(&writer.bucket, &mut bytes);
        writer.state.lock().uploaded_bytes += bytes;
        if !(upload.is_read && mutants::active("done_before_parts")) {
            put?;
        }
        if !upload.is_read {
            return Ok(Duration::ZERO);
        }
        let moment = Moment { time_ms: upload.base.time_ms, ends: upload.base.ends.clone() };
        let until = {
            let mut state = writer.state.lock();
            state.wanted_ms = state.wanted_ms.max(moment.time_ms);
            state
                .run_of(line)
                .filter(|run| run.confirmed.covers(&moment))
                .map(|run| run.confirmed.next)
        };
        let Some(until) = until else { return Ok(CHUNKS_EVERY) };
        upload.put_done(&writer.bucket, until)?;
        let Base { time_ms, bytes, log_bytes, .. } = upload.base;
        tracing::info!(url = writer.bucket.url(), bytes, "the archive has a new base");
        let mut state = writer.state.lock();
        if let Some(run) = state.run_of(line) {
            run.base = Some(LastBase { time_ms, bytes, log_bytes });
        }
        state.note_restorable();
        self.upload = None;
        Ok(Duration::ZERO)
    }

    fn retain(&self, line: LineId) -> Result<()> {
        let writer = &*self.writer;
        let survey = Survey::of(&writer.bucket)?;
        // Only the newest writer may retire anything. The log writer ends an older line.
        if survey.lines.keys().next_back() != Some(&line) {
            return Ok(());
        }
        if survey.lines[&line].end.last.is_some() && survey.chain_of(line).is_none() {
            tracing::error!(
                url = writer.bucket.url(),
                "the archive has lost its base, and gets a new one"
            );
            writer.state.lock().run_of(line).into_iter().for_each(|run| run.base = None);
            return Ok(());
        }
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let goes_on = || {
            let mut state = writer.state.lock();
            !state.is_stopped && state.run_of(line).is_some()
        };
        survey.retain(
            writer.source.now_ms(),
            (ms(writer.settings.keep), ms(writer.settings.grace)),
            &goes_on,
        )
    }
}
