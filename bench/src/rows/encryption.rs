//! An encrypted store beside a plain one, in turns. Keys have 16 bytes and values 100.

use super::Place;
use crate::args::Args;
use crate::engine::{Durability::Buffered, Outcome};
use crate::measure::{alternate, by_threads};
use crate::report::Report;
use slotcask::{CaskOptions, CaskTable, EncryptionKeys, Options, Store};
use std::hint::black_box;
use std::time::Instant;

const VALUE: [u8; 100] = [7; 100];

#[expect(clippy::big_endian_bytes, reason = "a bulk load needs ascending keys")]
fn key(row: u64) -> [u8; 16] {
    u128::from(row).to_be_bytes()
}

/// Options of the plain store (side 0) and of the encrypted one (side 1).
fn options(side: usize) -> Options {
    if side == 0 { Options::new() } else { Options::new().encryption(EncryptionKeys::new([1; 32])) }
}

/// Thousands of operations per second.
fn rate(count: u64, work: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let start = Instant::now();
    work().map(|()| count as f64 / start.elapsed().as_secs_f64() / 1e3)
}

/// Reads `count` scattered rows of the first `rows`.
fn gets(table: &CaskTable, rows: u64, count: u64, turn: u64) -> Outcome<f64> {
    let get = |at: u64| {
        black_box(table.get(key(at * 387_433 % rows))?.ok_or("a row is missing")?);
        Ok(())
    };
    rate(count, || (turn * count..(turn + 1) * count).try_for_each(get))
}

/// All rounds. The short rows have several turns for each round.
pub fn beside_plain(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (place, rows) = (Place::new(args, "encryption")?, args.keys.div_ceil(2));
    let mut row = |id, turns, work: &dyn Fn(usize, u64) -> Outcome<f64>| {
        alternate(args.rounds * turns, work).map(|sides| report.add_beside(id, "plain", sides))
    };
    let path = |name: &str, side: usize| place.file(&format!("{name}-{side}"));
    let fresh = |name: &str, side: usize| -> Outcome<Store> {
        crate::child::fresh(&path(name, side))?;
        Ok(options(side).durability(Buffered).open(path(name, side))?)
    };
    row("encrypted load by puts", 1, &|side, _| {
        let store = fresh("puts", side)?;
        let table = store.cask("t")?;
        rate(rows, || {
            (0..rows).try_for_each(|row| table.put(key(row), VALUE))?;
            Ok(store.close()?)
        })
    })?;
    row("encrypted bulk load", 1, &|side, _| {
        let store = fresh("bulk", side)?;
        let table = store.create_cask("t", &CaskOptions::new().ordered(true))?;
        rate(rows, || {
            table.load((0..rows).map(|row| (key(row), VALUE)))?;
            Ok(store.close()?)
        })
    })?;
    let both = |change: fn(Options) -> Options| -> slotcask::Result<Vec<(CaskTable, Store)>> {
        let stores = (0..2).map(|side| change(options(side)).open(path("puts", side)));
        stores.map(|store| store.and_then(|store| Ok((store.cask("t")?, store)))).collect()
    };
    let (cold, count) = (both(|options| options.value_cache(0))?, rows.div_ceil(1000));
    row("encrypted get from disk", 10, &|side, turn| gets(&cold[side].0, rows, count, turn))?;
    drop(cold);
    let warm = both(|options| options)?;
    let cached = |side: usize, turn| gets(&warm[side].0, rows.div_ceil(100), 100 * count, turn);
    (0..2).try_for_each(|side| cached(side, 0).map(drop))?;
    row("encrypted cached get", 10, &cached)?;
    row("encrypted sync put, 64 threads", 3, &|side, _| {
        let (table, each) = (&warm[side].0, rows.div_ceil(5000));
        let puts =
            |thread| (0..each).try_for_each(|at| Ok(table.put(key(thread * each + at), VALUE)?));
        rate(64 * each, || by_threads(64, puts).map(drop))
    })
}
