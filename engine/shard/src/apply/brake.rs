//! Holds the writers of cask tables to a rate while merges are behind. It is a leaky bucket: records fill it, time drains
//! it, and all writers pause while it holds more than a large flush. Writers below the rate therefore never pause.

use crate::file_usage::FileUsage;
use slotcask_log::LogConfig;
use std::time::Duration;

/// Writers may always fill one usual flush in this time.
const FLUSH_TIME_MAX: Duration = Duration::from_millis(150);
/// The bucket holds at most this many large flushes, which limits the pauses that one huge batch causes.
const LEVEL_MAX: u64 = 4;

/// The bucket of a shard.
#[derive(Debug, Default)]
pub struct Brake {
    /// Bytes per second.
    rate: u64,
    /// Bytes in the bucket at the time `at`.
    level: u64,
    at: Duration,
    /// The active segment at that time, and the size of its cask records.
    seen: (u64, u64),
}

/// The time until writers are back at their rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Owed {
    pub time: Duration,
    /// Short pauses do not suffice, because a few large records fill a flush.
    pub is_late: bool,
}

impl Brake {
    /// Sets the rate in bytes per second.
    pub(crate) const fn set_rate(&mut self, rate: u64) {
        self.rate = rate;
    }

    /// Returns the size of the cask records since the last call. `active` is the generation of the active segment.
    pub(super) fn written(&mut self, usage: &FileUsage, active: u64) -> u64 {
        let bytes = usage.of(active).bytes;
        let (before, counted) = std::mem::replace(&mut self.seen, (active, bytes));
        usage.of(before).bytes.saturating_sub(counted) + if before == active { 0 } else { bytes }
    }

    /// Adds the bytes that were written until `now`.
    pub(super) fn fill(&mut self, now: Duration, bytes: u64, config: &LogConfig) -> Owed {
        let least = config.gather_size as f64 / FLUSH_TIME_MAX.as_secs_f64();
        let rate = least.max(self.rate as f64);
        let burst = config.stream_size().unwrap_or(config.gather_size) as u64;
        let drained = (now.saturating_sub(self.at).as_secs_f64() * rate) as u64;
        self.level = (self.level + bytes).saturating_sub(drained).min(LEVEL_MAX * burst);
        self.at = now;
        let time = Duration::from_secs_f64(self.level.saturating_sub(burst) as f64 / rate);
        Owed { time, is_late: self.level > (LEVEL_MAX - 1) * burst }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes 1,000 flushes of 4 MiB, each in `busy`, with all pauses. Returns the bytes per second.
    fn rate_of_writer(rate: u64, busy: Duration) -> f64 {
        let (config, mut brake) = (LogConfig::new(32 << 20, 8), Brake::default());
        brake.set_rate(rate);
        let mut now = Duration::ZERO;
        for _ in 0..1000 {
            now += busy;
            now += brake.fill(now, 4 << 20, &config).time;
        }
        f64::from(4 << 20) * 1000.0 / now.as_secs_f64()
    }

    #[test]
    fn writers_get_the_lower_of_their_own_rate_and_that_of_the_brake() {
        let close = |rate: f64, to: f64| assert!((rate / to - 1.0).abs() < 0.01, "{rate}");
        close(rate_of_writer(100_000_000, Duration::from_millis(1)), 100e6);
        close(rate_of_writer(100_000_000, Duration::from_millis(40)), 100e6);
        close(rate_of_writer(100_000_000, Duration::from_millis(80)), 52.4e6);
        close(rate_of_writer(0, Duration::from_millis(1)), 3.5e6);
    }
}
