//! Indexes on a leader and its follower, while several threads write and build, and the follower restarts.

use super::shared::until;
use super::shared::users::{IDS, Write, check, own_user, users};
use crate::common::copies::{follow, lead};
use crate::common::{Random, with_seeds};
use slotcask::{Durability, Error, Follower, Options};
use slotcask_testing::wait::{PATIENCE, Stop};
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn indexes_and_rows_agree_on_a_follower() {
    with_seeds(1, |seed| {
        let (dir, options) =
            (tempfile::tempdir().unwrap(), Options::new().shards(2).log_size(32 << 20));
        let store = options
            .clone()
            .durability(Durability::Buffered)
            .open(dir.path().join("leader"))
            .unwrap();
        let leader = lead(&store);
        let follow = || {
            let follower = follow(dir.path().join("copy"), &leader, options.clone());
            assert!(follower.wait_until_current(PATIENCE));
            follower
        };
        let (map, lease) = (users(&store).unwrap(), store.leases().grant(PATIENCE * 10).unwrap());
        map.put_many(&(0..IDS as u32).map(|id| (id, own_user(id, 0))).collect::<Vec<_>>()).unwrap();
        let (mut follower, is_built, is_over) =
            (Some(follow()), AtomicBool::new(false), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let _end = Stop(&is_over);
            for thread in 0..2 {
                let (mut random, own) = (Random(seed << 8 | thread), users(&store).unwrap());
                let (store, is_built, is_over) = (&store, &is_built, &is_over);
                scope.spawn(move || {
                    for _ in (0..30_000).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                        let write = Write::random(
                            &mut |it| random.below(it),
                            is_built.load(Ordering::Relaxed),
                        );
                        write.apply(store, &own, lease).unwrap();
                    }
                });
            }
            for round in 0..4 {
                let builder = scope.spawn(|| users(&store)?.build_indexes());
                map.build_indexes()
                    .and(builder.join().unwrap())
                    .and_then(|()| check(&store, &map))
                    .unwrap();
                is_built.store(true, Ordering::Relaxed);
                store.sync().unwrap();
                until("the indexes on the follower", || {
                    let Some(copy) = follower.as_ref().and_then(Follower::store) else {
                        return false;
                    };
                    match users(&copy).and_then(|map| check(&copy, &map)) {
                        Err(
                            Error::IndexBuilding { .. } | Error::Closed | Error::NotLeader { .. },
                        ) => false,
                        checked => checked.map(|()| true).unwrap(),
                    }
                });
                if round < 3 {
                    drop(follower.take());
                    follower = Some(follow());
                    map.drop_index(["city", "tag"][round % 2]).unwrap();
                }
            }
        });
        let follower = follower.unwrap();
        store
            .rename_table("users", "people")
            .and_then(|()| store.rename_table("people", "users"))
            .unwrap();
        store.cask("end").and_then(|_| store.sync()).unwrap();
        until("the renames", || follower.store().is_some_and(|copy| copy.open_cask("end").is_ok()));
        let copy = follower.store().unwrap();
        check(&copy, &users(&copy).unwrap()).unwrap();
        let promoted = follower.promote().unwrap();
        assert!(matches!(
            promoted.open_cask("users").unwrap().put("a", "b"),
            Err(Error::IndexNotDeclared { .. })
        ));
        let map = users(&promoted).unwrap();
        map.put(&9999, &own_user(9999, 3)).and_then(|()| check(&promoted, &map)).unwrap();
    });
}
