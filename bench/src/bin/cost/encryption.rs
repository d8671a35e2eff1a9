//! Measures an encrypted store beside a plain one.
//!
//! `cargo run --release -p slotcask-bench --bin cost encryption [ROUNDS]`
//!
//! Each round runs a row on both stores, in alternating order. A row reports the median rates, and the median of the
//! rounds' ratios. Keys have 16 bytes and values 100. The stores lie in the directory for temporary files.
#![expect(clippy::big_endian_bytes, reason = "a bulk load needs ascending keys")]
#![forbid(unsafe_code)]

use slotcask::{CaskOptions, CaskTable, Durability, EncryptionKeys, Options, Result, Store};
use std::hint::black_box;
use std::path::Path;
use std::time::Instant;

const ROWS: u64 = 1_000_000;
const VALUE: [u8; 100] = [7; 100];

pub fn main(args: &[String]) -> Result<()> {
    let rounds = args.first().and_then(|count| count.parse().ok()).unwrap_or(15);
    let dir = std::env::temp_dir().join(format!("slotcask-encryption-cost-{}", std::process::id()));
    std::fs::create_dir(&dir).expect("a new directory for temporary files");
    let answer = measure(&dir, rounds);
    let _ = std::fs::remove_dir_all(&dir);
    answer
}

fn key(row: u64) -> [u8; 16] {
    u128::from(row).to_be_bytes()
}

/// Options of the plain store (side 0) and of the encrypted one (side 1).
fn options(side: usize) -> Options {
    if side == 0 { Options::new() } else { Options::new().encryption(EncryptionKeys::new([1; 32])) }
}

/// Prints one row. `work` gets the side and the round, and returns its operations per second.
fn row(name: &str, rounds: u64, work: impl Fn(usize, u64) -> Result<f64>) -> Result<()> {
    let mut figures = [Vec::new(), Vec::new(), Vec::new()];
    for round in 0..rounds {
        for side in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            figures[side].push(work(side, round)?);
        }
        let ratio = figures[1][round as usize] / figures[0][round as usize];
        figures[2].push(ratio);
    }
    figures.iter_mut().for_each(|figures| figures.sort_by(f64::total_cmp));
    let at =
        |quarter: usize| figures.each_ref().map(|figures| figures[figures.len() * quarter / 4]);
    let [plain, encrypted, ratio] = at(2);
    let (low, high) = (at(1)[2], at(3)[2]);
    println!(
        "{name:<28} {plain:>10.0}/s plain {encrypted:>10.0}/s encrypted  {ratio:.2} (quartiles {low:.2}, {high:.2})"
    );
    Ok(())
}

fn rate(count: u64, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let start = Instant::now();
    work()?;
    Ok(count as f64 / start.elapsed().as_secs_f64())
}

/// Reads `count` scattered rows of the first `rows`.
fn gets(table: &CaskTable, rows: u64, count: u64, round: u64) -> Result<f64> {
    let get = |at: u64| {
        table.get(key(at * 387_433 % rows)).map(|value| drop(black_box(value.expect("a row"))))
    };
    rate(count, || (round * count..(round + 1) * count).try_for_each(get))
}

fn measure(dir: &Path, rounds: u64) -> Result<()> {
    let path = |name: &str, side: usize| dir.join(format!("{name}-{side}"));
    let fresh = |name: &str, side: usize| {
        let _ = std::fs::remove_dir_all(path(name, side));
        options(side).durability(Durability::Buffered).open(path(name, side))
    };
    row("load by puts", rounds, |side, _| {
        let store = fresh("puts", side)?;
        let table = store.cask("t")?;
        rate(ROWS, || {
            (0..ROWS).try_for_each(|row| table.put(key(row), VALUE)).and_then(|()| store.close())
        })
    })?;
    row("bulk load", rounds, |side, _| {
        let store = fresh("bulk", side)?;
        let table = store.create_cask("t", &CaskOptions::new().ordered(true))?;
        rate(ROWS, || {
            table.load((0..ROWS).map(|row| (key(row), VALUE))).and_then(|_| store.close())
        })
    })?;
    let both = |change: fn(Options) -> Options| -> Result<Vec<(CaskTable, Store)>> {
        let stores = (0..2).map(|side| change(options(side)).open(path("puts", side)));
        stores.map(|store| store.and_then(|store| Ok((store.cask("t")?, store)))).collect()
    };
    let cold = both(|options| options.value_cache(0))?;
    row("reads from disk", 10 * rounds, |side, round| gets(&cold[side].0, ROWS, 1000, round))?;
    drop(cold);
    let warm = both(|options| options)?;
    warm.iter().try_for_each(|(table, _)| gets(table, 10_000, 100_000, 0).map(drop))?;
    row("cached reads", 10 * rounds, |side, round| gets(&warm[side].0, 10_000, 100_000, round))?;
    row("durable puts, 64 threads", 3 * rounds, |side, _| {
        let (table, each) = (&warm[side].0, 200);
        let puts =
            |thread: u64| (0..each).try_for_each(|at| table.put(key(thread * each + at), VALUE));
        rate(64 * each, || {
            std::thread::scope(|scope| {
                let threads: Vec<_> =
                    (0..64).map(|thread| scope.spawn(move || puts(thread))).collect();
                threads.into_iter().try_for_each(|thread| thread.join().expect("no put panics"))
            })
        })
    })
}
