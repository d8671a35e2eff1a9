//! Renames under power losses, and in the copies that tools make.

use super::shared::users::{EMAIL, User, own_user};
use crate::common::{ROOT, crash, crash_keeping_all, store_with, tiny};
use slotcask::{Durability, Error, Options, Result, Store, tools};
use slotcask_io::sim::env_of;
use std::path::Path;

fn options() -> Options {
    tiny(2).log_size(1 << 20)
}

/// Creates `live`, a fixed table on all shards, and `import`, which has an index.
fn prepare(store: &Store) {
    store
        .map::<u64, u64>("live")
        .unwrap()
        .put_many(&(0..20).map(|key| (key, key)).collect::<Vec<_>>())
        .unwrap();
    let import = store.indexed_map::<u32, User>("import", &[&EMAIL]).unwrap();
    import.put_many(&(0..30).map(|id| (id, own_user(id, 0))).collect::<Vec<_>>()).unwrap();
    import.build_indexes().unwrap();
}

/// Returns whether the store is after the rename. It must be wholly before it otherwise.
fn is_renamed(store: &Store) -> bool {
    let names: Vec<String> = store.tables().unwrap().into_iter().map(|table| table.name).collect();
    let is_renamed = names == ["live", "slotcask.indexes/live", "slotcask.types"];
    if !is_renamed {
        assert_eq!(names, ["import", "live", "slotcask.indexes/import", "slotcask.types"]);
        assert_eq!(store.map::<u64, u64>("live").unwrap().iter().map(Result::unwrap).count(), 20);
    }
    let name = if is_renamed { "live" } else { "import" };
    assert!(store.map_types(name).unwrap().is_some_and(|(key, _)| key == "u32"));
    assert_eq!(
        store.indexed_map::<u32, User>(name, &[&EMAIL]).unwrap().verify_indexes().unwrap(),
        30
    );
    let refused = store.open_cask(name).unwrap().put("key", "value");
    assert!(
        matches!(refused, Err(Error::IndexNotDeclared { .. } | Error::ReadOnly { .. })),
        "{refused:?}"
    );
    is_renamed
}

#[test]
fn a_rename_is_whole_wherever_the_power_fails() {
    let mut outcomes = Vec::new();
    for calls in 0.. {
        let (store, disk) = store_with(1, options());
        prepare(&store);
        disk.stop_after(disk.io_count() + calls);
        let is_acknowledged = store.rename_table("import", "live").is_ok();
        let is_over = is_acknowledged && store.checkpoint().is_ok();
        for disk in [crash(&disk), crash_keeping_all(&disk)] {
            let open = |options: Options| options.open_in(env_of(2, &disk), ROOT).unwrap();
            let read_only = is_renamed(&open(options().read_only(true)));
            assert!(read_only || !is_acknowledged, "{calls}");
            // The first opening completes the rename, and the second finds it complete.
            (0..2).for_each(|_| assert_eq!(is_renamed(&open(options())), read_only, "{calls}"));
            outcomes.push(read_only);
        }
        if is_over {
            break;
        }
    }
    assert!(outcomes.contains(&false));
}

#[test]
fn a_rename_never_outlasts_the_buffered_rows_of_another_shard() {
    for calls in 0..40 {
        let (store, disk) = store_with(1, options().durability(Durability::Buffered));
        let fill = |count: u8| {
            let import = store.cask("import").unwrap();
            (0..count).for_each(|key| import.put([key], "").unwrap());
        };
        fill(3);
        store.rename_table("import", "live").unwrap();
        fill(20);
        disk.stop_after(disk.io_count() + calls);
        let _ = store.rename_table("import", "live");
        let store = options().open_in(env_of(2, &crash(&disk)), ROOT).unwrap();
        let len = store.open_cask("live").unwrap().len();
        assert!([3, 20].contains(&len), "{len} rows after {calls} calls");
    }
}

#[test]
fn a_replaced_handle_never_clears_the_table_that_replaces_it() {
    let (store, disk) = store_with(1, options());
    prepare(&store);
    let (old, (sender, clears)) = (store.cask("old").unwrap(), std::sync::mpsc::channel());
    store.cask("new").and_then(|new| new.put("key", "value")).unwrap();
    // The clear begins while the rename waits for the disk.
    disk.pause_at(disk.calls() + 1, move || {
        let (began, begins) = std::sync::mpsc::channel();
        let clear = std::thread::Builder::new().spawn(move || {
            began.send(()).unwrap();
            slotcask::Map::<Vec<u8>, Vec<u8>>::new(slotcask::MapTable::Cask(old)).clear()
        });
        begins.recv().unwrap();
        (0..100).for_each(|_| std::thread::yield_now());
        sender.send(clear.unwrap()).unwrap();
    });
    store.rename_table("new", "old").unwrap();
    let cleared = clears.recv().unwrap().join().unwrap();
    assert!(matches!(cleared, Err(Error::TableDropped { .. })), "{cleared:?}");
    assert_eq!(store.open_cask("old").unwrap().len(), 1);
}

#[test]
fn salvage_and_reshard_keep_names_and_guards() {
    let (store, disk) = store_with(1, options());
    prepare(&store);
    store.checkpoint().and_then(|()| store.rename_table("import", "live")).unwrap();
    let env = env_of(2, &crash(&disk));
    tools::salvage(&env, Path::new(ROOT), Path::new("/saved")).unwrap();
    tools::reshard(&env, Path::new(ROOT), Path::new("/one"), 1).unwrap();
    tools::reshard(&env, Path::new("/one"), Path::new("/three"), 3).unwrap();
    for path in ["/saved", "/one", "/three"] {
        let store = Options::new().background(false).open_in(env.clone(), path).unwrap();
        assert!(is_renamed(&store) && store.has_guards(), "{path}");
    }
}

#[cfg(feature = "replication")]
#[test]
fn a_backup_has_the_rename_however_far_its_shards_are_apart() {
    use slotcask::parts::{Backup, BackupPart};
    for (slow, steps) in (0..2).flat_map(|slow| [0, 1, 2, 3, 5, 30, 200].map(|steps| (slow, steps)))
    {
        let (env, _disk) = crate::common::world(1);
        let store = options().open_in(env.clone(), ROOT).unwrap();
        prepare(&store);
        let (backup, mut parts) = Backup::begin(&store, Path::new("/backup")).unwrap();
        let run = |part: &mut BackupPart, steps: usize| {
            (0..steps).take_while(|_| backup.step(part, 1).unwrap().is_some()).count();
        };
        run(&mut parts[slow], steps);
        for (from, to) in
            [("import", "between"), ("live", "import"), ("between", "import"), ("import", "live")]
        {
            store.rename_table(from, to).unwrap();
        }
        parts.iter_mut().for_each(|part| run(part, usize::MAX));
        backup.choose_moment(&mut parts);
        run(&mut parts[1 - slow], usize::MAX);
        run(&mut parts[slow], usize::MAX);
        backup.finish(&parts).unwrap();
        let copy = Options::new().background(false).open_in(env, "/backup").unwrap();
        assert!(is_renamed(&copy) && copy.has_guards(), "{slow}, {steps}");
    }
}
