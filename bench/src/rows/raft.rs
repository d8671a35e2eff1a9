//! The Raft log beside raft-log and raft-engine, with synced entries of 256 bytes. Also the memory of its index, and how
//! long a purge delays writers.

use super::Place;
use crate::args::Args;
use crate::bars::{OURS, RAW};
use crate::engine::Outcome;
use crate::engines::raft_logs::{Flushes, Log};
use crate::machine;
use crate::measure::beside;
use crate::raw::log::RawLog;
use crate::report::Report;
use slotcask_raft::{Entry, GroupId, LogId, RaftLog, RaftLogConfig};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Each row, with the entries in a flush and the maximum number of flushes in flight.
const RATES: [(&str, u64, u64); 3] =
    [("one at a time", 1, 1), ("one a flush, many in flight", 1, 4096), ("100 a flush", 100, 64)];
/// Number of entries in one append, when many are written.
const PIECE: u64 = 1000;

/// Entries per second. Each row has a new log.
pub fn rates<L: Log>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let time = args.slice * 2;
    if L::NAME == OURS {
        let place = Place::new(args, RAW)?;
        report.add(RATES[0].0, RAW, RawLog::create(&place.file("raw"))?.sync_rate(time)?);
    }
    for (id, entries, in_flight) in RATES {
        let place = Place::new(args, L::NAME)?;
        let (mut log, flushes, mut last) = (L::open(&place.store())?, Flushes::new(), 0);
        let start = Instant::now();
        while last == 0 || start.elapsed() < time {
            for flush in 1..=in_flight {
                log.append(last + 1..=last + entries)?;
                last += entries;
                if flush < in_flight { log.flush(&flushes)? } else { log.sync(&flushes)? }
            }
        }
        report.add(id, L::NAME, last as f64 / start.elapsed().as_secs_f64() / 1e3);
    }
    Ok(())
}

/// Bytes of memory per entry outside the cache, and the longest append during a purge, with five times `--keys` entries.
pub fn many_entries(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (place, purged) = (Place::new(args, "many")?, (args.keys * 5).next_multiple_of(PIECE));
    let config = RaftLogConfig::default().cache(1000, 1 << 20).size_max(8 << 30);
    let log = RaftLog::open(place.file("log"), config)?;
    let (group, busy) = (log.group(GroupId(1)), log.group(GroupId(2)));
    let before = machine::memory();
    for first in (1..=purged).step_by(PIECE as usize) {
        let entries: Vec<Entry> =
            (first..first + PIECE).map(|index| Entry::new(LogId::new(1, index), "")).collect();
        group.append(&entries)?;
    }
    log.sync()?;
    let memory = machine::memory().saturating_sub(before) as f64 / purged as f64;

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
        sleep(args.slice / 10);
        group.purge(LogId::new(1, purged))?;
        sleep(args.slice);
        Ok(())
    })?;
    let ids = ["memory of an entry", "longest append beside a purge"];
    report.add_ours(ids, [memory, longest.as_secs_f64() * 1e6]);
    Ok(())
}
