//! A store is opened for writing many times without a write, and remains intact.

use crate::common::{Place, slotcask};
use slotcask::{Options, WriteOptions};
use slotcask_io::Env;
use slotcask_io::sim::SimClock;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn leave_the_store_sound() {
    let (_place, db) = Place::with_table(4, 4).and_db();
    for _ in 0..5 {
        slotcask(&["put", &db, "t", "wrong length", "efgh"]).fails(2);
        slotcask(&["del", &db, "t", "none"]).exits(1);
        slotcask(&["check", &db]).exits(0).prints("no damage");
    }
    slotcask(&["put", &db, "t", "abcd", "efgh"]).exits(0);
    for _ in 0..5 {
        slotcask(&["del", &db, "t", "none"]).exits(1);
        slotcask(&["get", &db, "t", "abcd"]).exits(0).prints("efgh");
    }
}

/// The store's own program runs 400 days behind, so the verbs see a clock that is ahead.
#[test]
fn verbs_that_only_read_expire_nothing_under_a_clock_that_is_ahead() {
    let (place, clock) = (Place::new(), Arc::new(SimClock::new()));
    clock.set_wall_ms(Options::new().env().clock.wall_ms() - 400 * 86_400_000);
    let (db, options) = (place.db(), Options::new().background(false));
    let open = |dir| options.clone().open_in(Env { clock: clock.clone(), ..options.env() }, dir);
    let store = open(db.clone()).unwrap();
    let table = store.cask("t").unwrap();
    let lease = store.leases().grant(Duration::from_millis(1)).unwrap();
    table.put_with("dated", "v", &WriteOptions::new().ttl(Duration::from_secs(3600))).unwrap();
    table.put_with("leased", "v", &WriteOptions::new().lease(lease)).unwrap();
    store.close().unwrap();
    let [backup, url, resharded] = ["backup", "url", "resharded"].map(|name| place.path(name));
    let verbs: [&[&str]; 9] = [
        &["backup", &db, &backup],
        &["backup", &db, &format!("file://{url}")],
        &["watch", &db, "t"],
        &["reshard", &db, &resharded, "--shards", "2"],
        &["scan", &db, "t"],
        &["export", &db, "t"],
        &["check", &db],
        &["stat", &db],
        &["status", &db],
    ];
    let check = |dir: &str, after: &str| {
        let store = open(dir.to_owned()).unwrap();
        for key in ["dated", "leased"] {
            assert!(store.open_cask("t").unwrap().contains(key).unwrap(), "{after}: {key}");
        }
        store.close().unwrap();
    };
    for verb in verbs {
        slotcask(verb).exits(0);
        check(&db, &verb.join(" "));
    }
    check(&backup, "the backup");
}

#[test]
fn a_backup_gets_the_time_of_a_store_that_is_ahead() {
    let (place, clock) = (Place::new(), Arc::new(SimClock::new()));
    let (options, backup) = (Options::new().background(false), place.path("backup"));
    clock.set_wall_ms(options.env().clock.wall_ms() + 400 * 86_400_000);
    let store = options.clone().open_in(Env { clock, ..options.env() }, place.db()).unwrap();
    let hour = Duration::from_secs(3600);
    store.cask("t").unwrap().put_with("k", "v", &WriteOptions::new().ttl(hour)).unwrap();
    store.close().unwrap();
    slotcask(&["backup", &place.db(), &backup]).exits(0);
    let expiry = options.open(backup).unwrap().open_cask("t").unwrap().expiry("k").unwrap();
    assert!(expiry.and_then(|it| it.left()).is_some_and(|left| left <= hour), "{expiry:?}");
}
