//! The operations that the guard counts. The stores have no threads, so a count includes the flushes and the upkeep
//! that its writes cause. Keys have 16 bytes, and arrive in random order.

use crate::counts::Counts;
use crate::meter;
use slotcask::{
    CaskOptions, CaskTable, Durability, FixedMap, Index, Options, Result, Retry, Store,
    TableOptions, WriteOptions,
};
use std::hint::black_box;
use std::path::Path;
use std::time::Duration;

/// Rows of a table, and calls of most operations.
pub const ROWS: u64 = 16_000;

type Key = [u8; 16];

/// One step of SplitMix64.
pub const fn mix(number: u64) -> u64 {
    let z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[inline(always)]
pub fn key(number: u64) -> Key {
    (u128::from(mix(number)) | u128::from(number) << 64).to_le_bytes()
}

pub fn options(cache: u64) -> Options {
    Options::new().durability(Durability::Buffered).background(false).value_cache(cache)
}

fn open(dir: &Path, cache: u64) -> Result<Store> {
    options(cache).open_in(meter::env(), dir)
}

/// Runs all operations in new stores under `dir`. With `is_planted`, one row does 5 % more work than it reports.
pub fn run(dir: &Path, is_planted: bool) -> Result<Counts> {
    let mut counts = Counts::default();
    fixed(&mut counts, &dir.join("fixed"), is_planted)?;
    cask(&mut counts, &dir.join("cask"))?;
    ordered(&mut counts, &dir.join("ordered"))?;
    maps(&mut counts, &dir.join("maps"))?;
    layers(&mut counts, &dir.join("layers"))?;
    crate::snapshots::run(&mut counts, dir)?;
    crate::reader::run(&mut counts, &dir.join("reader"))?;
    Ok(counts)
}

/// Calls `call` with the numbers below `calls`.
#[inline(always)]
pub fn each<T>(calls: u64, mut call: impl FnMut(u64) -> Result<T>) -> Result<()> {
    (0..calls).try_for_each(|number| call(number).map(|answer| _ = black_box(answer)))
}

/// Like [`each`], with a sync at the end.
fn synced<T>(store: &Store, calls: u64, call: impl FnMut(u64) -> Result<T>) -> Result<()> {
    each(calls, call)?;
    store.sync()
}

fn fixed(counts: &mut Counts, dir: &Path, is_planted: bool) -> Result<()> {
    let store = &open(dir, 0)?;
    let table = store.create_table("table", TableOptions::fixed(16, 64))?;
    let map: FixedMap<Key, [u8; 64]> = FixedMap::of(table.clone())?;
    let puts = |rows| synced(store, rows, |n| map.put(&key(n), &[1; 64]));
    counts.measure("fixed: load", ROWS, || puts(ROWS))?;
    let loss = || if is_planted { puts(ROWS / 20) } else { Ok(()) };
    counts.measure("fixed: put", ROWS, || puts(ROWS).and_then(|()| loss()))?;
    counts.measure("fixed: get", ROWS, || each(ROWS, |n| map.get(&key(n))))?;
    counts.measure("fixed: miss", ROWS, || each(ROWS, |n| map.get(&key(ROWS + n))))?;
    let (buffered, sync) = (WriteOptions::new(), WriteOptions::new().durability(Durability::Sync));
    let update = |n| table.update_with(key(n), &buffered, |_| Some(vec![2; 64]));
    counts.measure("fixed: update", ROWS, || synced(store, ROWS, update))?;
    let put = |n| map.put_with(&key(n), &[3; 64], &sync);
    counts.measure("fixed: synced put", 256, || each(256, put))?;
    counts.measure("fixed: checkpoint", ROWS, || store.checkpoint())?;
    let sorted = store.create_table("sorted", TableOptions::fixed(16, 64).ordered(true))?;
    let mut keys: Vec<Key> = (0..ROWS).map(key).collect();
    keys.iter().try_for_each(|key| sorted.put(key, [1; 64]).map(drop))?;
    keys.sort_unstable();
    let range = |n| {
        let first = (mix(n) % (ROWS - 100)) as usize;
        let mut range = sorted.range(keys[first]..keys[first + 100])?.limit(1000).keys();
        each(101, |_| Ok(range.next_ref()?.map(|key| key[0])))
    };
    counts.measure("fixed: range of 100 keys", 500, || each(500, range))?;
    store.close()
}

fn cask(counts: &mut Counts, dir: &Path) -> Result<()> {
    let store = &open(dir, 64 << 20)?;
    let table = store.cask("table")?;
    let puts = || synced(store, ROWS, |n| table.put(key(n), [1; 100]));
    counts.measure("cask: load", ROWS, puts)?;
    counts.measure("cask: put", ROWS, puts)?;
    counts
        .measure("cask: get", ROWS, || each(ROWS, |n| table.get_with(key(n), |value| value[0])))?;
    let large = vec![2; 16 << 10];
    let stream = || synced(store, 1500, |n| table.put(key(n), &large));
    counts.measure("cask: stream of 16 KiB", 1500, stream)?;
    counts.measure("cask: seal and merge", ROWS, || compact(store))?;
    store.close()?;
    let store = open(dir, 0)?;
    let table = store.cask("table")?;
    counts.measure("cask: get from disk", 1000, || each(1000, |n| table.get(key(ROWS - 1 - n))))?;
    store.close()
}

fn compact(store: &Store) -> Result<()> {
    store.rotate()?;
    store.checkpoint()?;
    store.merge().map(drop)
}

fn range(table: &CaskTable, number: u64, count: usize) -> Result<()> {
    let mut range = table.range(key(number)..)?;
    each(count as u64, |_| Ok(range.next_ref()?.map(|(_, value)| value[0])))
}

fn ordered(counts: &mut Counts, dir: &Path) -> Result<()> {
    let store = &open(dir, 64 << 20)?;
    let table = store.create_cask("table", &CaskOptions::new().ordered(true))?;
    let rows: Vec<(Key, [u8; 150])> = (0..ROWS).map(|n| (key(n), [1; 150])).collect();
    counts.measure("ordered: put_many", ROWS, || synced(store, 1, |_| table.put_many(&rows)))?;
    let put = |n| table.put(key(n), [2; 150]);
    counts.measure("ordered: put", ROWS, || synced(store, ROWS, put))?;
    let get = |n| table.get_with(key(n), |value| value[0]);
    counts.measure("ordered: get", ROWS, || each(ROWS, get))?;
    counts.measure("ordered: range of 10", 2000, || each(2000, |n| range(&table, n, 10)))?;
    counts.measure("ordered: range of 100", 500, || each(500, |n| range(&table, n, 100)))?;
    let batch = |first: u64| {
        let mut batch = store.batch();
        each(1000, |n| batch.put(&table, key(ROWS + 1000 * first + n), [3; 150]).map(drop))?;
        batch.commit()
    };
    counts.measure("ordered: batches", 8000, || synced(store, 8, batch))?;
    let retain = |_| table.retain::<&[u8]>(.., |key, _| key[7] % 2 == 0);
    counts.measure("ordered: retain", ROWS + 8000, || synced(store, 1, retain))?;
    counts.measure("ordered: pop", 4000, || synced(store, 4000, |_| table.pop_first()))?;
    let map = store.map::<u64, u64>("map")?;
    each(4000, |n| map.put(&mix(n), &n))?;
    let typed = |n| map.range(mix(n)..).take(10).try_for_each(|pair| pair.map(drop));
    counts.measure("map: range of 10", 1000, || each(1000, typed))?;
    let left = table.len();
    compact(store)?;
    store.close()?;
    let mut opened = None;
    counts.measure("ordered: opening", left, || open(dir, 0).map(|store| opened = Some(store)))?;
    let Some(store) = opened else { return Ok(()) };
    let table = store.open_cask("table")?;
    counts.measure("ordered: scan from disk", left, || {
        table.scan()?.try_for_each(|it| it.map(drop))
    })?;
    store.close()
}

/// Typed maps without indexes, in both kinds of tables.
fn maps(counts: &mut Counts, dir: &Path) -> Result<()> {
    let store = &open(dir, 64 << 20)?;
    let (numbers, texts) = (store.map::<u64, u64>("numbers")?, store.map::<u64, String>("texts")?);
    counts.measure("map: put of a number", 4000, || {
        synced(store, 4000, |n| numbers.put(&mix(n), &n))
    })?;
    counts.measure("map: get of a number", 4000, || each(4000, |n| numbers.get(&mix(n))))?;
    counts.measure("map: put of a text", 4000, || {
        synced(store, 4000, |n| texts.put(&mix(n), "a text"))
    })?;
    counts.measure("map: get of a text", 4000, || each(4000, |n| texts.get(&mix(n))))?;
    let transaction = |n| {
        store.transact(|tx| {
            let (number, text) = (tx.get(&numbers, &mix(n))?, tx.get(&texts, &mix(n))?);
            tx.put(&numbers, &mix(n), &number.map_or(0, |number| number + 1))?;
            tx.put(&texts, &mix(n), &text.unwrap_or_default())
        })
    };
    counts.measure("map: transaction", 4000, || synced(store, 4000, transaction))?;
    store.close()
}

/// An indexed map, and a queue.
fn layers(counts: &mut Counts, dir: &Path) -> Result<()> {
    const OWN: Index<(u64, u16), u64> = Index::unique("own", 1, |value| vec![value.0]);
    const SHARED: Index<(u64, u16), u16> = Index::new("shared", 1, |value| vec![value.1]);
    let store = &open(dir, 64 << 20)?;
    let map = store.indexed_map::<u64, (u64, u16)>("map", &[&OWN, &SHARED])?;
    map.build_indexes()?;
    let put = |n| map.put(&mix(n % 2000), &(mix(n), (n % 99) as u16));
    counts.measure("index: put", 4000, || synced(store, 4000, put))?;
    counts.measure("index: get", 2000, || each(2000, |n| map.by(&OWN).get(&mix(2000 + n))))?;
    let queue = store.queue::<u64>("queue", Retry::attempts(1))?;
    let job = |n| {
        queue.push(&n)?;
        queue
            .take(1, Duration::from_secs(60), Duration::ZERO)?
            .iter()
            .try_for_each(|job| queue.ack(job))
    };
    counts.measure("queue: push, take and ack", 2000, || synced(store, 2000, job))?;
    store.close()
}
