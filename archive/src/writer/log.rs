//! Uploads the log as chunks.
//!
//! A **round** takes a moment of the source, and reads all streams up to it, in the order of their times. It makes one
//! chunk, or several if the records exceed the size of an object. No record is dated at or before the time of an earlier
//! chunk, so a restore to a time gives the same state whenever it runs.
//!
//! Waves keep their order, and each lies in one chunk, with one date. So the archive ends between two waves whenever its
//! writer stops, and a follower with other times can continue it.

use crate::bucket::Sealed;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::lines::WINDOW;
use crate::names::{ChunkName, GROUP, LineId};
use crate::objects::{ChunkHead, Piece, PieceKind, Pieces};
use crate::writer::claim::Claim;
use crate::writer::clones::Watch;
use crate::writer::pace::Pace;
use crate::writer::{LOOK_EVERY, LogReader, Moment, RETRY_MAX, Retry, Tip, Wave, Writer};
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause after a lost race for a line, in milliseconds.
const RACE_PAUSE_MS: u64 = 1000;

/// The longest pause after a failed claim on a back end that answers. Each claim costs several listings.
const CLAIM_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A source in standby keeps its log for this time beyond an interval, so that it can continue the archive once it leads.
/// The archive of an idle leader ends earlier, but then no changes lie in between.
const STANDBY_TIME: Duration = Duration::from_secs(60);

/// Bytes of pieces beyond which a chunk might be too large for a reader.
const CHUNK_LEN_MAX: usize = 1 << 30;

/// The actor that claims a line and uploads its chunks.
pub struct LogWriter {
    writer: Arc<Writer>,
    retry: Retry,
    line: Option<Open>,
    watch: Option<Watch>,
    /// The source's epoch or term at the last step, if it was the leader.
    tenure: Option<u64>,
    /// In standby: times on the monotonic clock, each with the source's positions at that time.
    marks: VecDeque<(Duration, Vec<u64>)>,
}

/// A line that is being written.
struct Open {
    id: LineId,
    /// The epoch or term in which it was claimed.
    tenure: u64,
    reader: Box<dyn LogReader>,
    made: Tip,
    round: Option<Round>,
    pace: Pace,
    /// Until the first round of a line that continues another has ended: the time of that line's end.
    continues_ms: Option<u64>,
    /// A listing has shown the chunks below this number.
    checked: u64,
    /// Chunks after the confirmed ones, each with its end. The object is `None` once its own put is confirmed.
    pending: VecDeque<(Option<Sealed>, Tip)>,
    /// Times on the monotonic clock: of the last round, the last chunk, and the last look for a newer line.
    round_at: Option<Duration>,
    chunk_at: Option<Duration>,
    listed_at: Duration,
}

struct Round {
    moment: Moment,
    /// The next records of each stream.
    ahead: Vec<Option<Ahead>>,
}

#[derive(Clone)]
struct Ahead {
    records: Vec<u8>,
    last: u64,
    time_ms: u64,
    wave: Option<Wave>,
}

impl LogWriter {
    /// Creates the actor.
    #[must_use]
    pub fn new(writer: Arc<Writer>) -> Self {
        let tenure = writer.source.tenure();
        Self {
            writer,
            retry: Retry::default(),
            line: None,
            watch: None,
            tenure,
            marks: VecDeque::new(),
        }
    }

    /// Does the work that is due. Returns the time until the next step.
    pub fn step(&mut self) -> Duration {
        let (writer, line) = (&*self.writer, &mut self.line);
        let tenure = writer.source.tenure();
        // Another leader may end the gap, and this source may then continue that leader's line.
        if std::mem::replace(&mut self.tenure, tenure) != tenure
            && std::mem::take(&mut writer.state.lock().has_gap)
        {
            writer.source.hold(&writer.source.ends());
        }
        {
            let mut state = writer.state.lock();
            let has_ended =
                |open: &mut Open| Some(open.tenure) != tenure || state.run_of(open.id).is_none();
            if line.take_if(has_ended).is_some() {
                state.run = None;
            }
            if !std::mem::replace(&mut state.leads, tenure.is_some()) {
                (state.since_ms, state.restorable_ms) = (writer.source.now_ms(), None);
                (state.log_error, self.retry) = (None, Retry::default());
                state.inherited = None;
            }
        }
        let Some(tenure) = tenure else {
            self.stand_by();
            return LOOK_EVERY;
        };
        self.marks.clear();
        writer.state.lock().step_began = Some(writer.now());
        let wait = self.retry.run(
            writer,
            |state| &mut state.log_error,
            |pause_max| {
                let Some(open) = line else {
                    return claim(writer, tenure, (line, &mut self.watch), pause_max);
                };
                let result = open.step(writer);
                if matches!(result, Err(Error::LogGone)) {
                    writer.state.lock().note_gap();
                }
                result
            },
        );
        writer.state.lock().step_began = None;
        wait
    }

    /// Lets the source drop all but its latest records.
    fn stand_by(&mut self) {
        let (source, now) = (&self.writer.source, self.writer.now());
        if self.marks.back().is_none_or(|(at, _)| now >= *at + Duration::from_secs(1)) {
            self.marks.push_back((now, source.ends()));
        }
        let kept = STANDBY_TIME + self.writer.settings.interval;
        while let Some((_, ends)) = self.marks.front().filter(|(at, _)| now >= *at + kept) {
            source.hold(ends);
            self.marks.pop_front();
        }
    }
}

fn claim(
    writer: &Writer,
    tenure: u64,
    (line, watch): (&mut Option<Open>, &mut Option<Watch>),
    pause_max: &mut Duration,
) -> Result<Duration> {
    let (had_gap, gaps) = {
        let state = writer.state.lock();
        (state.has_gap, state.gaps)
    };
    let ids = writer.bucket.line_ids();
    let claim = ids.clone().and_then(|ids| writer.claim(&ids, !had_gap, watch));
    let is_unwritten = matches!(claim, Ok(Claim::Unwritten(_)));
    writer.state.lock().inherited =
        ids.iter().flatten().next_back().copied().filter(|_| is_unwritten);
    // An empty listing may come from a lost mount, which costs no further requests.
    let is_denied =
        matches!(claim, Err(Error::Unavailable { .. })) && ids.is_ok_and(|ids| !ids.is_empty());
    if let (Err(_), Some(watch)) = (&claim, watch.as_mut()) {
        watch.note_outage(&writer.settings, writer.now());
    } else if is_unwritten || is_denied {
        *pause_max = (writer.settings.idle_interval / 2).clamp(RETRY_MAX, CLAIM_PAUSE_MAX);
    }
    let (run, has_gap) = match claim? {
        Claim::Won(run, has_gap) => (run, has_gap),
        Claim::Lost => return Ok(Duration::from_millis(writer.bucket.random() % RACE_PAUSE_MS)),
        Claim::Unwritten(error) => return Err(error),
        Claim::Waits(left) => {
            return Err(Error::Unavailable {
                action: "continue",
                url: writer.bucket.url().to_owned(),
                reason: format!(
                    "its writer did not stop cleanly, and may still run on another machine or volume, so this one watches it for {} s more",
                    left.as_secs() + 1
                ),
                advice: "wait after a reboot or a move, and start the clone of a volume without the archive",
            });
        }
    };
    *watch = None;
    let now_ms = writer.source.now_ms();
    let (url, id, made) = (writer.bucket.url(), run.line, run.made.clone());
    let mut state = writer.state.lock();
    // The guard has released the log during the claim.
    if state.gaps != gaps {
        return Ok(Duration::ZERO);
    }
    if has_gap && !had_gap {
        state.gaps += 1;
        tracing::warn!(
            url,
            "the log of this store does not continue the archive: the times until the next base cannot be restored"
        );
    }
    tracing::info!(url, line = %id, needs_base = run.base.is_none(), "the archiver has begun a line");
    writer.source.hold(&made.ends);
    (state.run, state.has_gap) = (Some(*run), false);
    state.had_line = true;
    state.set_back(now_ms + 1);
    state.note_restorable();
    drop(state);
    let continues_ms = (made.next > 0).then_some(made.time_ms);
    let (reader, pending, listed_at) = (writer.source.reader(), VecDeque::new(), writer.now());
    *line = Some(Open {
        id,
        tenure,
        reader,
        checked: made.next,
        made,
        round: None,
        pace: Pace::default(),
        continues_ms,
        pending,
        round_at: None,
        chunk_at: None,
        listed_at,
    });
    Ok(Duration::ZERO)
}

impl Open {
    fn step(&mut self, writer: &Writer) -> Result<Duration> {
        let (settings, now) = (&writer.settings, writer.now());
        // After an outage, another writer may have taken over.
        if now >= self.listed_at + settings.idle_interval {
            if !self.check_line(writer)? {
                return Ok(Duration::ZERO);
            }
            self.check_chunks(writer)?;
            self.listed_at = now;
        }
        let is_wanted = !self.made.covers(&writer.state.lock().wanted);
        let has_passed =
            |at: Option<Duration>, time| at.is_none_or(|at| now >= at.saturating_add(time));
        let is_free = self.round.is_none() && self.pending.is_empty();
        if is_free && (is_wanted || has_passed(self.round_at, settings.interval)) {
            let mut moment = writer.source.moment()?;
            // After the clock was set back, the chunk still reaches the dates of earlier rounds.
            if self.made.dated_ms > moment.time_ms + 1 {
                moment.time_ms = self.made.dated_ms;
            }
            self.round_at = Some(now);
            let has_records = writer.source.has_changes(&self.made.ends, &moment.ends);
            if has_records || is_wanted || has_passed(self.chunk_at, settings.idle_interval) {
                self.round = Some(Round { ahead: vec![None; moment.ends.len()], moment });
                self.chunk_at = Some(now);
            }
        }
        let mut read = Ok(());
        while read.is_ok() && self.round.is_some() && (self.pending.len() as u64) < WINDOW {
            read = self.make_chunk(writer);
        }
        if read.is_err() {
            // Otherwise the steps before the next interval would succeed, and hide the error.
            self.round_at = None;
        }
        self.upload(writer).and(read)?;
        // Restores ignore the chunks of a replaced line, so a flush must not count them.
        let needs_listing = writer.state.lock().needs_listing();
        if needs_listing && !self.check_line(writer)? {
            return Ok(Duration::ZERO);
        }
        let due = self.round_at.unwrap_or(now).saturating_add(settings.interval);
        Ok(if self.round.is_some() || !self.pending.is_empty() {
            Duration::ZERO
        } else {
            due.saturating_sub(writer.now()).min(LOOK_EVERY)
        })
    }

    /// Returns whether this line is the newest one. Otherwise ends its run.
    fn check_line(&self, writer: &Writer) -> Result<bool> {
        let (requested, restorable) = {
            let mut state = writer.state.lock();
            (state.requested, state.run_of(self.id).and_then(|run| run.restorable().cloned()))
        };
        let is_newest = writer.bucket.is_newest(self.id)?;
        if is_newest {
            let mut state = writer.state.lock();
            state.listed_for = requested;
            if let Some(run) = state.run_of(self.id) {
                run.listed = restorable;
            }
        } else {
            tracing::warn!(url = writer.bucket.url(), line = %self.id, "the archive has a newer line, or has lost this one");
            writer.state.lock().run = None;
        }
        Ok(is_newest)
    }

    /// Asks for a new base if chunks have vanished that were confirmed since the last check.
    fn check_chunks(&mut self, writer: &Writer) -> Result<()> {
        let Some(base) = writer.state.lock().run_of(self.id).and_then(|run| run.base) else {
            return Ok(());
        };
        let new = self.checked.max(base.first)..self.made.next - self.pending.len() as u64;
        let lacks_some = || {
            let mut found = 0;
            for group in new.start / GROUP..new.end.div_ceil(GROUP) {
                let chunks = writer.bucket.chunks_in(self.id, group)?;
                found +=
                    chunks.iter().filter(|(name, _)| new.contains(&name.number)).count() as u64;
            }
            Ok::<_, Error>(found < new.end.saturating_sub(new.start))
        };
        // A cut listing looks like a loss.
        let has_lost =
            lacks_some().and_then(|lacks| if lacks { lacks_some() } else { Ok(false) })?;
        self.checked = new.end;
        if has_lost {
            writer.note_loss(self.id, &writer.bucket.missing(&self.id.some_chunk(new.start)));
        }
        Ok(())
    }

    /// Returns the earliest credible date of the records that continue a line which ends at `end_ms`. If the clock was set
    /// meanwhile, nothing tells on which side of that step a record was written, so only those that have not waited count.
    fn dates_from(&self, writer: &Writer, end_ms: u64) -> u64 {
        let (source, then_ms) = (&writer.source, self.made.fingerprint.cast_signed());
        let has_stepped = source.offset_ms().is_some_and(|offset_ms| {
            offset_ms.abs_diff(then_ms) > SKEW_MS_MAX
                || source.has_stepped_since(end_ms.saturating_add_signed(then_ms.saturating_neg()))
        });
        let recent_ms = source.now_ms().saturating_sub(writer.settings.interval.as_millis() as u64);
        let steady_ms = recent_ms.saturating_sub(SKEW_MS_MAX).min(source.steady_since_ms());
        end_ms.saturating_sub(SKEW_MS_MAX).max(if has_stepped { steady_ms } else { 0 })
    }

    /// Makes the next chunk of the round. After an error, a new round reads the same records again.
    fn make_chunk(&mut self, writer: &Writer) -> Result<()> {
        let Some(mut round) = self.round.take() else { return Ok(()) };
        let (mut pieces, mut ends) = (Pieces::default(), self.made.ends.clone());
        let earliest_ms = self.made.time_ms + 1;
        let latest_ms = writer.source.now_ms() + SKEW_MS_MAX;
        let dated_ms = self.continues_ms.map(|end_ms| self.dates_from(writer, end_ms)..=latest_ms);
        // The wave and the date of the last piece.
        let (mut spare, mut last_wave, mut last_ms) = (Vec::new(), None, 0);
        let mut latest_date_ms = self.made.dated_ms;
        let time_ms = loop {
            for (stream, ahead) in round.ahead.iter_mut().enumerate() {
                if ahead.is_none() && ends[stream] < round.moment.ends[stream] {
                    let mut records = std::mem::take(&mut spare);
                    let (last, time_ms) = self.reader.read(stream, ends[stream], &mut records)?;
                    // Another clock has dated these records, so their true times are unknown. 0 is no date.
                    if dated_ms.as_ref().is_some_and(|it| time_ms > 0 && !it.contains(&time_ms)) {
                        return Err(Error::LogGone);
                    }
                    let time_ms = time_ms.min(latest_ms).max(earliest_ms);
                    *ahead = Some(Ahead { records, last, time_ms, wave: self.reader.wave() });
                }
            }
            let next = round.ahead.iter().zip(0..);
            let next = next.filter_map(|(it, at)| it.as_ref().map(|it| (it.wave, it.time_ms, at)));
            let Some((wave, time_ms, stream)) = next.min() else {
                self.continues_ms = None;
                break round.moment.time_ms.max(earliest_ms);
            };
            let is_in_wave = wave.is_some() && wave == last_wave;
            let may_end = !is_in_wave || mutants::active("chunk_ends_within_wave");
            if may_end && pieces.0.len() >= writer.settings.object_size {
                // Records that the moment does not cover may follow with earlier times.
                let complete_ms = (time_ms - 1).min(round.moment.time_ms).max(self.made.time_ms);
                self.round = Some(round);
                break complete_ms;
            }
            let Ahead { records, last, .. } = round.ahead[stream].take().expect("it has a time");
            // Only a wave of many large batches gets this far. A base takes its place.
            if is_in_wave && pieces.0.len() + records.len() > CHUNK_LEN_MAX {
                return Err(Error::LogGone);
            }
            // The wall clock may be set between the reads of two parts.
            if !is_in_wave || mutants::active("parts_have_own_dates") {
                (last_wave, last_ms) = (wave, time_ms);
            }
            pieces.push(&Piece {
                kind: if wave.is_some() { PieceKind::Wave } else { PieceKind::Log },
                stream: stream as u8,
                time_ms: last_ms,
                last,
                bytes: &records,
            });
            (ends[stream], spare, latest_date_ms) = (last, records, latest_date_ms.max(last_ms));
            spare.clear();
        };
        writer.check_clock();
        if writer.state.lock().run_of(self.id).is_none() {
            self.round = None;
            return Ok(());
        }
        let (number, log_bytes) = (self.made.next, self.made.log_bytes + pieces.0.len() as u64);
        let fingerprint = match writer.source.offset_ms() {
            Some(offset_ms) => offset_ms.cast_unsigned(),
            None if pieces.0.is_empty() => self.made.fingerprint,
            None => writer.source.fingerprint(&ends),
        };
        self.made = Tip {
            next: number + 1,
            time_ms,
            dated_ms: latest_date_ms,
            ends: ends.clone(),
            log_bytes,
            fingerprint,
        };
        let mut has_base = false;
        if let Some(run) = writer.state.lock().run_of(self.id) {
            (run.made, has_base) = (self.made.clone(), run.base.is_some());
            if mutants::active("log_released_before_confirmation") {
                writer.source.hold(&ends);
            }
        }
        let head = ChunkHead {
            confirmed: number - self.pending.len() as u64,
            log_bytes,
            fingerprint,
            has_base,
            ends,
        };
        let (name, content) =
            (ChunkName { line: self.id, number, time_ms }.object(), head.encode(&pieces));
        drop(pieces);
        self.pending.push_back((Some(writer.bucket.seal(name, &content)), self.made.clone()));
        Ok(())
    }

    /// Puts unconfirmed chunks, and releases the log up to the first one that stays unconfirmed.
    fn upload(&mut self, writer: &Writer) -> Result<()> {
        let objects = self.pending.iter().filter_map(|(object, _)| object.as_ref());
        let (results, mut first_error, mut bytes) =
            (self.pace.put(&writer.bucket, objects), Ok(()), 0);
        let objects =
            self.pending.iter_mut().map(|(object, _)| object).filter(|object| object.is_some());
        for (object, result) in objects.zip(results) {
            if result.is_ok() {
                bytes += object.take().map_or(0, |object| object.bytes.len() as u64);
            }
            first_error = first_error.and(result);
        }
        let count = self.pending.iter().take_while(|(object, _)| object.is_none()).count();
        let confirmed = self.pending.drain(..count).next_back();
        let mut state = writer.state.lock();
        state.uploaded_bytes += bytes;
        if let Some(((_, tip), run)) = confirmed.zip(state.run_of(self.id)) {
            writer.source.hold(&tip.ends);
            run.confirmed = tip;
            state.note_restorable();
        }
        first_error
    }
}

impl std::fmt::Debug for LogWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogWriter").field("retry", &self.retry).finish_non_exhaustive()
    }
}
