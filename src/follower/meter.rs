//! Measures the lag and progress of a follower, for [`super::FollowerStatus`].

use crate::copy::ReplicaWriter;
use parking_lot::Mutex;
use slotcask_format::history::{Epoch, History};
use slotcask_io::{Clock, Env};
use slotcask_replication::client::ShardStatus;
use slotcask_replication::position::{FollowerId, StoreIdentity};
use slotcask_replication::store::{
    Applied, FollowerStore, Held, ImageEnd, ImagePart, LeaderReport, Result, Run,
};
use slotcask_replication::wire::{ImageMark, Upstream};
use std::sync::Arc;
use std::time::Duration;

/// Number of recent records from which the average record size is estimated. At this count, the totals are halved.
const RECORDS_LATELY: u64 = 1 << 16;

/// Maximum delay of an answer that still counts as prompt. If an answer is slower, the leader may have written more
/// records since.
const PROMPT: Duration = Duration::from_millis(100);

/// After a late answer, a link counts as slow for this time: its next answer may be late as well.
const SLOW_FOR: Duration = Duration::from_secs(5);

/// Assumed maximum drift between two clocks: one second per `DRIFT` seconds.
const DRIFT: u32 = 2000;

/// An age that keeps growing with the monotonic clock.
#[derive(Debug, Clone, Copy)]
struct Age {
    then: Duration,
    /// The age was `then` at this time of the monotonic clock.
    since: Duration,
}

impl Age {
    fn at(self, now: Duration) -> Duration {
        self.then + now.saturating_sub(self.since)
    }
}

fn newest(ages: [Option<Age>; 2], now: Duration) -> Option<Age> {
    ages.into_iter().flatten().min_by_key(|age| age.at(now))
}

/// Measurements of a shard. They persist across sessions and replaced copies.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Gauge {
    /// Number of recent records of the log.
    records: u64,
    /// Bytes of these records.
    bytes: u64,
    /// Bytes of the copy that is being made.
    pub(super) copied: u64,
    /// The shard has all writes of the leader that are older than this. While a new copy is made, this refers to the
    /// old copy.
    age: Option<Age>,
    /// The last sequence that the leader's last answer reported, and the age of that report.
    answer: Option<(u64, Age)>,
    /// Age of the leader's last answer at the moment when the shard caught up with that answer.
    pub(super) delay: Duration,
    /// Time of the last late answer, by the monotonic clock.
    late: Option<Duration>,
    /// Last durable sequence that the leader reported; `None` before its first report.
    pub(super) leader_end: Option<u64>,
    /// The leader's last report was that it has no more records.
    pub(super) is_confirmed: bool,
    /// Time of the leader's last report of its last sequence, by the monotonic clock.
    heard: Option<Duration>,
    /// The leader closed the last session itself.
    pub(super) is_closed_by_leader: bool,
    /// The leader was shut down at `leader_end`.
    pub(super) is_end_final: bool,
    /// Port on which the leader serves its own clients.
    pub(super) leader_client_port: Option<u16>,
    /// State of the leader at the top of the chain, if this copy follows another follower.
    pub(super) upstream: Option<Upstream>,
    /// Number of sessions that ended under earlier replication clients.
    pub(super) ended: u64,
}

impl Gauge {
    /// Copies the leader's reports from a client.
    fn hear(&mut self, client: &ShardStatus) {
        if client.is_end_known {
            self.leader_end = Some(client.leader_end);
            self.is_closed_by_leader = client.is_closed_by_leader;
            self.is_end_final = client.is_end_final;
            self.upstream = client.upstream;
        }
        self.heard = client.heard.or(self.heard);
        self.leader_client_port = client.leader_client_port.or(self.leader_client_port);
    }

    /// Records that the shard has caught up with the leader's last answer. `flushed` is the age of the newest records.
    /// Earlier answers are ignored, because a leader that is itself a follower may have fallen behind since.
    fn complete(&mut self, now: Duration, flushed: Option<Age>) {
        self.age = newest([self.answer.map(|(_, age)| age), flushed], now);
        self.delay = self.age.map_or(Duration::ZERO, |age| age.at(now));
        if self.delay > PROMPT {
            self.late = Some(now);
        }
    }

    /// Estimates the bytes of `records` missing records.
    pub(super) fn size_of(&self, records: u64) -> u64 {
        let size = u128::from(records) * u128::from(self.bytes) / u128::from(self.records.max(1));
        u64::try_from(size).unwrap_or(u64::MAX)
    }
}

/// Measurements of all shards.
pub(super) struct Meter {
    clock: Arc<dyn Clock>,
    /// Start of the follower, by the wall clock.
    started_ms: u64,
    state: Mutex<State>,
}

struct State {
    shards: Vec<Gauge>,
    /// `None` until the leader reports its time.
    leader_clock: Option<LeaderClock>,
    /// Start of the follower, by the monotonic clock.
    started: Duration,
    /// Start of the copy that is being made, by the monotonic clock.
    copy_began: Duration,
}

/// An estimate of the leader's clock that is never behind it, so that no record looks newer than it is.
#[derive(Debug, Clone, Copy)]
struct LeaderClock {
    /// Latest possible time of the leader's clock, in milliseconds since 1970.
    time_ms: u64,
    /// Time of the estimate, by the monotonic clock.
    at: Duration,
    /// Maximum error of the answer that gave the estimate.
    error: Duration,
}

impl LeaderClock {
    fn at(&self, now: Duration) -> u64 {
        let since = now.saturating_sub(self.at);
        self.time_ms.saturating_add(millis(since + since / DRIFT))
    }

    /// Updates the estimate: the leader's clock showed `time_ms` at most `error` ago. The older estimate is replaced if
    /// the new estimate is tighter, or if the clock has jumped.
    fn update(older: Option<Self>, time_ms: u64, now: Duration, error: Duration) -> Self {
        let latest = Self { time_ms: time_ms.saturating_add(millis(error)), at: now, error };
        let is_valid = |older: &Self| (time_ms..=latest.time_ms).contains(&older.at(now));
        let confirmed = |older: Self| Self { error: older.error.min(error), ..older };
        older.filter(is_valid).map_or(latest, confirmed)
    }
}

impl std::fmt::Debug for Meter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Meter").finish_non_exhaustive()
    }
}

impl Meter {
    pub(super) fn new(env: &Env) -> Self {
        let clock = Arc::clone(&env.clock);
        let now = clock.monotonic();
        let state = State { shards: Vec::new(), leader_clock: None, started: now, copy_began: now };
        Self { started_ms: clock.wall_ms(), clock, state: Mutex::new(state) }
    }

    fn note(&self, shard: u8, change: impl FnOnce(&mut Gauge)) {
        change(self.state.lock().gauge(usize::from(shard)));
    }

    /// Records a report of the leader, which describes its state at `since` or later.
    fn reported(&self, shard: u8, since: Duration, report: &LeaderReport) {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        if let Some(time_ms) = report.time_ms {
            let error = now.saturating_sub(since);
            let clock = LeaderClock::update(state.leader_clock, time_ms, now, error);
            state.leader_clock = Some(clock);
        }
        state.gauge(usize::from(shard)).answer =
            report.complete.map(|(last, then)| (last, Age { then, since }));
    }

    /// Records that the copy has applied `records` records up to sequence `last`. The leader flushed them at `time_ms`.
    fn received(&self, shard: u8, (records, last): (u64, u64), bytes: u64, time_ms: u64) {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        // Records newer than the estimate mean that the leader's clock has jumped forward.
        let clock = state.leader_clock.map(|clock| match clock.at(now) < time_ms {
            true => LeaderClock::update(None, time_ms, now, clock.error),
            false => clock,
        });
        state.leader_clock = clock;
        let flushed = clock.filter(|_| time_ms > 0);
        let flushed = flushed
            .map(|clock| Age { then: Duration::from_millis(clock.at(now) - time_ms), since: now });
        let gauge = state.gauge(usize::from(shard));
        if gauge.records >= RECORDS_LATELY {
            (gauge.records, gauge.bytes) = (gauge.records / 2, gauge.bytes / 2);
        }
        gauge.records += records;
        gauge.bytes += bytes;
        gauge.is_confirmed = false;
        if gauge.answer.is_some_and(|(end, _)| last >= end) {
            gauge.complete(now, flushed);
        } else {
            gauge.age = newest([gauge.age, flushed], now);
        }
    }

    /// Records that the leader has confirmed that the shard is up to date.
    fn confirmed(&self, shard: u8) {
        let now = self.clock.monotonic();
        self.note(shard, |gauge| {
            gauge.complete(now, None);
            gauge.is_confirmed = true;
        });
    }

    /// Returns the estimated time of the leader in milliseconds since 1970, and by how much the estimate may be ahead.
    pub(super) fn leader_time(&self) -> Option<(u64, Duration)> {
        let clock = self.state.lock().leader_clock;
        let estimate = |clock: LeaderClock| (clock.at(self.clock.monotonic()), clock.error);
        clock.map(estimate)
    }

    pub(super) fn begin_copy(&self) {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        state.copy_began = now;
        for gauge in &mut state.shards {
            (gauge.copied, gauge.answer, gauge.is_confirmed) = (0, None, false);
        }
    }

    /// Time since the follower started.
    pub(super) fn running_for(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.state.lock().started)
    }

    /// What the wall clock would show if nobody had set it since the follower started.
    pub(super) fn unset_ms(&self) -> u64 {
        self.started_ms.saturating_add(millis(self.running_for()))
    }

    /// Time since the copy that is being made began.
    pub(super) fn copying_for(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.state.lock().copy_began)
    }

    /// Bytes of the copy that is being made.
    pub(super) fn copied(&self) -> u64 {
        self.state.lock().shards.iter().map(|gauge| gauge.copied).sum()
    }

    /// Copies the figures of a replication client that is about to stop.
    pub(super) fn ended(&self, shards: &[ShardStatus]) {
        let mut state = self.state.lock();
        for (at, shard) in shards.iter().enumerate() {
            let gauge = state.gauge(at);
            gauge.hear(shard);
            gauge.ended += shard.ended;
            // If the shard was still following, the follower ended the session itself; the link did not fail.
            gauge.is_closed_by_leader |= shard.following;
        }
    }

    /// Figures of a shard, updated from `client`.
    pub(super) fn read(&self, shard: usize, client: Option<&ShardStatus>) -> Gauge {
        let mut state = self.state.lock();
        let gauge = state.gauge(shard);
        if let Some(client) = client {
            gauge.hear(client);
        }
        *gauge
    }

    /// Returns the time since the leader's last answer for a shard, and the shard's lag in time. Each is `None` until
    /// it is known.
    pub(super) fn ages(&self, gauge: &Gauge) -> (Option<Duration>, Option<Duration>) {
        let now = self.clock.monotonic();
        (gauge.heard.map(|heard| now.saturating_sub(heard)), gauge.age.map(|age| age.at(now)))
    }

    /// Returns whether an answer was late within the last `SLOW_FOR`.
    pub(super) fn is_slow(&self, gauge: &Gauge) -> bool {
        let now = self.clock.monotonic();
        gauge.late.is_some_and(|late| now.saturating_sub(late) < SLOW_FOR)
    }
}

impl State {
    fn gauge(&mut self, shard: usize) -> &mut Gauge {
        if self.shards.len() <= shard {
            self.shards.resize(shard + 1, Gauge::default());
        }
        &mut self.shards[shard]
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A copy whose incoming records are measured.
pub(super) struct Metered {
    pub(super) target: Arc<ReplicaWriter>,
    pub(super) meter: Arc<Meter>,
}

impl FollowerStore for Metered {
    fn follower(&self) -> FollowerId {
        self.target.follower()
    }

    fn identity(&self) -> Option<StoreIdentity> {
        self.target.identity()
    }

    fn create(&self, leader: &StoreIdentity) -> Result<()> {
        self.target.create(leader)?;
        tracing::info!(store = %leader.store, "copy started");
        Ok(())
    }

    fn led_by(&self, leaders: &[[u8; 16]]) {
        self.target.led_by(leaders);
    }

    fn history(&self) -> Arc<History> {
        self.target.history()
    }

    fn is_lasting(&self) -> bool {
        self.target.is_lasting()
    }

    fn is_whole(&self, shard: u8) -> bool {
        self.target.is_whole(shard)
    }

    fn held(&self, shard: u8) -> Held {
        self.target.held(shard)
    }

    fn apply(&self, shard: u8, run: Run) -> Result<()> {
        let (records, bytes) = (run.last + 1 - run.first, run.records.len() as u64);
        let (last, time_ms) = (run.last, run.time_ms);
        self.target.apply(shard, run)?;
        let time_ms = if self.target.is_new() { 0 } else { time_ms };
        self.meter.received(shard, (records, last), bytes, time_ms);
        Ok(())
    }

    fn stage(&self, shard: u8, run: Run) -> Result<()> {
        self.target.stage(shard, run)
    }

    fn apply_staged(&self, shard: u8, within: Duration) -> Result<Option<Applied>> {
        let applied = self.target.apply_staged(shard, within)?;
        if let Some(Applied { last, records, bytes, time_ms }) = applied {
            let time_ms = if self.target.is_new() { 0 } else { time_ms };
            self.meter.received(shard, (records, last), bytes, time_ms);
        }
        Ok(applied)
    }

    fn reached_by_all(&self, number: u64) {
        self.target.reached_by_all(number);
    }

    fn unstage(&self, shard: u8) {
        self.target.unstage(shard);
    }

    fn stop_waiting(&self) {
        self.target.stop_waiting();
    }

    fn reported(&self, shard: u8, since: Duration, report: &LeaderReport) {
        self.target.reported(shard, since, report);
        let complete = report.complete.filter(|_| !self.target.is_new());
        self.meter.reported(shard, since, &LeaderReport { complete, ..*report });
    }

    fn heard(&self, shard: u8, time_ms: u64) {
        self.target.heard(shard, time_ms);
        if !self.target.is_new() {
            self.meter.confirmed(shard);
        }
    }

    fn sync(&self, shard: u8) -> Result<u64> {
        self.target.sync(shard)
    }

    fn begin_image(
        &self,
        shard: u8,
        parted: Option<&Epoch>,
        leader: Option<[u8; 16]>,
    ) -> Result<Option<ImageMark>> {
        self.meter.note(shard, |_| {});
        self.target.begin_image(shard, parted, leader)
    }

    fn receive_image(&self, shard: u8, part: ImagePart, mark: Option<ImageMark>) -> Result<()> {
        let bytes = match &part {
            ImagePart::Live { records, .. } => records.len(),
            ImagePart::Log(run) => run.records.len(),
            ImagePart::Complete { .. } => 0,
        };
        self.target.receive_image(shard, part, mark)?;
        self.meter.note(shard, |gauge| gauge.copied += bytes as u64);
        Ok(())
    }

    fn finish_image(&self, shard: u8, end: ImageEnd) -> Result<()> {
        self.target.finish_image(shard, end)
    }

    fn finished_image(&self, shard: u8) -> Option<ImageEnd> {
        self.target.finished_image(shard)
    }

    fn install_image(&self, shard: u8) -> Result<()> {
        self.target.install_image(shard)
    }

    fn begin_epoch(&self, epoch: &Epoch) -> Result<()> {
        self.target.begin_epoch(epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::sim::SimClock;
    use slotcask_io::{SimOptions, sim_env};

    const SECOND: Duration = Duration::from_secs(1);

    fn meter() -> (Meter, Arc<SimClock>) {
        let (env, clock) = (sim_env(1, SimOptions::default()).0, Arc::new(SimClock::new()));
        clock.advance(SECOND);
        (Meter::new(&Env { clock: clock.clone(), ..env }), clock)
    }

    fn lag(meter: &Meter) -> Duration {
        meter.ages(&meter.read(0, None)).1.expect("it is known")
    }

    /// A follower is started again after an hour, and gets the records of that hour.
    #[test]
    fn old_records_do_not_set_the_clock_of_the_leader() {
        let (meter, clock) = meter();
        let (now_ms, hour) = (clock.wall_ms(), Duration::from_secs(3600));
        let report = LeaderReport { time_ms: Some(now_ms), ..LeaderReport::default() };
        meter.reported(0, clock.monotonic(), &report);
        for minutes in 0..50 {
            let time_ms = now_ms - millis(hour) + minutes * 60_000;
            meter.received(0, (1, minutes + 1), 100, time_ms);
            clock.advance(10 * SECOND);
            let true_lag =
                hour - Duration::from_secs(minutes * 60) + Duration::from_secs(minutes * 10 + 10);
            let lag = lag(&meter);
            assert!(lag + SECOND >= true_lag, "{lag:?} is less than {true_lag:?}");
        }
    }

    /// Each message takes 0.7 seconds, and contains all records written before it was sent.
    #[test]
    fn a_link_that_was_slow_from_the_start_hides_no_lag() {
        let (meter, clock) = meter();
        let delay = Duration::from_millis(700);
        for last in 1..20 {
            let asked = clock.monotonic();
            clock.advance(delay);
            let time_ms = clock.wall_ms();
            clock.advance(delay);
            let complete = Some((last, Duration::ZERO));
            let time = (last == 1).then_some(time_ms);
            meter.reported(
                0,
                asked,
                &LeaderReport { time_ms: time, complete, ..Default::default() },
            );
            meter.received(0, (1, last), 100, time_ms);
            assert!(lag(&meter) >= delay && lag(&meter) <= 3 * delay, "{:?}", lag(&meter));
            assert!(meter.is_slow(&meter.read(0, None)));
        }
    }

    #[test]
    fn a_clock_that_is_set_is_noticed() {
        let clock = |older, time_ms| LeaderClock::update(older, time_ms, SECOND, SECOND / 100);
        let first = clock(None, 50_000);
        assert_eq!(clock(Some(first), 50_005).at(SECOND), 50_010, "both are possible");
        for set_to in [20_000, 80_000] {
            assert_eq!(clock(Some(first), set_to).at(SECOND), set_to + 10);
        }
    }
}
