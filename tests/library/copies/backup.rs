//! Backups of a store during writes. Each backup opens as an independent store, and shows exactly one moment.

use crate::common::{World, b, tiny};
use slotcask::{CaskOptions, Durability, Error, Options, Store, TableOptions, WriteOptions};
use slotcask_io::sim::env_of;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const TO: &str = "/backup";

fn open_copy(world: &World, options: Options, path: &str) -> Store {
    options.open_in(world.env(), path).unwrap()
}

fn options(shards: u32) -> Options {
    tiny(shards).segment_size(64 << 10).log_size(u64::from(shards) * 6 * (64 << 10))
}

type Contents = BTreeMap<String, BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>>;

fn contents(store: &Store) -> Contents {
    let mut all = Contents::new();
    for info in store.tables().unwrap() {
        let pairs = all.entry(info.name.clone()).or_default();
        macro_rules! read {
            ($table:expr) => {{
                let table = $table;
                for pair in table.iter() {
                    let (key, value) = pair.unwrap();
                    let deadline = table.expiry(&key).unwrap().unwrap().deadline_ms();
                    pairs.insert(key, (value, deadline));
                }
                if info.ordered {
                    assert_eq!(table.scan().unwrap().count(), pairs.len());
                }
            }};
        }
        match store.open_table(&info.name) {
            Ok(table) => read!(table),
            Err(_) => read!(store.open_cask(&info.name).unwrap()),
        }
    }
    all
}

/// Fills a table of each kind with keys, of which some are overwritten, deleted, deleted by range, or expire later.
fn fill(store: &Store) {
    let ordered = TableOptions::fixed(8, 24).ordered(true).deadlines(true);
    let fixed = store.create_table("fixed", ordered).unwrap();
    let cask = store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
    store.create_cask("dropped", &CaskOptions::new()).unwrap().put(b(1), "gone").unwrap();
    store.create_table("cleared", TableOptions::fixed(8, 8)).unwrap().put(b(1), b(2)).unwrap();
    let soon = WriteOptions::new().ttl(Duration::from_secs(1000));
    for round in 0..3_u8 {
        for key in 0..800_u64 {
            fixed.put(b(key), [round; 24]).unwrap();
            cask.put(b(key), vec![round; key as usize % 300]).unwrap();
        }
    }
    for key in (0..800).step_by(7) {
        fixed.delete(b(key)).unwrap();
        cask.delete(b(key)).unwrap();
    }
    fixed.put_with(b(1), [9; 24], &soon).unwrap();
    cask.put_with(b(2), [9; 9], &soon).unwrap();
    fixed.delete_range(b(100)..b(140)).unwrap();
    cask.delete_range(b(200)..b(260)).unwrap();
    store.drop_table("dropped").unwrap();
    store.clear_table("cleared").unwrap();
}

#[test]
fn a_backup_holds_what_the_store_holds_and_goes_its_own_way() {
    for shards in [1, 3] {
        let (world, store) = World::opened(options(shards));
        fill(&store);
        let before = contents(&store);
        let report = store.backup(TO).unwrap();
        assert_eq!(report.sequences.len(), shards as usize);
        store.open_cask("cask").unwrap().put("later", "x").unwrap();
        // A backup opens with default options, without `adopt_copy`.
        let copy = open_copy(&world, Options::new().background(false), TO);
        assert_eq!(contents(&copy), before);
        assert_eq!(copy.id(), store.id());
        let cask = copy.open_cask("cask").unwrap();
        cask.put("own", "y").unwrap();
        copy.create_cask("new", &CaskOptions::new()).unwrap().put("own", "z").unwrap();
        drop((cask, copy));
        let copy = open_copy(&world, Options::new().background(false), TO);
        assert_eq!(copy.open_cask("cask").unwrap().get("own").unwrap().as_deref(), Some(&b"y"[..]));
        assert_eq!(store.open_cask("cask").unwrap().get("own").unwrap(), None);
        // Take a backup of the backup, after a power loss.
        let fresh = contents(&copy);
        copy.sync().unwrap();
        let world = world.crashed();
        let copy = open_copy(&world, Options::new().background(false), TO);
        copy.backup("/second").unwrap();
        assert_eq!(
            contents(&open_copy(&world, Options::new().background(false), "/second")),
            fresh
        );
    }
}

#[test]
fn counters_that_are_written_together_are_equal_in_every_backup() {
    let (world, store) = World::opened(options(1).durability(Durability::Buffered));
    let cask = store.cask("c").unwrap();
    let fixed = store.create_table("f", TableOptions::fixed(8, 8)).unwrap();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut number = 0_u64;
            while !stop.load(Ordering::Relaxed) {
                let mut batch = store.batch();
                batch.put(&cask, b(0), b(number)).unwrap();
                batch.put(&fixed, b(0), b(number)).unwrap();
                batch.put(&cask, b(1 + number % 500), [number as u8; 200]).unwrap();
                batch.commit().unwrap();
                number += 1;
            }
        });
        let mut last = 0;
        for round in 0..5 {
            let path = format!("{TO}-{round}");
            store.backup(&path).unwrap();
            let copy = open_copy(&world, Options::new().background(false), &path);
            let get = |value: Option<Vec<u8>>| {
                value.map_or(0, |value| u64::from_le_bytes(value.try_into().unwrap()))
            };
            let one = get(copy.open_cask("c").unwrap().get(b(0)).unwrap());
            let other = get(copy.open_table("f").unwrap().get(b(0)).unwrap());
            assert_eq!(one, other, "round {round}");
            assert!(one >= last, "round {round}: {one} after {last}");
            last = one;
        }
        stop.store(true, Ordering::Relaxed);
    });
}

#[test]
fn all_shards_of_a_backup_are_of_one_moment() {
    let (world, store) = World::opened(options(2).durability(Durability::Buffered));
    let on_shard = |name, shard| store.create_cask(name, &CaskOptions::new().pinned(shard));
    let (first, second) = (on_shard("first", 0).unwrap(), on_shard("second", 1).unwrap());
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0_u64.. {
                first.put(b(0), b(number)).unwrap();
                second.put(b(0), b(number)).unwrap();
                if stop.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        let counts = (0..10).map(|round| {
            let path = format!("{TO}-{round}");
            store.backup(&path).unwrap();
            let copy = open_copy(&world, Options::new().background(false), &path);
            ["first", "second"].map(|name| {
                let value = copy.open_cask(name).unwrap().get(b(0)).unwrap();
                value.map_or(0, |value| 1 + u64::from_le_bytes(value.try_into().unwrap()))
            })
        });
        let counts: Vec<[u64; 2]> = counts.collect();
        stop.store(true, Ordering::Relaxed);
        let is_one_moment = |[first, second]: &[u64; 2]| *first == *second || *first == second + 1;
        assert!(counts.iter().all(is_one_moment), "{counts:?}");
    });
}

#[test]
fn a_directory_that_holds_something_is_refused() {
    let (world, store) = World::opened(options(1));
    store.cask("c").unwrap().put("a", "b").unwrap();
    store.backup(TO).unwrap();
    let error = store.backup(TO).unwrap_err();
    assert!(matches!(error, Error::NotAStore { .. }), "{error}");
    let copy = open_copy(&world, Options::new().background(false), TO);
    assert_eq!(copy.open_cask("c").unwrap().get("a").unwrap().as_deref(), Some(&b"b"[..]));
}

#[test]
fn a_backup_gives_no_id_again_that_a_dropped_table_had() {
    for drops_last in [true, false] {
        let (world, store) = World::opened(options(2));
        store.create_table("stays", TableOptions::fixed(8, 8)).unwrap();
        let (first, last) = ("dropped first", "dropped last");
        for name in [first, last] {
            store.create_table(name, TableOptions::fixed(8, 8)).unwrap();
        }
        let highest = store.tables().unwrap().iter().map(|info| info.id).max().unwrap();
        store.drop_table(last).unwrap();
        store.drop_table(first).unwrap();
        if !drops_last {
            store.clear_table("stays").unwrap();
        }
        store.backup(TO).unwrap();

        let copy = open_copy(&world, options(2), TO);
        copy.create_table("new", TableOptions::fixed(8, 8)).unwrap();
        let infos = copy.tables().unwrap();
        assert_eq!(infos.iter().map(|info| info.id).max(), Some(highest + 1));
        copy.close().unwrap();
        let copy = open_copy(&world, options(2), TO);
        assert_eq!(copy.tables().unwrap().len(), 2);
    }
}

#[test]
fn backups_beside_a_program_that_creates_and_drops_tables() {
    for round in 0..10 {
        let (world, store) = World::opened(tiny(1).segment_size(1 << 20).log_size(16 << 20));
        let is_done = AtomicBool::new(false);
        let made = std::thread::scope(|scope| {
            scope.spawn(|| {
                for number in (0..300).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    let name = format!("t{number}");
                    store.cask(&name).unwrap().put("k", "v").unwrap();
                    if round % 2 == 1 {
                        store.drop_table(&name).unwrap();
                    }
                }
            });
            let made = store.backup(TO);
            is_done.store(true, Ordering::Relaxed);
            made
        });
        made.unwrap();
        let copy = open_copy(&world, Options::new().background(false).huge_pages(false), TO);
        let has_row = |number: &u32| {
            copy.open_cask(&format!("t{number}")).is_ok_and(|table| table.contains("k").unwrap())
        };
        let rows: Vec<u32> = (0..300).filter(has_row).collect();
        // The backup shows one moment: all tables up to some number, or at most the one table that was not dropped yet.
        match round % 2 {
            0 => assert!(rows.iter().copied().eq(0..rows.len() as u32), "{rows:?}"),
            _ => assert!(rows.len() <= 1, "{rows:?}"),
        }
    }
}

#[test]
fn an_interrupted_backup_is_no_store() {
    let (world, store) = World::opened(options(1));
    fill(&store);
    let killed = std::sync::Mutex::new(None);
    store.backup_with(TO, &|_| *killed.lock().unwrap() = Some(world.disk.after_kill())).unwrap();
    let killed = killed.into_inner().unwrap().unwrap();
    let refused = Options::new().open_in(env_of(2, &killed), TO).unwrap_err();
    assert!(refused.to_string().contains("a backup that is not complete"), "{refused}");
}

#[test]
fn a_backup_that_loses_its_log_to_the_next_opening_reports_the_close() {
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        Options::new().log_size(8 << 20).background(false).open(dir.path().join("store")).unwrap()
    };
    let write = |store: &Store| {
        let table = store.table_or_create("t", TableOptions::fixed(1, 1)).unwrap();
        table.put("k", "v").unwrap();
        store.rotate().unwrap();
    };
    let (store, once) = (open(), std::sync::Once::new());
    write(&store);
    let result = store.backup_with(dir.path().join("backup"), &|_| {
        once.call_once(|| {
            (0..3).for_each(|_| write(&store));
            store.close().unwrap();
            let next = open();
            write(&next);
            next.checkpoint().unwrap();
        });
    });
    assert!(matches!(result, Err(Error::Closed)), "{result:?}");
}
