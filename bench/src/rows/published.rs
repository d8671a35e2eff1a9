//! The phases of redb's published comparison of embedded stores, run in order on one store. Keys have 24 random bytes,
//! and values 150 bytes.

use super::Place;
use crate::args::Args;
use crate::costs::Meter;
use crate::engine::{Durability::Sync, LongKey, Outcome, Published, Scan, Setup, Table};
use crate::machine;
use crate::measure::by_threads;
use crate::report::Report;
use crate::values::read_all;
use crate::workload::{fill, mix};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Instant;

/// Memory limit for cached and buffered data in bytes, for engines with such a limit.
const CACHE: u64 = 4 << 30;
/// One shard, because a batch is one atomic commit over all keys.
const SETUP: Setup = Setup {
    ordered: true,
    cache: Some(CACHE),
    shards: Some(1),
    ..Setup::new(Table::Published, Sync)
};
/// Number of threads in the first multi-threaded read phase.
const THREADS: u64 = 4;
/// Numbers of threads in the later ones.
const READERS: [u64; 3] = [8, 16, 32];
/// Pairs that a range reads.
const RANGE: usize = 10;
/// Bytes of a large value.
const LARGE: usize = 2_000_000;

/// Random bytes that depend only on `seed` and cannot be compressed.
#[inline]
fn random<const N: usize>(seed: u64) -> [u8; N] {
    let mut bytes = [0; N];
    fill(seed, &mut bytes);
    bytes
}

#[inline]
fn key(seed: u64, number: u64) -> LongKey {
    random(seed ^ mix(number))
}

#[inline]
fn value(seed: u64, number: u64) -> [u8; 150] {
    random(!seed ^ mix(number))
}

/// The first byte of the value of a key.
#[inline]
fn first_byte(seed: u64, number: u64) -> u8 {
    mix(!seed ^ mix(number)) as u8
}

fn rows(seed: u64, numbers: Range<u64>) -> impl Iterator<Item = (LongKey, [u8; 150])> {
    numbers.map(move |number| (key(seed, number), value(seed, number)))
}

/// Returns a key that sorts after all random keys, and after the key of the previous number.
fn last_key(number: u64) -> LongKey {
    let mut key = [0xff; 24];
    key[16..].copy_from_slice(&number.swap_bytes().to_le_bytes());
    key
}

/// The store between two phases.
struct Phases<'a, E> {
    engine: E,
    dir: PathBuf,
    seed: u64,
    /// Number of the next new row.
    next: u64,
    report: &'a mut Report,
}

impl<E: Published> Phases<'_, E> {
    /// Reports the milliseconds that a phase takes.
    fn timed<T>(&mut self, id: &str, phase: impl FnOnce(&E) -> Outcome<T>) -> Outcome<T> {
        let meter = Meter::start(&self.dir);
        let done = phase(&self.engine).map_err(|error| format!("{id}: {error}"))?;
        let (elapsed, cost) = meter.stop();
        self.report.add_with_cost(id, E::NAME, elapsed.as_secs_f64() * 1e3, cost);
        Ok(done)
    }

    /// Like [`Phases::timed`], for a phase that writes. It ends with a sync of all files.
    fn synced<T>(&mut self, id: &str, phase: impl FnOnce(&E) -> Outcome<T>) -> Outcome<T> {
        let dir = self.dir.clone();
        self.timed(id, |engine| {
            let done = phase(engine)?;
            machine::sync_files(&dir)?;
            Ok(done)
        })
    }

    /// Takes the numbers of `count` new rows.
    fn take(&mut self, count: u64) -> Range<u64> {
        self.next += count;
        self.next - count..self.next
    }

    /// Stores as many new rows as a phase has removed.
    fn refill(&mut self, count: u64) -> Outcome<()> {
        let rows = rows(self.seed, self.take(count));
        self.engine.refill(rows)
    }
}

/// One round of all phases, in the proportions of the published benchmark.
pub fn phases<E: Published>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let seed = args.seed + round;
    let count = (args.keys / 2).max(200);
    let (place, engine) = Place::open::<E>(args, E::NAME, SETUP)?;
    let mut phases = Phases { engine, dir: place.store(), seed, next: 0, report };

    let new = phases.take(count);
    phases.synced("bulk load", |engine| engine.load(rows(seed, new)))?;
    let mut new = phases.take((count / 100).min(1000));
    phases.synced("individual writes", |engine| {
        new.try_for_each(|number| engine.commit(rows(seed, number..number + 1)))
    })?;
    let len = (count / 10).min(1000);
    let new = phases.take((count / 10 / len).min(100) * len);
    phases.synced("atomic batches", |engine| {
        let mut firsts = new.step_by(len as usize);
        firsts.try_for_each(|first| engine.commit(rows(seed, first..first + len)))
    })?;

    read(&mut phases, count)?;
    remove(&mut phases, count)?;

    let Phases { engine, report, .. } = phases;
    let engine = engine.compact(&place.store())?;
    let disk = machine::disk_used(&place.store())? as f64;
    report.add("size after compaction", E::NAME, disk / f64::from(1 << 20));
    let mut phases = Phases { engine, dir: place.store(), seed, next: 0, report };
    phases.synced("sorted inserts", |engine| {
        engine.append((0..count / 5).map(|number| (last_key(number), value(seed, number))))
    })?;
    drop(phases);
    drop(place);
    if args.headline {
        return Ok(());
    }
    large::<E>(args, seed, (count / 1000).max(2), report)
}

fn read<E: Published>(phases: &mut Phases<'_, E>, count: u64) -> Outcome<()> {
    let (seed, all) = (phases.seed, phases.next);
    let spread = |engine: &E, threads| {
        by_threads(threads, |thread| {
            let numbers = all * thread / threads..all * (thread + 1) / threads;
            gets::<E>(&engine.reader()?, seed, numbers)
        })
    };
    phases.timed("first reads, 4 threads", |engine| spread(engine, THREADS))?;
    // Reads the same keys twice; the second pass counts.
    gets::<E>(&phases.engine.reader()?, seed, 0..count / 5)?;
    phases.timed("random reads", |engine| gets::<E>(&engine.reader()?, seed, 0..count / 5))?;
    for threads in READERS {
        phases
            .timed(&format!("random reads, {threads} threads"), |engine| spread(engine, threads))?;
    }
    ranges::<E>(&phases.engine.reader()?, seed, count / 10)?;
    phases
        .timed("ranges of 10, all bytes", |engine| ranges::<E>(&engine.reader()?, seed, count / 10))
}

/// Reads rows by their numbers, and compares a byte of each.
fn gets<E: Published>(reader: &E::Reader<'_>, seed: u64, mut numbers: Range<u64>) -> Outcome<()> {
    numbers.try_for_each(|number| {
        let found = E::get(reader, &key(seed, number), |value| value[0])?;
        if found == Some(first_byte(seed, number)) {
            return Ok(());
        }
        Err(format!("row {number} is missing, or another one").into())
    })
}

fn ranges<E: Published>(reader: &E::Reader<'_>, seed: u64, count: u64) -> Outcome<()> {
    let mut short = 0;
    for number in 0..count {
        let (mut seen, mut first) = (0, 0);
        let from = key(seed, number);
        let scan = Scan { bounds: (Included(&from), Unbounded), count: RANGE };
        E::pairs(reader, scan, |_, value| {
            let value = read_all(value);
            first = if seen == 0 { value[0] } else { first };
            seen += 1;
        })?;
        if first != first_byte(seed, number) {
            return Err(format!("a range does not begin with row {number}").into());
        }
        short += usize::from(seen < RANGE);
    }
    // A range that begins at one of the last keys may end early.
    if short < RANGE { Ok(()) } else { Err(format!("{short} ranges ended early").into()) }
}

fn remove<E: Published>(phases: &mut Phases<'_, E>, count: u64) -> Outcome<()> {
    let (seed, all) = (phases.seed, phases.next);
    phases
        .synced("removals", |engine| engine.remove((0..all / 2).map(|number| key(seed, number))))?;
    let left = all - all / 2;
    let mut seen = 0;
    let removed = phases.synced("retain", |engine| {
        engine.retain(|_, _| {
            seen += 1;
            seen % 2 == 1
        })
    })?;
    if (seen, removed) != (left, left / 2) {
        return Err(format!("retain saw {seen} of {left} rows and removed {removed}").into());
    }
    phases.refill(removed)?;
    let mut seen = 0;
    let taken = phases.synced("extract_if", |engine| {
        engine.extract((Included(&[0x55; 24]), Excluded(&[0xaa; 24])), |_, _| {
            seen += 1;
            seen % 2 == 0
        })
    })?;
    // About a third of the random keys lie in this range.
    let expected = left / 4..left / 2 + 2;
    if !expected.contains(&seen) || taken != seen / 2 {
        return Err(format!("extract_if saw {seen} rows of {left} and gave {taken}").into());
    }
    phases.refill(taken)?;
    let (mut ends, mut popped) = ([Vec::new(), Vec::new()], 0);
    phases.synced("pop", |engine| {
        engine.pop(count / 10, |key, _| {
            let end = &mut ends[popped as usize % 2];
            end.clear();
            end.extend_from_slice(key);
            popped += 1;
        })
    })?;
    if popped != count / 10 || ends[0] >= ends[1] {
        return Err(format!("{popped} rows were popped, or not from the ends").into());
    }
    phases.refill(popped)
}

/// Loads large values into a new store, and measures the bytes that the device writes per byte of them.
fn large<E: Published>(args: &Args, seed: u64, count: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine) = Place::open::<E>(args, E::NAME, SETUP)?;
    let mut values = vec![vec![0; LARGE]; 8];
    values.iter_mut().zip(0..).for_each(|(value, number)| fill(seed ^ mix(number), value));
    let value = |number: u64| values[number as usize % values.len()].as_slice();
    let meter = Meter::start(&place.store());
    engine.load((0..count).map(|number| (key(seed, number), value(number))))?;
    machine::sync_files(&place.store())?;
    let (elapsed, cost) = meter.stop();
    report.add_with_cost("large values", E::NAME, elapsed.as_secs_f64() * 1e3, cost);
    let megabytes = count as f64 * LARGE as f64 / 1e6;
    report.add("large values, written", E::NAME, cost.written_mb / megabytes);
    let found = E::get(&engine.reader()?, &key(seed, 1), |found| found == value(1))?;
    if found == Some(true) { Ok(()) } else { Err("a large value is another one".into()) }
}

/// Opens a store without the page cache, and scans all rows. First all engines have memory for the whole table. Then
/// they have their default options, under which the peers still have the page cache: with the rows as they were loaded,
/// and again after one in a hundred was removed and the store was compacted.
pub fn cold_scans<E: Published>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (seed, count, small) = (args.seed + round, args.keys, Setup { cache: None, ..SETUP });
    let (place, engine) = Place::open::<E>(args, E::NAME, small)?;
    let mut scan = |engine: E, id: &str, count: u64, setup: Setup| -> Outcome<E> {
        engine.close()?;
        machine::drop_page_cache(&place.store())?;
        let (meter, start) = (Meter::start(&place.store()), Instant::now());
        let engine = E::open(&place.store(), setup)?;
        let opened = start.elapsed();
        let mut seen = 0;
        E::pairs(&engine.reader()?, Scan::ALL, |_, value| {
            seen += u64::from(!read_all(value).is_empty());
        })?;
        let (elapsed, cost) = meter.stop();
        report.add_with_cost(id, E::NAME, elapsed.as_secs_f64(), cost);
        report.add(&format!("{id}, opening"), E::NAME, opened.as_secs_f64());
        if seen == count { Ok(engine) } else { Err(format!("{id}: {seen} of {count} rows").into()) }
    };
    engine.load(rows(seed, 0..count))?;
    let engine = scan(engine, "cold scan, equal memory", count, SETUP)?;
    let engine = scan(engine, "cold scan", count, small)?;
    engine.remove((0..count).step_by(100).map(|number| key(seed, number)))?;
    let engine = engine.compact(&place.store())?;
    scan(engine, "cold scan, merged", count - count.div_ceil(100), small)?.close()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_rows_ascend_behind_the_others() {
        assert!((0..1000).all(|number| key(3, number) < last_key(0)));
        assert!((1..1000).all(|number| last_key(number - 1) < last_key(number)));
        assert_eq!(value(7, 99)[0], first_byte(7, 99));
    }
}
