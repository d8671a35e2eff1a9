//! Counts the cache lines that two calls on different threads both write. One such line limits all cores together to
//! some million calls a second.
//!
//! Two threads run a call with different keys, one after the other, so the count needs no second core. A line counts
//! with the chance that one call of each thread writes it. Lines that one side only reads do not count.

mod calls;
mod tracer;

use crate::Outcome;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, mpsc};
use tracer::{Tracer, Written};

/// Traced calls of each thread.
const CALLS: u64 = 200;
/// The traced threads are the first and the last of this many. Any state that a power of two of threads share in turns
/// is then common to them.
const THREADS: usize = 65;
/// The kernel must not write to the memory of a sleeping thread, and each thread must allocate only in a heap of its own.
pub const GLIBC_TUNABLES: &str =
    "glibc.pthread.rseq=0:glibc.malloc.arena_max=256:glibc.malloc.tcache_count=0";

type Job = Box<dyn FnOnce(&Tracer) + Send>;
type Call = Arc<dyn Fn(u64) + Send + Sync>;

/// A call, and the number of shared lines that it may have.
struct Row {
    name: &'static str,
    allowed: std::ops::RangeInclusive<f64>,
    /// Each thread repeats its calls this often before the trace.
    warm_rounds: u64,
    call: Call,
}

/// A thread that runs jobs.
struct Worker(mpsc::Sender<Job>);

impl Worker {
    fn start() -> Self {
        let (sender, jobs) = mpsc::channel();
        let worker = Self(sender);
        std::thread::spawn(move || {
            let tracer = Tracer::new();
            jobs.into_iter().for_each(|job| job(&tracer));
        });
        worker
    }

    fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Tracer) -> T + Send + 'static,
    ) -> Outcome<T> {
        let (answer, answers) = mpsc::channel();
        let sent = self.0.send(Box::new(move |tracer| drop(answer.send(job(tracer)))));
        sent.map_err(|_| "a traced thread has ended")?;
        Ok(answers.recv()?)
    }
}

/// The shared lines of two traces, by the instruction that first wrote them.
fn shared(traces: [Vec<Written>; 2]) -> BTreeMap<usize, f64> {
    let mut lines = BTreeMap::<usize, (usize, [BTreeSet<u64>; 2])>::new();
    for (side, trace) in traces.into_iter().enumerate() {
        for Written { line, code, call } in trace {
            lines.entry(line).or_insert((code, Default::default())).1[side].insert(call);
        }
    }
    let mut by_code = BTreeMap::new();
    for (code, [first, second]) in lines.into_values() {
        *by_code.entry(code).or_default() +=
            (first.len() * second.len()) as f64 / CALLS.pow(2) as f64;
    }
    by_code
}

/// Counts and prints one row. Returns whether its count is allowed.
fn count(workers: &[Worker], shards: u32, row: Row) -> Outcome<bool> {
    let Row { name, allowed, warm_rounds, call } = row;
    // This thread goes first, so that state that is allocated at its first use lies outside the heaps of the traced ones.
    (0..=2 * CALLS).for_each(&*call);
    for worker in workers {
        let call = Arc::clone(&call);
        worker.run(move |_| call(2 * CALLS))?;
    }
    let trace = |worker: &Worker, first: u64| {
        let (call, numbers) = (Arc::clone(&call), first..first + CALLS);
        worker.run(move |tracer| {
            (0..warm_rounds).for_each(|_| numbers.clone().for_each(&*call));
            tracer.trace(numbers, &*call)
        })
    };
    let by_code = shared([trace(&workers[0], 0)?, trace(&workers[THREADS - 1], CALLS)?]);
    let lines = by_code.values().fold(0.0, |sum, lines| sum + lines);
    println!("{name:<36}| {shards:>6} | {lines:>12.2} | {:>7.2}", allowed.end());
    if !allowed.contains(&lines) {
        println!(
            "{name}, shared lines: NOT WITHIN {allowed:?}. `addr2line -f -i` names these places:"
        );
        for (code, lines) in by_code.into_iter().filter(|(_, lines)| *lines >= 0.01) {
            println!("    {lines:.2} at {:#x}", code.wrapping_sub(tracer::program_start()));
        }
    }
    Ok(allowed.contains(&lines))
}

/// Counts all rows in new stores under `dir`. Returns whether all counts are allowed.
pub fn run(dir: &Path) -> Outcome<bool> {
    let workers: Vec<_> = (0..THREADS).map(|_| Worker::start()).collect();
    println!("{:<36}| shards | shared lines | at most", "call");
    let mut is_within = true;
    for shards in [1, 8] {
        calls::each(&dir.join(format!("lines-{shards}")), shards, &mut |row| {
            is_within &= count(&workers, shards, row)?;
            Ok(())
        })?;
    }
    Ok(is_within)
}
