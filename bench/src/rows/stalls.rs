//! Latency of single buffered puts during checkpoints and merges. One writer puts at 80 % of the measured sustained
//! rate. A raw probe syncs its own file, to show stalls of the device itself.

use super::Place;
use crate::args::Args;
use crate::bars::{OURS, RAW};
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup, Table};
use crate::engines::slotcask::{SlotcaskCask, SlotcaskFixed};
use crate::measure::{beside, rate_by_threads};
use crate::raw::disk::RawFile;
use crate::report::Report;
use crate::workload::{Random, Size};
use hdrhistogram::Histogram;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Rate of the paced writer, as a fraction of the sustained rate.
const PACE: f64 = 0.8;
/// Bytes of the probe's file.
const PROBE_SIZE: u64 = 4 << 20;
/// Number of slices to measure the sustained rate: enough for several checkpoints at full speed.
const SUSTAINED_SLICES: f64 = 15.0;
/// Slices of one paced round.
const PACED_SLICES: u32 = 8;
/// Pause between two merges, so that other tasks can take the upkeep lock of a shard.
const MERGE_PAUSE: Duration = Duration::from_millis(1);

/// Nanoseconds of each call, measured from its start and from its scheduled time.
struct Paced {
    calls: Histogram<u64>,
    due: Histogram<u64>,
}

fn us(nanos: u64) -> f64 {
    nanos as f64 / 1e3
}

/// Puts to a large fixed table during checkpoints.
pub fn checkpoints(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (keys, size) = (args.stall_keys(), Size::FIXED);
    let setup = Setup::new(Table::Fixed, Buffered);
    let (place, engine) = Place::open::<SlotcaskFixed>(args, "slotcask-stalls", setup)?;
    let probe = RawFile::create(&place.file("probe"), PROBE_SIZE)?;
    engine.load_buffered(keys)?;
    // The first slices write into an empty log, so only the later ones show the sustained rate.
    let full_speed = |writing| full_speed(args, &engine, (keys, size), SUSTAINED_SLICES, writing);
    let (first, _) = beside_probe(&probe, || full_speed(1))?;
    let sustained = first.min(beside_probe(&probe, || full_speed(2))?.0);
    report.add("sustained updates", OURS, sustained);
    for round in 0..args.rounds {
        let (paced, sync) = beside_probe(&probe, || {
            paced(args, round, sustained, |random, writing| {
                size.put(&engine, random.below(keys), writing)
            })
        })?;
        let longest = us(paced.calls.max());
        report.add("stalls, p99.9", OURS, us(paced.calls.value_at_quantile(0.999)));
        report.add("stalls, p99.99", OURS, us(paced.calls.value_at_quantile(0.9999)));
        report.add_beside_raw("stalls, longest", [longest, sync]);
        report.add("longest by longest raw sync", OURS, longest / sync);
        report.add("behind schedule, p99.9", OURS, us(paced.due.value_at_quantile(0.999)));
    }
    engine.close()
}

/// Puts to cask tables, first without merges and then during merges. The first part writes new keys, so there is
/// nothing to merge. The second part overwrites keys at the same rate, while another thread requests continuous merges.
pub fn merges(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    for size in [Size::SMALL, Size::MEDIUM] {
        let (keys, name) = (size.keys(args.keys), size.name);
        let setup = Setup::new(Table::Cask, Buffered);
        let (place, engine) = Place::open::<SlotcaskCask>(args, "slotcask-merge", setup)?;
        let probe = RawFile::create(&place.file("probe"), PROBE_SIZE)?;
        size.load(&engine, keys)?;
        engine.settle()?;
        // The first slices write into an empty log, so only the later ones show the sustained rate.
        let slices = SUSTAINED_SLICES / 2.0;
        let full_speed = |writing| full_speed(args, &engine, (keys, size), slices, writing);
        let (first, _) = merging(&engine, || full_speed(1))?;
        let sustained = first.min(merging(&engine, || full_speed(2))?.0);
        report.add(&format!("cask {name} sustained"), OURS, sustained);
        let add = |report: &mut Report, with: &str, calls: &Histogram<u64>, sync| {
            for (figure, quantile) in [("p50", 0.5), ("p99.9", 0.999), ("longest", 1.0)] {
                let id = format!("cask {name} {figure}, {with}");
                report.add(&id, OURS, us(calls.value_at_quantile(quantile)));
            }
            report.add(&format!("cask {name} longest, {with}"), RAW, sync);
        };
        let mut new = keys;
        for round in 0..args.rounds {
            while engine.store.merge()? {}
            let (without, sync) = beside_probe(&probe, || {
                paced(args, round, sustained, |_, writing| {
                    new += 1;
                    size.put(&engine, new, writing)
                })
            })?;
            add(report, "no merge", &without.calls, sync);
            let overwrite = || {
                paced(args, round, sustained, |random, writing| {
                    size.put(&engine, random.below(keys), writing)
                })
            };
            let ((with, moved), sync) = beside_probe(&probe, || merging(&engine, overwrite))?;
            add(report, "merge", &with.calls, sync);
            report.add(&format!("cask {name} merged meanwhile"), OURS, moved);
        }
        engine.close()?;
    }
    Ok(())
}

/// Runs `work` while the probe syncs; returns its result and the longest sync in microseconds.
fn beside_probe<T>(probe: &RawFile, work: impl FnOnce() -> Outcome<T>) -> Outcome<(T, f64)> {
    let (result, longest) = beside(|stop| probe.longest_sync(stop), work)?;
    Ok((result, longest.as_secs_f64() * 1e6))
}

/// Runs `work` while another thread requests continuous merges. Returns its result, and the megabytes per second that
/// the merges read and wrote.
fn merging<T>(engine: &SlotcaskCask, work: impl FnOnce() -> Outcome<T>) -> Outcome<(T, f64)> {
    let moved = || -> Outcome<u64> {
        let shards = engine.store.stats()?.shards;
        Ok(shards.iter().map(|shard| shard.merge_bytes_read + shard.merge_bytes_written).sum())
    };
    let (before, start) = (moved()?, Instant::now());
    let merge = |stop: &AtomicBool| {
        while !stop.load(Ordering::Relaxed) {
            engine.store.merge()?;
            std::thread::sleep(MERGE_PAUSE);
        }
        Ok(())
    };
    let (result, ()) = beside(merge, work)?;
    Ok((result, (moved()? - before) as f64 / start.elapsed().as_secs_f64() / 1e6))
}

/// Returns the rate at full speed, in thousands of puts per second.
fn full_speed<E: Engine>(
    args: &Args,
    engine: &E,
    (keys, size): (u64, Size),
    slices: f64,
    writing: u64,
) -> Outcome<f64> {
    let time = args.slice.mul_f64(slices);
    rate_by_threads(1, args.seed ^ writing << 40, time, |_, random| {
        size.put(engine, random.below(keys), writing)
    })
}

/// Calls `operation` at 80 % of `sustained` (thousands of calls per second). Each call gets random numbers and its own
/// index. A delayed call runs at once, and later calls keep their schedule.
fn paced(
    args: &Args,
    round: u64,
    sustained: f64,
    mut operation: impl FnMut(&mut Random, u64) -> Outcome<()>,
) -> Outcome<Paced> {
    let (rate, time) = (sustained * 1e3 * PACE, args.slice * PACED_SLICES);
    let mut seen = Paced { calls: Histogram::new(3)?, due: Histogram::new(3)? };
    let mut random = Random::new(args.seed + round);
    let start = Instant::now();
    for put in 0..(rate * time.as_secs_f64()) as u64 {
        let due = Duration::from_secs_f64(put as f64 / rate);
        let mut before = start.elapsed();
        while before < due {
            std::hint::spin_loop();
            before = start.elapsed();
        }
        operation(&mut random, put)?;
        let after = start.elapsed();
        seen.calls.record((after - before).as_nanos() as u64)?;
        seen.due.record((after - due).as_nanos() as u64)?;
        // Limits the time of a writer that cannot keep the pace.
        if after > time * 2 {
            break;
        }
    }
    Ok(seen)
}
