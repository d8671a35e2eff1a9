//! Async gets of cached values, in turns with blocking gets of the same keys from the same map.

use super::{Place, in_turns};
use crate::args::Args;
use crate::engine::{Durability::Buffered, Outcome};
use crate::engines::slotcask::open_one_shard;
use crate::measure::ns_each;
use crate::report::Report;
use crate::values::{is_value_of, with_value};
use crate::workload::{Size, check, mix, shuffled};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// Turns of each kind of get. Each turn reads all keys.
const TURNS: u32 = 4;

/// Gets from a map with a fixed table, and from one with a cask table.
pub fn gets(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let keys = (args.keys / 10).max(1);
    let numbers = shuffled(keys, args.seed + round);
    let place = Place::new(args, "awaited")?;
    let store = open_one_shard(&place.store(), Buffered)?;
    let (fixed, cask) = (store.map::<u64, u64>("fixed")?, store.map::<u64, Vec<u8>>("cask")?);
    let len = Size::SMALL.len;
    for number in 0..keys {
        fixed.put(&mix(number), &number)?;
        cask.put(&mix(number), &with_value(number, 0, len, <[u8]>::to_vec))?;
    }
    store.sync()?;
    store.checkpoint()?;

    let figures = both(
        args,
        &numbers,
        |number| Ok(fixed.get(&mix(number))?),
        |number| Ok(first_poll(fixed.get_async(&mix(number)))??),
        |number, value| value == number,
    )?;
    report.add_ours(["get beside async, fixed", "async get, fixed"], figures);
    let figures = both(
        args,
        &numbers,
        |number| Ok(cask.get(&mix(number))?),
        |number| Ok(first_poll(cask.get_async(&mix(number)))??),
        |number, value| is_value_of(&value, number, len),
    )?;
    report.add_ours(["get beside async, cask", "async get, cask"], figures);
    Ok(store.close()?)
}

/// Reads all keys once to fill the cache. Returns the nanoseconds per get of `blocking` and of `awaited`.
fn both<T>(
    args: &Args,
    numbers: &[u32],
    blocking: impl Fn(u64) -> Outcome<Option<T>>,
    awaited: impl Fn(u64) -> Outcome<Option<T>>,
    is_right: impl Fn(u64, T) -> bool,
) -> Outcome<[f64; 2]> {
    let checked = |number, found: Option<T>| check(number, found.map(|it| is_right(number, it)));
    let blocking = |number| checked(number, blocking(number)?);
    let awaited = |number| checked(number, awaited(number)?);
    (0..numbers.len() as u64).try_for_each(blocking)?;
    in_turns(
        TURNS,
        |_| ns_each(numbers, args.time_max(), blocking),
        |_| ns_each(numbers, args.time_max(), awaited),
    )
}

/// Polls `future` once, without an executor. Fails unless it completes.
#[inline(always)]
fn first_poll<T>(future: impl Future<Output = T>) -> Outcome<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => Err("a cached get did not complete at its first poll".into()),
    }
}
