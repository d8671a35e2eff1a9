//! Sustained random overwrites by one thread, with a cache smaller than the data.
//!
//! An engine's store lasts through all rounds, so its garbage is in a steady state. The store is closed between its
//! turns, so that it neither catches up on merges nor disturbs the other engine. In each round, armdb may take the disk
//! space that slotcask has just taken.

use super::Place;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup, Table::Cask};
use crate::engines::slotcask::SlotcaskCask;
#[cfg(feature = "peers")]
use crate::engines::{armdb::ArmdbVarMap, armdb_budget};
use crate::machine;
use crate::measure::beside;
use crate::report::Report;
use crate::workload::{Random, Size};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

const SETUP: Setup = Setup { cache: Some(64 << 20), ..Setup::new(Cask, Buffered) };
/// Slices that a turn writes before it is measured. The first turn must also make the garbage.
const LEAD_FIRST: u32 = 10;
const LEAD: u32 = 2;
/// Measured slices of a turn.
const SLICES: u32 = 6;
/// Number of times in a slice that the disk space is measured.
const LOOKS: u32 = 5;
/// Pause of a writer that waits for space.
const PAUSE: Duration = Duration::from_micros(500);

/// The overwrites of one value size.
struct Overwrites<'a> {
    args: &'a Args,
    size: Size,
    keys: u64,
}

/// The figures of the measured slices.
struct Turn {
    /// Thousands of puts per second: the mean, and that of the slowest slice.
    rate: f64,
    slowest: f64,
    /// Mean bytes on disk.
    disk: f64,
    /// Bytes written per put.
    written: f64,
}

/// All rounds, for 232 MB of small rows and 656 MB of large ones. The headline run has only the small ones.
pub fn sustained(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let sizes = [(Size::SMALL, 1), (Size::LARGE, 50)];
    for (size, part) in sizes.into_iter().take(if args.headline { 1 } else { 2 }) {
        let run = Overwrites { args, size, keys: args.keys.div_ceil(part) };
        let ours = Place::new(args, OURS)?;
        #[cfg(feature = "peers")]
        let theirs = Place::new(args, ArmdbVarMap::NAME)?;
        for round in 0..args.rounds {
            let engine =
                SlotcaskCask::open(&ours.store(), Setup { shards: Some(args.shards), ..SETUP })?;
            let turn = run.turn(&engine, &ours, round, &AtomicBool::new(false))?;
            engine.close()?;
            run.add(report, OURS, &turn);
            report.add(&format!("overwrites {}, slowest second", size.name), OURS, turn.slowest);
            #[cfg(feature = "peers")]
            if args.wants_engine(ArmdbVarMap::NAME) {
                let turn =
                    armdb_budget::within(&theirs.store(), turn.disk as u64, |engine, is_full| {
                        run.turn(engine, &theirs, round, is_full)
                    })?;
                run.add(report, ArmdbVarMap::NAME, &turn);
            }
        }
    }
    Ok(())
}

impl Overwrites<'_> {
    fn add(&self, report: &mut Report, engine: &'static str, turn: &Turn) {
        let space = turn.disk / self.size.live_bytes(self.keys) as f64;
        for (what, figure) in [("", turn.rate), (", space", space), (", written", turn.written)] {
            report.add(&format!("overwrites {}{what}", self.size.name), engine, figure);
        }
    }

    /// Overwrites keys for one turn; the first turn loads them before. The writer waits while `is_full` is set.
    fn turn<E: Engine>(
        &self,
        engine: &E,
        place: &Place,
        round: u64,
        is_full: &AtomicBool,
    ) -> Outcome<Turn> {
        if round == 0 {
            self.size.load(engine, self.keys)?;
        }
        let puts = AtomicU64::new(0);
        let write = |stop: &AtomicBool| {
            let (mut random, mut done) = (Random::new(self.args.seed ^ round << 40), 0);
            while !stop.load(Relaxed) {
                if is_full.load(Relaxed) {
                    sleep(PAUSE);
                    continue;
                }
                done += 1;
                self.size.put(engine, random.below(self.keys), done)?;
                puts.store(done, Relaxed);
            }
            Ok(())
        };
        let (turn, ()) = beside(write, || {
            sleep(self.args.slice * if round == 0 { LEAD_FIRST } else { LEAD });
            self.watch(place, &puts)
        })?;
        self.size.get::<E>(&engine.reader()?, self.keys - 1)?;
        Ok(turn)
    }

    fn watch(&self, place: &Place, puts: &AtomicU64) -> Outcome<Turn> {
        let now = || (Instant::now(), puts.load(Relaxed));
        let rate = |from: (Instant, u64), to: (Instant, u64)| {
            (to.1 - from.1) as f64 / (to.0 - from.0).as_secs_f64() / 1e3
        };
        let (first, written) = (now(), machine::written().unwrap_or(0));
        let (mut last, mut slowest, mut disk) = (first, f64::INFINITY, 0);
        for _ in 0..SLICES {
            for _ in 0..LOOKS {
                disk += machine::disk_used(&place.store())?;
                sleep(self.args.slice / LOOKS);
            }
            let before = std::mem::replace(&mut last, now());
            slowest = slowest.min(rate(before, last));
        }
        let written = machine::written().unwrap_or(0) - written;
        Ok(Turn {
            rate: rate(first, last),
            slowest,
            disk: disk as f64 / f64::from(SLICES * LOOKS),
            written: written as f64 / (last.1 - first.1).max(1) as f64,
        })
    }
}
