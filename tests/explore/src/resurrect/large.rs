//! The same sequences on a large table. An old value could return from the oldest layer if a spill, or a merge of newer
//! layers, dropped the delete, the expired row or the range mark that hides it.

use super::{Expected, KEY, OTHER, RANGE, Step, World, cask_value, number_of};
use slotcask::{LargeOptions, Result, Store, WriteOptions};
use slotcask_io::sim::CrashPlan;
use std::error::Error;
use std::time::Duration;

type Verdict<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// Number of layers that make a merge of the newer layers due.
const TIER: usize = 4;

/// Runs the steps with a spill after each one, and in one memtable. Returns the number of checked openings.
pub(super) fn play(steps: &[Step]) -> std::result::Result<u64, String> {
    let told = |spills| play_with(steps, spills).map_err(|what| format!("spills {spills}: {what}"));
    Ok(told(true)? + told(false)?)
}

fn play_with(steps: &[Step], spills: bool) -> Verdict<u64> {
    let world = World::new();
    let store = world.open(&world.disk)?;
    // The oldest layer is too large to join the merges of small ones.
    let mut loader = store.loader("l", &LargeOptions::new())?;
    (0..16).try_for_each(|at| loader.push(format!("ballast-{at:02}"), [1; 3000]))?;
    loader.push(KEY, cask_value(1))?;
    loader.push(OTHER, cask_value(1))?;
    let table = loader.finish()?;
    let mut expected = Expected { key: Some(1), other: Some(1) };
    for (number, step) in (2..).zip(steps) {
        match step {
            Step::Overwrite => table.put(KEY, cask_value(number))?,
            Step::Delete if number % 2 == 0 => table.erase(KEY)?,
            Step::Delete => drop(table.delete(KEY)?),
            Step::Expire => {
                table.put_with(
                    KEY,
                    cask_value(number),
                    &WriteOptions::new().ttl(Duration::from_secs(1)),
                )?;
                // The row expires before or after its spill.
                if spills && number % 2 == 0 {
                    store.checkpoint()?;
                }
                world.clock.advance(Duration::from_secs(2));
            }
            Step::RangeDelete => drop(table.delete_prefix(RANGE)?),
            Step::Merge => {
                table.put(OTHER, cask_value(number)).and_then(|()| store.merge().map(drop))?
            }
        }
        match step {
            Step::Overwrite => expected.key = Some(number),
            Step::Delete | Step::Expire => expected.key = None,
            Step::RangeDelete => expected = Expected::default(),
            Step::Merge => expected.other = Some(number),
        }
        if spills {
            store.checkpoint()?;
        }
        look(&store, expected)?;
    }
    store.sync()?;
    let ends = [world.disk.after_kill(), world.disk.crash(&mut CrashPlan::keep_none())];
    store.close()?;
    for disk in ends.iter().chain([&world.disk]) {
        let store = world.open(disk)?;
        look(&store, expected)?;
        merge_newer(&store, expected)?;
        store.merge()?;
        look(&store, expected).map_err(|what| format!("after a merge of all layers: {what}"))?;
    }
    Ok(3)
}

/// Adds small layers until they are merged.
fn merge_newer(store: &Store, expected: Expected) -> Verdict {
    let table = store.open_large("l")?;
    for _ in 0..TIER {
        table.put("unrelated", "")?;
        store.checkpoint()?;
        while store.poll()? {}
        look(store, expected).map_err(|what| format!("under new layers: {what}"))?;
    }
    match store.stats()?.shards[0].large_merges {
        0 => Err("no layers were merged".into()),
        _ => Ok(()),
    }
}

fn look(store: &Store, expected: Expected) -> Verdict {
    let (table, mut there) = (store.open_large("l")?, Vec::new());
    for (key, number) in [(&KEY[..], expected.key), (&OTHER[..], expected.other)] {
        let found = table.get(key)?;
        if found != number.map(cask_value) {
            let (name, found) = (String::from_utf8_lossy(key), number_of(&found));
            return Err(
                format!("the large table holds {found:?} under {name}, not {number:?}").into()
            );
        }
        there.extend(found.map(|value| (key.to_vec(), value)));
    }
    for scan in [table.prefix(RANGE)?, table.prefix(RANGE)?.descending()] {
        if scan.collect::<Result<Vec<_>>>()? != there {
            return Err(format!("a scan does not give {expected:?}").into());
        }
        there.reverse();
    }
    Ok(())
}
