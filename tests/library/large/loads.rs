//! Bulk loads of large tables.

use super::{filled, key, rows, stats, value};
use crate::common::{
    assert_says, crash, crash_keeping_all, files_named, moments_during, reopen, store,
};
use slotcask::{Error, LargeMap, LargeOptions, LargeTable, Result, Store};

fn load(store: &Store, name: &str, count: u64) -> Result<LargeTable> {
    let mut loader = store.loader(name, &LargeOptions::new())?;
    (0..count).try_for_each(|at| loader.push(key(at), value(at, 1)))?;
    loader.finish()
}

#[test]
fn loaded_rows_are_written_once_and_pass_no_log() {
    let (store, disk) = store(1, 3);
    let table = load(&store, "t", 3000).unwrap();
    let figures = stats(&store);
    assert!(figures.puts == 0 && figures.large_bytes_written == figures.large_bytes, "{figures:?}");
    table.put(key(5), value(5, 1)).unwrap();
    assert_eq!(
        rows(&reopen(&crash(&disk), 3).unwrap().open_large("t").unwrap()),
        filled(0..3000, 1)
    );
    assert!(load(&store, "empty", 0).unwrap().is_empty().unwrap());
}

#[test]
fn bad_rows_are_refused_one_by_one() {
    let (store, _) = store(2, 1);
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    loader.push("b", "1").unwrap();
    assert!(matches!(
        loader.push("a", "2"),
        Err(Error::Unsorted { row: 2, is_repeated: false, .. })
    ));
    assert_says(&loader.push("b", "2").unwrap_err(), &["row 2", "\"t\"", "each key once"]);
    assert_says(&loader.push([b'c'; 1025], "2").unwrap_err(), &["\"t\"", "1024"]);
    loader.push("c", "3").unwrap();
    assert!(store.tables().unwrap().is_empty());
    assert_eq!(loader.finish().unwrap().len().unwrap(), 2);
    assert!(matches!(load(&store, "t", 1), Err(Error::TableExists { .. })));
}

#[test]
fn a_load_that_fails_leaves_nothing() {
    let (store, disk) = store(3, 1);
    let unsorted = (0..5000_u64).chain([7]).map(|at| (at, at));
    let loaded: Result<LargeMap<u64, u64>> = store.load_map("m", unsorted);
    assert!(matches!(loaded, Err(Error::Unsorted { row: 5001, .. })));

    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..1000).for_each(|at| loader.push(key(at), value(at, 1)).unwrap());
    store.cask("t").unwrap().put("k", "v").unwrap();
    assert!(matches!(loader.finish(), Err(Error::TableExists { .. })));
    store.poll().unwrap();
    assert!(files_named(&disk, 0, "layer-").is_empty() && store.cask("t").unwrap().len() == 1);
    assert!(matches!(store.open_large("m"), Err(Error::NoSuchTable { .. })));
}

#[test]
fn a_crash_leaves_all_rows_or_no_table() {
    let (store, disk) = store(4, 2);
    let steps = moments_during(&disk, || {
        let _: LargeMap<String, String> =
            store.load_map("m", (0..60).map(|at| (key(at), value(at, 1)))).unwrap();
    });
    let mut outcomes = [0, 0];
    for disk in steps.iter().flat_map(|step| [crash(step), crash_keeping_all(step)]) {
        let store = reopen(&disk, 2).unwrap();
        store.poll().unwrap();
        match store.open_large("m") {
            Ok(table) => {
                assert!(rows(&table) == filled(0..60, 1) && store.map_types("m").unwrap().is_some())
            }
            Err(_) => assert!((0..2).all(|shard| files_named(&disk, shard, "layer-").is_empty())),
        }
        outcomes[usize::from(store.open_large("m").is_ok())] += 1;
    }
    assert!(outcomes[0] > 10 && outcomes[1] > 0, "{outcomes:?}");
}

#[test]
fn rows_go_through_the_log_if_it_gets_a_reader_during_the_load() {
    let (store, disk) = store(5, 1);
    let other = store.cask("other").unwrap();
    let before = other.watch().start().unwrap().position();
    store.poll().unwrap();
    load(&store, "first", 100).unwrap();
    assert!(matches!(other.watch().from(before).start(), Err(Error::Compacted { .. })));

    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..500).for_each(|at| loader.push(key(at), value(at, 1)).unwrap());
    let _watcher = other.watch().start().unwrap();
    assert_eq!(rows(&loader.finish().unwrap()), filled(0..500, 1));
    assert_eq!(stats(&store).puts, 500);
    assert_eq!(files_named(&disk, 0, "layer-").len() as u64, stats(&store).large_files);
}

#[test]
fn files_grow_with_a_table_beside_a_small_log() {
    let (store, _) = store(1, 1);
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..100_000).for_each(|at| loader.push(key(at), value(at, 1)).unwrap());
    let table = loader.finish().unwrap();
    assert!((200..1500).contains(&table.stats().files), "{:?}", table.stats());
    assert_eq!(rows(&table), filled(0..100_000, 1));
}
