//! A range that yields a new row also yields the older rows between its position and that row, on any number of shards.
//! So a reader that continues after its last id misses no row of a writer that appends ids.

#![expect(clippy::big_endian_bytes, reason = "keys must sort by their ids")]

use crate::common::{Random, with_seeds};
use slotcask::{
    CaskOptions, CaskTable, Durability, LargeOptions, LargeTable, Options, Result, Store, Table,
    TableOptions,
};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tempfile::TempDir;

const ROWS: u64 = 3000;
/// All ids are smaller than this, so their keys share the prefix.
const END: u64 = 1 << 32;
const PREFIX: [u8; 4] = [0; 4];

type Ids = Box<dyn Iterator<Item = u64>>;

/// A way to read the rows after an id.
#[derive(Debug, Clone, Copy)]
enum Way {
    Pairs,
    Keys,
    Prefix,
    Page,
    /// `first` or `last`, and then a delete.
    End,
    Pop,
}

const RANGES: [Way; 4] = [Way::Pairs, Way::Keys, Way::Prefix, Way::Page];

/// An ordered table with ids as keys.
trait Feed: Sync {
    fn add(&self, id: u64);
    fn read(&self, way: Way, after: u64, descending: bool) -> Ids;
}

fn id_of(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.try_into().unwrap())
}

fn ids(pairs: impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>> + 'static) -> Ids {
    Box::new(pairs.map(|pair| id_of(&pair.unwrap().0)))
}

macro_rules! feed {
    ($table:ty, |$this:ident, $way:ident, $range:ident, $turn:ident, $key:ident| $read:expr) => {
        impl Feed for $table {
            fn add(&self, id: u64) {
                self.put(id.to_be_bytes(), id.to_be_bytes()).unwrap();
            }

            fn read(&self, $way: Way, after: u64, descending: bool) -> Ids {
                let ($this, $key) = (self, after.to_be_bytes());
                let end = match ($way, descending) {
                    (Way::Pop, false) => self.pop_first(),
                    (Way::Pop, true) => self.pop_last(),
                    (Way::End, false) => self.first(),
                    (Way::End, true) => self.last(),
                    _ => {
                        let $range = match descending {
                            false => self.range::<[u8; 8]>((Excluded($key), Unbounded)).unwrap(),
                            true => self.range(..$key).unwrap().descending(),
                        };
                        let $turn = descending;
                        return $read;
                    }
                };
                let key = end.unwrap().map(|(key, _)| key);
                if let (Way::End, Some(key)) = ($way, &key) {
                    self.delete(key).unwrap();
                }
                Box::new(key.map(|key| id_of(&key)).into_iter())
            }
        }
    };
    ($table:ty) => {
        feed!($table, |table, way, range, descending, key| match way {
            Way::Keys => Box::new(range.keys().map(|key| id_of(&key.unwrap()))),
            Way::Page => ids(range.page(50).unwrap().pairs.into_iter().map(Ok)),
            Way::Prefix if descending => ids(table.prefix(PREFIX).unwrap().descending().after(key)),
            Way::Prefix => ids(table.prefix(PREFIX).unwrap().after(key)),
            _ => ids(range),
        });
    };
}

feed!(Table);
feed!(CaskTable);
// Large tables have one kind of range.
feed!(LargeTable, |_table, way, range, _descending, key| ids(range));

fn open(options: Options) -> (Store, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let options = options.durability(Durability::Buffered);
    (options.open(directory.path().join("store")).unwrap(), directory)
}

fn fixed(store: &Store, name: &str) -> Table {
    store.create_table(name, TableOptions::fixed(8, 8).ordered(true)).unwrap()
}

/// Runs `check` with a new table of each kind, for each way and direction.
fn for_all(store: &Store, ways: &[Way], check: impl Fn(&dyn Feed, Way, bool, &str)) {
    for (way, descending) in ways.iter().flat_map(|way| [(*way, false), (*way, true)]) {
        let name = |kind| format!("{kind}-{way:?}-{descending}-{}", store.shard_count());
        check(&fixed(store, &name("fixed")), way, descending, &name("fixed"));
        let cask = store.create_cask(&name("cask"), &CaskOptions::new().ordered(true)).unwrap();
        check(&cask, way, descending, &name("cask"));
        if matches!(way, Way::Pairs | Way::End | Way::Pop) {
            let large = store.create_large(&name("large"), &LargeOptions::new()).unwrap();
            check(&large, way, descending, &name("large"));
        }
    }
}

/// The id at a distance from the start of a range. Also the inverse of that.
const fn nth(number: u64, descending: bool) -> u64 {
    if descending { END - 1 - number } else { number }
}

/// Reads the ids from 1 to `ROWS`, each time after the last one. `meanwhile` runs after each row.
fn follow(feed: &dyn Feed, way: Way, descending: bool, case: &str, mut meanwhile: impl FnMut()) {
    let mut last = 0;
    while last < ROWS {
        for id in feed.read(way, nth(last, descending), descending) {
            last += 1;
            assert_eq!(nth(id, descending), last, "{case}");
            meanwhile();
        }
    }
}

#[test]
fn a_reader_misses_no_id_that_is_appended_between_its_rows() {
    for shards in [1, 4] {
        let (store, _directory) = open(Options::new().shards(shards));
        for_all(&store, &RANGES, |feed, way, descending, case| {
            let mut ids = (1..=ROWS).map(|number| nth(number, descending));
            ids.by_ref().take(40).for_each(|id| feed.add(id));
            follow(feed, way, descending, case, || {
                ids.by_ref().take(3).for_each(|id| feed.add(id))
            });
        });
    }
}

#[test]
fn a_reader_misses_no_id_that_another_thread_appends() {
    for shards in [1, 4] {
        let (store, _directory) = open(Options::new().shards(shards));
        let ways = [&RANGES[..], &[Way::End, Way::Pop]].concat();
        for_all(&store, &ways, |feed, way, descending, case| {
            std::thread::scope(|scope| {
                scope.spawn(|| (1..=ROWS).for_each(|number| feed.add(nth(number, descending))));
                follow(feed, way, descending, case, || ());
            });
        });
    }
}

/// The writer adds keys anywhere. With a long prefix, all keys lie on one shard, and the others stay empty.
#[test]
fn a_new_row_comes_after_the_older_rows_ahead_of_it() {
    with_seeds(4, |seed| {
        let options = Options::new().shards([1, 4, 7, 4][seed as usize % 4]);
        let (store, _directory) =
            open(if seed % 4 == 3 { options.shard_prefix_bits(56) } else { options });
        for_all(&store, &[Way::Pairs, Way::Keys], |feed, way, descending, case| {
            // The place of each row in the order of the writes, by its distance from the start.
            let (mut written, mut random) = (BTreeMap::new(), Random(seed));
            let add = |written: &mut BTreeMap<u64, usize>, number| {
                let place = written.len();
                written.entry(number).or_insert_with(|| {
                    feed.add(nth(number, descending));
                    place
                });
            };
            (0..1000).for_each(|_| add(&mut written, 1 + random.below(20_000)));
            let (at_start, mut last) = (written.len(), 0);
            for id in feed.read(way, nth(0, descending), descending) {
                let number = nth(id, descending);
                assert!(number > last, "{case}: {number} follows {last}");
                let older = written[&number].max(at_start);
                let skipped = written.range(last + 1..number).find(|(_, place)| **place < older);
                assert_eq!(skipped, None, "{case}: before {number}");
                last = number;
                // Some chunks pass without a write.
                if number / 2000 % 3 != 2 && random.below(2) == 0 {
                    add(&mut written, (last + 1 + random.below(3000)).min(20_000));
                }
            }
            assert!(written.range(last + 1..).all(|(_, place)| *place >= at_start), "{case}");
        });
    });
}

#[test]
fn a_long_range_ends_beside_a_writer_that_never_pauses() {
    const OLD: u64 = 10_000;
    let (store, _directory) = open(Options::new().shards(4));
    for_all(&store, &[Way::Pairs], |feed, way, descending, case| {
        (1..=OLD).for_each(|number| feed.add(nth(number * 4, descending)));
        let is_over = AtomicBool::new(false);
        let read: Vec<u64> = std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut random = Random(1);
                while !is_over.load(Relaxed) {
                    feed.add(nth(1 + random.below(OLD * 4), descending));
                }
            });
            let reader = scope.spawn(|| feed.read(way, nth(0, descending), descending).collect());
            let read = reader.join();
            is_over.store(true, Relaxed);
            read.unwrap()
        });
        let old = read.iter().map(|id| nth(*id, descending)).filter(|number| number % 4 == 0);
        assert!(old.eq((1..=OLD).map(|number| number * 4)), "{case}");
    });
}

/// The closure of an `update` holds a shard lock, so its ranges must not wait for that shard.
#[test]
fn a_range_inside_an_update_takes_no_lock_and_misses_no_id() {
    let (store, _directory) = open(Options::new().shards(4));
    let (feed, positions) = (fixed(&store, "feed"), fixed(&store, "positions"));
    let go_on = |last: Option<&[u8]>| {
        let mut last = last.map_or(0, id_of);
        for id in feed.read(Way::Pairs, last, false) {
            last += 1;
            assert_eq!(id, last);
        }
        Some(last.to_be_bytes().to_vec())
    };
    std::thread::scope(|scope| {
        scope.spawn(|| (1..=ROWS).for_each(|id| feed.add(id)));
        while positions.get([0; 8]).unwrap().as_deref().map(id_of) != Some(ROWS) {
            positions.update([0; 8], go_on).unwrap();
        }
    });
}
