//! Scans and range deletes of ordered tables. Keys that a range delete removed never return, whatever the order of
//! merges. The random workloads are in `models::tables`.

use crate::common::{ROOT, crash, store, tiny};
use crate::models::tables::any::{Any, Kind, on};
use slotcask::{CaskOptions, Error, FixedMap, TableOptions, WriteOptions};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

const KINDS: [Kind; 2] = [Kind::OrderedFixed(6, 24), Kind::OrderedCask];

fn key(number: u64) -> Vec<u8> {
    format!("{:06}", number % 1_000_000).into_bytes()
}

#[test]
fn nothing_comes_back_in_any_order_of_steps() {
    // Run every sequence of up to five of these steps, then reopen the store: after a close with and without hints, and
    // after a power loss.
    const STEPS: u64 = 6;
    for kind in KINDS {
        let strings: u64 = (1..=5).map(|len| STEPS.pow(len)).sum();
        // Use all sequences of up to three steps, and a sample of the longer ones.
        for string in (0..strings).filter(|string| *string < 258 || string % 11 == 0) {
            let mut rest = string;
            let mut len = 1;
            while rest >= STEPS.pow(len) {
                rest -= STEPS.pow(len);
                len += 1;
            }
            let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
            let open = |disk: &SimDisk| {
                tiny(1).open_in(Env { clock: clock.clone(), ..env_of(1, disk) }, ROOT).unwrap()
            };
            let store = open(&disk);
            let table = kind.open_or_create(&store, "t");
            let mut model = Map::new();
            let mut steps = Vec::new();
            for number in 0..len {
                let step = rest % STEPS;
                rest /= STEPS;
                steps.push(step);
                let value = vec![number as u8 + 1; 24];
                match step {
                    0 => {
                        for at in [key(1), key(5)] {
                            on!(table, table => table.put(&at, &value).unwrap());
                            model.insert(at, value.clone());
                        }
                    }
                    1 => {
                        on!(table, table => table.delete(key(1)).unwrap());
                        model.remove(&key(1));
                    }
                    2 => {
                        on!(table, table => table.delete_range(key(0)..key(3)).unwrap());
                        model.remove(&key(1));
                    }
                    3 => {
                        let ttl = WriteOptions::new().ttl(Duration::from_secs(1));
                        on!(table, table => table.put_with(key(1), &value, &ttl).unwrap());
                        model.remove(&key(1));
                        clock.advance(Duration::from_secs(2));
                    }
                    4 => {
                        store.rotate().unwrap();
                        store.checkpoint().unwrap();
                        store.checkpoint().unwrap();
                    }
                    _ => {
                        store.merge().unwrap();
                    }
                }
            }
            let judge = |disk: SimDisk| {
                let store = open(&disk);
                assert_eq!(store.tables().unwrap().len(), 1);
                let table = kind.open_or_create(&store, "t");
                let found: Map = on!(table, it => it.scan().unwrap().map(Result::unwrap).collect());
                assert_eq!(found, model, "steps {steps:?}, {kind:?}");
                for at in [key(1), key(5)] {
                    let found = on!(table, table => table.get(&at));
                    assert_eq!(found.unwrap().as_ref(), model.get(&at), "steps {steps:?}");
                }
            };
            judge(crash(&disk));
            store.close().unwrap();
            judge(disk.fork());
            let hints: Vec<_> = disk.files().into_iter().map(|(path, _)| path).collect();
            let hints =
                hints.iter().filter(|path| path.extension().is_some_and(|end| end == "hint"));
            for path in hints {
                disk.delete_file(path);
            }
            judge(disk.fork());
        }
    }
}

#[test]
fn tables_without_an_order_say_what_to_do() {
    let (store, disk) = store(1, 1);
    let fixed = store.create_table("f", TableOptions::fixed(4, 4)).unwrap();
    let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
    let before = disk.image_hash();
    for error in [
        fixed.scan().map(drop).unwrap_err(),
        cask.first().map(drop).unwrap_err(),
        fixed.delete_range([1]..[2]).map(drop).unwrap_err(),
        cask.delete_prefix("a").map(drop).unwrap_err(),
    ] {
        assert_matches!(error, Error::NotOrdered { .. });
        crate::common::assert_says(&error, &["ordered", "create"]);
    }
    assert_eq!(before, disk.image_hash());
    let info = store.tables().unwrap();
    assert!(info.iter().all(|info| !info.ordered));
}

#[test]
fn a_range_that_one_record_cannot_name_is_deleted_in_parts() {
    let (store, _disk) = store(1, 1);
    let cask = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    let pairs: Vec<_> = (0..3000_u64).map(|number| (key(number), [])).collect();
    cask.put_many(&pairs).unwrap();
    assert_eq!(cask.delete_prefix("").unwrap(), 3000);
    assert!(cask.is_empty() && cask.first().unwrap().is_none());
    assert_matches!(cask.delete_range(vec![1; 70_000]..).unwrap_err(), Error::KeyTooLong { .. });
}

#[test]
fn an_atomic_range_that_one_record_cannot_name_is_refused_whole() {
    let (env, _disk) = crate::common::world(1);
    let store = tiny(1).atomic_range_deletes(true).open_in(env, ROOT).unwrap();
    macro_rules! check {
        ($map:expr, $value:expr, $error:ident) => {
            let map = $map;
            map.put_many(&(0..5000_u32).map(|key| (key, $value)).collect::<Vec<_>>()).unwrap();
            assert_matches!(map.delete_range(..), Err(Error::$error { .. }));
            assert_eq!((map.len(), map.delete_range(10..60).unwrap(), map.len()), (5000, 50, 4950));
        };
    }
    check!(store.map::<u32, u8>("fixed").unwrap(), 0_u8, RangeTooLarge);
    check!(store.map::<u32, String>("cask").unwrap(), "", RangeTooLarge);
    const VALUE: slotcask::Index<u8, u8> = slotcask::Index::new("value", 1, |value| vec![*value]);
    let indexed = store.indexed_map::<u32, u8>("indexed", &[&VALUE]).unwrap();
    indexed.build_indexes().unwrap();
    check!(&indexed, 0_u8, BatchTooLarge);
    assert_eq!(indexed.verify_indexes().unwrap(), 4950);
}

#[test]
fn typed_maps_have_ranges() {
    let (store, _disk) = store(1, 2);
    type Number = zerocopy::big_endian::U64;
    let options = TableOptions::fixed(8, 8).ordered(true);
    let map = FixedMap::<Number, u64>::of(store.create_table("m", options).unwrap()).unwrap();
    for number in 0..500_u64 {
        map.put(&Number::new(number), &(number * 2)).unwrap();
    }
    let within: Vec<_> = map.range(Number::new(250)..Number::new(260)).unwrap().collect();
    let within: Vec<_> = within.into_iter().map(|pair| pair.unwrap().0.get()).collect();
    assert_eq!(within, (250..260).collect::<Vec<_>>());
    assert_eq!(map.last().unwrap(), Some((Number::new(499), 998)));
    assert_eq!(map.delete_range(Number::new(100)..).unwrap(), 400);
    assert_eq!(map.last().unwrap(), Some((Number::new(99), 198)));
    assert_eq!(map.first().unwrap(), Some((Number::new(0), 0)));
}

#[test]
fn a_scan_goes_on_while_the_table_changes() {
    let (store, _disk) = store(1, 1);
    for kind in KINDS {
        let table = kind.open_or_create(&store, "t");
        on!(Fixed | Cask: table, table => {
            let value = [7; 24];
            for number in 0..1000_u64 {
                table.put(key(number), value).unwrap();
            }
            let mut scan = table.scan().unwrap();
            let mut seen = Vec::new();
            while let Some((at, _)) = scan.next_ref().unwrap() {
                let at = at.to_vec();
                let number: u64 = std::str::from_utf8(&at).unwrap().parse().unwrap();
                seen.push(at);
                // Delete keys far ahead, and put one in a hundred again.
                if number.is_multiple_of(10) && number < 500 {
                    table.delete_range(key(number + 400)..key(number + 409)).unwrap();
                }
            }
            assert!(seen.is_sorted_by(|a, b| a < b));
            assert!(seen.len() < 1000 && seen.len() >= 1000 - 50 * 9, "{}", seen.len());
            drop(scan);
        });
        store.drop_table("t").unwrap();
    }
}
