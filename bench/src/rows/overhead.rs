//! The overhead of typed maps, updates and transactions over the underlying calls on bytes.
//!
//! Each row compares two ways to do the same work on the same table, in short turns. A round reports the 10th
//! percentile of its turns, because the fastest ones are the least disturbed by other programs. Writes are buffered, so
//! that disk time hides no difference.
#![expect(clippy::big_endian_bytes, reason = "the keys of maps are stored so")]

use super::Place;
use crate::args::Args;
use crate::engine::{Durability::Buffered, Outcome};
use crate::engines::slotcask::open_one_shard;
use crate::measure::alternate;
use crate::report::Report;
use slotcask::{CaskOptions, MapTable, Result, WriteOptions};
use std::hint::black_box;
use std::time::Instant;

/// Operations of a turn.
const TURN: u64 = 1000;

struct Round<'a> {
    /// Number of keys per table.
    keys: u64,
    turns: u64,
    report: &'a mut Report,
}

impl Round<'_> {
    /// Reports the nanoseconds per operation of `plain` in `column`, and of `typed` as slotcask's.
    fn row<A, B>(
        &mut self,
        (id, column): (&str, &'static str),
        plain: impl Fn(u64) -> Result<A>,
        typed: impl Fn(u64) -> Result<B>,
    ) -> Outcome<()> {
        let keys = self.keys;
        let times = alternate(self.turns, |side, turn| {
            let start = Instant::now();
            for number in turn * 7919..turn * 7919 + TURN {
                let key = number.wrapping_mul(0x9E37_79B9) % keys;
                if side == 0 { drop(black_box(plain(key)?)) } else { drop(black_box(typed(key)?)) }
            }
            Ok(start.elapsed().as_nanos() as f64 / TURN as f64)
        })?;
        let percentile = |mut times: Vec<f64>| {
            times.sort_by(f64::total_cmp);
            vec![times[times.len() / 10]]
        };
        self.report.add_beside(id, column, times.map(percentile));
        Ok(())
    }
}

/// One round of all rows, on tables with a hundredth of `--keys`.
pub fn of_maps(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (keys, turns) = (args.keys.div_ceil(100), args.slice.as_millis() as u64 * 2 / 5 + 1);
    let (mut round, place) = (Round { keys, turns, report }, Place::new(args, "overhead")?);
    let store = open_one_shard(&place.store(), Buffered)?;
    let texts = store.map_with::<u64, String>("texts", CaskOptions::new())?;
    let numbers = store.map::<u64, u64>("numbers")?;
    let (MapTable::Cask(cask), MapTable::Fixed(fixed)) = (texts.table(), numbers.table()) else {
        unreachable!("a map of numbers is a fixed table")
    };
    let text = "a value of some forty bytes, as many have";
    for key in 0..keys {
        texts.put(&key, text)?;
        numbers.put(&key, &key)?;
    }
    let bytes = |key: u64| key.to_be_bytes();
    let number = |value: &[u8]| u64::from_be_bytes(value.try_into().expect("8 bytes"));
    let add = |old: Option<&[u8]>| Some(bytes(old.map_or(0, number) + 1).to_vec());
    let rotate = |mut text: String| {
        let first = text.remove(0);
        text.push(first);
        text
    };
    let (keep, new) = (WriteOptions::new().keep_ttl(), WriteOptions::new());

    let get = |key| {
        let mut value = [0; 8];
        fixed.get_into(bytes(key), &mut value).map(|_| number(&value))
    };
    round.row(("map get, fixed", "bytes"), get, |key| numbers.get(&key))?;
    let get = |key| cask.get_with(bytes(key), |value| String::from_utf8(value.to_vec()));
    round.row(("map get, cask", "bytes"), get, |key| texts.get(&key))?;
    let put = |key| fixed.put(bytes(key), bytes(key));
    round.row(("map put, fixed", "bytes"), put, |key| numbers.put(&key, &key))?;
    let put = |key| cask.put(bytes(key), text);
    round.row(("map put, cask", "bytes"), put, |key| texts.put(&key, text))?;
    round.row(
        ("map update, fixed", "bytes"),
        |key| fixed.update_with(bytes(key), &keep, add),
        |key| numbers.update(&key, |old| Some(old.unwrap_or(0) + 1)),
    )?;
    round.row(
        ("map update, cask", "bytes"),
        |key| {
            cask.update_with(bytes(key), &keep, |old: Option<&[u8]>| {
                Some(rotate(String::from_utf8(old.unwrap_or_default().to_vec()).ok()?).into_bytes())
            })
        },
        |key| texts.update(&key, |old| Some(rotate(old.unwrap_or_default()))),
    )?;

    round.row(
        ("update_with, fixed", "get and put"),
        |key| fixed.put(bytes(key), bytes(fixed.get(bytes(key))?.map_or(0, |it| number(&it)) + 1)),
        |key| fixed.update_with(bytes(key), &new, add),
    )?;
    let rotate = |mut text: Vec<u8>| {
        text.rotate_left(1);
        text
    };
    let turn = |old: Option<&[u8]>| Some(rotate(old.unwrap_or_default().to_vec()));
    round.row(
        ("update_with, cask", "get and put"),
        |key| cask.put(bytes(key), rotate(cask.get(bytes(key))?.unwrap_or_default())),
        |key| cask.update_with(bytes(key), &new, turn),
    )?;
    round.row(
        ("transaction of 2 gets and 2 puts", "batch"),
        |key| {
            let other = (key + 1) % keys;
            let [a, b] = [numbers.get(&key)?, numbers.get(&other)?];
            let mut batch = store.batch();
            numbers.put_in(&mut batch, &key, &b.unwrap_or(0))?;
            numbers.put_in(&mut batch, &other, &a.unwrap_or(0))?;
            batch.commit()
        },
        |key| {
            let other = (key + 1) % keys;
            store.transact(|tx| {
                let [a, b] = [tx.get(&numbers, &key)?, tx.get(&numbers, &other)?];
                tx.put(&numbers, &key, &b.unwrap_or(0))?;
                tx.put(&numbers, &other, &a.unwrap_or(0))
            })
        },
    )?;
    Ok(store.close()?)
}
