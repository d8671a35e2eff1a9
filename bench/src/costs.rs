//! What a row costs beside elapsed time: processor time of all threads, flushes of the device, and bytes.

use crate::machine;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Counters of this process and its device. A counter that the system lacks is 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Cost {
    /// Processor time of all threads of the process, in milliseconds.
    pub processor_ms: f64,
    /// Flushes that the device has completed, for any process.
    pub flushes: f64,
    /// Megabytes that the process has written to devices or to the page cache.
    pub written_mb: f64,
    /// Megabytes that the process has read from devices.
    pub read_mb: f64,
}

/// Measures the time and the costs since its start.
#[derive(Debug)]
pub struct Meter {
    dir: PathBuf,
    before: Cost,
    start: Instant,
}

fn counters(dir: &Path) -> Cost {
    let megabytes = |bytes: Option<u64>| bytes.unwrap_or(0) as f64 / 1e6;
    Cost {
        processor_ms: machine::processor_time().as_secs_f64() * 1e3,
        flushes: machine::flushes(dir).unwrap_or(0) as f64,
        written_mb: megabytes(machine::written()),
        read_mb: megabytes(machine::read()),
    }
}

impl Meter {
    /// Starts a measurement. `dir` lies on the device whose flushes are counted.
    #[must_use]
    pub fn start(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), before: counters(dir), start: Instant::now() }
    }

    /// Returns the elapsed time and the costs.
    #[must_use]
    pub fn stop(self) -> (Duration, Cost) {
        let (elapsed, before, now) = (self.start.elapsed(), self.before, counters(&self.dir));
        let cost = Cost {
            processor_ms: now.processor_ms - before.processor_ms,
            flushes: now.flushes - before.flushes,
            written_mb: now.written_mb - before.written_mb,
            read_mb: now.read_mb - before.read_mb,
        };
        (elapsed, cost)
    }
}
