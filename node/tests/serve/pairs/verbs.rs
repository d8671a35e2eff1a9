//! The verbs for closed stores, on each kind of table and on a follower's directory.

use super::refusals::refused;
use super::site::{Site, TABLES};
use crate::common::stop;
use crate::replicated::{lead, start_with_a};
use slotcask::CaskOptions;

#[test]
fn export_load_copy_and_stat_take_all_kinds_with_their_times_to_live() {
    let site = Site::new(&TABLES);
    let db = site.path("db");
    let stat = site.run(&["stat", &db]);
    for (table, options) in TABLES {
        assert!(stat.contains(&format!("table {table}: ")), "{stat}");
        let rows = site.run(&["export", &db, table, "--format", "ndjson"]);
        let [loaded, copied] = ["loaded", "copied"].map(|end| format!("{table}-{end}"));
        site.run(
            &[&["load", &db, &loaded, &site.place.file("export.ndjson", &rows)], options].concat(),
        );
        site.run(&["copy", &db, &loaded, &copied]);
        site.assert_table(&db, &copied);
    }
}

#[test]
fn the_copy_of_a_cache_has_its_limits() {
    let site = Site::new(&[]);
    let db = site.path("db");
    let store = site.options().open(&db).unwrap();
    let options = CaskOptions::new().rows_max(30).size_max(1 << 20);
    let limits = store.cask_or_create("cache", options).unwrap().limits();
    store.close().unwrap();
    site.run(&["copy", &db, "cache", "copied"]);
    assert_eq!(site.options().open(&db).unwrap().open_cask("copied").unwrap().limits(), limits);
}

#[test]
fn verbs_read_the_directory_of_a_follower_and_do_not_write_to_it() {
    let site = Site::new(&TABLES);
    let [copy, salvaged, resharded] = ["copy", "salvaged", "resharded"].map(|name| site.path(name));
    let (leader, address) = lead(&site.path("db"), "127.0.0.1:0", &["--key-file", &site.key]);
    assert_eq!(leader.client().ask("SET a 1"), "OK");
    let follower = start_with_a(&copy, &["--key-file", &site.key, "--leader-addr", &address]);
    stop(follower);
    refused(&["put", &copy, "cask", "c", "3", "--key-file", &site.key], "follows a leader");
    site.run(&["check", &copy]);
    site.run(&["salvage", &copy, &salvaged]);
    site.run(&["reshard", &copy, &resharded, "--shards", "1"]);
    for dir in [&copy, &salvaged, &resharded] {
        TABLES.iter().for_each(|(table, _)| site.assert_table(dir, table));
    }
}

#[test]
fn the_copy_of_a_map_in_a_fixed_table_is_a_map() {
    let site = Site::new(&[]);
    let db = site.path("db");
    let store = site.options().open(&db).unwrap();
    store.map::<u64, u64>("numbers").unwrap().put(&1, &2).unwrap();
    store.close().unwrap();
    site.run(&["copy", &db, "numbers", "copied"]);
    let copied = site.options().open(&db).unwrap().map::<u64, u64>("copied").unwrap();
    assert_eq!(copied.get(&1).unwrap(), Some(2));
}
