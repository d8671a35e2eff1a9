//! Counters of the server. They continue over changes of its role.

use crate::stats::error_codes::ErrorCodes;
use crate::stats::histogram::Histogram;
use crate::stats::spikes::{Event, Spikes};
use parking_lot::Mutex;
use slotcask::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Counts since the process began.
#[derive(Debug, Default)]
pub struct Counters {
    /// Error answers by their code.
    pub error_codes: ErrorCodes,
    /// Number of commands.
    pub commands: AtomicU64,
    /// Number of errors sent to clients.
    pub errors: AtomicU64,
    /// Reads that found a value.
    pub hits: AtomicU64,
    /// Reads of missing keys.
    pub misses: AtomicU64,
    /// Accepted connections.
    pub connections: AtomicU64,
    /// Connections refused because of `--clients-max`.
    pub rejected: AtomicU64,
    /// TLS handshakes that were not completed.
    pub failed_handshakes: AtomicU64,
    /// Bytes from clients.
    pub received_bytes: AtomicU64,
    /// Bytes to clients.
    pub sent_bytes: AtomicU64,
    /// Commands, received bytes and sent bytes in the last second.
    pub rates: [AtomicU64; 3],
    /// The time of the last update of the rates, and the totals at that time.
    rates_since: Mutex<(u64, [u64; 3])>,
    /// Events that took long.
    pub(crate) spikes: Spikes,
    /// The percentiles of `INFO latencystats`, if a client has changed them.
    pub(crate) percentiles: Mutex<Option<Vec<f64>>>,
    /// Duration of commands, by [`Class`].
    pub latencies: [Histogram; Class::ALL.len()],
    /// Time until writes of clients were durable.
    pub commits: Histogram,
    /// Writes that the store refused, by [`Refusal`].
    pub refused: [AtomicU64; Refusal::ALL.len()],
    /// [`Counters::counts`] at the last `CONFIG RESETSTAT`. Metrics ignore it, because their counters must not decrease.
    reset: Mutex<Counts>,
}

/// Counts of `INFO stats`, in the order of [`Counters::counts`].
pub type Counts = [u64; 10];

/// Class of commands. Each has its own latency histogram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Reads of named keys.
    Read,
    /// Commands that write.
    Write,
    /// Reads of all keys.
    Scan,
    /// All other commands.
    Other,
}

impl Class {
    /// All classes with their labels.
    pub const ALL: [(Self, &str); 4] = [
        (Self::Read, "read"),
        (Self::Write, "write"),
        (Self::Scan, "scan"),
        (Self::Other, "other"),
    ];
}

/// Reason why the store refused a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The disk, the quota or the maximum file size is exhausted.
    DiskFull,
    /// An earlier write or sync failed.
    Poisoned,
    /// The server follows a leader.
    ReadOnly,
    /// Out of memory.
    Memory,
    /// Too few followers confirmed the write. It stays on this server.
    Replicas,
    /// Any other error of the disk or the system.
    Io,
}

impl Refusal {
    /// All reasons with their labels.
    pub const ALL: [(Self, &str); 6] = [
        (Self::DiskFull, "disk_full"),
        (Self::Poisoned, "poisoned"),
        (Self::ReadOnly, "read_only"),
        (Self::Memory, "memory"),
        (Self::Replicas, "replicas"),
        (Self::Io, "io"),
    ];

    /// Returns the reason for an error, or `None` if the command itself was invalid.
    fn of(error: &Error) -> Option<Self> {
        Some(match error {
            Error::DiskFull { .. } => Self::DiskFull,
            Error::Io(error) if error.is_out_of_resources() => Self::DiskFull,
            Error::Poisoned { .. } => Self::Poisoned,
            Error::ReadOnly { .. } | Error::NotLeader { .. } => Self::ReadOnly,
            Error::Memory { .. } => Self::Memory,
            Error::NotEnoughReplicas { .. } => Self::Replicas,
            Error::Io(_) => Self::Io,
            _ => return None,
        })
    }
}

/// Local counters for a group of commands, added to the shared counters in one step. Created when the first command
/// begins.
#[derive(Debug, Clone, Copy)]
pub struct Tally {
    /// Number of commands.
    pub commands: u64,
    /// Number of errors sent to the client.
    pub errors: u64,
    /// Reads that found a value.
    pub hits: u64,
    /// Reads of missing keys.
    pub misses: u64,
    /// End of the last command and beginning of the next.
    ended: Instant,
}

impl Default for Tally {
    fn default() -> Self {
        Self { commands: 0, errors: 0, hits: 0, misses: 0, ended: Instant::now() }
    }
}

impl Tally {
    /// Beginning of the current command: the end of the previous command.
    pub const fn began(&self) -> Instant {
        self.ended
    }

    /// Lets the next command begin now, and returns that time.
    pub fn restart(&mut self) -> Instant {
        self.ended = Instant::now();
        self.ended
    }

    /// Records the duration of the command that has just ended, and returns it. Reads the clock once for each command.
    pub fn ran(&mut self, began: Instant, class: Class, counters: &Counters) -> Duration {
        let now = Instant::now();
        let took = now - began;
        self.ended = now;
        counters.latencies[class as usize].record(took);
        took
    }

    /// Counts a read.
    pub const fn read(&mut self, found: bool) {
        if found { self.hits += 1 } else { self.misses += 1 }
    }
}

impl Counters {
    /// Returns the counts in this order: commands, errors, hits, misses, connections, rejected connections, bytes
    /// received, bytes sent, expired values, evicted values.
    fn counts(&self, [expired, evicted]: [u64; 2]) -> Counts {
        let read = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        [
            read(&self.commands),
            read(&self.errors),
            read(&self.hits),
            read(&self.misses),
            read(&self.connections),
            read(&self.rejected),
            read(&self.received_bytes),
            read(&self.sent_bytes),
            expired,
            evicted,
        ]
    }

    /// The counts of `INFO stats` since the last reset.
    pub fn counts_since_reset(&self, removed: [u64; 2]) -> Counts {
        let (mut counts, reset) = (self.counts(removed), *self.reset.lock());
        counts
            .iter_mut()
            .zip(reset)
            .for_each(|(count, reset)| *count = count.saturating_sub(reset));
        counts
    }

    /// Resets the counters of `INFO stats`.
    pub fn reset(&self, removed: [u64; 2]) {
        *self.reset.lock() = self.counts(removed);
    }

    /// Updates the rates if a second has passed.
    pub fn update_rates(&self, now_ms: u64) {
        let (since_ms, before) = &mut *self.rates_since.lock();
        if now_ms < *since_ms + 1000 {
            return;
        }
        let totals = [&self.commands, &self.received_bytes, &self.sent_bytes];
        for ((rate, total), before) in self.rates.iter().zip(totals).zip(before) {
            let total = total.load(Ordering::Relaxed);
            rate.store((total - *before) * 1000 / (now_ms - *since_ms), Ordering::Relaxed);
            *before = total;
        }
        *since_ms = now_ms;
    }

    /// The percentiles of `INFO latencystats`.
    pub(crate) fn percentiles(&self) -> Vec<f64> {
        self.percentiles.lock().clone().unwrap_or_else(|| vec![50.0, 99.0, 99.9])
    }

    /// Adds the counters of a group of commands.
    pub fn add(&self, tally: &Tally) {
        let parts = [
            (&self.commands, tally.commands),
            (&self.errors, tally.errors),
            (&self.hits, tally.hits),
            (&self.misses, tally.misses),
        ];
        for (figure, count) in parts {
            if count > 0 {
                figure.fetch_add(count, Ordering::Relaxed);
            }
        }
    }

    /// Counts a refused write, unless the command itself was invalid.
    pub fn refuse(&self, error: &Error) {
        Refusal::of(error).into_iter().for_each(|reason| self.refuse_for(reason));
    }

    /// Counts a refused write.
    pub fn refuse_for(&self, reason: Refusal) {
        self.refused[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Records the time until a client's writes were durable. `errors` is the number of writes that failed.
    pub fn committed(&self, waited: Duration, errors: usize) {
        self.commits.record(waited);
        self.spikes.observe(Event::Sync, waited);
        self.errors.fetch_add(errors as u64, Ordering::Relaxed);
    }

    /// Counts bytes from a client.
    pub fn received(&self, len: usize) {
        self.received_bytes.fetch_add(len as u64, Ordering::Relaxed);
    }

    /// Counts bytes to a client.
    pub fn sent(&self, len: usize) {
        self.sent_bytes.fetch_add(len as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_stand_at_the_number_of_their_variant() {
        assert!(Class::ALL.iter().enumerate().all(|(at, (class, _))| at == *class as usize));
        assert!(Refusal::ALL.iter().enumerate().all(|(at, (reason, _))| at == *reason as usize));
    }
}
