//! A table is dropped and created again under the same name during a backup. One shard replays the first creation while
//! another fills the second table. The backup must have every row.

use crate::common::{b, tiny, world};
use slotcask::parts::{Backup, BackupPart};
use slotcask::{CaskOptions, Store};
use std::path::Path;

fn fill(store: &Store, shard: u32, count: usize) {
    let table = store.open_cask("x").unwrap();
    let keys = (0..).map(b).filter(|key| store.shard_of(key) == shard);
    keys.take(count).for_each(|key| table.put(key, "value").unwrap());
}

#[test]
fn a_slow_shard_does_not_take_a_table_from_a_fast_one() {
    // The slow shard stops after each of its records in turn.
    for slow_steps in 1..6 {
        let (env, _disk) = world(1);
        let store = tiny(2).log_size(1 << 20).open_in(env.clone(), "/store").unwrap();
        store.create_cask("other", &CaskOptions::new()).unwrap();
        let (backup, mut parts) = Backup::begin(&store, Path::new("/backup")).unwrap();
        let run = |part: &mut BackupPart, steps: usize| {
            (0..steps).take_while(|_| backup.step(part, 1).unwrap().is_some()).count();
        };
        parts.iter_mut().for_each(|part| run(part, usize::MAX));
        store.create_cask("x", &CaskOptions::new()).unwrap();
        fill(&store, 1, 2);
        store.drop_table("x").unwrap();
        store.create_cask("x", &CaskOptions::new()).unwrap();
        fill(&store, 0, 10);
        backup.choose_moment(&mut parts);
        run(&mut parts[0], 4);
        run(&mut parts[1], slow_steps);
        parts.iter_mut().for_each(|part| run(part, usize::MAX));
        backup.finish(&parts).unwrap();
        let copy = slotcask::Options::new().background(false).open_in(env, "/backup").unwrap();
        assert_eq!(copy.open_cask("x").unwrap().len(), 10, "after {slow_steps} steps");
    }
}

#[test]
fn a_backup_that_ends_early_is_refused() {
    let (env, _disk) = world(1);
    let store = tiny(1).open_in(env.clone(), "/store").unwrap();
    let table = store.cask("x").unwrap();
    let (backup, mut parts) = Backup::begin(&store, Path::new("/backup")).unwrap();
    while backup.step(&mut parts[0], 1).unwrap().is_some() {}
    table.put("late", "").unwrap();
    backup.choose_moment(&mut parts);
    crate::common::assert_says(&backup.finish(&parts).unwrap_err(), &["the backup ends at"]);
    assert!(tiny(1).open_in(env, "/backup").is_err());
}
