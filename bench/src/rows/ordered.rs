//! Benchmarks of ordered tables. They compare range reads with other engines, and puts and gets with unordered tables.

use super::cask::warm;
use super::{Place, in_turns};
use crate::args::Args;
use crate::engine::{Bounds, Durability::Buffered, Engine, Outcome, Scan, Setup};
use crate::engines::slotcask::{SlotcaskCask, SlotcaskFixed};
use crate::measure::ns_each;
use crate::report::Report;
use crate::values::read_all;
use crate::workload::{Key, Random, Size, key, parts, shuffled};
use std::hint::black_box;
use std::ops::Bound::Included;
use std::time::Duration;

/// Keys of one range.
const RANGE: usize = 100;
/// Maximum number of ranges in a round.
const RANGES: usize = 1 << 20;
/// Number of times that the two sides of a comparison alternate in a round.
const TURNS: u32 = 4;

fn setup(size: Size, keys: u64) -> Setup {
    let cache = (size != Size::FIXED).then(|| size.cache(keys));
    Setup { ordered: true, cache, ..Setup::new(size.table(), Buffered) }
}

/// Ranges of fixed tables.
pub fn fixed_ranges<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    ranges::<E>(args, round, report, Size::FIXED, "range of 100, fixed")
}

/// Ranges of cask tables.
pub fn cask_ranges<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    ranges::<E>(args, round, report, Size::SMALL, "range of 100")
}

fn ranges<E: Engine>(
    args: &Args,
    round: u64,
    report: &mut Report,
    size: Size,
    id: &str,
) -> Outcome<()> {
    // All engines get the same number of keys, because a smaller table would fit in the CPU caches.
    let keys = args.keys.max(RANGE as u64);
    let (_place, engine) = Place::open::<E>(args, E::NAME, setup(size, keys))?;
    engine.fill(size, keys)?;
    engine.settle()?;
    warm(&engine, keys, size)?;
    let mut sorted: Vec<Key> = (0..keys).map(key).collect();
    sorted.sort_unstable();
    let mut random = Random::new(args.seed + round);
    let starts = keys - RANGE as u64 + 1;
    let starts: Vec<u32> = (0..RANGES).map(|_| random.below(starts) as u32).collect();
    {
        let reader = engine.reader()?;
        let pairs = visit(args, &sorted, &starts, |scan, seen| {
            E::pairs(&reader, scan, |key, value| {
                seen.see(key, read_all(value)[0]);
            })
        })?;
        let alone = visit(args, &sorted, &starts, |scan, seen| {
            E::keys(&reader, scan, |key| seen.see(key, key[0]))
        })?;
        report.add(&format!("{id}, all bytes"), E::NAME, pairs);
        report.add(&format!("{id}, keys"), E::NAME, alone);
    }
    engine.close()
}

/// Visits ranges of sorted keys that begin at `starts`. Returns the microseconds per range. Checks that all keys are
/// visited, including both ends.
fn visit(
    args: &Args,
    sorted: &[Key],
    starts: &[u32],
    range: impl Fn(Scan<'_>, &mut Seen) -> Outcome<()>,
) -> Outcome<f64> {
    let nanos = ns_each(starts, args.time_max(), |start| {
        let (from, to) = (&sorted[start as usize], &sorted[start as usize + RANGE - 1]);
        let mut seen = Seen::default();
        let bounds: Bounds<'_> = (Included(from), Included(to));
        range(Scan { bounds, count: usize::MAX }, &mut seen)?;
        black_box(seen.bytes);
        if seen.count == RANGE && seen.ends == from[15].wrapping_add(to[15]) {
            return Ok(());
        }
        Err(format!("a range of {RANGE} keys has {}, or other ones", seen.count).into())
    })?;
    Ok(nanos / 1e3)
}

/// Summary of the keys and values of a range.
#[derive(Default)]
struct Seen {
    count: usize,
    /// Sum of the last bytes of the first and the last key.
    ends: u8,
    bytes: u8,
}

impl Seen {
    #[inline(always)]
    fn see(&mut self, key: &[u8], byte: u8) {
        if self.count == 0 || self.count == RANGE - 1 {
            self.ends = self.ends.wrapping_add(key[15]);
        }
        self.bytes ^= byte;
        self.count += 1;
    }
}

/// Puts and gets of fixed tables with and without an order.
pub fn fixed_beside_hashed(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    beside_hashed::<SlotcaskFixed>(args, round, report, Size::FIXED, "")
}

/// Puts and gets of cask tables with and without an order.
pub fn cask_beside_hashed(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    beside_hashed::<SlotcaskCask>(args, round, report, Size::SMALL, "cask ")
}

fn beside_hashed<E: Engine>(
    args: &Args,
    round: u64,
    report: &mut Report,
    size: Size,
    kind: &str,
) -> Outcome<()> {
    let setup = setup(size, args.keys);
    let (_place, ordered) = Place::open::<E>(args, "ordered", setup)?;
    let (_place, hashed) = Place::open::<E>(args, "hashed", Setup { ordered: false, ..setup })?;
    let orders = [(0..args.keys as u32).collect(), shuffled(args.keys, args.seed + round)];
    let [new, visits] = orders.each_ref().map(|order| parts(order, TURNS as usize));
    let mut add = |what, figures| {
        let ids = [format!("{kind}{what} beside ordered"), format!("{kind}{what}, ordered")];
        report.add_ours(ids.each_ref().map(String::as_str), figures);
    };
    let puts = |visits: &[&[u32]], writing, time_max| {
        let put = |engine, turn: u32| {
            ns_each(visits[turn as usize], time_max, |number| size.put(engine, number, writing))
        };
        in_turns(TURNS, |turn| put(&hashed, turn), |turn| put(&ordered, turn))
    };
    add("new key", puts(&new, 0, Duration::MAX)?);
    add("put", puts(&visits, round + 1, args.time_max())?);
    for engine in [&hashed, &ordered] {
        engine.settle()?;
        warm(engine, args.keys, size)?;
    }
    {
        let readers = (hashed.reader()?, ordered.reader()?);
        let get =
            |reader, turn: u32| size.gets::<E>(reader, visits[turn as usize], args.time_max());
        add("get", in_turns(TURNS, |turn| get(&readers.0, turn), |turn| get(&readers.1, turn))?);
    }
    hashed.close()?;
    ordered.close()
}
