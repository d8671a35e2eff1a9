//! The gets of a read-only store. They pass a gate to the current copy, as those of a follower do.

use crate::counts::Counts;
use crate::meter;
use crate::operations::{each, mix, options};
use slotcask::Result;
use std::path::Path;

const ROWS: u64 = 4000;

pub fn run(counts: &mut Counts, dir: &Path) -> Result<()> {
    for is_reader in [false, true] {
        let store = options(64 << 20).read_only(is_reader).open_in(meter::env(), dir)?;
        // Other types than those of the rows `map`, whose calls the compiler would otherwise stop inlining.
        let (numbers, texts) =
            (store.map::<i64, i64>("numbers")?, store.map::<i64, String>("texts")?);
        let key = |n| mix(n).cast_signed();
        if is_reader {
            each(ROWS, |n| texts.get(&key(n)))?;
            counts.measure("reader: get of a number", ROWS, || {
                each(ROWS, |n| numbers.get(&key(n)))
            })?;
            counts.measure("reader: get of a text", ROWS, || each(ROWS, |n| texts.get(&key(n))))?;
        } else {
            each(ROWS, |n| numbers.put(&key(n), &1).and_then(|()| texts.put(&key(n), "a text")))?;
        }
        store.close()?;
    }
    Ok(())
}
