//! Rows of fixed tables that need no child processes and measure no stalls. Slow engines get fewer keys, which favours
//! them, and loops that take too long end early.

use super::{Place, in_turns};
use crate::args::Args;
use crate::engine::{
    Durability::{self, Buffered},
    Engine, Outcome, Setup,
    Table::Fixed,
};
use crate::engines::slotcask::{SlotcaskFixed, buffered};
use crate::measure::{each_within, ns_chunks, ns_each, rate_by_threads, two_threads};
use crate::raw::group_commit::{GroupCommit, RECORD_SIZE};
use crate::raw::log::RawLog;
use crate::report::Report;
use crate::workload::{Key, Random, Size, Value, absent_key, check, key, parts, row, shuffled};
use std::collections::VecDeque;
use std::hint::black_box;
use std::time::{Duration, Instant};

/// Keys of one `get_many` or `put_many`.
pub const MANY: usize = 64;
/// Tickets in flight.
pub const TICKETS: usize = 1024;
/// Threads of the sync rows, with the names of the rows.
const SYNC_THREADS: [(u64, &str); 2] = [(1, "sync put, 1 thread"), (64, "sync put, 64 threads")];
/// Maximum number of keys in the sync rows, which measure the log and not the table.
pub const SYNC_KEYS_MAX: u64 = 100_000;
/// Number of times that the two sides of a comparison alternate in a round.
const TURNS: u32 = 2;
/// As `TURNS`, for the sync rows.
const SYNC_TURNS: u32 = 4;

/// Gets keys that no table has. Returns the nanoseconds per get.
pub fn misses<E: Engine>(
    reader: &E::Reader<'_>,
    numbers: &[u32],
    time_max: Duration,
) -> Outcome<f64> {
    ns_each(numbers, time_max, |number| {
        match black_box(E::get(reader, &absent_key(number), |_| ())?) {
            None => Ok(()),
            Some(()) => Err(format!("key {number} is there without having been put").into()),
        }
    })
}

/// Load, gets and updates.
pub fn data<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let keys = (args.keys / E::SHARE).max(1);
    let numbers = &shuffled(keys, args.seed + round);
    let (time_max, size) = (args.time_max(), Size::FIXED);
    let (place, engine) = Place::open::<E>(args, E::NAME, Setup::new(Fixed, Buffered))?;
    place.writes(&engine, report, "load", || size.load(&engine, keys))?;
    engine.settle()?;
    // Readers may be snapshots, so they are dropped before the next write.
    {
        let reader = engine.reader()?;
        let one = size.gets::<E>(&reader, numbers, time_max)?;
        report.add("get hit, 1 thread", E::NAME, one);
        let gets = |half: &[u32]| size.gets::<E>(&engine.reader()?, half, time_max);
        let two = two_threads(numbers, gets)?;
        report.add("get hit, 2 threads", E::NAME, two);
        report.add("get miss", E::NAME, misses::<E>(&reader, numbers, time_max)?);
    }
    let update = |number| size.put(&engine, number, round + 1);
    place.writes(&engine, report, "update", || each_within(numbers, time_max, update))?;
    engine.close()
}

/// Compares `get_many` and `put_many` with single calls.
pub fn many_beside_single(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (numbers, size) = (&shuffled(args.keys, args.seed + round), Size::FIXED);
    let setup = Setup::new(Fixed, Buffered);
    let (_place, engine) = Place::open::<SlotcaskFixed>(args, "slotcask-and-raw", setup)?;
    engine.load_buffered(args.keys)?;
    let time_max = args.time_max();
    let ours = |number| size.get::<SlotcaskFixed>(&&engine, number);

    let mut keys: Vec<Key> = Vec::with_capacity(MANY);
    let mut found: Vec<Option<Value>> = vec![None; MANY];
    let mut get_many = |chunk: &[u32]| {
        keys.clear();
        keys.extend(chunk.iter().map(|&number| key(number.into())));
        engine.table.get_many_into(&keys, &mut found[..keys.len()])?;
        chunk.iter().zip(&found).try_for_each(|(&number, found)| {
            let number = u64::from(number);
            check(number, found.map(|value| value[..8] == number.to_le_bytes()))
        })
    };
    let gets = in_turns(
        TURNS,
        |_| ns_each(numbers, time_max, ours),
        |_| ns_chunks(numbers, MANY, time_max, &mut get_many),
    )?;
    report.add_ours(["get beside get_many", "get_many(64)"], gets);

    let quarters = parts(numbers, 2 * TURNS as usize);
    let part = |turn: u32, side: usize| quarters[2 * turn as usize + side];
    let mut pairs: Vec<(Key, Value)> = Vec::with_capacity(MANY);
    let puts = in_turns(
        TURNS,
        |turn| ns_each(part(turn, 0), time_max, |number| size.put(&engine, number, round + 1)),
        |turn| {
            ns_chunks(part(turn, 1), MANY, time_max, |chunk| {
                pairs.clear();
                pairs.extend(chunk.iter().map(|&number| row(number.into(), round + 1)));
                Ok(engine.table.put_many(&pairs)?)
            })
        },
    )?;
    report.add_ours(["put beside put_many", "put_many(64)"], puts);
    engine.close()
}

/// Synced puts of random keys. Returns thousands of puts per second.
pub fn sync_puts<E: Engine>(
    args: &Args,
    engine: &E,
    threads: u64,
    seed: u64,
    time: Duration,
) -> Outcome<f64> {
    let keys = args.keys.min(SYNC_KEYS_MAX);
    rate_by_threads(threads, seed, time, |thread, random| {
        Size::FIXED.put(engine, random.below(keys), thread)
    })
}

/// Synced puts by 1 and 64 threads.
#[cfg(any(feature = "peers", feature = "rocksdb"))]
pub fn sync<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (_place, engine) = Place::open::<E>(args, E::NAME, Setup::new(Fixed, Durability::Sync))?;
    sync_puts(args, &engine, 1, args.seed, args.warm_up())?;
    for (threads, id) in SYNC_THREADS {
        let rate = sync_puts(args, &engine, threads, args.seed + round, args.slice)?;
        report.add(id, E::NAME, rate);
    }
    Size::FIXED.put(&engine, args.keys, 0)?;
    Size::FIXED.get::<E>(&engine.reader()?, args.keys)?;
    engine.close()
}

/// Synced puts, alternating with synced writes without an engine: single writes, or a bare group commit.
pub fn sync_beside_raw(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let setup = Setup::new(Fixed, Durability::Sync);
    let (place, engine) = Place::open::<SlotcaskFixed>(args, "slotcask-and-raw", setup)?;
    let file = RawLog::create(&place.file("raw"))?;
    let raw = |threads, time| {
        if threads == 1 {
            return file.sync_rate(time);
        }
        let log = GroupCommit::new(&file);
        rate_by_threads(threads, 0, time, |thread, random| {
            let mut record = [thread as u8; RECORD_SIZE];
            record[0] = random.below(256) as u8;
            log.append(&record)
        })
    };
    sync_puts(args, &engine, 1, args.seed, args.warm_up())?;
    raw(1, args.warm_up())?;
    for (threads, id) in SYNC_THREADS {
        let time = args.slice / SYNC_TURNS;
        let seed = |turn: u32| args.seed + round * 100 + u64::from(turn);
        let rates = in_turns(
            SYNC_TURNS,
            |turn| sync_puts(args, &engine, threads, seed(turn), time),
            |_| raw(threads, time),
        )?;
        report.add_beside_raw(id, rates);
    }
    engine.close()
}

/// Buffered puts, alternating with tickets of synced ones, in a store that syncs by default.
pub fn tickets_beside_puts(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let setup = Setup::new(Fixed, Durability::Sync);
    let (_place, engine) = Place::open::<SlotcaskFixed>(args, "slotcask-tickets", setup)?;
    engine.load_buffered(args.keys)?;
    let options = buffered();
    let puts = |turn: u32, time| {
        rate_by_threads(1, args.seed + round + u64::from(turn), time, |_, random| {
            let (key, value) = row(random.below(args.keys), 1);
            Ok(engine.table.put_with(&key, &value, &options)?)
        })
    };
    puts(TURNS, args.warm_up())?;
    tickets(&engine, args.keys, args.seed, args.warm_up())?;
    let rates = in_turns(
        TURNS,
        |turn| puts(turn, args.slice),
        |turn| tickets(&engine, args.keys, args.seed ^ u64::from(turn) << 32, args.slice),
    )?;
    report.add_ours(["put beside tickets", "1024 tickets in flight"], rates);
    engine.close()
}

/// Measures synced puts of one thread that keeps 1024 tickets in flight, and waits for the oldest before the next put.
/// Returns thousands of puts per second.
fn tickets(engine: &SlotcaskFixed, keys: u64, seed: u64, time: Duration) -> Outcome<f64> {
    let mut random = Random::new(seed);
    let mut in_flight: VecDeque<slotcask::Ticket> = VecDeque::with_capacity(TICKETS);
    let start = Instant::now();
    let mut done: u64 = 0;
    while !done.is_multiple_of(64) || start.elapsed() < time {
        if in_flight.len() == TICKETS {
            in_flight.pop_front().expect("1024 are in flight").wait()?;
        }
        let (key, value) = row(random.below(keys), done);
        in_flight.push_back(engine.table.write(&key, &value)?);
        done += 1;
    }
    in_flight.into_iter().try_for_each(|ticket| ticket.wait())?;
    Ok(done as f64 / start.elapsed().as_secs_f64() / 1e3)
}
