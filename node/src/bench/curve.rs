//! The rates of reads and writes with more and more threads.

use super::args::BenchArgs;
use super::keys::key_of;
use super::phase::{Plan, measure};
use super::run::Worker;
use crate::errors::Failure;
use crate::output::Output;
use crate::signals::Interrupt;
use crate::text::number;
use serde_json::{Value, json};
use slotcask::{Durability, Store, Table, TableOptions};
use slotcask_format::superblock::SHARD_COUNT_MAX;
use std::path::Path;
use std::time::Duration;

/// All points together take as long as this many phases, apart from filling their stores.
const PHASES: f64 = 4.0;
/// Number of rows that a range reads.
const RANGE_ROWS: usize = 10;
/// Minimum bytes of log for each shard.
const SHARD_LOG_MIN: u64 = 16 << 20;

/// A call with the key and value of a worker.
type Call = fn(&Store, &Table, &Worker) -> slotcask::Result<()>;

const PUT: Call = |_, table, worker| table.put(&worker.key, &worker.value);
const ON_ONE_SHARD: [(&str, Call); 4] = [
    ("get", |_, table, worker| table.get(&worker.key).map(drop)),
    ("range of 10 rows", |_, table, worker| {
        let mut range = table.range(&worker.key[..]..)?.limit(RANGE_ROWS);
        while range.next_ref()?.is_some() {}
        Ok(())
    }),
    ("reading transaction", |store, table, worker| {
        store.transact(|transaction| transaction.get(table, &worker.key[..])).map(drop)
    }),
    ("put, one shard", PUT),
];

/// The rate of one call with one number of threads.
pub struct Point {
    name: &'static str,
    threads: usize,
    shards: u32,
    per_second: f64,
    /// Ratio to the rate of one thread.
    gain: f64,
}

impl Point {
    /// The point as JSON.
    pub fn object(&self) -> Value {
        json!({
            "name": self.name,
            "threads": self.threads,
            "shards": self.shards,
            "operations_per_second": self.per_second,
            "gain": self.gain,
        })
    }
}

/// Returns the given numbers of threads, or the powers of two up to `cores`. The list ascends, and begins with 1.
fn thread_counts(given: &[u16], cores: usize) -> Vec<usize> {
    let mut counts: Vec<usize> = match given {
        [] => (0..=cores.ilog2()).map(|power| 1 << power).chain([cores]).collect(),
        _ => given.iter().map(|count| usize::from(*count)).chain([1]).collect(),
    };
    counts.sort_unstable();
    counts.dedup();
    counts
}

struct Curve<'a> {
    args: &'a BenchArgs,
    interrupt: &'a Interrupt,
    output: &'a mut Output,
    duration: Duration,
    points: Vec<Point>,
}

/// Measures all points in stores below `directory`, and prints each at once unless the output is JSON.
pub fn run(
    directory: &Path,
    args: &BenchArgs,
    interrupt: &Interrupt,
    output: &mut Output,
) -> Result<Vec<Point>, Failure> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (counts, path) = (thread_counts(&args.threads, cores), directory.join("curve"));
    let points = (ON_ONE_SHARD.len() + 1) * counts.len();
    let duration = Duration::from_secs_f64(args.seconds * (PHASES / points as f64).min(1.0));
    if !output.is_json() && !interrupt.is_requested() {
        output.line(&format!(
            "\n{:<24} {:>7} {:>9} {:>12} {:>10}",
            "ordered table, buffered", "threads", "shards", "a second", "gain"
        ))?;
    }
    let mut curve = Curve { args, interrupt, output, duration, points: Vec::new() };
    curve.in_store(&path, 1, &ON_ONE_SHARD, &counts)?;
    for &threads in &counts {
        let shards = SHARD_COUNT_MAX.min(threads as u32);
        curve.in_store(&path, shards, &[("put, shard per thread", PUT)], &[threads])?;
    }
    Ok(curve.points)
}

impl Curve<'_> {
    /// Fills a new store, measures `calls` in it, and removes it.
    fn in_store(
        &mut self,
        path: &Path,
        shards: u32,
        calls: &[(&'static str, Call)],
        counts: &[usize],
    ) -> Result<(), Failure> {
        let (args, interrupt) = (self.args, self.interrupt);
        if interrupt.is_requested() {
            return Ok(());
        }
        let options = crate::keys::options().durability(Durability::Buffered);
        // A segment is an eighth of a shard's log, and must hold a row.
        let shard_log = SHARD_LOG_MIN.min(args.log_size);
        let log_size = args.log_size.max(u64::from(shards) * shard_log);
        let store = options.shards(shards).log_size(log_size).open(path)?;
        let rows = TableOptions::fixed(args.key_len as usize, args.value_len as usize);
        let table = store.create_table("bench", rows.ordered(true))?;
        let mut worker = Worker::new(args, 0);
        for index in (0..args.keys).take_while(|_| !interrupt.is_requested()) {
            key_of(index, &mut worker.key);
            PUT(&store, &table, &worker)?;
        }
        store.sync()?;
        let points = calls.iter().flat_map(|call| counts.iter().map(move |count| (*call, *count)));
        for ((name, call), threads) in points.take_while(|_| !interrupt.is_requested()) {
            let plan = Plan { name, threads, durability: "buffered", duration: self.duration };
            let operation = |worker: &mut Worker| {
                key_of(worker.random.below(args.keys), &mut worker.key);
                Ok(call(&store, &table, worker)?)
            };
            let phase = measure(plan, interrupt, |thread| Worker::new(args, thread), operation)?;
            if !interrupt.is_requested() {
                self.add(name, threads, shards, phase.per_second())?;
            }
        }
        store.close()?;
        std::fs::remove_dir_all(path).map_err(|error| Failure::at(path, &error))
    }

    fn add(
        &mut self,
        name: &'static str,
        threads: usize,
        shards: u32,
        per_second: f64,
    ) -> Result<(), Failure> {
        let first = self.points.iter().find(|point| point.name == name);
        let gain = first.map_or(1.0, |first| per_second / first.per_second);
        self.points.push(Point { name, threads, shards, per_second, gain });
        if !self.output.is_json() {
            let rate = number(per_second as u64);
            self.output
                .line(&format!("{name:<24} {threads:>7} {shards:>9} {rate:>12} {gain:>10.2}"))?;
            self.output.finish()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_double_up_to_the_cores() {
        assert_eq!(thread_counts(&[], 1), [1]);
        assert_eq!(thread_counts(&[], 12), [1, 2, 4, 8, 12]);
        assert_eq!(thread_counts(&[6, 3, 6], 64), [1, 3, 6]);
    }
}
