//! Migrations and renames.

use super::db::{Error, Result, WriteOptions};
use super::users::{EMAIL, User, check, own_user, users};
use super::{HOUR, ids, open, plain};

/// Any error that stores and clusters have.
fn failure() -> Error {
    Error::JobLost { queue: String::new(), id: String::new(), attempt: 0 }
}

#[test]
fn a_migration_applies_once_whoever_calls_it() {
    let (store, _dir) = open();
    let counts = store.map::<String, u32>("counts").unwrap();
    let failed = store.migrate("001", |tx| tx.put(&counts, "runs", &9).and(Err(failure())));
    assert!(failed.is_err() && counts.is_empty() && !store.is_migrated("001").unwrap());
    let migrate = || {
        store
            .migrate("001", |tx| {
                tx.put(&counts, "runs", &(tx.get(&counts, "runs")?.unwrap_or(0) + 1))
            })
            .unwrap()
    };
    let runs = std::thread::scope(|scope| {
        [(); 4].map(|()| scope.spawn(migrate)).map(|it| it.join().unwrap())
    });
    assert_eq!(runs.iter().filter(|has_run| **has_run).count(), 1);
    assert!(counts.get("runs").unwrap() == Some(1) && store.is_migrated("001").unwrap());
}

#[test]
pub fn a_migration_of_rows_that_fails_half_way_resumes() {
    let (store, _dir) = open();
    let (old, new) = (store.map::<u32, u64>("old").unwrap(), users(&store).unwrap());
    let lease = store.leases().grant(HOUR).unwrap();
    old.put_many(&(0..1000).map(|id| (id, u64::from(id))).collect::<Vec<_>>()).unwrap();
    old.expire_in(&1, HOUR).and(old.put_with(&2, &2, &WriteOptions::new().lease(lease))).unwrap();
    new.build_indexes().unwrap();
    let convert = |id: u32, variant| (id != 3).then(|| (id, own_user(id, variant)));
    let fail_at = |last| {
        store.try_migrate_rows("002", &old, &new, |id, variant| match id == last {
            true => Err(failure()),
            false => Ok(convert(id, variant)),
        })
    };
    assert!(fail_at(400).is_err() && !store.is_migrated("002").unwrap());
    assert!(
        matches!(old.put(&0, &0), Err(Error::Migrated { .. }))
            && matches!(old.clear(), Err(Error::Migrated { .. }))
    );
    // A new map that was cleared is filled from the start.
    new.clear().unwrap();
    assert!(fail_at(600).is_err());
    // A second copy of this row would remove its expiry time.
    new.expire_in(&100, HOUR).unwrap();
    assert!(store.migrate_rows("002", &old, &new, convert).unwrap() && !fail_at(0).unwrap());
    assert!(new.expiry(&100).unwrap().unwrap().deadline_ms().is_some());
    assert!(new.iter().map(Result::unwrap).eq((0..1000).filter_map(|id| convert(id, id.into()))));
    assert_eq!(
        old.expiry(&1).unwrap().unwrap().deadline_ms(),
        new.expiry(&1).unwrap().unwrap().deadline_ms()
    );
    store.leases().revoke(lease).unwrap();
    assert_eq!((old.len(), new.get(&2).unwrap()), (999, None));
    check(&store, &new).unwrap();
    let same = store.migrate_rows("003", &new, &new, |id, user| Some((id, user)));
    assert!(matches!(plain(same.unwrap_err()), slotcask::Error::Options { .. }));
    store.drop_table("slotcask.migrated/old").unwrap();
    old.put(&0, &0).unwrap();
}

#[test]
fn a_migration_starts_over_when_its_copies_are_gone() {
    let (store, _dir) = open();
    let [old, first, second] =
        ["old", "first", "second"].map(|name| store.map::<u32, u32>(name).unwrap());
    old.put_many(&(0..600).map(|id| (id, id)).collect::<Vec<_>>()).unwrap();
    let copy = |new, last| {
        store.try_migrate_rows("001", &old, new, |id, value| match id == last {
            true => Err(failure()),
            false => Ok(Some((id, value))),
        })
    };
    // Another map, which has the first row that was copied.
    second.put(&0, &9).unwrap();
    assert!(copy(&first, 500).is_err() && copy(&second, 550).is_err());
    assert_eq!(second.get(&0).unwrap(), Some(0));
    // The old map is missing.
    store.rename_table("old", "away").unwrap();
    let empty = store.map::<u32, u32>("old").unwrap();
    let refused = store.migrate_rows("001", &empty, &second, |id, value| Some((id, value)));
    assert!(matches!(plain(refused.unwrap_err()), slotcask::Error::Options { .. }));
    store.rename_table("away", "old").unwrap();
    // A clear was interrupted.
    second.delete_range(..100).unwrap();
    let (old, mut is_cleared) = (store.map::<u32, u32>("old").unwrap(), false);
    let completed = store.migrate_rows("001", &old, &second, |id, value| {
        // Another one comes between two steps.
        if id == 256 && !std::mem::replace(&mut is_cleared, true) {
            std::thread::scope(|scope| {
                scope.spawn(|| second.delete_range(..).unwrap()).join().unwrap()
            });
        }
        Some((id, value))
    });
    assert!(completed.unwrap() && is_cleared && second.len() == 600);
}

#[test]
fn a_name_that_has_migrated_other_maps_is_refused() {
    let (store, _dir) = open();
    let map = |name| store.map::<u32, u32>(name).unwrap();
    let migrate = |name, old, new| {
        store.migrate_rows(name, &map(old), &map(new), |id, euros| Some((id, euros * 100)))
    };
    map("euros").put(&1, &5).unwrap();
    assert!(migrate("001", "euro", "cents").unwrap() && migrate("002", "euros", "cent").unwrap());
    for (name, misspelt) in [("001", "\"euro\""), ("002", "\"cent\"")] {
        let refused = migrate(name, "euros", "cents").unwrap_err().to_string();
        assert!(refused.contains("a new name") && refused.contains(misspelt), "{refused}");
    }
    assert!(!migrate("001", "euro", "cents").unwrap() && migrate("003", "euros", "cents").unwrap());
    assert_eq!(map("cents").get(&1).unwrap(), Some(500));
    // A later release renames either map.
    store.rename_table("cents", "prices").unwrap();
    assert!(!migrate("003", "euros", "prices").unwrap());
    store.rename_table("prices", "cents").and(store.rename_table("euros", "former")).unwrap();
    assert!(map("euros").is_empty() && !migrate("003", "former", "cents").unwrap());
}

#[test]
fn the_error_of_an_undecodable_row_names_it_and_the_remedy() {
    let (store, _dir) = open();
    let [old, new] = ["old", "new"].map(|name| store.map::<String, String>(name).unwrap());
    old.put_many(&[("ann", "a"), ("lee", "l")]).unwrap();
    store.transact(|tx| tx.set_row(old.table(), b"kim", Some(&[0xff]), None)).unwrap();
    let migrate = || store.migrate_rows("001", &old, &new, |key, value| Some((key, value)));
    let error = plain(migrate().unwrap_err());
    assert!(matches!(error, slotcask::Error::Malformed { .. }), "{error}");
    let says = |words| error.to_string().contains(words);
    assert!(says("row \"kim\"") && says("\"slotcask.migrated/old\""), "{error}");
    store.drop_table("slotcask.migrated/old").unwrap();
    assert!(old.delete("kim").unwrap() && migrate().unwrap() && new.len() == 2);
}

#[test]
fn a_watch_that_resumes_after_its_end_learns_of_the_drop_again() {
    let (store, _dir) = open();
    let map = || store.map::<u32, u32>("map").unwrap();
    map().put(&1, &1).unwrap();
    let (_, mut changes) = map().watch().scan().unwrap();
    store.drop_table("map").unwrap();
    assert!(changes.any(|change| change.is_err()));
    map().put(&2, &2).unwrap();
    let mut resumed = map().watch().from(changes.position()).start().unwrap();
    // Each shard reports its own part of the drop, and may go on before the others have.
    let is_told = |(at, change)| match change {
        Ok(slotcask::MapChange::Removed(keys)) => keys.contains(&1),
        Ok(other) if at == 0 => panic!("{other:?}"),
        other => other.is_err(),
    };
    assert!(resumed.by_ref().take(5).enumerate().any(is_told));
}

#[test]
fn a_rename_replaces_rows_types_indexes_and_leases_at_once() {
    let (store, _dir) = open();
    let (old, lease) =
        (store.map::<u64, u64>("users").unwrap(), store.leases().grant(HOUR).unwrap());
    let import = store.indexed_map::<u32, User>("import", &[&EMAIL]).unwrap();
    import.build_indexes().unwrap();
    let leased = WriteOptions::new().lease(lease);
    old.put_with(&1, &1, &leased).unwrap();
    import.put(&1, &own_user(1, 0)).and(import.put_with(&2, &own_user(2, 0), &leased)).unwrap();
    let mut watches = (old.watch().start().unwrap(), import.watch().start().unwrap());
    for (from, to) in [
        ("missing", "users"),
        ("import", ""),
        ("import", "slotcask.migrations"),
        ("import", "slotcask.indexes/x"),
        ("import", &"x".repeat(250)),
    ] {
        assert!(store.rename_table(from, to).is_err(), "{from} to {to}");
    }
    let earlier = store.snapshot().unwrap();
    store.rename_table("import", "import").and(store.rename_table("import", "users")).unwrap();
    assert!(watches.0.any(|it| it.is_err()) && watches.1.any(|it| it.is_err()));
    assert!(old.get(&1).is_err() && old.put(&1, &1).is_err() && old.clear().is_err());
    assert!(
        import.get(&1).is_err()
            && import.put(&3, &own_user(3, 0)).is_err()
            && import.by(&EMAIL).get("").is_err()
    );
    assert!(matches!(
        plain(store.map::<u64, u64>("users").unwrap_err()),
        slotcask::Error::SchemaMismatch { .. }
    ));
    let refused = store.map::<u32, User>("users").unwrap().put(&3, &own_user(3, 0));
    assert!(matches!(refused, Err(Error::IndexNotDeclared { .. })));
    let users = store.indexed_map::<u32, User>("users", &[&EMAIL]).unwrap();
    assert_eq!(ids(users.by(&EMAIL).iter()), [1, 2]);
    assert!(matches!(
        plain(users.at(&earlier).get(&1).unwrap_err()),
        slotcask::Error::SnapshotOver { .. }
    ));
    store.leases().revoke(lease).unwrap();
    assert_eq!((ids(users.iter()), users.verify_indexes().unwrap()), (vec![1], 1));
    assert!(store.map::<u8, u8>("import").unwrap().is_empty());
    let names: Vec<_> = store
        .tables()
        .unwrap()
        .into_iter()
        .map(|it| it.name)
        .filter(|it| it != "slotcask.types")
        .collect();
    assert_eq!(names, ["import", "slotcask.indexes/users", "users"]);
}

#[test]
fn readers_see_all_of_an_import_or_none() {
    let (store, _dir) = open();
    let fill = |round: u32| {
        let import = store.map::<u32, u32>("import").unwrap();
        (0..4).for_each(|key| import.put(&key, &round).unwrap());
        store.rename_table("import", "live").unwrap();
    };
    fill(0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (1..15).for_each(fill));
        while !writer.is_finished() {
            let rows = store
                .map::<u32, u32>("live")
                .and_then(|live| live.iter().collect::<Result<Vec<_>>>());
            match rows.map_err(plain) {
                Ok(rows) => assert!(
                    rows.len() == 4 && rows.iter().all(|row| row.1 == rows[0].1),
                    "{rows:?}"
                ),
                Err(
                    slotcask::Error::TableDropped { .. } | slotcask::Error::SnapshotOver { .. },
                ) => {}
                Err(error) => panic!("{error}"),
            }
        }
    });
}
