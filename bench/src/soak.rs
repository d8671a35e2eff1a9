//! The soak test: runs a steady mix of writes, deletes, expiries, scans and merges. Memory and disk usage must stay
//! flat.
//!
//! One thread overwrites a fixed table. One overwrites and deletes values of 100 to 4096 bytes in a cask table, or lets
//! them expire. One scans both tables and requests merges. Resident memory and disk blocks are sampled each second. The
//! first fifth of the time is the warm-up. In the rest, the peak of the second half is compared with that of the first
//! half.
//!
//! The last part checks the limit of the log. It writes to the fixed table at up to `RATE_MAX`, with one cask put in
//! each segment.

use crate::engine::Outcome;
use crate::machine::{disk_used, memory};
use crate::measure::by_threads;
use crate::workload::{Key, Random, Value, key, row};
use clap::Parser;
use serde_json::json;
use slotcask::{
    CaskOptions, CaskTable, Durability, FixedMap, Options, ShardStats, Store, TableOptions,
    WriteOptions,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Maximum rate of log records in the last part, in bytes per second.
const RATE_MAX: u64 = 250_000_000;
/// Bytes that a put of the fixed workload appends to a log.
const RECORD: u64 = 120;
/// Maximum growth from the first to the second half that still counts as flat.
const GROWTH_MAX: f64 = 1.05;

/// Overwrites, deletes, expires, scans and merges fixed and cask tables; memory and disk must stay flat, the log within
/// its bound.
#[derive(Debug, Clone, Parser)]
#[command(
    name = "soak",
    after_help = "\
Exit code: 0 flat, 1 not flat, 2 wrong arguments or a failure.
Example: soak --seconds 60 --keys 100000"
)]
pub struct Soak {
    /// Duration of the mixed workload; filling the log afterwards takes another tenth of it
    #[arg(long = "seconds", value_name = "N", default_value = "1200", value_parser = seconds)]
    pub time: Duration,
    /// Number of keys in the fixed table; the cask table gets a tenth as many
    #[arg(long, value_name = "N", default_value_t = 1_000_000,
        value_parser = clap::value_parser!(u64).range(1..=1 << 31))]
    pub keys: u64,
    /// Directory for the store, which gets a subdirectory that is removed afterwards
    #[arg(long, default_value = "soak.tmp")]
    pub dir: PathBuf,
    /// File for all samples
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Pause between two samples.
    #[arg(skip = Duration::from_secs(1))]
    pub sample: Duration,
}

fn seconds(text: &str) -> Result<Duration, std::num::ParseIntError> {
    text.parse().map(Duration::from_secs)
}

/// Figures of a soak.
#[derive(Debug, Default, Clone)]
pub struct Found {
    /// Samples of the mixed part: seconds, resident bytes, bytes on disk, bytes of log.
    pub samples: Vec<[u64; 4]>,
    /// Peak of the total log size in the last part, in bytes.
    pub log_most: u64,
    /// Sum of the log limits of all shards, in bytes.
    pub log_bound: u64,
    /// Bytes of records a second in the last part.
    pub log_rate: u64,
    /// Numbers of operations in the mixed part: fixed puts, cask puts, deletes, expired values, scanned keys, merges.
    pub counts: [u64; 6],
}

impl Found {
    /// The maximum of a column in the first and in the second half after the warm-up.
    #[must_use]
    pub fn halves(&self, column: usize) -> (u64, u64) {
        let warm = &self.samples[self.samples.len() / 5..];
        let (first, second) = warm.split_at(warm.len() / 2);
        let most = |half: &[[u64; 4]]| half.iter().map(|sample| sample[column]).max().unwrap_or(0);
        (most(first), most(second))
    }

    /// Returns the reason if usage is not flat.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for (column, what) in [(1, "memory"), (2, "disk")] {
            let (first, second) = self.halves(column);
            if second as f64 > first as f64 * GROWTH_MAX {
                faults.push(format!("{what} grew from {first} to {second} bytes"));
            }
        }
        if self.log_most > self.log_bound {
            faults.push(format!("the log took {} bytes of {}", self.log_most, self.log_bound));
        }
        faults
    }

    /// Returns all figures as JSON.
    #[must_use]
    pub fn json(&self) -> serde_json::Value {
        let [fixed_puts, cask_puts, deletes, expired, scanned, merges] = self.counts;
        let (memory, disk) = (self.halves(1), self.halves(2));
        json!({
            "memory_bytes": { "first_half": memory.0, "second_half": memory.1 },
            "disk_bytes": { "first_half": disk.0, "second_half": disk.1 },
            "log_bytes": { "most": self.log_most, "bound": self.log_bound, "rate": self.log_rate },
            "fixed_puts": fixed_puts, "cask_puts": cask_puts, "deletes": deletes, "expired": expired,
            "scanned": scanned, "merges": merges,
            "samples": self.samples, "faults": self.faults(),
        })
    }
}

struct Tables {
    store: Store,
    fixed: FixedMap<Key, Value>,
    cask: CaskTable,
}

impl Tables {
    /// Sum of a figure of all shards.
    fn sum(&self, of: fn(&ShardStats) -> u64) -> Outcome<u64> {
        Ok(self.store.stats()?.shards.iter().map(of).sum())
    }
}

/// Runs a soak. `tell` receives a line for each sample.
pub fn run(soak: &Soak, tell: impl Fn(&str) + Sync) -> Outcome<Found> {
    let dir = soak.dir.join("soak");
    crate::child::fresh(&dir)?;
    let store = Options::new().durability(Durability::Buffered).open(&dir)?;
    let shape = TableOptions::fixed(size_of::<Key>(), size_of::<Value>()).deadlines(true);
    let fixed = FixedMap::of(store.create_table("fixed", shape)?)?;
    let cask = store.create_cask("cask", &CaskOptions::default())?;
    let tables = Tables { store, fixed, cask };
    for (key, value) in (0..soak.keys).map(|number| row(number, 0)) {
        tables.fixed.put(&key, &value)?;
    }
    let mut found = mixed(soak, &dir, &tables, &tell)?;
    bounded(soak, &tables, &mut found, &tell)?;
    tables.store.close()?;
    std::fs::remove_dir_all(&dir)?;
    Ok(found)
}

/// Repeats a step with a pause, to leave processor time to other threads.
fn repeat(
    stop: &AtomicBool,
    pause_ms: u64,
    mut step: impl FnMut() -> Outcome<()>,
) -> Outcome<Vec<[u64; 4]>> {
    while !stop.load(Relaxed) {
        step()?;
        sleep(Duration::from_millis(pause_ms));
    }
    Ok(Vec::new())
}

fn mixed(
    soak: &Soak,
    dir: &Path,
    tables: &Tables,
    tell: &(impl Fn(&str) + Sync),
) -> Outcome<Found> {
    let stop = AtomicBool::new(false);
    let counts: [AtomicU64; 4] = Default::default();
    let [fixed, cask, deletes, scanned] = &counts;
    let start = Instant::now();
    let sample = || {
        let mut samples = Vec::new();
        while start.elapsed() < soak.time && !stop.load(Relaxed) {
            sleep(soak.sample);
            let log = tables.sum(|shard| shard.log_bytes)?;
            let sample = [start.elapsed().as_secs(), memory(), disk_used(dir)?, log];
            let [seconds, memory, disk, log] = sample;
            tell(&format!("{seconds} s: memory {memory}, disk {disk}, log {log}"));
            samples.push(sample);
        }
        Ok(samples)
    };
    let samples = by_threads(4, |thread| {
        let result = match thread {
            0 => repeat(&stop, 1, overwrite_fixed(soak, tables, fixed)),
            1 => repeat(&stop, 2, change_cask(soak, tables, cask, deletes)),
            2 => repeat(&stop, 500, scan(tables, scanned, &stop)),
            _ => sample(),
        };
        // The last sample, or a failure, ends the other threads.
        stop.store(true, Relaxed);
        result
    })?;
    let [fixed, cask, deletes, scanned] = counts.map(AtomicU64::into_inner);
    let expired = tables.sum(|shard| shard.expired)?;
    let counts = [fixed, cask, deletes, expired, scanned, tables.sum(|shard| shard.merges)?];
    Ok(Found { samples: samples.concat(), counts, ..Found::default() })
}

fn overwrite_fixed(soak: &Soak, tables: &Tables, count: &AtomicU64) -> impl FnMut() -> Outcome<()> {
    let mut random = Random::new(1);
    let brief = WriteOptions::default().ttl(Duration::from_secs(5));
    move || {
        for _ in 0..1000 {
            let (key, value) = row(random.below(soak.keys), 1);
            match random.below(20) {
                0 => drop(tables.fixed.delete(&key)?),
                1 => tables.fixed.put_with(&key, &value, &brief)?,
                _ => tables.fixed.put(&key, &value)?,
            }
        }
        count.fetch_add(1000, Relaxed);
        Ok(())
    }
}

fn change_cask(
    soak: &Soak,
    tables: &Tables,
    count: &AtomicU64,
    deletes: &AtomicU64,
) -> impl FnMut() -> Outcome<()> {
    let mut random = Random::new(2);
    let bytes = [0x5c_u8; 4096];
    let brief = WriteOptions::default().ttl(Duration::from_secs(10));
    move || {
        for _ in 0..100 {
            let key = key(random.below((soak.keys / 10).max(1)));
            let value = &bytes[..100 + random.below(3997) as usize];
            match random.below(10) {
                0 => {
                    tables.cask.delete(key)?;
                    deletes.fetch_add(1, Relaxed);
                }
                1 | 2 => tables.cask.put_with(key, value, &brief)?,
                _ => tables.cask.put(key, value)?,
            }
        }
        count.fetch_add(100, Relaxed);
        Ok(())
    }
}

fn scan(tables: &Tables, count: &AtomicU64, stop: &AtomicBool) -> impl FnMut() -> Outcome<()> {
    let mut rounds = 0_u64;
    move || {
        let mut seen = 0_u64;
        let mut records = tables.cask.iter();
        while records.next_record()?.is_some() && !stop.load(Relaxed) {
            seen += 1;
        }
        for row in tables.fixed.table().iter() {
            row?;
            seen += 1;
        }
        count.fetch_add(seen, Relaxed);
        rounds += 1;
        if rounds.is_multiple_of(20) {
            tables.store.merge()?;
        }
        Ok(())
    }
}

/// Checks the limit of the log: writes to the fixed table, with one cask put per segment.
fn bounded(soak: &Soak, tables: &Tables, found: &mut Found, tell: &impl Fn(&str)) -> Outcome<()> {
    let mut random = Random::new(3);
    let start = Instant::now();
    let (mut puts, mut segments) = (0_u64, vec![0; tables.store.shard_count() as usize]);
    while start.elapsed() < soak.time / 10 {
        for _ in 0..1000 {
            let (key, value) = row(random.below(soak.keys), puts);
            tables.fixed.put(&key, &value)?;
            puts += 1;
        }
        let shards = tables.store.stats()?.shards;
        for (shard, known) in shards.iter().zip(&mut segments) {
            if shard.segment != *known {
                *known = shard.segment;
                let mine = |number: &u64| tables.store.shard_of(&key(*number)) == shard.shard;
                if let Some(number) = (puts..puts + 1000).find(mine) {
                    tables.cask.put(key(number), b"one in a segment")?;
                }
            }
        }
        found.log_most = found.log_most.max(shards.iter().map(|shard| shard.log_bytes).sum());
        found.log_bound = shards.iter().map(|shard| shard.log_capacity).sum();
        let due = Duration::from_secs_f64((puts * RECORD) as f64 / RATE_MAX as f64);
        sleep(due.saturating_sub(start.elapsed()));
    }
    found.log_rate = (puts as f64 * RECORD as f64 / start.elapsed().as_secs_f64()) as u64;
    let Found { log_most, log_bound, log_rate, .. } = found;
    tell(&format!("log: {log_most} of {log_bound} bytes at {log_rate} bytes/s"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_soak_does_everything() {
        let dir = tempfile::tempdir().unwrap();
        let soak = Soak {
            time: Duration::from_millis(1500),
            keys: 2000,
            dir: dir.path().to_owned(),
            json: None,
            sample: Duration::from_millis(50),
        };
        let found = run(&soak, |_| ()).unwrap();
        assert!(found.samples.len() > 5 && found.log_bound > 0);
        assert!(found.log_most <= found.log_bound);
        let [fixed_puts, cask_puts, deletes, _, scanned, _] = found.counts;
        assert!(fixed_puts > 0 && cask_puts > 0 && deletes > 0 && scanned > 0);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn growth_is_a_fault() {
        let grows = |factor: u64| Found {
            samples: (0..100).map(|at| [at, 1000 + at * factor, 5000, 10]).collect(),
            log_bound: 1,
            ..Found::default()
        };
        assert!(grows(0).faults().is_empty());
        assert_eq!(grows(10).faults().len(), 1);
        assert_eq!(Found { log_most: 2, ..grows(0) }.faults().len(), 1);
    }
}
