//! Compares the Raft log with raft-log and raft-engine: synced entries of 256 bytes, medians of several rounds. Then
//! measures the memory of its index, and how long a purge delays writers.

#![forbid(unsafe_code)]

mod logs;

use logs::{Engine, Flushes, Kinds, Log, Ours};
use slotcask_bench::bars::{Better, OURS, RAW};
use slotcask_bench::measure::{beside, median};
use slotcask_bench::raw::log::RawLog;
use slotcask_bench::{Outcome, machine, results};
use slotcask_raft::{Entry, GroupId, LogId, RaftLog, RaftLogConfig};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

const ROUNDS: usize = 3;
/// Duration of each measurement.
const TIME: Duration = Duration::from_secs(2);
/// Maximum number of flushes in flight.
const IN_FLIGHT: u64 = 4096;
/// Number of entries to purge while a writer is active.
const PURGED: u64 = 10_000_000;
/// Number of entries in one append, when many are written.
const PIECE: u64 = 1000;

/// Entries per second in a new log, with `entries` in each flush and up to `in_flight` flushes in flight.
fn rate<L: Log>(dir: &Path, entries: u64, in_flight: u64) -> Outcome<f64> {
    std::fs::create_dir(dir)?;
    let (mut log, flushes, mut last) = (L::open(dir)?, Flushes::new(), 0);
    let start = Instant::now();
    while start.elapsed() < TIME {
        for flush in 1..=in_flight {
            log.append(last + 1..=last + entries)?;
            last += entries;
            if flush < in_flight { log.flush(&flushes)? } else { log.sync(&flushes)? }
        }
    }
    let rate = last as f64 / start.elapsed().as_secs_f64();
    drop(log);
    std::fs::remove_dir_all(dir)?;
    Ok(rate)
}

fn round(dir: &Path, figures: &mut [[Vec<f64>; 4]; 3]) -> Outcome<()> {
    let raw = RawLog::create(&dir.join("raw"))?.sync_rate(TIME)? * 1e3;
    let place = dir.join("log");
    for (row, (entries, in_flight)) in figures.iter_mut().zip([(1, 1), (1, IN_FLIGHT), (100, 64)]) {
        row[0].push(raw);
        row[1].push(rate::<Ours>(&place, entries, in_flight)?);
        row[2].push(rate::<raft_log::RaftLog<Kinds>>(&place, entries, in_flight)?);
        row[3].push(rate::<Engine>(&place, entries, in_flight)?);
    }
    Ok(())
}

/// Bytes of memory per entry outside the cache, and the longest append during a purge.
fn many_entries(dir: &Path) -> Outcome<(f64, Duration)> {
    let config = RaftLogConfig::default().cache(1000, 1 << 20).size_max(8 << 30);
    let log = RaftLog::open(dir, config)?;
    let (group, busy) = (log.group(GroupId(1)), log.group(GroupId(2)));
    let before = machine::memory();
    for first in (1..=PURGED).step_by(PIECE as usize) {
        let entries: Vec<Entry> =
            (first..first + PIECE).map(|index| Entry::new(LogId::new(1, index), "")).collect();
        group.append(&entries)?;
    }
    log.sync()?;
    let memory = (machine::memory() - before) as f64 / PURGED as f64;

    let write = |stop: &AtomicBool| {
        let (mut longest, mut index) = (Duration::ZERO, 0);
        while !stop.load(Ordering::Relaxed) {
            index += 1;
            let start = Instant::now();
            busy.append(&[Entry::new(LogId::new(1, index), "x")])?;
            longest = longest.max(start.elapsed());
            sleep(Duration::from_micros(100));
        }
        Ok(longest)
    };
    let ((), longest) = beside(write, || {
        sleep(Duration::from_millis(100));
        group.purge(LogId::new(1, PURGED))?;
        sleep(Duration::from_secs(1));
        Ok(())
    })?;
    Ok((memory, longest))
}

fn main() -> Outcome<()> {
    let dir = std::env::args_os().nth(1).map_or_else(|| PathBuf::from("raft.tmp"), PathBuf::from);
    std::fs::create_dir(&dir)?;
    let mut figures: [[Vec<f64>; 4]; 3] = Default::default();
    // Measured first, because the allocator would reuse memory freed by the other measurements.
    let many = many_entries(&dir.join("many"));
    let measured = (0..ROUNDS).try_for_each(|_| round(&dir, &mut figures));
    let many = measured.and(many);
    std::fs::remove_dir_all(&dir)?;
    let (memory, longest) = many?;
    println!("entries a second | raw loop | slotcask-raft | raft-log | raft-engine");
    let mut rows = Vec::new();
    for (name, row) in
        ["one at a time", "one a flush, many in flight", "100 a flush"].iter().zip(&figures)
    {
        let [raw, ours, peer, engine] = row.each_ref().map(|values| median(values));
        println!("{name} | {raw:.0} | {ours:.0} | {peer:.0} | {engine:.0}");
        let names = [RAW, OURS, "raft-log", "raft-engine"];
        let engines: Vec<_> = names.into_iter().zip(row.iter().map(Vec::as_slice)).collect();
        rows.push(results::row("raft", name, "entries/s", Better::Higher, &engines));
    }
    println!("memory of an entry: {memory:.1} bytes");
    println!("longest append while {PURGED} entries are purged: {longest:?}");
    results::write(&rows)
}
