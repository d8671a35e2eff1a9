//! A snapshot takes no shard lock, and writers learn of it later. It is still one moment on all shards.

use crate::common::{World, tiny};
use slotcask::{CaskOptions, Durability, Map, Options, Result, Store};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const GROUPS: u64 = 8;
const MEMBERS: u64 = 5;

type Rows = Map<(u64, u64), u64>;

fn simulated(options: Options) -> Store {
    World::new(options.durability(Durability::Buffered)).open()
}

/// One writer counts in single puts, and another replaces the oldest member of a group in both kinds of maps.
fn read_beside_writers(options: Options) -> Result<()> {
    let directory = tempfile::tempdir().unwrap();
    let store = options.durability(Durability::Buffered).open(directory.path().join("s"))?;
    let counts = store.map::<u64, u64>("counts")?;
    let maps: [Rows; 2] = [store.map("fixed")?, store.map_with("cask", CaskOptions::new())?];
    for n in 0..GROUPS * MEMBERS {
        counts.put(&(n % GROUPS), &0)?;
        maps.iter().try_for_each(|map| map.put(&(n % GROUPS, n / GROUPS), &n))?;
    }
    let count = |n| counts.put(&(n % GROUPS), &(n / GROUPS + 1));
    let replace = |n| {
        let mut batch = store.batch();
        for map in &maps {
            map.delete_in(&mut batch, &(n % GROUPS, n / GROUPS))?;
            map.put_in(&mut batch, &(n % GROUPS, n / GROUPS + MEMBERS), &n)?;
        }
        batch.commit().map(drop)
    };
    let read = |group| -> Result<()> {
        let snapshot = store.snapshot()?;
        let counted = || (0..GROUPS).map(|n| counts.at(&snapshot).get(&n).unwrap().unwrap());
        let before = Vec::from_iter(counted());
        assert!(before.is_sorted_by(|a, b| a >= b) && before[0] <= before[7] + 1, "{before:?}");
        let [fixed, cask] = maps.each_ref().map(|map| {
            let view = map.at(&snapshot);
            let rows: Vec<_> = view.prefix(&(group,)).map(Result::unwrap).collect();
            let (oldest, value) = rows[0];
            assert!(rows.iter().map(|row| row.0.1).eq(oldest.1..oldest.1 + MEMBERS), "{rows:?}");
            assert_eq!(view.get(&oldest).unwrap(), Some(value));
            assert_eq!(view.get(&(group, oldest.1 + MEMBERS)).unwrap(), None);
            assert_eq!(view.len().unwrap(), GROUPS * MEMBERS);
            rows
        });
        assert_eq!(fixed, cask);
        assert!(counted().eq(before));
        Ok(())
    };
    // The readers go on until both writers have ended, and the writers until the readers have seen enough.
    let (writing, reads) = (AtomicU64::new(2), AtomicU64::new(0));
    let write = |step: &(dyn Fn(u64) -> Result<()> + Sync)| {
        let is_due = |n: &u64| *n < 5000 || *n < 500_000 && reads.load(Relaxed) < 5000;
        let written = (0..).take_while(is_due).try_for_each(step);
        writing.fetch_sub(1, Relaxed);
        written
    };
    let reader = || -> Result<()> {
        while writing.load(Relaxed) > 0 {
            read(reads.fetch_add(1, Relaxed) % GROUPS)?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let (one, other) = (scope.spawn(|| write(&count)), scope.spawn(|| write(&replace)));
        let threads = [one, other, scope.spawn(reader), scope.spawn(reader)];
        threads.into_iter().try_for_each(|thread| thread.join().unwrap())
    })?;
    assert_eq!(store.stats()?.snapshots.count, 0);
    Ok(())
}

#[test]
fn short_snapshots_beside_writers_show_one_moment() -> Result<()> {
    read_beside_writers(Options::new().shards(1))?;
    read_beside_writers(Options::new().shards(4))?;
    read_beside_writers(Options::new().shards(4).shard_prefix_bits(64))
}

/// Writers stop looking for snapshots after a few hundred writes without one.
#[test]
fn a_snapshot_keeps_its_rows_after_any_number_of_writes_since_the_last() -> Result<()> {
    let store = simulated(Options::new().shards(1).background(false));
    let map = store.map::<u64, u64>("map")?;
    for writes in 1..300 {
        (0..writes).try_for_each(|n| map.put(&0, &n))?;
        let view = map.at(&store.snapshot()?);
        map.remove(&0)?;
        assert_eq!(view.get(&0)?, Some(writes - 1));
    }
    Ok(())
}

#[test]
fn a_range_finds_all_keys_whether_or_not_its_bounds_select_one_shard() -> Result<()> {
    let bytes = [0, 1, 0x10, 255];
    let mut keys = Vec::new();
    for first in bytes {
        keys.push(vec![first]);
        for second in bytes {
            keys.extend([vec![first, second], vec![first, second, 0], vec![first, second, 255]]);
        }
    }
    let ends = keys.iter().cloned().chain([vec![], vec![2], vec![0, 2], vec![1, 0, 1]]);
    let ends = ends.flat_map(|key| [Included(key.clone()), Excluded(key)]).chain([Unbounded]);
    let ends = Vec::from_iter(ends);
    for bits in [0, 8, 12, 16] {
        let store = simulated(tiny(3).shard_prefix_bits(bits));
        let table = store.create_cask("table", &CaskOptions::new().ordered(true))?;
        keys.iter().try_for_each(|key| table.put(key, []).map(drop))?;
        let view = table.at(&store.snapshot()?);
        for span in ends.iter().flat_map(|from| ends.iter().map(|to| (from.clone(), to.clone()))) {
            let expected = || keys.iter().filter(|key| span.contains(*key)).cloned();
            let (now, then) = (table.range(span.clone())?, view.range(span.clone())?.descending());
            assert!(now.keys().map(Result::unwrap).eq(expected()), "{bits} bits, {span:?}");
            assert!(then.keys().map(Result::unwrap).eq(expected().rev()), "{bits} bits, {span:?}");
        }
    }
    Ok(())
}
