//! The calls of each kind of table. Live rows have even keys from `FIRST` on, and dead rows lie at both ends.

use super::{done, found};
use crate::Outcome;
use crate::meter::Meter;
use crate::scale::{Axis, Scale};
use slotcask::{CaskOptions, Durability, Index, Store, WriteOptions};
use std::time::Duration;

const FIRST: u64 = 1 << 20;
const END: u64 = 1 << 40;
const BY_VALUE: Index<u64, u64> = Index::new("value", 1, |value| vec![*value]);
const BY_PART: Index<(u64, u64), u64> =
    Index::new("part", 1, |(first, count)| (*first..first + count).collect());

/// The key of a row in the middle, which no pop or range delete reaches.
fn key(number: u64) -> u64 {
    FIRST + 2 * (100 + number * 37 % 200)
}

/// Expands the body for each kind of map, with its name and a function that opens it.
macro_rules! for_each_kind {
    ($store:ident, |$kind:ident, $open:ident| $body:block) => {
        for_each_kind!(@ $kind = "fixed", $open = $store.map::<u64, u64>("fixed"), $body);
        for_each_kind!(@ $kind = "cask", $open = $store.map_with::<u64, u64>("cask", CaskOptions::new()), $body);
        for_each_kind!(@ $kind = "large", $open = $store.large_map::<u64, u64>("large"), $body);
        for_each_kind!(@ $kind = "indexed", $open = $store.indexed_map::<u64, u64>("indexed", &[&BY_VALUE]), $body);
        for_each_kind!(
            @ $kind = "indexed large",
            $open = $store.indexed_large_map::<u64, u64>("indexed large", &[&BY_VALUE]),
            $body
        );
    };
    (@ $kind:ident = $name:literal, $open:ident = $opening:expr, $body:block) => {{
        let ($kind, $open) = ($name, || $opening);
        $body
    }};
}

pub fn fill(store: &Store, scale: &Scale) -> Outcome<()> {
    let (rows, dead) = (scale.of(Axis::Rows), scale.of(Axis::Dead));
    store.indexed_map::<u64, u64>("indexed", &[&BY_VALUE])?.build_indexes()?;
    store.indexed_large_map::<u64, u64>("indexed large", &[&BY_VALUE])?.build_indexes()?;
    let brief = WriteOptions::new().ttl(Duration::from_secs(1));
    for_each_kind!(store, |_kind, open| {
        let map = open()?;
        (0..rows).try_for_each(|number| map.put(&(FIRST + 2 * number), &number))?;
        for number in 0..dead {
            map.put(&number, &END)?;
            map.put_with(&(END + number), &END, &brief)?;
        }
        store.checkpoint()?;
        (0..dead).try_for_each(|number| map.remove(&number).map(drop))?;
    });
    let table = store.cask("unordered")?;
    (0..rows + dead)
        .try_for_each(|number| table.put((FIRST + 2 * number).to_le_bytes(), [1; 100]))?;
    (rows..rows + dead)
        .try_for_each(|number| table.delete((FIRST + 2 * number).to_le_bytes()).map(drop))?;
    done(store.cask("big")?.put("big", vec![1; scale.of(Axis::Value) as usize]))
}

pub fn measure(meter: &mut Meter<'_>, store: &Store, scale: &Scale) -> Outcome<()> {
    let sync = WriteOptions::new().durability(Durability::Sync);
    let large = store.large_map::<u64, u64>("large")?;
    // Dead rows in the memtable: under one range mark, and under a mark each.
    let dead = scale.of(Axis::Dead);
    (dead..2 * dead).try_for_each(|number| large.put(&number, &0))?;
    large.clear_range(dead..2 * dead)?;
    (0..dead / 10).try_for_each(|number| {
        large.clear_range(3 * dead + 2 * number..3 * dead + 2 * number + 1)
    })?;
    meter.calls("large: clear_range", &mut |number| {
        done(large.clear_range(key(number) + 1..key(number) + 2))
    })?;

    for_each_kind!(store, |kind, open| {
        let map = open()?;
        let mut calls = |name: &str, call: &mut dyn FnMut(u64) -> Outcome<()>| {
            meter.calls(&format!("{kind}: {name}"), call)
        };
        calls("handle", &mut |_| done(open()))?;
        calls("get", &mut |number| found(map.get(&key(number))))?;
        calls("miss", &mut |number| done(map.get(&(key(number) + 1))))?;
        calls("get_many", &mut |number| done(map.get_many(&[key(number), key(number + 20)])))?;
        calls("first and last", &mut |_| found(map.first()).and(found(map.last())))?;
        calls("range of 10", &mut |number| map.range(key(number)..).take(10).try_for_each(done))?;
        calls("snapshot and get", &mut |number| {
            found(map.at(&store.snapshot()?).get(&key(number)))
        })?;
        calls("snapshot and range", &mut |number| {
            map.at(&store.snapshot()?).range(key(number)..).take(10).try_for_each(done)
        })?;
        calls("reading transaction", &mut |number| {
            found(store.transact(|tx| tx.get(&map, &key(number))))
        })?;
        calls("put", &mut |number| done(map.put(&(key(number) + 1), &END)))?;
        calls("synced put", &mut |number| {
            done(map.put_with(&(key(number) + 1), &(END + 1), &sync))
        })?;
        calls("update", &mut |number| found(map.update(&(key(number) + 1), |_| Some(END))))?;
        calls("expire_in", &mut |number| {
            found(map.expire_in(&(key(number) + 1), Duration::from_secs(86_400)))
        })?;
        calls("remove", &mut |number| found(map.remove(&(key(number) + 1))))?;
        calls("transaction", &mut |number| {
            done(store.transact(|tx| {
                tx.put(&map, &key(number), &tx.get(&map, &key(number))?.unwrap_or(0))
            }))
        })?;
        calls("pop", &mut |_| found(map.pop_first()).and(found(map.pop_last())))?;
        calls("delete_range", &mut |number| {
            done(map.delete_range(FIRST + 40 + 10 * number..FIRST + 50 + 10 * number))
        })?;
        meter.once(&format!("{kind}: iteration"), &mut || map.iter().try_for_each(done))?;
    });
    indexes(meter, store, scale)?;
    unordered(meter, store, scale)?;
    for_each_kind!(store, |kind, open| {
        let map = open()?;
        // A row in the last block of a file takes two reads. With more pops, that would exceed the noise.
        let pop = |_| found(store.transact(|tx| tx.pop_last(&map)));
        let name = format!("{kind}: drain in transactions");
        meter.once(&name, &mut || (0..scale.of(Axis::Rows) / 12).try_for_each(pop))?;
    });
    Ok(())
}

fn indexes(meter: &mut Meter<'_>, store: &Store, scale: &Scale) -> Outcome<()> {
    let value = |number| (key(number) - FIRST) / 2;
    let by = store.indexed_map::<u64, u64>("indexed", &[&BY_VALUE])?.by(&BY_VALUE);
    meter.calls("indexed: lookup", &mut |number| found(by.get(&value(number))))?;
    meter.calls("indexed: range of an index", &mut |number| {
        by.range(value(number)..).take(10).try_for_each(done)
    })?;
    let by = store.indexed_large_map::<u64, u64>("indexed large", &[&BY_VALUE])?.by(&BY_VALUE);
    meter.calls("indexed large: lookup", &mut |number| found(by.get(&value(number))))?;
    meter.calls("indexed large: range of an index", &mut |number| {
        by.range(value(number)..).take(10).try_for_each(done)
    })?;
    let map = store.indexed_map::<u64, (u64, u64)>("many index keys", &[&BY_PART])?;
    map.build_indexes()?;
    let count = scale.of(Axis::IndexKeys);
    map.put(&0, &(0, count))?;
    meter.rounds("indexed: put of many index keys", &mut |round| {
        done(map.put(&0, &((round + 1) * count / 2, count)))
    })
}

fn unordered(meter: &mut Meter<'_>, store: &Store, scale: &Scale) -> Outcome<()> {
    let (table, big) = (store.cask("unordered")?, store.cask("big")?);
    let (old, new) = (|number| key(number).to_le_bytes(), |number| (key(number) + 1).to_le_bytes());
    meter.calls("unordered: get", &mut |number| found(table.get(old(number))))?;
    meter.calls("unordered: get_many", &mut |number| {
        done(table.get_many(&[old(number), old(number + 20)]))
    })?;
    meter.calls("unordered: put", &mut |number| done(table.put(new(number), [1; 100])))?;
    meter.calls("unordered: delete", &mut |number| done(table.delete(new(number))))?;
    meter.calls("unordered: batch", &mut |number| {
        let mut batch = store.batch();
        batch.put(&table, new(number), [1; 100])?;
        batch.put(&table, old(number), [1; 100])?;
        done(batch.commit())
    })?;
    meter.calls("unordered: len", &mut |_| done(Ok(table.len())))?;
    meter.calls("unordered: random key", &mut |_| found(table.random_key()))?;
    meter.once("unordered: iteration", &mut || table.iter().try_for_each(done))?;
    meter.once("unordered: pages of keys", &mut || {
        let pages = table.key_pages();
        let mut position = pages.page(0, 100)?.1;
        while position != 0 {
            position = pages.page(position, 100)?.1;
        }
        Ok(())
    })?;
    meter.calls("unordered: contains of a big value", &mut |_| {
        done(big.contains("big")).and(found(big.expiry("big")))
    })?;
    meter.rounds("unordered: get of a big value", &mut |_| found(big.get("big")))?;
    // The rounds begin a segment, into which two values fit. Otherwise each might start or prepare one.
    store.rotate()?;
    let value = vec![2; scale.of(Axis::Value) as usize / 2];
    meter.rounds("unordered: put of a big value", &mut |_| {
        done(big.put("big", &value).and_then(|()| store.sync()))
    })
}
