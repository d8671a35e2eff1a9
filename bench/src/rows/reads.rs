//! Rows that only read. Each engine loads its store once, and all stores stay open while the engines take turns.

use super::Place;
use super::cask::warm;
use crate::args::Args;
use crate::bars::RAW;
use crate::costs::Meter;
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup, Table};
#[cfg(feature = "rocksdb")]
use crate::engines::rocksdb::RocksDb;
use crate::engines::slotcask::SlotcaskFixed;
use crate::engines::slotcask_maps::{SlotcaskLargeMap, SlotcaskMap};
#[cfg(feature = "peers")]
use crate::engines::{armdb::*, candystore::Candystore, fjall::Fjall, lmdb::Lmdb, redb::RedbCask};
use crate::machine;
use crate::measure::{ns_each, two_threads};
use crate::raw::arena::Arena;
use crate::report::Report;
use crate::values::{is_value_of, read_all};
use crate::workload::{Size, check, key, shuffled};
use std::any::TypeId;
use std::time::{Duration, Instant};

/// The stores of the group `defaults` have the default options of their engines, except that their loads do not sync.
const DEFAULTS: Setup = Setup { has_defaults: true, ..Setup::new(Table::Cask, Buffered) };
const SIZE: Size = Size::MEDIUM;
/// A turn of warm gets is repeated up to this often, if it has read this many megabytes from the disk.
const WARMINGS: u32 = 4;
const READ_MB_MAX: f64 = 1.0;
/// Longest wait for the work that the previous engine's opening has started.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// An engine's loaded store, without its type. The loops inside a turn still make no virtual calls.
trait Loaded {
    /// Measures hits and misses in a table of fixed rows.
    fn look_up(&self, args: &Args, numbers: &[u32], report: &mut Report) -> Outcome<()>;
    /// Measures gets that read all bytes of values of 1 KiB, on one thread and on two.
    fn read(&self, args: &Args, numbers: &[u32], report: &mut Report) -> Outcome<()>;
    /// Closes the store, and measures an opening without the page cache.
    fn reopen(self: Box<Self>, report: &mut Report) -> Outcome<Box<dyn Loaded>>;
}

/// The engine is dropped before its directory.
struct Stored<E> {
    engine: E,
    place: Place,
}

/// The maps in whose rows an engine's figures appear. A peer is compared with both.
fn maps<E: Engine>() -> &'static [&'static str] {
    match TypeId::of::<E>() {
        id if id == TypeId::of::<SlotcaskMap>() => &["map"],
        id if id == TypeId::of::<SlotcaskLargeMap>() => &["large_map"],
        _ => &["map", "large_map"],
    }
}

type Load = fn(&Args, Setup, Size, u64) -> Outcome<Option<Box<dyn Loaded>>>;

/// Loads a store, unless `--engines` leaves the engine out. Warms it too, except in the group that warms at each turn.
fn load<E: Engine>(
    args: &Args,
    setup: Setup,
    size: Size,
    keys: u64,
) -> Outcome<Option<Box<dyn Loaded>>> {
    if !args.wants_engine(E::NAME) {
        return Ok(None);
    }
    let start = Instant::now();
    let name = format!("{}-{}", E::NAME, maps::<E>()[0]);
    let (place, engine) = Place::open::<E>(args, &name, setup)?;
    engine.fill(size, keys)?;
    engine.settle()?;
    place.sync(&engine)?;
    if !setup.has_defaults {
        warm(&engine, keys, size)?;
    }
    eprintln!("         {} was loaded in {:.0?}", E::NAME, start.elapsed());
    Ok(Some(Box::new(Stored { engine, place })))
}

/// Returns the loaded stores, once their background work has ended.
fn load_all(
    args: &Args,
    loads: &[Load],
    setup: Setup,
    size: Size,
    keys: u64,
) -> Outcome<Vec<Box<dyn Loaded>>> {
    let stores =
        loads.iter().filter_map(|load| load(args, setup, size, keys).transpose()).collect();
    machine::wait_until_idle(args.slice * 30);
    stores
}

impl<E: Engine> Loaded for Stored<E> {
    fn look_up(&self, args: &Args, numbers: &[u32], report: &mut Report) -> Outcome<()> {
        let (reader, time) = (self.engine.reader()?, args.slice / 2);
        report.add("fixed get", E::NAME, Size::FIXED.gets::<E>(&reader, numbers, time)?);
        report.add("fixed miss", E::NAME, super::fixed::misses::<E>(&reader, numbers, time)?);
        Ok(())
    }

    fn read(&self, args: &Args, numbers: &[u32], report: &mut Report) -> Outcome<()> {
        let gets = |numbers: &[u32]| {
            let reader = self.engine.reader()?;
            ns_each(numbers, args.slice / 2, |number| {
                let is_right = |found: &[u8]| is_value_of(read_all(found), number, SIZE.len);
                check(number, E::get(&reader, &key(number), is_right)?)
            })
        };
        // The rows read different keys, so that the second does not find its values in the processor's cache.
        let (first, second) = numbers.split_at(numbers.len() / 2);
        // Some systems drop idle pages from the page cache although they have free memory. So each turn warms its store
        // again, and counts only if it has not read the disk.
        for _ in 0..WARMINGS {
            machine::fill_page_cache(&self.place.store())?;
            warm(&self.engine, numbers.len() as u64, SIZE)?;
            let meter = Meter::start(&self.place.store());
            let (nanos, rate) = (gets(first)?, two_threads(second, gets)?);
            let (_, cost) = meter.stop();
            if cost.read_mb < READ_MB_MAX {
                for map in maps::<E>() {
                    report.add_with_cost(&format!("warm get, {map}"), E::NAME, nanos, cost);
                    report.add(&format!("warm gets, 2 threads, {map}"), E::NAME, rate);
                }
                return Ok(());
            }
        }
        Err(format!("{} reads the disk after warming: the machine lacks memory", E::NAME).into())
    }

    fn reopen(self: Box<Self>, report: &mut Report) -> Outcome<Box<dyn Loaded>> {
        let Self { engine, place } = *self;
        engine.close()?;
        machine::drop_page_cache(&place.store())?;
        machine::wait_until_idle(IDLE_MAX);
        let start = Instant::now();
        let engine = E::open(&place.store(), DEFAULTS)?;
        SIZE.get::<E>(&engine.reader()?, 0)?;
        let millis = start.elapsed().as_secs_f64() * 1e3;
        for map in maps::<E>() {
            report.add(&format!("cold open, {map}"), E::NAME, millis);
        }
        Ok(Box::new(Self { engine, place }))
    }
}

/// Hits and misses in tables of fixed rows, and hits of the raw loop.
pub fn lookups(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let loads: &[Load] = &[
        load::<SlotcaskFixed>,
        #[cfg(feature = "peers")]
        load::<ArmdbConst>,
        #[cfg(feature = "peers")]
        load::<ArmdbFixed>,
        #[cfg(feature = "peers")]
        load::<Candystore>,
    ];
    let stores = load_all(args, loads, Setup::new(Table::Fixed, Buffered), Size::FIXED, args.keys)?;
    let arena = Arena::load(args.keys)?;
    for round in 0..args.rounds {
        let numbers = shuffled(args.keys, args.seed + round);
        report.add(
            "fixed get",
            RAW,
            ns_each(&numbers, args.slice / 2, |number| arena.check(number))?,
        );
        stores.iter().try_for_each(|store| store.look_up(args, &numbers, report))?;
    }
    Ok(())
}

/// Warm gets and cold openings of a table of values of 1 KiB, with the default options of each engine.
pub fn defaults(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let loads: &[Load] = &[
        load::<SlotcaskMap>,
        load::<SlotcaskLargeMap>,
        #[cfg(feature = "peers")]
        load::<ArmdbVarMap>,
        #[cfg(feature = "peers")]
        load::<Candystore>,
        #[cfg(feature = "peers")]
        load::<Fjall>,
        #[cfg(feature = "peers")]
        load::<Lmdb>,
        #[cfg(feature = "peers")]
        load::<RedbCask>,
        #[cfg(feature = "rocksdb")]
        load::<RocksDb>,
    ];
    let keys = SIZE.keys(args.keys);
    let mut stores = load_all(args, loads, DEFAULTS, SIZE, keys)?;
    for round in 0..args.rounds {
        let numbers = shuffled(keys, args.seed + round);
        stores.iter().try_for_each(|store| store.read(args, &numbers, report))?;
    }
    for _ in 0..args.rounds {
        stores = stores.into_iter().map(|store| store.reopen(report)).collect::<Outcome<_>>()?;
    }
    Ok(())
}
