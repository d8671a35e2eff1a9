//! Two threads that write to one shard, compared with one thread that does the same puts.

use super::Place;
use crate::args::Args;
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup};
use crate::engines::slotcask::{SlotcaskCask, SlotcaskFixed};
use crate::measure::{by_threads, each_within};
use crate::report::Report;
use crate::workload::{Size, parts, shuffled};

/// Overwrites in each kind of table.
pub fn one_and_two(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    overwrite::<SlotcaskFixed>(args, round, report, (Size::FIXED, false), "fixed")?;
    overwrite::<SlotcaskCask>(args, round, report, (Size::SMALL, false), "cask")?;
    overwrite::<SlotcaskCask>(args, round, report, (Size::SMALL, true), "ordered")
}

fn overwrite<E: Engine>(
    args: &Args,
    round: u64,
    report: &mut Report,
    (size, ordered): (Size, bool),
    kind: &str,
) -> Outcome<()> {
    let keys = (args.keys / 2).max(2);
    let (cache, setup) = (Some(size.cache(keys)), Setup::new(size.table(), Buffered));
    let setup = Setup { ordered, cache, shards: Some(1), ..setup };
    let numbers = shuffled(keys, args.seed + round);
    // Each side gets a new store, so that neither inherits the other's checkpoints and merges.
    for (threads, name) in [(1, "1 writer"), (2, "2 writers")] {
        let (place, engine) = Place::open::<E>(args, E::NAME, setup)?;
        size.load(&engine, keys)?;
        engine.settle()?;
        let parts = parts(&numbers, threads);
        place.writes(&engine, report, &format!("{name}, {kind}"), || {
            let put = |number| size.put(&engine, number, 1);
            let puts = |thread| each_within(parts[thread as usize], args.time_max(), put);
            Ok(by_threads(threads as u64, puts)?.iter().sum())
        })?;
        engine.close()?;
    }
    Ok(())
}
