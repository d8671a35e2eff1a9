//! Events that took at least `latency-monitor-threshold`, for `LATENCY`.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Maximum number of samples of an event, as in Redis.
const SAMPLES_MAX: usize = 160;

/// The work that took long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A command without the flag `fast`.
    Command,
    /// A command with that flag.
    FastCommand,
    /// The wait of a client until its writes were durable.
    Sync,
}

impl Event {
    /// All events, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Command, Self::FastCommand, Self::Sync];

    /// The name that Redis has for the event.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::FastCommand => "fast-command",
            Self::Sync => "aof-fsync-always",
        }
    }
}

/// The spikes of one event.
#[derive(Debug, Default, Clone)]
pub struct History {
    /// Seconds since 1970, each with its longest duration in milliseconds. Oldest first.
    pub samples: VecDeque<(u64, u64)>,
    /// The longest duration since the last reset.
    pub max_ms: u64,
}

impl History {
    fn add(&mut self, at_s: u64, took_ms: u64) {
        self.max_ms = self.max_ms.max(took_ms);
        match self.samples.back_mut() {
            Some((last_s, longest)) if *last_s == at_s => *longest = took_ms.max(*longest),
            _ => self.samples.push_back((at_s, took_ms)),
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }
}

/// The spikes of all events.
#[derive(Debug, Default)]
pub struct Spikes {
    /// `latency-monitor-threshold`; 0 records nothing.
    pub threshold_ms: AtomicU64,
    histories: Mutex<[History; Event::ALL.len()]>,
}

/// Seconds since 1970.
pub fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

impl Spikes {
    /// Records an event if it reached the threshold.
    #[inline]
    pub fn observe(&self, event: Event, took: Duration) {
        let threshold_ms = self.threshold_ms.load(Ordering::Relaxed);
        if threshold_ms > 0 && took >= Duration::from_millis(threshold_ms) {
            self.add(event, took);
        }
    }

    #[cold]
    fn add(&self, event: Event, took: Duration) {
        self.histories.lock()[event as usize].add(now_s(), took.as_millis() as u64);
    }

    /// The events that have samples.
    pub fn all(&self) -> Vec<(Event, History)> {
        let all = Event::ALL.into_iter().zip(self.histories.lock().clone());
        all.filter(|(_, history)| !history.samples.is_empty()).collect()
    }

    /// Forgets the samples of an event. Returns whether it had any.
    pub fn reset(&self, event: Event) -> bool {
        !std::mem::take(&mut self.histories.lock()[event as usize]).samples.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_keeps_the_longest_spike_of_its_last_seconds() {
        let mut history = History::default();
        [(1, 900), (2, 5), (2, 7), (2, 6)].into_iter().for_each(|(at, ms)| history.add(at, ms));
        assert_eq!(history.samples, [(1, 900), (2, 7)]);
        (3..=SAMPLES_MAX as u64 + 1).for_each(|at| history.add(at, 1));
        assert_eq!((history.samples[0], history.samples.len(), history.max_ms), ((2, 7), 160, 900));
    }
}
