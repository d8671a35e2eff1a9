//! The workloads A, B and E of YCSB (Cooper et al.: Benchmarking Cloud Serving Systems with YCSB, 2010): values of
//! 1 KiB, and keys chosen by Zipf's law. One thread reads its own writes, which are synced at the end.

use super::Place;
use super::cask::warm;
use crate::args::Args;
use crate::engine::{Durability::Buffered, Engine, Outcome, Scan, Setup, Table::Cask};
use crate::report::Report;
use crate::values::{Zipf, read_all};
use crate::workload::{Key, Random, Size, key};
use std::ops::Bound::Included;
use std::time::Instant;

const SIZE: Size = Size::MEDIUM;
/// The table has this part of `--keys`, in all engines.
const KEYS_PART: u64 = 10;
/// Operations of a workload for each key of the table, unless its time ends first.
const TIMES: u64 = 5;
/// Maximum number of rows in a scan of workload E.
const SCAN_MAX: u64 = 100;

/// One operation. All are drawn before the clock starts.
#[derive(Debug, Clone, Copy)]
enum Operation {
    Get(u64),
    Put(u64),
    /// The ranks of the first and the last key among the loaded keys.
    Scan(usize, usize),
}

fn loaded<E: Engine>(args: &Args, ordered: bool) -> Outcome<(Place, E, u64)> {
    let keys = (args.keys / KEYS_PART).max(2 * SCAN_MAX);
    let setup = Setup { ordered, cache: Some(SIZE.cache(keys)), ..Setup::new(Cask, Buffered) };
    let (place, engine) = Place::open::<E>(args, E::NAME, setup)?;
    engine.fill(SIZE, keys)?;
    engine.settle()?;
    warm(&engine, keys, SIZE)?;
    place.sync(&engine)?;
    Ok((place, engine, keys))
}

/// Workloads A and B, with 50 and 5 % of updates, on a table without an order if the engine has one.
pub fn gets_and_updates<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine, keys) = loaded::<E>(args, false)?;
    let (zipf, mut random) = (Zipf::new(keys), Random::new(args.seed + round));
    for (id, percent) in [("YCSB B", 5), ("YCSB A", 50)] {
        let draw = |_| match random.below(100) < percent {
            true => Operation::Put(zipf.draw(&mut random)),
            false => Operation::Get(zipf.draw(&mut random)),
        };
        let operations: Vec<Operation> = (0..keys * TIMES).map(draw).collect();
        place.writes(&engine, report, id, || run(args, &engine, &operations, &[]))?;
    }
    engine.close()
}

/// Workload E: scans of 1 to 100 rows, and 5 % of inserts.
pub fn scans_and_inserts<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine, keys) = loaded::<E>(args, true)?;
    let mut sorted: Vec<Key> = (0..keys).map(key).collect();
    sorted.sort_unstable();
    let (zipf, mut random) = (Zipf::new(keys - SCAN_MAX), Random::new(args.seed + round));
    let draw = |number| {
        if random.below(100) < 5 {
            return Operation::Put(keys + number);
        }
        let first = zipf.draw(&mut random) as usize;
        Operation::Scan(first, first + random.below(SCAN_MAX) as usize)
    };
    let operations: Vec<Operation> = (0..keys).map(draw).collect();
    place.writes(&engine, report, "YCSB E, all bytes", || {
        run(args, &engine, &operations, &sorted)
    })?;
    engine.close()
}

/// Runs operations until all are done or the time is over. Returns their number.
fn run<E: Engine>(
    args: &Args,
    engine: &E,
    operations: &[Operation],
    sorted: &[Key],
) -> Outcome<u64> {
    let (start, mut done, mut kept) = (Instant::now(), 0, None);
    for chunk in operations.chunks(256) {
        for operation in chunk {
            if let Operation::Put(number) = *operation {
                // A reader may be a snapshot. It serves until the next write.
                kept = None;
                SIZE.put(engine, number, done)?;
                continue;
            }
            let reader = match &kept {
                Some(reader) => reader,
                None => kept.insert(engine.reader()?),
            };
            match *operation {
                Operation::Scan(first, last) => scan::<E>(reader, &sorted[first..=last])?,
                Operation::Get(number) | Operation::Put(number) => SIZE.get::<E>(reader, number)?,
            }
        }
        done += chunk.len() as u64;
        if start.elapsed() >= args.time_max() {
            break;
        }
    }
    Ok(done)
}

/// Reads as many rows as `keys` has. The scan has both ends, because some engines read from the upper one.
fn scan<E: Engine>(reader: &E::Reader<'_>, keys: &[Key]) -> Outcome<()> {
    let bounds = (Included(&keys[0][..]), Included(&keys[keys.len() - 1][..]));
    let mut seen = 0;
    E::pairs(reader, Scan { bounds, count: keys.len() }, |_, value| {
        read_all(value);
        seen += 1;
    })?;
    if seen == keys.len() { Ok(()) } else { Err(format!("{seen} of {} rows", keys.len()).into()) }
}
