//! The steps of an archiver. Three actors share its state, each on a thread of its own or in a simulation.
//!
//! | actor | work | blocks on the back end |
//! | --- | --- | --- |
//! | [`LogWriter`] | claims a line, and uploads chunks | yes |
//! | [`BaseWriter`] | uploads bases, and runs retention | yes |
//! | [`Writer::guard`] | frees the store's disk during an outage | no |

mod backup;
mod bases;
mod claim;
mod clones;
mod log;
mod pace;
mod source;
mod standby;
mod status;
mod succession;
mod upkeep;
mod upload;

pub use backup::back_up;
pub use bases::BaseWriter;
pub use claim::take_over;
pub use log::LogWriter;
pub use source::{BaseReader, LogReader, Moment, Source, Standing, Wave};
pub use standby::Standby;
pub use status::{Phase, Status};
pub use succession::{Build, check_owner, pass_on, succeed};

use crate::bucket::Bucket;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::names::LineId;
use crate::time::Time;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Interval at which an actor without work looks for some.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Limits of the pause after a failed step. Each failure doubles it.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The times and sizes of an archiver.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Time between two chunks.
    pub interval: Duration,
    /// Time between two chunks without records, and between two looks for a newer line.
    pub idle_interval: Duration,
    /// How far back restores can go.
    pub keep: Duration,
    /// Time between the retirement of an object and its deletion.
    pub grace: Duration,
    /// Maximum bytes of disk that the store spends on log that is not uploaded.
    pub backlog: u64,
    /// Time between two bases of a store that changes.
    pub base_every: Duration,
    /// Minimum time between two bases.
    pub base_spacing: Duration,
    /// Minimum bytes of log that cause a base before `base_every`.
    pub base_after: u64,
    /// Time between two passes of retention.
    pub retain_every: Duration,
    /// Time without progress after which a base lets the store merge again; also the length of its pauses.
    pub stall: Duration,
    /// Bytes of records in one object.
    pub object_size: usize,
}

impl Default for Settings {
    fn default() -> Self {
        let day = Duration::from_secs(86_400);
        Self {
            interval: Duration::from_secs(1),
            idle_interval: Duration::from_secs(60),
            keep: 7 * day,
            grace: day,
            backlog: 4 << 30,
            base_every: day,
            base_spacing: Duration::from_secs(600),
            base_after: 64 << 20,
            retain_every: Duration::from_secs(3600),
            stall: Duration::from_secs(30),
            object_size: 4 << 20,
        }
    }
}

/// The state that the actors of an archiver share.
pub struct Writer {
    bucket: Bucket,
    source: Box<dyn Source>,
    settings: Settings,
    /// Never held during a request or a read of the store.
    state: Mutex<State>,
    /// The running base. Never held during a request.
    base: Mutex<Option<Box<dyn BaseReader>>>,
}

#[derive(Debug, Default)]
struct State {
    /// The line that is being written.
    run: Option<Run>,
    /// The archive's newest line, if this source may succeed it, but could not put a line of its own.
    inherited: Option<LineId>,
    /// The log after the archive's end is gone or damaged. The next line needs a base.
    has_gap: bool,
    /// This archiver has written to the archive before.
    had_line: bool,
    /// In standby, it has seen the archive.
    has_seen: bool,
    /// It has found no archive, and has begun one.
    is_new: bool,
    /// At the last claim, the archive belonged to another node.
    is_replaced: bool,
    /// The source leads, as far as the last step knew.
    leads: bool,
    is_stopped: bool,
    /// A caller waits for a chunk with this time and these positions.
    wanted: Moment,
    /// Number of the last [`Request`], and of the last one after which a listing showed no newer line.
    requested: u64,
    listed_for: u64,
    /// A caller waits for a base with this time.
    base_wanted_ms: u64,
    /// When the running base last read records, on the monotonic clock; `None` without such a base.
    base_moved: Option<Duration>,
    /// Until this time on the monotonic clock, the running base reads no live records, so that the store can merge.
    merges_until: Duration,
    /// When the running step of the log writer began, on the monotonic clock.
    step_began: Option<Duration>,
    /// The errors of the last steps of the two writers.
    log_error: Option<Error>,
    base_error: Option<Error>,
    /// The error of the last pass of checks and retention.
    upkeep_error: Option<Error>,
    /// The newest time that the archive is known to restore.
    restorable_ms: Option<u64>,
    /// When the source began to lead.
    since_ms: u64,
    backlog_bytes: u64,
    uploaded_bytes: u64,
    failures: u64,
    gaps: u64,
}

/// A request for a chunk, by [`Writer::want_chunk`].
#[derive(Debug)]
pub struct Request {
    /// The time and positions that the chunk must cover.
    pub moment: Moment,
    number: u64,
    /// The latest date of its writes, once a chunk has them all. A clock that was set back is behind that date.
    dated_ms: OnceLock<u64>,
}

/// A line that this archiver has claimed.
#[derive(Debug, Clone)]
struct Run {
    line: LineId,
    /// The start of the line, by the source's clock and by the monotonic one.
    began: (u64, Duration),
    /// The end of the chunks that were made.
    made: Tip,
    /// The end of the chunks that the back end has confirmed.
    confirmed: Tip,
    /// The end of the chunks that could be restored before the last listing, which showed no newer line.
    listed: Option<Tip>,
    /// The newest base of the chain.
    base: Option<LastBase>,
    /// Why the last attempt at a base has ended, until one succeeds.
    base_failure: Option<Error>,
}

impl Run {
    /// The end of the chunks that this line can restore.
    fn restorable(&self) -> Option<&Tip> {
        self.base.map(|_| &self.confirmed)
    }

    fn has_listed(&self, moment: &Moment) -> bool {
        self.base.is_some() && self.listed.as_ref().is_some_and(|tip| tip.covers(moment))
    }
}

/// The end of some chunks.
#[derive(Debug, Clone, Default)]
struct Tip {
    /// Number of the chunk after them.
    next: u64,
    time_ms: u64,
    /// The latest date of a piece, which may be after `time_ms`.
    dated_ms: u64,
    ends: Vec<u64>,
    log_bytes: u64,
    /// See [`Source::fingerprint`].
    fingerprint: u64,
}

impl Tip {
    fn covers(&self, moment: &Moment) -> bool {
        self.time_ms >= moment.time_ms
            && self.ends.iter().zip(&moment.ends).all(|(own, end)| own >= end)
    }
}

/// The facts of a base that decide when the next one is due.
#[derive(Debug, Clone, Copy)]
struct LastBase {
    time_ms: u64,
    /// Number of the first chunk after it.
    first: u64,
    bytes: u64,
    log_bytes: u64,
}

impl State {
    /// The run of `line`, unless it has ended.
    fn run_of(&mut self, line: LineId) -> Option<&mut Run> {
        self.run.as_mut().filter(|run| run.line == line)
    }

    /// The line that gives this archiver the right to remove objects, as long as it is the newest one.
    fn own_line(&self) -> Option<LineId> {
        let line = self.run.as_ref().map(|run| run.line).or(self.inherited);
        line.filter(|_| self.leads && !self.is_stopped)
    }

    /// Gives up the times after `now_ms`, which come from before the clock was set back.
    fn set_back(&mut self, now_ms: u64) {
        for time_ms in [&mut self.wanted.time_ms, &mut self.base_wanted_ms, &mut self.since_ms] {
            *time_ms = now_ms.min(*time_ms);
        }
        self.restorable_ms.take_if(|time_ms| *time_ms > now_ms);
    }

    fn want(&mut self, moment: &Moment) {
        let Moment { time_ms, ends } = &mut self.wanted;
        *time_ms = moment.time_ms.max(*time_ms);
        ends.resize(moment.ends.len(), 0);
        ends.iter_mut().zip(&moment.ends).for_each(|(own, end)| *own = *end.max(own));
    }

    /// Whether a [`Request`] is new, or waits for a listing after the latest uploads.
    fn needs_listing(&self) -> bool {
        let waits = |run: &Run| {
            let next = |tip: Option<&Tip>| tip.map(|tip| tip.next);
            !run.has_listed(&self.wanted) && next(run.restorable()) > next(run.listed.as_ref())
        };
        self.requested > self.listed_for
            || self.requested > 0 && self.run.as_ref().is_some_and(waits)
    }

    /// Ends the run, because its log cannot be continued.
    fn note_gap(&mut self) {
        self.gaps += u64::from(!std::mem::replace(&mut self.has_gap, true));
        self.run = None;
    }

    fn note_restorable(&mut self) {
        let tip = self.run.as_ref().and_then(Run::restorable);
        self.restorable_ms = tip.map(|tip| tip.time_ms).or(self.restorable_ms);
    }
}

impl Writer {
    /// Creates an archiver, which at once keeps the source's log.
    #[must_use]
    pub fn new(bucket: Bucket, source: Box<dyn Source>, settings: Settings) -> Arc<Self> {
        source.hold(&[]);
        let (leads, since_ms) = (source.tenure().is_some(), source.now_ms());
        let state = Mutex::new(State { leads, since_ms, ..State::default() });
        Arc::new(Self { bucket, source, settings, state, base: Mutex::default() })
    }

    fn now(&self) -> Duration {
        self.bucket.env.clock.monotonic()
    }

    /// Ends the run if the clock was set, so that each line has one steady clock.
    fn check_clock(&self) {
        let Some((line, (began_ms, began))) =
            self.state.lock().run.as_ref().map(|run| (run.line, run.began))
        else {
            return;
        };
        let steady_ms = began_ms + self.now().saturating_sub(began).as_millis() as u64;
        let now_ms = self.source.now_ms();
        let mut state = self.state.lock();
        if now_ms.abs_diff(steady_ms) > SKEW_MS_MAX
            && state.run.take_if(|run| run.line == line).is_some()
        {
            state.set_back(now_ms);
            let (from, to) = (Time::from_ms(steady_ms), Time::from_ms(now_ms));
            tracing::warn!(url = self.bucket.url(), %from, %to, "the clock was set, so the archiver begins a new line");
        }
    }

    /// Releases the log beyond the backlog, and the images of a base that stalls. Returns the time until the next call.
    pub fn guard(&self) -> Duration {
        self.check_clock();
        let (held, max) = (self.source.held_bytes(), self.settings.backlog);
        let mut state = self.state.lock();
        state.backlog_bytes = if state.leads && held <= max { held } else { 0 };
        if held > max && !state.leads {
            self.source.release();
        }
        if held > max && state.leads {
            // Under the lock, so that the log writer cannot renew the hold of the ended run.
            self.source.release();
            state.note_gap();
            tracing::error!(
                url = self.bucket.url(),
                "the log that waits for the archive has exceeded the backlog or the disk, and is released: the times until the next base cannot be restored. Restore the connection, or raise the backlog; in a cluster, the size of its log"
            );
        }
        drop(state);
        if let Some(mut base) = self.base.try_lock() {
            self.guard_base(&mut base);
        }
        5 * LOOK_EVERY
    }

    /// Gives up the base of a line that has lost an object, so that a new one follows.
    fn note_loss(&self, line: LineId, loss: &Error) {
        let mut state = self.state.lock();
        // A base that is under way may have its moment before the loss.
        state.base_wanted_ms = self.source.now_ms() + 1;
        if state.run_of(line).and_then(|run| run.base.take()).is_some() {
            (state.gaps, state.restorable_ms) = (state.gaps + 1, None);
            state.upkeep_error = Some(loss.clone());
            tracing::error!(url = self.bucket.url(), %loss, "the archive has lost objects, and gets a new base");
        }
    }

    /// Ends a base whose log exceeds the backlog. Lets the store merge if the base stalls, or its garbage piles up.
    fn guard_base(&self, base: &mut Option<Box<dyn BaseReader>>) {
        let Settings { backlog, stall, .. } = self.settings;
        base.take_if(|base| base.held_bytes() > backlog);
        let Some(base) = base else { return };
        if base.blocks_merges(backlog) {
            base.pause();
            self.state.lock().merges_until = self.now() + stall;
        } else if self.state.lock().base_moved.is_some_and(|moved| self.now() >= moved + stall) {
            base.pause();
        }
    }

    /// Asks for a chunk with all writes so far. Returns the request for [`Writer::has_reached`].
    ///
    /// # Errors
    /// As [`Source::moment`].
    pub fn want_chunk(&self) -> Result<Request> {
        let ends = self.source.moment()?.ends;
        let moment = Moment { time_ms: self.source.written_ms(), ends };
        self.check_clock();
        let mut state = self.state.lock();
        state.want(&moment);
        state.requested += 1;
        Ok(Request { moment, number: state.requested, dated_ms: OnceLock::new() })
    }

    /// Announces the last upload before a stop.
    pub fn finish(&self) {
        self.source.finish();
    }

    /// Returns whether the archive can restore a time that has the writes of `request`. Asks for a further chunk if
    /// they are dated after their own.
    #[must_use]
    pub fn has_reached(&self, request: &Request) -> bool {
        let State { run, wanted, listed_for, .. } = &mut *self.state.lock();
        let Some(run) = run.as_ref().filter(|run| run.made.covers(&request.moment)) else {
            return false;
        };
        let dated_ms = request.dated_ms.get_or_init(|| {
            wanted.time_ms = wanted.time_ms.max(run.made.dated_ms);
            run.made.dated_ms
        });
        *listed_for >= request.number
            && run.has_listed(&request.moment)
            && run.listed.as_ref().is_some_and(|tip| tip.time_ms >= *dated_ms)
    }

    /// Asks for a base with all writes so far. Returns the time that it must reach.
    pub fn want_base(&self) -> u64 {
        let time_ms = self.source.now_ms() + 1;
        self.state.lock().base_wanted_ms = time_ms;
        time_ms
    }

    /// Returns whether the source leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.source.tenure().is_some()
    }

    /// Ends the running base, and makes long steps return early. The source keeps its log until the writer is dropped.
    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
        *self.base.lock() = None;
    }
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("url", &self.bucket.url()).finish_non_exhaustive()
    }
}

/// The pauses of an actor after failed steps.
#[derive(Debug, Default)]
struct Retry {
    pause: Duration,
    /// No step runs before this time on the monotonic clock.
    until: Duration,
    /// When the failure was last logged.
    logged: Option<Duration>,
}

impl Retry {
    /// Pause after an error that only an operator can end.
    const REFUSED: Duration = Duration::from_secs(5);
    /// Interval of log lines about a lasting failure.
    const LOG_EVERY: Duration = Duration::from_secs(60);

    /// Runs `step` unless a pause lasts, and records its error in the field that `slot` returns. Returns the time until
    /// the next step. The step may raise the limit of the pause after its failure.
    fn run(
        &mut self,
        writer: &Writer,
        slot: fn(&mut State) -> &mut Option<Error>,
        step: impl FnOnce(&mut Duration) -> Result<Duration>,
    ) -> Duration {
        if let Some(left) = self.until.checked_sub(writer.now()).filter(|left| !left.is_zero()) {
            return left;
        }
        let mut pause_max = RETRY_MAX;
        let (result, url) = (step(&mut pause_max), writer.bucket.url());
        let (now, mut state) = (writer.now(), writer.state.lock());
        *slot(&mut state) = result.as_ref().err().cloned();
        state.failures += u64::from(result.is_err());
        let errors = [&state.log_error, &state.base_error, &state.upkeep_error];
        let works = state.run.is_some() && errors.iter().all(|error| error.is_none());
        let is_stopped = state.is_stopped;
        drop(state);
        let error = match result {
            Ok(wait) => {
                if std::mem::take(self).logged.is_some() && works {
                    tracing::info!(url, "the archiver works again");
                }
                return wait;
            }
            Err(error) => error,
        };
        if !is_stopped && self.logged.is_none_or(|logged| now >= logged + Self::LOG_EVERY) {
            self.logged = Some(now);
            tracing::error!(url, %error, "the archive falls behind");
        }
        self.pause = match error {
            Error::Unavailable { .. }
            | Error::LogGone
            | Error::BaseTooSlow
            | Error::Cluster { .. } => (self.pause * 2).clamp(RETRY_MIN, pause_max),
            _ => Self::REFUSED,
        };
        self.until = now + self.pause;
        self.pause
    }
}
