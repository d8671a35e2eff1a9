//! Two rows get one key. The old map stays and `health` names it, or a strict store refuses the second row.

use super::Kind::{self, Cask, IndexedLarge, Large, PinnedCask, Slots, Unordered};
use super::{Any, ROWS, merged_tables, open, options, stop};
use crate::common::{ROOT, assert_says, crash, world};
use slotcask::{Error, Result, Store};
use slotcask_io::SimDisk;

const KEPT: &str = "slotcask.kept/old/001";

/// Gives row 590 the key of row 3, two steps later. With `is_equal`, it gets that row's value too.
fn merge(key: u32, value: u32, is_equal: bool) -> Option<(u32, u32)> {
    Some(if key == 590 { (3, if is_equal { 3 } else { value }) } else { (key, value) })
}

fn in_place(
    store: &Store,
    (from, to): (Kind, Kind),
    f: impl FnMut(u32, u32) -> Result<Option<(u32, u32)>>,
) -> Result<bool> {
    macro_rules! opener {
        ($kind:expr, $variant:ident) => {
            |name: &str| match $kind.open(store, name)? {
                Any::$variant(map) => Ok(map),
                _ => unreachable!(),
            }
        };
    }
    let (plain, large) = (opener!(from, Plain), opener!(from, Large));
    match (from, to) {
        (Large, _) => store.try_migrate_in_place("001", "old", large, opener!(to, Plain), f),
        (_, Large) => store.try_migrate_in_place("001", "old", plain, opener!(to, Large), f),
        (_, IndexedLarge) => {
            store.try_migrate_in_place("001", "old", plain, opener!(to, IndexedLarge), f)
        }
        _ => store.try_migrate_in_place("001", "old", plain, opener!(to, Plain), f),
    }
}

const PAIRS: [(Kind, Kind); 5] =
    [(Slots, Large), (Large, Slots), (Unordered, PinnedCask), (Cask, IndexedLarge), (Slots, Cask)];

#[test]
fn the_old_map_stays_until_it_is_dropped() {
    for (shards, kinds) in [1, 4].into_iter().flat_map(|shards| PAIRS.map(|it| (shards, it))) {
        let disk = world(1).1;
        let store = open(&disk, shards);
        kinds.0.fill(&store);
        assert!(in_place(&store, kinds, |key, value| Ok(merge(key, value, true))).unwrap());
        let store = open(&crash(&disk), shards);
        assert!(!in_place(&store, kinds, |_, _| unreachable!()).unwrap());
        assert!(merged_tables(&store).unwrap().contains(KEPT), "{kinds:?}");
        let kept = kinds.0.open(&store, KEPT).unwrap();
        assert_eq!(any!(&kept, map => map.get(&590).unwrap()), Some(590));
        assert!(matches!(any!(&kept, map => map.put(&0, &0)), Err(Error::Migrated { .. })));
        any!(&kinds.1.open(&store, "old").unwrap(), map => map.put(&0, &0).unwrap());
        store.drop_table(KEPT).unwrap();
        assert_eq!(merged_tables(&store), None);
    }
}

#[test]
fn a_resumed_run_notices_a_row_of_the_earlier_one() {
    for (shards, kinds, is_equal) in
        [(1, (Slots, Large), true), (4, (Slots, PinnedCask), true), (4, (Slots, Large), false)]
    {
        let store = open(&world(1).1, shards);
        Slots.fill(&store);
        let f = |key, value| Ok(merge(key, value, is_equal));
        stop(|hook| in_place(&store, kinds, |key, value| f(hook(key), value)));
        assert_eq!(merged_tables(&store), None);
        assert!(in_place(&store, kinds, f).unwrap() && merged_tables(&store).is_some());
    }
}

#[test]
fn no_power_loss_hides_a_merge() {
    for (shards, stride) in [(1, 3), (4, 5)] {
        let first = world(1).1;
        Slots.fill(&open(&first, shards));
        let migrate = |store: &Store| {
            in_place(store, (Slots, Cask), |key, value| Ok(merge(key, value, false)))
        };
        for calls in (0..).step_by(stride) {
            let disk = first.fork();
            let store = open(&disk, shards);
            disk.stop_after(disk.io_count() + calls);
            let is_complete = migrate(&store).is_ok();
            let store = open(&[crash, SimDisk::after_kill][calls as usize % 2](&disk), shards);
            migrate(&store).unwrap();
            assert_eq!(store.map::<u32, u32>(KEPT).unwrap().len(), u64::from(ROWS), "{calls}");
            assert_eq!(store.map::<u32, u32>("old").unwrap().len(), u64::from(ROWS) - 1);
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn a_strict_store_refuses_the_row_at_each_call_until_the_function_is_corrected() {
    for (shards, kinds) in [1, 4].into_iter().flat_map(|shards| PAIRS.map(|it| (shards, it))) {
        let store = options(shards).strict_migrations(true).open_in(world(1).0, ROOT).unwrap();
        kinds.0.fill(&store);
        for _ in 0..2 {
            let refused = in_place(&store, kinds, |key, value| Ok(merge(key, value, true)));
            assert_says(&refused.unwrap_err(), &["the key 0x00000003", "another row"]);
        }
        assert!(in_place(&store, kinds, |key, value| Ok(super::convert(key, value))).unwrap());
        kinds.1.check(&store, "old");
    }
}

#[test]
fn a_copy_across_maps_names_the_old_map() {
    let store = open(&world(1).1, 1);
    let [old, new] = ["old", "new"].map(|name| store.map::<String, u32>(name).unwrap());
    old.put_many(&[("Kim", 5), ("kim", 5)]).unwrap();
    store.migrate_rows("001", &old, &new, |name, sum| Some((name.to_lowercase(), sum))).unwrap();
    assert!(merged_tables(&store).unwrap().contains("\"old\""));
}
