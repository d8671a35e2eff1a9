//! Commands that drop, clear and copy tables. They change nothing without `--yes`, and a copy is never incomplete.

use crate::common::{Place, slotcask, slotcask_with_input, sorted, spawn, tsv};
use slotcask_testing::wait::until;

#[test]
fn nothing_goes_without_yes() {
    let (_place, db) = Place::with_table(8, 16).and_db();
    slotcask_with_input(&["load", &db, "t"], tsv(3).as_bytes()).exits(0);
    for verb in ["clear", "drop"] {
        let run = slotcask(&[verb, &db, "t"]).exits(1);
        run.prints("3 rows").prints("--yes does it");
        let report = slotcask(&["--json", verb, &db, "t"]).exits(1).json();
        assert_eq!((&report["rows"], &report["done"]), (&3.into(), &false.into()));
        slotcask(&[verb, &db, "none", "--yes"]).fails(2).says("none");
    }
    assert_eq!(slotcask(&["scan", &db, "t"]).exits(0).stdout.lines().count(), 3);

    slotcask(&["clear", &db, "t", "--yes"]).exits(0).prints("removed 3 rows from table t");
    slotcask(&["clear", &db, "t"]).exits(0).prints("0 rows");
    slotcask(&["put", &db, "t", "k0000000", "value-0000000000"]).exits(0);
    slotcask(&["drop", &db, "t", "--yes"]).exits(0).prints("dropped table t with 1 row");
    slotcask(&["get", &db, "t", "k0000000"]).fails(2).says("no table");
    slotcask(&["check", &db]).exits(0);
}

#[test]
fn a_copy_has_the_shape_and_the_rows() {
    let fixed = ["--key-len", "8", "--value-len", "16", "--expiry", "--slot-count-max", "100000"];
    let cask = ["--kind", "cask", "--ordered", "--compression", "lz4", "--pinned", "0"];
    for shape in [&fixed[..], &cask] {
        let place = Place::new();
        let (db, other) = (place.db(), place.path("other"));
        slotcask(&[&["create", &db, "--table", "t"], shape].concat()).exits(0);
        slotcask_with_input(&["load", &db, "t"], tsv(5000).as_bytes()).exits(0);
        let ttl = ["put", &db, "t", "k9999999", "value-9999999999", "--ttl", "7d"];
        slotcask(&ttl).exits(0);
        let rows = slotcask(&["scan", &db, "t"]).exits(0).stdout;

        slotcask(&["copy", &db, "t", "u"]).exits(0).prints("copied 5,001 rows to table u");
        let report = slotcask(&["--json", "copy", &db, "t", "--to", &other]).exits(0).json();
        assert_eq!((&report["rows"], &report["table"]), (&5001.into(), &"t".into()));
        slotcask(&["copy", &db, "t", "v", "--to", &db]).exits(0);

        let described = |dir: &str, table: &str| {
            let stat = slotcask(&["--json", "stat", dir]).exits(0).json();
            let tables = stat["tables"].as_array().unwrap();
            let mut found = tables.iter().find(|found| found["name"] == table).unwrap().clone();
            for differs in ["id", "name", "memory_bytes"] {
                found[differs] = serde_json::Value::Null;
            }
            found
        };
        let deadline = |dir: &str, table: &str| {
            let shown = slotcask(&["--json", "ttl", dir, table, "k9999999"]).exits(0).json();
            shown["deadline_ms"].as_u64().unwrap()
        };
        for (dir, table) in [(&db, "u"), (&db, "v"), (&other, "t")] {
            let copied = slotcask(&["scan", dir, table]).exits(0).stdout;
            assert_eq!(sorted(&copied), sorted(&rows));
            assert_eq!(described(dir, table), described(&db, "t"));
            let late = deadline(dir, table).abs_diff(deadline(&db, "t"));
            // In another store, the remaining time to live starts at the time of the copy.
            assert!(late == 0 || (dir == &other && late < 3_600_000), "{late} ms");
        }
    }
}

#[test]
fn a_copy_that_fails_leaves_nothing() {
    let place = Place::new();
    let (db, small) = (place.db(), place.path("small"));
    slotcask(&["create", &db, "--shards", "1", "--table", "t", "--kind", "cask"]).exits(0);
    slotcask(&["create", &small, "--shards", "2", "--log-size", "1M"]).exits(0);
    let text = format!("a\tb\nbig\t{}\n", "x".repeat(100_000));
    slotcask_with_input(&["load", &db, "t"], text.as_bytes()).exits(0);
    slotcask(&["copy", &db, "t", "--to", &small]).fails(2).says("100000");
    slotcask(&["scan", &small, "t"]).fails(2).says("no table");
    slotcask(&["copy", &db, "t", "t"]).fails(2).says("exists already");
    slotcask(&["copy", &db, "t"]).fails(2).says("<NEW>");
    slotcask(&["copy", &db, "none", "u"]).fails(2).says("none");
    assert_eq!(slotcask(&["scan", &db, "t"]).exits(0).stdout.lines().count(), 2);
}

#[test]
fn a_killed_copy_is_refused_until_it_is_dropped() {
    let (_place, db) = Place::with_table(8, 16).and_db();
    slotcask_with_input(&["load", &db, "t"], tsv(100_000).as_bytes()).exits(0);
    let new = "keys.db3";
    until("a kill before the end", || {
        let mut copy = spawn(&["copy", &db, "t", new]);
        let is_begun = || slotcask(&["get", &db, new, "k0000000"]).stderr.contains("may lack rows");
        until("the new table", || is_begun() || copy.try_wait().unwrap().is_some());
        copy.kill().and_then(|()| copy.wait()).unwrap();
        let export = slotcask(&["export", &db, new]);
        let is_refused = export.stderr.contains("may lack rows");
        assert!(is_refused || export.stdout.lines().count() == 100_000, "{}", export.stderr);
        if is_refused {
            slotcask(&["watch", &db, new]).fails(2).says("may lack rows");
            slotcask(&["redis", "export", &db, "-"]).fails(2).says("may lack rows");
        }
        slotcask(&["copy", &db, "t", new]).fails(2);
        slotcask(&["drop", &db, new, "--yes"]).exits(0);
        is_refused
    });
    assert!(!slotcask(&["stat", &db]).exits(0).stdout.contains("unfinished"));
}
