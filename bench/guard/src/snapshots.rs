//! Reads that open a snapshot, on one shard and on four.

use crate::counts::Counts;
use crate::meter;
use crate::operations::{ROWS, each, mix, options};
use slotcask::{AsValue, Index, Result, Store, Value};
use std::path::Path;

/// Runs the operations in new stores under `dir`. The rows of a prefix lie on one shard, unless they are "spread".
pub fn run(counts: &mut Counts, dir: &Path) -> Result<()> {
    let four = || options(64 << 20).shards(4);
    for (name, options) in [("1 shard", options(64 << 20)), ("4 shards", four())] {
        lookups(counts, name, &options.open_in(meter::env(), dir.join(name))?)?;
    }
    let by_prefix = four().shard_prefix_bits(64);
    for (name, options) in [("1", options(64 << 20)), ("4", by_prefix), ("4 spread", four())] {
        snapshots(counts, name, &options.open_in(meter::env(), dir.join(name))?)?;
    }
    Ok(())
}

/// Lookups in a unique index of texts, by the name of the store's `shards`.
fn lookups(counts: &mut Counts, shards: &str, store: &Store) -> Result<()> {
    const MAIL: Index<(String, u64), String> = Index::unique("mail", 1, |it| vec![it.0.clone()]);
    let mails: Vec<_> = (0..8000).map(|n| format!("{:016x}@example.com", mix(n))).collect();
    let users = store.indexed_map::<u64, (String, u64)>("users", &[&MAIL])?;
    users.build_indexes()?;
    each(4000, |n| users.put(&mix(n), &(mails[n as usize].clone(), n)))?;
    for (name, first) in [("hit", 0), ("miss", 4000)] {
        let get = |n| {
            let found = users.by(&MAIL).get(&mails[first + n as usize])?;
            assert_eq!(found.is_some(), first == 0);
            Ok(())
        };
        counts.measure(&format!("unique: {name}, {shards}"), 4000, || each(4000, get))?;
    }
    store.close()
}

/// Short snapshots: each is opened, reads one row and the ten rows of a prefix, and is dropped.
fn snapshots(counts: &mut Counts, shards: &str, store: &Store) -> Result<()> {
    fn measure<V: Value<Item = V> + AsValue<V>>(
        counts: &mut Counts,
        (name, store): (&str, &Store),
        value: &V,
    ) -> Result<()> {
        let map = store.map::<(u64, u64), V>(name)?;
        each(ROWS, |n| map.put(&(mix(n % (ROWS / 10)), n / (ROWS / 10)), value))?;
        let read = |n| {
            let view = map.at(&store.snapshot()?);
            let found = view.get(&(mix(n), 0))?.is_some();
            let rows = view.prefix(&(mix(n + 1),)).try_fold(0, |rows, it| it.map(|_| rows + 1))?;
            assert!(found && rows == 10);
            Ok(())
        };
        counts.measure(name, 1000, || each(1000, read))
    }
    measure(counts, (&format!("snapshot: fixed, {shards}"), store), &7_u64)?;
    measure(counts, (&format!("snapshot: cask, {shards}"), store), &[7_u8; 100])?;
    store.close()
}
