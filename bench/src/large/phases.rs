//! The measured loops of the group `large`. Each runs in a child process.

use super::child::{Bound, Done, Task, Work};
use super::engine::{LargeEngine, Setup};
use super::workload::Workload;
use crate::costs::Meter;
use crate::engine::Outcome;
use crate::machine;
use crate::workload::Random;
use std::hint::black_box;
use std::time::{Duration, Instant};

/// Number of keys that are checked after an opening or a merge.
const KEYS_CHECKED: u64 = 1000;
/// A peer's own cache gets 1/`CACHE_SHARE` of the memory. Memtables and the page cache share the rest.
const CACHE_SHARE: u64 = 4;
/// Time for which a writer continues after it has asked to be killed.
const KILL_WAIT_MAX: Duration = Duration::from_secs(60);

/// Does the work of a task with an engine.
pub fn perform<E: LargeEngine>(task: &Task) -> Outcome<Done> {
    let workload = task.workload;
    let sequential = matches!(task.work, Work::LoadSorted | Work::Scan);
    let setup = Setup { workload, cache: task.memory / CACHE_SHARE, sequential };
    let open = || E::open(&task.dir, setup);
    let sync = |mut engine: E| -> Outcome<E> {
        engine.sync()?;
        machine::sync_files(&task.dir)?;
        Ok(engine)
    };
    let check = |engine: &E, count, seed| {
        get(engine, &workload, Bound { count, time: Duration::MAX }, workload.seed ^ seed)
    };
    let (engine, done) = match task.work {
        Work::Join => return Err("joining needs no engine".into()),
        Work::LoadRandom => {
            let (mut engine, mut longest) = (open()?, Duration::ZERO);
            let (engine, done) = timed(task, || {
                longest = load_random(&mut engine, &workload)?;
                Ok((sync(engine)?, workload.rows))
            })?;
            (engine, Done { longest: longest.as_secs_f64(), ..done })
        }
        Work::LoadSorted => {
            timed(task, || Ok((sync(E::load_sorted(&task.dir, setup)?)?, workload.rows)))?
        }
        Work::Open => {
            let (engine, done) = timed(task, || {
                let engine = open()?;
                check(&engine, 1, 1).map(|count| (engine, count))
            })?;
            check(&engine, KEYS_CHECKED, 2)?;
            (engine, done)
        }
        Work::Get(bound) => {
            let engine = open()?;
            timed(task, || {
                get(&engine, &workload, bound, workload.seed).map(|count| (engine, count))
            })?
        }
        Work::Scan => {
            let engine = open()?;
            timed(task, || scan(&engine, &workload).map(|count| (engine, count)))?
        }
        Work::Merge => {
            let mut engine = open()?;
            let (engine, done) = timed(task, || engine.merge().map(|()| (engine, workload.rows)))?;
            check(&engine, KEYS_CHECKED, 3)?;
            (engine, done)
        }
        Work::WriteUntilKilled(bound) => return write_until_killed(open()?, &workload, bound),
    };
    engine.close()?;
    Ok(done)
}

/// Measures `work`, which returns the engine and its number of operations.
fn timed<E>(task: &Task, work: impl FnOnce() -> Outcome<(E, u64)>) -> Outcome<(E, Done)> {
    let meter = Meter::start(&task.dir);
    let before = machine::read_calls();
    let (engine, count) = work()?;
    let read_calls = machine::read_calls().zip(before).map(|(after, before)| after - before);
    let (elapsed, cost) = meter.stop();
    Ok((
        engine,
        Done { seconds: elapsed.as_secs_f64(), count, read_calls, cost, ..Done::default() },
    ))
}

/// Puts all rows. Returns the time of the longest put.
fn load_random(engine: &mut impl LargeEngine, workload: &Workload) -> Outcome<Duration> {
    let mut generator = workload.generator();
    let (mut longest, mut previous) = (Duration::ZERO, Instant::now());
    for position in 0..workload.rows {
        let (key, value) = generator.row(workload.shuffled(position));
        engine.put(key, value)?;
        let now = Instant::now();
        longest = longest.max(now - previous);
        previous = now;
    }
    Ok(longest)
}

/// Gets random keys and compares their values. Returns their number.
fn get(engine: &impl LargeEngine, workload: &Workload, bound: Bound, seed: u64) -> Outcome<u64> {
    let (mut generator, mut random) = (workload.generator(), Random::new(seed));
    let (mut has, start) = (engine.checker()?, Instant::now());
    for count in 1..=bound.count {
        let rank = random.below(workload.rows);
        let (key, value) = generator.row(rank);
        if !has(key, value)? {
            return Err(format!("row {rank} is missing or has a wrong value").into());
        }
        if start.elapsed() >= bound.time {
            return Ok(count);
        }
    }
    Ok(bound.count)
}

/// Reads all rows, and checks their number and order.
fn scan(engine: &impl LargeEngine, workload: &Workload) -> Outcome<u64> {
    let (mut count, mut wrong) = (0, 0_u64);
    engine.scan(|key, value| {
        wrong += u64::from(!workload.is_at(count, key, value));
        // An engine that maps its file reads a value only if it is touched.
        black_box((value.first().copied(), value.last().copied()));
        count += 1;
    })?;
    if count != workload.rows || wrong > 0 {
        return Err(
            format!("the scan gave {count} of {} rows, {wrong} wrong", workload.rows).into()
        );
    }
    Ok(count)
}

/// Writes rows again with their values, so that any outcome of the kill leaves the same table.
fn write_until_killed(
    mut engine: impl LargeEngine,
    workload: &Workload,
    bound: Bound,
) -> Outcome<Done> {
    let (mut generator, mut random) =
        (workload.generator(), Random::new(!workload.seed ^ bound.count));
    let mut write = |bound: Bound| -> Outcome<Done> {
        let (start, mut count) = (Instant::now(), 0);
        while count < bound.count && start.elapsed() < bound.time {
            let (key, value) = generator.row(random.below(workload.rows));
            engine.put(key, value)?;
            count += 1;
        }
        let (seconds, memory_peak) = (start.elapsed().as_secs_f64(), machine::memory_peak());
        Ok(Done { seconds, count, memory_peak, ..Done::default() })
    };
    write(bound)?.print()?;
    write(Bound { count: u64::MAX, time: KILL_WAIT_MAX })?;
    Err("the writer was not killed".into())
}
