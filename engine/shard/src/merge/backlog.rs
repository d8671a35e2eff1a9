//! The backlog of merges: the dead bytes that a shard tolerates, and the rate at which its writers may add to them.
//!
//! The *excess* is what merges could free beyond the threshold of a shard at rest. The *slack* is an allowance on top of
//! that threshold. Files that wait longer have fewer live records to copy, so slack saves writes.
//!
//! | state | slack | merges are due | writers are slowed down |
//! | --- | --- | --- | --- |
//! | under load: writers were fast enough for a stream in the last seconds | 70 % of the live data, and two segments | from half of the slack | from half of the slack |
//! | after a load, or an opening | shrinks with the excess, and by half of what merges free | at any excess | from half of the slack |
//! | the disk has no room for the store's data again | none | at any excess | at any excess |
//!
//! The backlog runs from 0 to 1000 over the other half of the slack and a narrow band beyond it. At 500, writers get the
//! rate at which recent merges have freed space, so they settle there. The finished part of a running merge counts as
//! freed, so that its commit causes no burst of writes. The cost is that the shard's thread rates the files during a
//! merge.

use crate::merge::choice::Worth;
use crate::merge::job::{MergeJob, Stage};
use crate::shard::{Shard, Upkeep};
use std::time::Duration;

/// The slack under load is this share of the live data, in thousandths, plus a number of segments.
const SLACK_PERMILLE: u64 = 700;
const SLACK_SEGMENTS: u64 = 2;
/// Slack leaves the disk room for the live data of all shards, plus this many segments.
const FREE_SEGMENTS: u64 = 16;
/// A load ends this long after its stream.
const LOAD_LINGERS: Duration = Duration::from_secs(3);
/// Writers almost stop when the excess exceeds the slack by half a segment plus this share of the needed data, in
/// thousandths.
const BAND_PERMILLE: u64 = 50;
/// The rate of merges in bytes per second, until one has ended.
const RATE_GUESS: f64 = 128e6;
/// The weight of earlier merges in that rate falls by this factor with each merge.
const DECAY: f64 = 0.8;
/// A review visits all data files. During a merge, the next one waits until this part of a segment has died or was
/// freed, and this many bytes for each file.
const REVIEW_PART: u64 = 8;
const REVIEW_PER_FILE: u64 = 16 << 10;

/// The slack of a shard, and the speed of its merges.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Number of the shards of the store, which share its disk.
    shard_count: u64,
    /// The end of the present load, unless the log streams again.
    load_end: Option<Duration>,
    slack: u64,
    /// Decaying sums of the bytes that merges have freed, and of their durations in seconds.
    freed: f64,
    seconds: f64,
    /// Value of [`Shard::turnover`] at which the next review is due.
    review_from: u64,
}

impl Backlog {
    /// A store that is opened with data files may have been closed under load, so it begins with all of its slack.
    pub(crate) fn new(shard_count: u32, has_files: bool) -> Self {
        let slack = if has_files { u64::MAX } else { 0 };
        Self { shard_count: shard_count.into(), slack, ..Self::default() }
    }

    /// The excess from which merges are due.
    pub(super) const fn tolerated(&self) -> u64 {
        if self.is_loaded() { self.slack / 2 } else { 0 }
    }

    pub(super) const fn is_loaded(&self) -> bool {
        self.load_end.is_some()
    }

    /// Notes a merge that has freed `gain` bytes.
    pub(super) fn note_merge(&mut self, gain: u64, took: Duration) {
        self.freed = self.freed * DECAY + gain as f64;
        self.seconds = self.seconds * DECAY + took.as_secs_f64();
        self.slack = self.slack.saturating_sub(gain / 2);
    }

    /// Sets the slack. `free` is the free space of the disk, if it is known.
    fn fit(&mut self, excess: u64, (live, segment_size): (u64, u64), free: Option<u64>) {
        let wanted = live * SLACK_PERMILLE / 1000 + SLACK_SEGMENTS * segment_size;
        // The excess counts as free, so that the use of the slack does not withdraw it.
        let kept = live * self.shard_count + FREE_SEGMENTS * segment_size;
        let room = free.map_or(u64::MAX, |free| free.saturating_add(excess).saturating_sub(kept));
        let left = if self.is_loaded() { u64::MAX } else { self.slack.min(2 * excess) };
        self.slack = wanted.min(room).min(left);
    }

    /// Returns the backlog in thousandths.
    fn behind(&self, excess: u64, band: u64) -> u32 {
        let beyond = excess.saturating_sub(self.slack / 2);
        (beyond * 1000 / (self.slack / 2 + band).max(1)).min(1000) as u32
    }

    /// Returns the bytes per second that writers get. The curve is flat in the middle, so that the steps of checkpoints
    /// and merges barely change the rate.
    fn rate(&self, behind: u32) -> u64 {
        let merges = if self.seconds > 0.0 { self.freed / self.seconds } else { RATE_GUESS };
        (merges * (f64::from(1000 - behind) / f64::from(behind)).sqrt()) as u64
    }
}

impl Shard {
    /// Notes the beginning or the end of a load.
    pub(crate) fn note_load(&self, backlog: &mut Backlog, now: Duration) {
        if self.log.lock().take_load() || self.log.is_streaming() {
            backlog.load_end = Some(now + LOAD_LINGERS);
        } else if backlog.load_end.take_if(|end| now >= *end).is_some() {
            self.lock().state().usage.list_small_records(false);
        }
    }

    /// Fits the slack to the data files `all`, and to the disk. Returns their excess.
    pub(super) fn fit_slack(&self, backlog: &mut Backlog, all: Worth) -> u64 {
        let segment_size = self.log.config().segment_size;
        let excess = all.gain.saturating_sub(all.left(segment_size));
        if backlog.is_loaded() || backlog.slack > 0 {
            let mut guard = self.lock();
            let usage = &mut guard.state().usage;
            // With the log, because a checkpoint must not change the slack.
            let live = usage.all().map(|(_, file)| file.live_bytes).sum();
            if backlog.is_loaded() && all.gain > segment_size {
                usage.list_small_records(true);
            }
            drop(guard);
            let free = match self.log.is_refused() {
                true => Some(0),
                false => self.env.disk.free_bytes(&self.log.ident().dir),
            };
            backlog.fit(excess, (live, segment_size), free);
        }
        excess
    }

    /// Sets the rate of writers by the backlog, which bounds disk usage. No-op if a merge rate is configured.
    pub(crate) fn note_behind(&self, upkeep: &mut Upkeep) {
        let merge = upkeep.merge.as_deref();
        // The outputs of a merge look dead until the keydirs point to them.
        let is_telling = merge.is_some_and(|merge| matches!(merge.stage, Stage::Telling(..)));
        if self.options.merge_rate.is_some() || is_telling {
            return;
        }
        if self.is_copied() {
            // Merges are paused for a copy, so throttling writers would not help.
            self.log.set_behind(0);
            return;
        }
        let (segment_size, backlog) = (self.log.config().segment_size, &mut upkeep.backlog);
        let data = self.log.data_files();
        let (all, _) = self.lock().state_ref().usage.worth(&data);
        let excess = self.fit_slack(backlog, all).saturating_sub(merge.map_or(0, MergeJob::freed));
        let behind = backlog.behind(excess, all.needed * BAND_PERMILLE / 1000 + segment_size / 2);
        self.brake.lock().set_rate(backlog.rate(behind));
        self.log.set_behind(behind);
        let step = (segment_size / REVIEW_PART).max(data.len() as u64 * REVIEW_PER_FILE);
        backlog.review_from = self.turnover(merge) + step;
    }

    /// Calls [`Shard::note_behind`] during a merge that was chosen for its gain, if enough has changed.
    pub(crate) fn review_backlog(&self, upkeep: &mut Upkeep) {
        let merge = upkeep.merge.as_deref().filter(|merge| merge.gain > 0);
        if merge.is_some() && self.turnover(merge) >= upkeep.backlog.review_from {
            self.note_behind(upkeep);
        }
    }

    /// The bytes that have died, plus those that the running merge has freed.
    fn turnover(&self, merge: Option<&MergeJob>) -> u64 {
        self.lock().state_ref().usage.died_bytes + merge.map_or(0, MergeJob::freed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 32 << 20;
    const LIVE: u64 = 1 << 30;
    const BAND: u64 = LIVE / 20 + SEGMENT / 2;

    fn loaded(shard_count: u32) -> Backlog {
        Backlog { load_end: Some(Duration::MAX), ..Backlog::new(shard_count, false) }
    }

    /// Runs merges of four segments at `speed` beside writers that could do 2 GB/s, in steps of 10 ms. Returns the last
    /// excess, and the rates of the writers.
    fn run(backlog: &mut Backlog, mut excess: u64, speed: u64, merges: u64) -> (u64, Vec<u64>) {
        let (mut rates, steps) = (Vec::new(), 4 * SEGMENT * 100 / speed);
        for _ in 0..merges {
            for _ in 0..steps {
                backlog.fit(excess, (LIVE, SEGMENT), None);
                let rate = backlog.rate(backlog.behind(excess, BAND)).min(2_000_000_000);
                excess = (excess + rate / 100).saturating_sub(speed / 100);
                rates.push(rate);
            }
            backlog.note_merge(4 * SEGMENT, Duration::from_millis(10 * steps));
        }
        (excess, rates)
    }

    #[test]
    fn writers_settle_at_the_rate_of_merges_of_any_speed() {
        for speed in [5_000_000, 50_000_000, 900_000_000] {
            let mut backlog = loaded(1);
            let (excess, rates) = run(&mut backlog, 0, speed, 30);
            let late = &rates[rates.len() / 2..];
            assert!(late.iter().all(|rate| rate.abs_diff(speed) < speed / 10), "{speed}");
            backlog.fit(excess, (LIVE, SEGMENT), None);
            assert!((450..550).contains(&backlog.behind(excess, BAND)), "{speed}");
        }
    }

    #[test]
    fn writers_that_outlast_a_load_get_half_of_the_rate_until_the_slack_is_gone() {
        let (mut backlog, speed) = (loaded(1), 100_000_000);
        let (excess, _) = run(&mut backlog, 0, speed, 30);
        backlog.load_end = None;
        let (excess, rates) = run(&mut backlog, excess, speed, 30);
        assert!(excess < BAND && backlog.slack == 0, "{excess} {backlog:?}");
        assert!(rates.iter().sum::<u64>() > rates.len() as u64 * speed / 2);
        assert!(rates[..rates.len() / 5].iter().all(|rate| *rate > speed / 3));
    }

    #[test]
    fn slack_leaves_room_for_the_data_of_all_shards() {
        let slack = |shard_count, excess, free| {
            let mut backlog = loaded(shard_count);
            backlog.fit(excess, (LIVE, SEGMENT), Some(free));
            backlog.slack
        };
        let kept = 4 * LIVE + FREE_SEGMENTS * SEGMENT;
        assert!(slack(1, 0, kept) > LIVE / 2);
        assert_eq!(slack(4, 0, kept), 0);
        assert_eq!(slack(4, 0, kept + 1000), 1000);
        assert_eq!(slack(4, 600, kept + 400), 1000);
    }
}
