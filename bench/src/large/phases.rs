//! The measured loops of the group `large`. Each runs in a child process.

use super::child::{Bound, Done, Task, Work};
use super::workload::Workload;
use crate::bars::OURS;
use crate::costs::Meter;
use crate::engine::{Durability::Buffered, Large, Outcome, Setup, Table};
use crate::workload::Random;
use crate::{child, machine};
use std::hint::black_box;
use std::time::{Duration, Instant};

/// Number of keys that are checked after an opening or a merge.
const KEYS_CHECKED: u64 = 1000;
/// A peer's own cache gets 1/`CACHE_SHARE` of the memory. Memtables and the page cache share the rest.
const CACHE_SHARE: u64 = 4;
/// Rows in a commit of a B-tree that will be killed.
const PUT_GROUP: u64 = 1000;
/// Time for which a writer continues after it has asked to be killed.
const KILL_WAIT_MAX: Duration = Duration::from_secs(60);

/// Does the work of a task with an engine.
pub fn perform<E: Large>(task: &Task) -> Outcome<Done> {
    let workload = task.workload;
    let is_sequential = matches!(task.work, Work::LoadSorted | Work::Scan);
    let table = Table::Large { bytes: workload.bytes(), is_sequential };
    let cache = (E::NAME != OURS).then_some(task.memory / CACHE_SHARE);
    let setup = Setup { cache, ..Setup::new(table, Buffered) };
    let open = || E::open(&task.dir, setup);
    let sync = |engine: E| -> Outcome<E> {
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
            let (engine, mut longest) = (open()?, Duration::ZERO);
            let (engine, done) = timed(task, || {
                longest = load_random(&engine, &workload)?;
                Ok((sync(engine)?, workload.rows))
            })?;
            (engine, Done { longest: longest.as_secs_f64(), ..done })
        }
        Work::LoadSorted => timed(task, || {
            Ok((sync(E::load_sorted(&task.dir, setup, &workload)?)?, workload.rows))
        })?,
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
            let engine = open()?;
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
fn load_random(engine: &impl Large, workload: &Workload) -> Outcome<Duration> {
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
fn get<E: Large>(engine: &E, workload: &Workload, bound: Bound, seed: u64) -> Outcome<u64> {
    let (mut generator, mut random) = (workload.generator(), Random::new(seed));
    let (reader, start) = (engine.reader()?, Instant::now());
    for count in 1..=bound.count {
        let rank = random.below(workload.rows);
        let (key, value) = generator.row(rank);
        if E::get(&reader, key, |found| found == value)? != Some(true) {
            return Err(format!("row {rank} is missing or has a wrong value").into());
        }
        if start.elapsed() >= bound.time {
            return Ok(count);
        }
    }
    Ok(bound.count)
}

/// Reads all rows, and checks their number and order.
fn scan(engine: &impl Large, workload: &Workload) -> Outcome<u64> {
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
fn write_until_killed(engine: impl Large, workload: &Workload, bound: Bound) -> Outcome<Done> {
    let (mut generator, mut random) =
        (workload.generator(), Random::new(!workload.seed ^ bound.count));
    let mut write = |bound: Bound| -> Outcome<Done> {
        let (start, mut count) = (Instant::now(), 0);
        while count < bound.count && start.elapsed() < bound.time {
            engine.put_all(|put| {
                (0..PUT_GROUP).try_for_each(|_| {
                    let (key, value) = generator.row(random.below(workload.rows));
                    put(key, value)
                })
            })?;
            count += PUT_GROUP;
        }
        let (seconds, memory_peak) = (start.elapsed().as_secs_f64(), machine::memory_peak());
        Ok(Done { seconds, count, memory_peak, ..Done::default() })
    };
    child::print(&write(bound)?)?;
    write(Bound { count: u64::MAX, time: KILL_WAIT_MAX })?;
    Err("the writer was not killed".into())
}
