//! Jobs that one thread pushes, takes and acknowledges, in a queue with a constant backlog.

use super::Place;
use crate::args::Args;
use crate::engine::{Durability, Outcome};
use crate::jobs::{Jobs, Ledger};
use crate::machine::sync_files;
use crate::report::Report;
use std::time::{Duration, Instant};

/// Jobs that wait in the queue throughout a row.
const BACKLOG: usize = 256;

/// Single jobs and batches, buffered and synced.
pub fn cycles<Q: Jobs>(args: &Args, _round: u64, report: &mut Report) -> Outcome<()> {
    for (id, durability, batch) in [
        ("queue job", Durability::Buffered, 1),
        ("queue job, 16 a call", Durability::Buffered, 16),
        ("queue job, sync", Durability::Sync, 1),
        ("queue job, 16 a call, sync", Durability::Sync, 16),
    ] {
        let place = Place::new(args, Q::NAME)?;
        let queue = Q::open(&place.store(), durability, batch)?;
        let mut ledger = Ledger::default();
        ledger.push(&queue, BACKLOG)?;
        cycle_for(args.warm_up() / 2, &queue, &mut ledger, batch)?;
        sync_files(&place.store())?;

        let start = Instant::now();
        let count = cycle_for(args.slice / 2, &queue, &mut ledger, batch)?;
        if durability == Durability::Buffered {
            queue.sync()?;
            sync_files(&place.store())?;
        }
        report.add(id, Q::NAME, start.elapsed().as_secs_f64() * 1e6 / count as f64);
        ledger.drain(&queue)?;
    }
    Ok(())
}

/// Pushes, takes and acknowledges `batch` jobs at a time until `time` has passed. Returns the number of jobs.
fn cycle_for(
    time: Duration,
    queue: &impl Jobs,
    ledger: &mut Ledger,
    batch: usize,
) -> Outcome<usize> {
    let (start, mut count) = (Instant::now(), 0);
    while count == 0 || start.elapsed() < time {
        ledger.push(queue, batch)?;
        ledger.work(queue, batch)?;
        count += batch;
    }
    Ok(count)
}
