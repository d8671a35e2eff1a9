//! The calls whose shared lines are counted, and their limits.

use super::Row;
use crate::Outcome;
use crate::operations::{key, mix};
use slotcask::{CaskOptions, Durability, Options, Result, TableOptions, WriteOptions};
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

const ROWS: u64 = 50_000;
/// The limit of reads from memory. They still lock a stripe of the keydir, or count a block.
const NONE: f64 = 0.1;
/// Enough reads of each page to bias its lock, with all threads of the guard.
const WARM_ROUNDS: u64 = 200;

/// A row whose call gets the number of a key, and clones of the variables in brackets.
macro_rules! row {
    ($name:expr, $max:expr, [$($held:ident),*], |$n:pat_param| $call:expr) => {{
        $(let $held = $held.clone();)*
        let call = move |$n: u64| -> Result<_> { Ok($call) };
        let call = Arc::new(move |n| _ = black_box(call(mix(n) % ROWS).expect($name)));
        Row { name: $name, allowed: 0.0..=$max, warm_rounds: WARM_ROUNDS, call }
    }};
}

/// Reads up to `$count` rows of a range.
macro_rules! rows {
    ($count:expr, $range:expr) => {{
        let mut range = $range?;
        (0..$count).try_for_each(|_| range.next_ref().map(|row| _ = black_box(row)))?
    }};
}

/// Passes each row to `count`, with a new store in `dir`.
pub(super) fn each(
    dir: &Path,
    shards: u32,
    count: &mut dyn FnMut(Row) -> Outcome<()>,
) -> Outcome<()> {
    let options = Options::new().background(false).huge_pages(false).shards(shards);
    let options = options.direct_io(false).io_uring(false).value_cache(64 << 20);
    let store = options.clone().durability(Durability::Buffered).open(dir)?;
    let fixed = store.create_table("fixed", TableOptions::fixed(16, 64).ordered(true))?;
    let ordered = store.create_cask("ordered", &CaskOptions::new().ordered(true))?;
    let (cask, large) = (store.cask("cask")?, store.large("large")?);
    let (numbers, texts) = (store.map::<u64, u64>("numbers")?, store.map::<u64, String>("texts")?);
    for n in 0..ROWS {
        fixed.put(key(n), [1; 64])?;
        ordered.put(key(n), [1; 100])?;
        large.put(key(n), [1; 100])?;
        numbers.put(&mix(n), &n)?;
        texts.put(&mix(n), "text")?;
    }
    store.checkpoint()?;
    (0..ROWS).try_for_each(|n| cask.put(key(n), [1; 600]))?;
    store.sync()?;

    let (counter, synced) = (Arc::new(0), WriteOptions::new().durability(Durability::Sync));
    let by_shards = |one, eight| if shards == 1 { one } else { eight };
    let few = |row| Row { warm_rounds: 1, ..row };
    let rows = [
        row!("control: nothing", 0.0, [], |n| n),
        Row { allowed: 1.0..=1.0, ..row!("control: one Arc", 1.0, [counter], |_| counter.clone()) },
        row!("fixed: get", NONE, [fixed], |n| fixed.get(key(n))?.expect("a row")),
        row!("cask: get from the log's memory", NONE, [cask], |n| cask
            .get(key(n))?
            .expect("a row")),
        row!("ordered: get", NONE, [ordered], |n| ordered.get(key(n))?.expect("a row")),
        row!("ordered: get of one key", NONE, [ordered], |_| ordered.get(key(0))?.expect("a row")),
        row!("large: cached get", NONE, [large], |n| large.get(key(n))?.expect("a row")),
        row!("map: get of a number", NONE, [numbers], |n| numbers.get(&mix(n))?.expect("a row")),
        row!("map: get of a text", NONE, [texts], |n| texts.get(&mix(n))?.expect("a row")),
        row!("fixed: range", NONE, [fixed], |n| rows!(10, fixed.range(key(n)..))),
        row!("ordered: range", NONE, [ordered], |n| rows!(10, ordered.range(key(n)..))),
        row!("ordered: range of any length", NONE, [ordered], |n| rows!(
            n % 40,
            ordered.range(key(n)..)
        )),
        row!("map: range of numbers", NONE, [numbers], |n| numbers
            .range(mix(n)..)
            .take(10)
            .count()),
        row!("map: range of texts", NONE, [texts], |n| texts
            .range(mix(n)..)
            .take(10)
            .try_for_each(|pair| pair.map(drop))?),
        row!("transaction that reads two maps", NONE, [store, numbers, texts], |n| {
            store.transact_with(&synced, |tx| {
                Ok((tx.get(&numbers, &mix(n))?, tx.get(&texts, &mix(n))?))
            })?
        }),
        row!("transaction that reads a large row", NONE, [store, large], |n| {
            store.transact_with(&synced, |tx| tx.get(&large, &key(n)[..]))?
        }),
        // These calls share lines by design. The alignment of allocations moves their counts by up to two lines a shard.
        row!("cask: get of one key", 2.0, [cask], |_| cask.get(key(0))?.expect("a row")),
        row!("large: get of one key", 2.0, [large], |_| large.get(key(0))?.expect("a row")),
        few(row!("large: range from disk", by_shards(11.0, 76.0), [large], |n| rows!(
            10,
            large.range(key(n)..)
        ))),
        few(row!("snapshot and get", by_shards(13.0, 42.0), [store, texts], |n| texts
            .at(&store.snapshot()?)
            .get(&mix(n))?
            .expect("a row"))),
        few(row!("fixed: put", by_shards(11.0, 2.0), [fixed], |n| fixed.put(key(n), [2; 64])?)),
        few(row!("cask: put", by_shards(16.0, 3.0), [cask], |n| cask.put(key(n), [2; 100])?)),
    ];
    for row in rows {
        // This thread begins the next flushes, so that both traces cover their buffers.
        store.sync()?;
        (0..100).try_for_each(|n| cask.put(key(ROWS + n), ""))?;
        if row.warm_rounds == WARM_ROUNDS {
            store.sync()?;
        }
        count(row)?;
    }
    store.rotate()?;
    store.close()?;

    let store = options.clone().open(dir)?;
    let cask = store.cask("cask")?;
    (0..ROWS).try_for_each(|n| cask.get(key(n)).map(drop))?;
    count(row!("cask: get from the value cache", NONE, [cask], |n| cask
        .get(key(n))?
        .expect("a row")))?;
    Ok(store.close()?)
}
