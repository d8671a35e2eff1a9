//! Rows of cask tables: load, puts and gets.

use super::fixed::SYNC_KEYS_MAX;
use super::{Place, in_turns};
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::*, Engine, Outcome, Setup, Table::Cask};
use crate::engines::slotcask::SlotcaskCask;
use crate::measure::{by_threads, each_within, rate_by_threads};
use crate::raw::disk::RawFile;
use crate::report::Report;
use crate::values::{Spread, Zipf};
use crate::workload::Size;

/// Threads of the sync rows.
const SYNC_THREADS: u64 = 64;
/// Number of threads that fill an engine's cache. A single thread would wait for the device.
const WARMING: u64 = 16;
/// Size of the value cache in the disk rows: tiny compared to the table.
const DISK_CACHE: u64 = 1 << 20;
/// Number of times that slotcask and the raw reads alternate in a round.
const TURNS: u32 = 4;

/// Load, puts, and gets of cached values. Slow engines get fewer keys, which favours them, and loops that take too long
/// end early.
pub fn data<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for size in Size::CASK {
        let keys = (size.keys(args.keys) / E::SHARE).max(64);
        let visits = Spread::ALL.map(|spread| (spread, spread.visits(keys, args.seed + round)));
        let setup = Setup { cache: Some(size.cache(keys)), ..Setup::new(Cask, Buffered) };
        let (place, engine) = Place::open::<E>(args, E::NAME, setup)?;
        let id = format!("cask load {}", size.name);
        place.writes(&engine, report, &id, || size.load(&engine, keys))?;
        // Only the group `overwrites` compares puts with a peer, because it gives both the same space.
        for (spread, visits) in visits.iter().filter(|_| E::NAME == OURS) {
            let put = |number| size.put(&engine, number, round + 1);
            let id = format!("cask put {}, {}", size.name, spread.name());
            place.writes(&engine, report, &id, || each_within(visits, args.time_max(), put))?;
        }
        engine.settle()?;
        warm(&engine, keys, size)?;
        // Readers may be snapshots, so they are dropped before the engine is closed.
        {
            let reader = engine.reader()?;
            for (spread, visits) in &visits {
                let id = format!("cask get {}, {}", size.name, spread.name());
                report.add(&id, E::NAME, size.gets::<E>(&reader, visits, args.time_max())?);
            }
        }
        engine.close()?;
    }
    Ok(())
}

/// Gets each key once, to fill the engine's cache.
pub fn warm<E: Engine>(engine: &E, keys: u64, size: Size) -> Outcome<()> {
    by_threads(WARMING, |thread| {
        let reader = engine.reader()?;
        let mut part = keys * thread / WARMING..keys * (thread + 1) / WARMING;
        part.try_for_each(|number| size.get::<E>(&reader, number))
    })?;
    Ok(())
}

/// Synced puts by 64 threads. All engines sync each put before it returns; some share one sync among many puts.
pub fn sync<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for size in Size::CASK {
        let keys = size.keys(args.keys).min(SYNC_KEYS_MAX);
        let zipf = Zipf::new(keys);
        let (_place, engine) = Place::open::<E>(args, E::NAME, Setup::new(Cask, Sync))?;
        let rate = |spread, time| {
            rate_by_threads(SYNC_THREADS, args.seed + round, time, |thread, random| {
                let number = match spread {
                    Spread::Uniform => random.below(keys),
                    Spread::Zipf => zipf.draw(random),
                };
                size.put(&engine, number, thread)
            })
        };
        rate(Spread::Uniform, args.warm_up())?;
        for spread in Spread::ALL {
            let id = format!("cask sync {SYNC_THREADS} x {}, {}", size.name, spread.name());
            report.add(&id, E::NAME, rate(spread, args.slice)?);
        }
        engine.close()?;
    }
    Ok(())
}

/// Gets of uncached values, alternating with raw random O_DIRECT reads of the same size on the same number of threads.
pub fn disk_beside_raw(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for size in Size::CASK {
        let keys = size.keys(args.keys);
        let setup = Setup { cache: Some(DISK_CACHE), ..Setup::new(Cask, Buffered) };
        let (place, engine) = Place::open::<SlotcaskCask>(args, "slotcask-and-raw", setup)?;
        let file = RawFile::create(&place.file("raw"), size.live_bytes(keys))?;
        size.load(&engine, keys)?;
        engine.settle()?;
        let ours = |depth, seed, time| {
            rate_by_threads(depth, seed, time, |_, random| {
                size.get::<SlotcaskCask>(&&engine, random.below(keys))
            })
        };
        ours(1, args.seed, args.warm_up())?;
        for depth in [1, 16] {
            let time = args.slice / TURNS * 2;
            let seed = |turn: u32| args.seed + round * 100 + u64::from(turn);
            let rates = in_turns(
                TURNS,
                |turn| ours(depth, seed(turn), time),
                |turn| file.read_rate(depth, size.len, seed(turn), time),
            )?;
            report.add_beside_raw(&format!("cask disk get {}, depth {depth}", size.name), rates);
        }
        engine.close()?;
    }
    Ok(())
}
