//! Measures the overhead of typed maps, updates and transactions over the underlying calls on bytes.
//!
//! `cargo run --release -p slotcask-bench --bin cost typed`
//!
//! Each row compares two ways to do the same work on the same table, run alternately. The row reports the 10th
//! percentile of the rounds, because the fastest rounds are the least disturbed by other programs. Writes are
//! `Buffered`, so that disk time hides no difference.
#![expect(clippy::big_endian_bytes, reason = "the keys of maps are stored so")]
#![forbid(unsafe_code)]

use slotcask::{CaskOptions, Durability, MapTable, Options, Result, WriteOptions};
use std::hint::black_box;
use std::time::Instant;

/// Number of keys per table. Each round uses a thousand of them.
const KEYS: u64 = 20_000;

pub fn main(args: &[String]) -> Result<()> {
    let rounds = args.first().and_then(|count| count.parse().ok()).unwrap_or(401);
    let path = std::env::temp_dir().join(format!("slotcask-typed-cost-{}", std::process::id()));
    let answer = compare(&path, rounds);
    let _ = std::fs::remove_dir_all(&path);
    answer
}

/// Returns the nanoseconds per operation of `plain` and of `typed`.
fn times(
    rounds: usize,
    mut plain: impl FnMut(u64) -> Result<()>,
    mut typed: impl FnMut(u64) -> Result<()>,
) -> Result<[f64; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        // Alternate the order, because the second side finds the keys in the processor's cache.
        for side in [round % 2, 1 - round % 2] {
            let from = round as u64 * 7919;
            let start = Instant::now();
            for n in from..from + 1000 {
                let key = n.wrapping_mul(0x9E37_79B9) % KEYS;
                if side == 0 { plain(key)? } else { typed(key)? }
            }
            times[side].push(start.elapsed().as_nanos() as f64 / 1000.0);
        }
    }
    Ok(times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[times.len() / 10]
    }))
}

fn compare(path: &std::path::Path, rounds: usize) -> Result<()> {
    let store = Options::new().shards(1).durability(Durability::Buffered).open(path)?;
    let texts = store.map_with::<u64, String>("texts", CaskOptions::new())?;
    let numbers = store.map::<u64, u64>("numbers")?;
    let (MapTable::Cask(cask), MapTable::Fixed(fixed)) = (texts.table(), numbers.table()) else {
        unreachable!("a map of numbers is a fixed table")
    };
    let text = "a value of some forty bytes, as many have";
    for key in 0..KEYS {
        texts.put(&key, text)?;
        numbers.put(&key, &key)?;
    }
    let bytes = |key: u64| key.to_be_bytes();
    let number = |value: &[u8]| u64::from_be_bytes(value.try_into().expect("8 bytes"));
    let keep = WriteOptions::new().keep_ttl();
    let show = |what: &str, [plain, typed]: [f64; 2]| {
        println!("{what:<44} {plain:>7.0} {typed:>7.0} {:>+6.1} %", (typed / plain - 1.0) * 100.0);
    };
    println!("{:<44} {:>7} {:>7}", "ns an operation", "bytes", "typed");

    show(
        "get, fixed table",
        times(
            rounds,
            |key| {
                let mut value = [0; 8];
                fixed.get_into(bytes(key), &mut value).map(|_| _ = black_box(number(&value)))
            },
            |key| numbers.get(&key).map(|value| _ = black_box(value)),
        )?,
    );
    show(
        "get, cask table",
        times(
            rounds,
            |key| {
                let text = |value: &[u8]| String::from_utf8(value.to_vec());
                cask.get_with(bytes(key), text).map(|value| _ = black_box(value))
            },
            |key| texts.get(&key).map(|value| _ = black_box(value)),
        )?,
    );
    show(
        "put, fixed table",
        times(
            rounds,
            |key| fixed.put(bytes(key), bytes(key)),
            |key| numbers.put(&key, &key), //
        )?,
    );
    show(
        "put, cask table",
        times(
            rounds,
            |key| cask.put(bytes(key), text),
            |key| texts.put(&key, text), //
        )?,
    );
    show(
        "update, fixed table",
        times(
            rounds,
            |key| {
                let add = |old: Option<&[u8]>| Some(bytes(old.map_or(0, number) + 1).to_vec());
                fixed.update_with(bytes(key), &keep, add).map(drop)
            },
            |key| numbers.update(&key, |old| Some(old.unwrap_or(0) + 1)).map(drop),
        )?,
    );
    show(
        "update, cask table",
        times(
            rounds,
            |key| {
                let add = |old: Option<&[u8]>| {
                    let mut text = String::from_utf8(old.unwrap_or_default().to_vec()).ok()?;
                    let first = text.remove(0);
                    text.push(first);
                    Some(text.into_bytes())
                };
                cask.update_with(bytes(key), &keep, add).map(drop)
            },
            |key| {
                let add = |old: Option<String>| {
                    let mut text = old.unwrap_or_default();
                    let first = text.remove(0);
                    text.push(first);
                    Some(text)
                };
                texts.update(&key, add).map(drop)
            },
        )?,
    );

    println!("\n{:<44} {:>7} {:>7}", "ns an operation", "apart", "at once");
    show(
        "get and put, or update_with; fixed table",
        times(
            rounds,
            |key| {
                let old = fixed.get(bytes(key))?;
                fixed.put(bytes(key), bytes(old.map_or(0, |old| number(&old)) + 1))
            },
            |key| {
                let add = |old: Option<&[u8]>| Some(bytes(old.map_or(0, number) + 1).to_vec());
                fixed.update_with(bytes(key), &WriteOptions::new(), add).map(drop)
            },
        )?,
    );
    show(
        "get and put, or update_with; cask table",
        times(
            rounds,
            |key| {
                let mut text = cask.get(bytes(key))?.unwrap_or_default();
                text.rotate_left(1);
                cask.put(bytes(key), text)
            },
            |key| {
                let turn = |old: Option<&[u8]>| {
                    let mut text = old.unwrap_or_default().to_vec();
                    text.rotate_left(1);
                    Some(text)
                };
                cask.update_with(bytes(key), &WriteOptions::new(), turn).map(drop)
            },
        )?,
    );
    show(
        "get 2, put 2 in a batch, or a transaction",
        times(
            rounds,
            |key| {
                let other = (key + 1) % KEYS;
                let [a, b] = [numbers.get(&key)?, numbers.get(&other)?];
                let mut batch = store.batch();
                numbers.put_in(&mut batch, &key, &b.unwrap_or(0))?;
                numbers.put_in(&mut batch, &other, &a.unwrap_or(0))?;
                batch.commit()
            },
            |key| {
                let other = (key + 1) % KEYS;
                store.transact(|tx| {
                    let [a, b] = [tx.get(&numbers, &key)?, tx.get(&numbers, &other)?];
                    tx.put(&numbers, &key, &b.unwrap_or(0))?;
                    tx.put(&numbers, &other, &a.unwrap_or(0))
                })
            },
        )?,
    );
    store.close()
}
