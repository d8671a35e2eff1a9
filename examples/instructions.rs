//! Counts the instructions of puts, gets, updates and deletes in both kinds of tables. Each operation has its own
//! function, so that callgrind reports it separately:
//!
//! ```sh
//! cargo build --release --example instructions
//! valgrind --tool=callgrind --callgrind-out-file=callgrind.out target/release/examples/instructions
//! callgrind_annotate --inclusive=yes callgrind.out | grep instructions::count_
//! ```
//!
//! Each function makes 20,000 calls; divide its instruction count by 20,000 to get the cost of one call. Writes are
//! `Buffered` and the store has no threads, so a count includes the flushes that the writes cause.

use slotcask::{
    CaskOptions, CaskTable, Durability, Options, Result, Table, TableOptions, WriteOptions,
};
use std::hint::black_box;

/// Number of calls per operation.
const CALLS: u32 = 20_000;

fn main() -> Result<()> {
    let path = std::env::temp_dir().join(format!("slotcask-instructions-{}", std::process::id()));
    let answer = run(&path);
    let _ = std::fs::remove_dir_all(&path);
    answer
}

fn run(path: &std::path::Path) -> Result<()> {
    let options = Options::new().shards(1).durability(Durability::Buffered).background(false);
    let store = options.open(path)?;
    let fixed = store.create_table("fixed", TableOptions::fixed(16, 64))?;
    let cask = store.create_cask("cask", &CaskOptions::new())?;
    // Insert all keys first, so that every counted put replaces a value.
    for number in 0..CALLS {
        fixed.put(key(number), [1; 64])?;
        cask.put(key(number), [1; 64])?;
    }
    count_fixed_put(&fixed)?;
    count_cask_put(&cask)?;
    count_fixed_get(&fixed)?;
    count_cask_get(&cask)?;
    count_fixed_update(&fixed)?;
    count_cask_update(&cask)?;
    count_fixed_delete(&fixed)?;
    count_cask_delete(&cask)?;
    store.close()
}

fn key(number: u32) -> [u8; 16] {
    let mut key = [0; 16];
    key[..4].copy_from_slice(&number.wrapping_mul(0x9E37_79B9).to_le_bytes());
    key
}

#[inline(never)]
fn count_fixed_put(table: &Table) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.put(key(number), [2; 64]))
}

#[inline(never)]
fn count_cask_put(table: &CaskTable) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.put(key(number), [2; 64]))
}

#[inline(never)]
fn count_fixed_get(table: &Table) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.get(key(number)).map(|value| _ = black_box(value)))
}

#[inline(never)]
fn count_cask_get(table: &CaskTable) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.get(key(number)).map(|value| _ = black_box(value)))
}

#[inline(never)]
fn count_fixed_update(table: &Table) -> Result<()> {
    let turn = |_: Option<&[u8]>| Some(vec![3; 64]);
    (0..CALLS)
        .try_for_each(|number| table.update_with(key(number), &WriteOptions::new(), turn).map(drop))
}

#[inline(never)]
fn count_cask_update(table: &CaskTable) -> Result<()> {
    let turn = |_: Option<&[u8]>| Some(vec![3; 64]);
    (0..CALLS)
        .try_for_each(|number| table.update_with(key(number), &WriteOptions::new(), turn).map(drop))
}

#[inline(never)]
fn count_fixed_delete(table: &Table) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.delete(key(number)).map(drop))
}

#[inline(never)]
fn count_cask_delete(table: &CaskTable) -> Result<()> {
    (0..CALLS).try_for_each(|number| table.delete(key(number)).map(drop))
}
