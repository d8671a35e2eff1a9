//! A store that keeps old log segments. Readers find the changes in them, tools handle them, and they are removed
//! before the disk is full for other data.

use crate::common::{ROOT, b, first_shard, table, tiny, world};
use slotcask::changes::{Action, Next};
use slotcask::{CaskOptions, Error, Store, tools};
use slotcask_io::sim::env_of;
use slotcask_io::{SimOptions, sim_env};
use std::path::Path;

/// Number of puts in the changes of shard 0, beginning at `from`.
fn puts(store: &Store, from: u64) -> usize {
    let mut changes = store.changes(0, from).unwrap();
    let mut puts = 0;
    loop {
        match changes.read().unwrap() {
            Next::Run(run) => {
                puts += run.iter().filter(|at| matches!(at.action, Action::Put { .. })).count()
            }
            Next::CaughtUp => return puts,
            Next::Gone { oldest } => panic!("changes before {oldest} have gone"),
        }
    }
}

#[test]
fn all_that_was_written_can_be_read_later() {
    let (env, disk) = world(1);
    let options = tiny(1).history_size(1 << 30);
    let store = options.clone().open_in(env.clone(), ROOT).unwrap();
    let (fixed, cask) = (table(&store, "f"), store.create_cask("c", &CaskOptions::new()).unwrap());
    for n in 0..600_u64 {
        fixed.put(b(n % 10), b(n)).unwrap();
        cask.put(b(n % 50), vec![n as u8; 300]).unwrap();
    }
    store.merge().unwrap();
    assert_eq!(puts(&store, 1), 1200);
    assert!(first_shard(&store).history_bytes > 0);
    drop((fixed, cask));
    store.close().unwrap();
    drop(store);

    let found = tools::check(&env_of(2, &disk), Path::new(ROOT), &mut |_, _| {}).unwrap();
    assert!(found.findings.is_empty(), "{:?}", found.findings);
    let mut lines = 0;
    let mut count = |line: &str| lines += usize::from(line.contains(" Put "));
    tools::dump_changes(&env_of(2, &disk), Path::new(ROOT), None, None, &mut count).unwrap();
    assert_eq!(lines, 1200);
    let reader = options.clone().read_only(true).open_in(env_of(3, &disk), ROOT).unwrap();
    assert_eq!(reader.open_table("f").unwrap().len(), 10);
    drop(reader);

    let store = options.open_in(env_of(4, &disk), ROOT).unwrap();
    assert_eq!(puts(&store, 1), 1200);
    drop(store);
    let store = tiny(1).open_in(env_of(5, &disk), ROOT).unwrap();
    store.checkpoint().unwrap();
    assert_eq!(puts(&store, 1), 1200, "the store remembers the size");
    drop(store);
    let store = tiny(1).history_size(0).open_in(env_of(6, &disk), ROOT).unwrap();
    assert_eq!(first_shard(&store).history_bytes, 0);
    assert!(matches!(store.changes(0, 1).unwrap().read(), Ok(Next::Gone { .. })));
}

#[test]
fn a_disk_is_full_only_when_no_history_is_left() {
    let options = SimOptions { capacity_bytes: Some(3 << 20), ..SimOptions::default() };
    let (env, _disk) = sim_env(1, options);
    let store = tiny(1).history_size(1 << 30).open_in(env, ROOT).unwrap();
    let t = table(&store, "t");
    let mut most = 0;
    for n in 0..200_000_u64 {
        match t.put(b(n), b(n)) {
            Ok(()) => most = most.max(first_shard(&store).history_bytes),
            Err(error) => {
                assert!(matches!(error, Error::DiskFull { .. }), "{error}");
                assert!(most > 1 << 20, "history never had more than {most} bytes");
                assert_eq!(first_shard(&store).history_bytes, 0);
                return;
            }
        }
    }
    panic!("the disk never became full");
}

#[test]
fn the_history_of_one_shard_gives_way_to_the_writes_of_another() {
    let options = SimOptions { capacity_bytes: Some(3 << 20), ..SimOptions::default() };
    let (env, _disk) = sim_env(1, options);
    let store = tiny(2).history_size(1 << 30).open_in(env, ROOT).unwrap();
    let on = |shard| store.create_cask(&format!("t{shard}"), &CaskOptions::new().pinned(shard));
    let (idle, busy) = (on(0).unwrap(), on(1).unwrap());
    while first_shard(&store).history_bytes < 1 << 20 {
        idle.put("key", [0; 1000]).unwrap();
    }
    let error = (0..100_000_u64).find_map(|n| busy.put(b(n), [0; 1000]).err()).unwrap();
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert_eq!(first_shard(&store).history_bytes, 0);
}
