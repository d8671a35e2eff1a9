//! The verbs with large tables.

use crate::common::{Place, files_ending, finish, flip, slotcask, slotcask_with_input, spawn, tsv};
use serde_json::json;
use std::io::Write;
use std::path::Path;

/// A store without tables, whose small log makes memtables spill early.
fn place() -> Place {
    let place = Place::new();
    slotcask(&["create", &place.db(), "--shards", "2", "--log-size", "2M"]).exits(0);
    place
}

fn loaded(rows: usize) -> Place {
    let place = place();
    slotcask_with_input(&["load", &place.db(), "t", "--large"], tsv(rows).as_bytes()).exits(0);
    place
}

/// The lines of a text in a fixed other order.
fn shuffled(text: &str) -> String {
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    fastrand::Rng::with_seed(1).shuffle(&mut lines);
    lines.concat()
}

#[test]
fn rows_are_written_read_and_removed() {
    let place = place();
    let db = &place.db();
    slotcask(&["create", db, "--table", "t", "--large"]).exits(0).prints("created large table t");
    slotcask(&["create", db, "--table", "u", "--large", "--key-len", "8", "--value-len", "8"])
        .fails(2);
    slotcask_with_input(&["load", db, "t", "--kind", "cask"], b"a\t1\n")
        .fails(2)
        .says("a large table");
    slotcask_with_input(&["load", db, "t"], b"c\t3\nb1\t1\nb2\t2\nd\t4\n")
        .exits(0)
        .prints("holds 4 rows");
    slotcask(&["put", db, "t", "a", "0", "--ttl", "1h"]).exits(0);
    slotcask(&["watch", db, "t"]).exits(0).prints("put\ta\t0\n");
    slotcask(&["put", db, "t", &"k".repeat(1025), "0"]).fails(2).says("1024");
    slotcask(&["get", db, "t", "c"]).exits(0).prints("3");
    slotcask(&["ttl", db, "t", "a"]).exits(0).prints("ms left");
    assert!(slotcask(&["--json", "export", db, "t"]).exits(0).json()[0]["ttl_ms"].is_u64());
    slotcask(&["ttl", db, "t", "a", "--clear"]).exits(0).prints("never");
    assert_eq!(slotcask(&["scan", db, "t", "--prefix", "b", "--reverse"]).stdout, "b2\t2\nb1\t1\n");
    slotcask(&["del", db, "t", "d"]).exits(0);
    slotcask(&["del", db, "t", "d"]).exits(1);
    slotcask(&["del", db, "t", "--prefix", "b"]).exits(1).prints("2 rows would be");
    slotcask(&["del", db, "t", "--prefix", "b", "--yes"]).exits(0).prints("deleted 2 rows");
    slotcask(&["watch", db, "t"]).exits(0).prints("delete-range\tb\tc\n");
    slotcask(&["copy", db, "t", "u"]).exits(0);
    slotcask(&["clear", db, "t", "--yes"]).exits(0).prints("removed 2 rows");
    assert_eq!(slotcask(&["export", db, "t"]).exits(0).stdout, "");
    assert_eq!(slotcask(&["export", db, "u"]).exits(0).stdout, "a\t0\nc\t3\n");
    slotcask(&["stat", db]).exits(0).prints("large table u: about 2 rows");
    slotcask(&["drop", db, "u", "--yes"]).exits(0).prints("with 2 rows");
    slotcask(&["get", db, "u", "a"]).fails(2);
}

#[test]
fn a_sorted_load_bypasses_the_log_and_all_copies_keep_it() {
    let place = loaded(3000);
    let db = &place.db();
    let stat = slotcask(&["--json", "stat", db]).exits(0).json();
    let (table, files) = (&stat["tables"][0], files_ending(Path::new(db), ".rows"));
    let bytes: u64 = files.iter().map(|path| path.metadata().unwrap().len()).sum();
    assert_eq!(
        json!(
            ["kind", "rows", "rows_estimated", "layers", "files", "bytes"].map(|key| &table[key])
        ),
        json!(["large", 3000, true, 1, files.len(), bytes])
    );
    assert!(stat["shards"][0]["last_sequence"].as_u64().unwrap() < 10, "{stat}");
    assert_eq!(slotcask(&["--json", "check", db]).exits(0).json()["keys"], 3000);
    let layers = slotcask(&["dump", "layers", db]).exits(0).stdout;
    assert_eq!(layers.matches(".rows bytes ").count(), files.len(), "{layers}");
    slotcask(&["dump", "slots", db, "t"]).fails(2).says("a large table");
    slotcask(&["merge", db]).exits(0).prints("of large tables");
    for verb in [&["backup"][..], &["salvage"], &["reshard", "--shards", "3"]] {
        let copy = place.path(verb[0]);
        slotcask(&[verb, &[db, &copy]].concat()).exits(0);
        assert!(slotcask(&["export", &copy, "t"]).exits(0).stdout == tsv(3000), "{verb:?}");
    }
}

#[test]
fn an_unsorted_load_keeps_the_last_row_of_each_key() {
    let place = place();
    let (db, text) = (&place.db(), tsv(5000));
    let input = text.replace("value", "older") + &shuffled(&text);
    let load = ["--json", "load", db, "t", "--kind", "large", "--compression", "lz4"];
    let report = slotcask_with_input(&load, input.as_bytes())
        .exits(0)
        .says("5,000 rows were replaced")
        .json();
    assert_eq!((&report["durable"], &report["table_rows"]), (&json!(10_000), &json!(5000)));
    assert!(slotcask(&["export", db, "t"]).exits(0).stdout == text);
    slotcask(&["check", db]).exits(0);
}

#[test]
fn a_bad_line_keeps_the_rows_before_it() {
    let place = place();
    let (db, long) = (&place.db(), "k".repeat(1025) + "\tv\n");
    slotcask_with_input(&["load", db, "t", "--large"], long.as_bytes()).fails(2);
    assert_eq!(slotcask(&["--json", "stat", db]).json()["tables"], json!([]));
    let input = format!("b\t2\na\t1\n{long}c\t3\n");
    slotcask_with_input(&["load", db, "t", "--large"], input.as_bytes()).fails(2).says("line 3");
    assert_eq!(slotcask(&["export", db, "t"]).exits(0).stdout, "a\t1\nb\t2\n");
}

#[test]
fn the_next_writer_removes_a_killed_load() {
    let place = place();
    let db = &place.db();
    let mut child = spawn(&["load", db, "t", "--large"]);
    // The pipe and the reader's buffer hold at most 1.1 MiB, so rows were written when this returns.
    child.stdin.as_mut().unwrap().write_all(shuffled(&tsv(60_000)).as_bytes()).unwrap();
    child.kill().unwrap();
    assert_eq!(finish(child).code, None);
    assert!(!files_ending(Path::new(db), ".rows").is_empty());
    slotcask(&["check", db]).exits(0);
    slotcask(&["get", db, "t", "k0000001"]).fails(2);
    slotcask(&["create", db, "--table", "t", "--large"]).exits(0);
    assert_eq!(files_ending(Path::new(db), ".rows"), [] as [&Path; 0]);
}

#[test]
fn damage_ends_an_export_and_does_not_prevent_a_drop() {
    let place = loaded(3000);
    let (db, file) = (&place.db(), &files_ending(Path::new(&place.db()), ".rows")[0]);
    flip(file, 20);
    slotcask(&["check", db]).exits(1).prints(file.to_str().unwrap());
    let export = slotcask(&["export", db, "t", "--output", &place.path("rows.tsv")]).fails(3);
    assert!(!export.stderr.contains("the others") && !Path::new(&place.path("rows.tsv")).exists());
    slotcask(&["salvage", db, &place.path("saved")]).exits(1).prints("its rows are lost");
    slotcask(&["drop", db, "t", "--yes"]).exits(0).prints("about 3,000 rows");
    slotcask(&["check", db]).exits(0);
}

#[test]
fn layer_files_are_encrypted_and_follow_a_new_key() {
    let place = Place::new();
    let [old, new] = ["a1", "b2"].map(|it| place.file(it, it.repeat(32).as_bytes()));
    let (db, text) = (&place.db(), tsv(3000));
    slotcask(&["create", db, "--log-size", "1M", "--key-file", &old]).exits(0);
    let load = ["load", db, "t", "--large", "--key-file", &old];
    slotcask_with_input(&load, shuffled(&text).as_bytes()).exits(0);
    for path in files_ending(Path::new(db), "") {
        let bytes = std::fs::read(&path).unwrap();
        assert!(memchr::memmem::find(&bytes, b"value-0").is_none(), "{path:?}");
    }
    let layer = files_ending(Path::new(db), ".rows").remove(0);
    let before = std::fs::read(&layer).unwrap();
    slotcask(&["rekey", db, "--key-file", &old, "--new-key-file", &new]).exits(0);
    assert!(slotcask(&["export", db, "t", "--key-file", &new]).exits(0).stdout == text);
    slotcask(&["check", db, "--key-file", &new]).exits(0);
    // A file with the old key is not taken for a damaged one.
    std::fs::write(&layer, before).unwrap();
    slotcask(&["check", db, "--key-file", &new]).fails(2).says("layer-");
}

#[test]
fn no_cluster_and_no_redis_dump_is_made_from_a_large_table() {
    let place = loaded(10);
    let (db, member) = (&place.db(), place.path("member"));
    let reset = ["cluster", "reset", db, &member, "127.0.0.1:1"];
    slotcask(&reset).fails(2).says("cannot hold large tables, and the store has \"t\"");
    assert!(!Path::new(&member).exists());
    let export = ["redis", "export", db, &place.path("dump.rdb"), "--table", "t"];
    slotcask(&export).fails(2).says("only cask tables");
    slotcask(&["drop", db, "t", "--yes"]).exits(0);
    slotcask(&reset).exits(0);
}

#[test]
fn restores_say_that_their_rows_are_estimated() {
    let place = loaded(3);
    for (scheme, name) in [("", "plain"), ("file://", "archived")] {
        let (backup, new) = (scheme.to_owned() + &place.path(name), place.path(name) + "-new");
        slotcask(&["backup", &place.db(), &backup]).exits(0);
        slotcask(&["restore", &backup, &new]).exits(0).prints("about 3 rows");
    }
}

#[test]
fn the_advice_of_load_knows_large_tables() {
    let place = place();
    let (db, rows) = (&place.db(), &place.file("rows.tsv", b"a\t1\n"));
    slotcask(&["load", db, "t", rows]).fails(2).says("--kind large");
    slotcask(&["load", &place.path("new"), "t", rows]).fails(2).says("--kind large");
    slotcask(&["load", db, "t", rows, "--large", "--key-len", "8"])
        .fails(2)
        .says("leave out --key-len");
    slotcask(&["load", db, "t", rows, "--kind", "cask", "--key-len", "8"])
        .fails(2)
        .says("give both");
}
