//! `create` never changes an existing store or table.

use crate::common::{Place, slotcask, slotcask_with_input};

#[test]
fn a_store_then_a_table() {
    let (_place, db) = Place::new().and_db();
    let made = slotcask(&["--json", "create", &db, "--shards", "2", "--log-size", "16M"]);
    let made = made.exits(0).json();
    assert_eq!(made["store_created"], true);
    assert_eq!(made["shards"], 2);
    let table = ["create", &db, "--table", "t", "--key-len", "4", "--value-len", "4"];
    slotcask(&table).exits(0).prints("created table t");
    slotcask(&table).fails(2);
    slotcask(&["create", &db]).fails(2).says("is a store already");
    slotcask(&["create", &db, "--shards", "3"]).fails(2).says("is a store already");
    let stat = slotcask(&["--json", "stat", &db]).exits(0).json();
    assert_eq!(stat["shard_count"], 2);
    assert_eq!(stat["tables"][0]["name"], "t");
    assert_eq!(stat["tables"][0]["key_len"], 4);
}

#[test]
fn a_store_that_was_made_for_a_table_that_was_not_is_told_of() {
    let (_place, db) = Place::new().and_db();
    let name = "t".repeat(256);
    let plain = ["create", &db, "--table", &name, "--kind", "cask"];
    let both = [&plain[..], &["--shards", "2"]].concat();
    let told = slotcask(&both).fails(2).says("the store itself was created");
    assert!(told.stderr.contains("leave out its options"), "{told:#?}");
    // The store already exists.
    let again = slotcask(&plain).fails(2);
    assert!(!again.stderr.contains("the store itself was created"), "{again:#?}");
    let other = Place::new();
    let db = other.db();
    let plain = ["create", &db, "--table", &name, "--kind", "cask"];
    slotcask(&plain).fails(2).says("the store itself was created");
}

/// Older scripts assume one shard per core, and may name a shard that does not exist.
#[test]
fn a_table_is_pinned_to_the_first_shard_where_there_is_no_such_one() {
    let (_place, db) = Place::new().and_db();
    let shape = ["--kind", "cask", "--pinned", "3"];
    slotcask(&[&["create", &db, "--table", "t"], &shape[..]].concat()).exits(0);
    let stat = slotcask(&["--json", "stat", &db]).exits(0).json();
    assert_eq!(stat["shard_count"], 1);
    assert_eq!(stat["tables"][0]["pinned"], 0);
    slotcask_with_input(&[&["load", &db, "t"], &shape[..]].concat(), b"a\t1\n").exits(0);
}

#[test]
fn options_that_make_no_sense_create_nothing() {
    let (_place, db) = Place::new().and_db();
    slotcask(&["create", &db, "--log-size", "12X"]).fails(2);
    slotcask(&["create", &db, "--shards", "0"]).fails(2);
    slotcask(&["create", &db, "--expiry"]).fails(2).says("needs a kind or lengths");
    slotcask(&["create", &db, "--table", "t"]).fails(2).says("--key-len");
    slotcask(&["create", &db, "--key-len", "4", "--value-len", "4"]).fails(2).says("no name");
    let cask = ["create", &db, "--table", "t", "--kind", "cask"];
    slotcask(&[&cask[..], &["--slot-count-max", "5"]].concat()).fails(2).says("no slots");
    slotcask(&[&cask[..], &["--compression", "zip"]].concat()).fails(2).says("lz4");
    let packed = ["--key-len", "4", "--value-len", "4", "--compression", "lz4"];
    slotcask(&[&cask[..4], &packed].concat()).fails(2).says("--kind cask");
    slotcask(&["create", &db, "--table", "t", "--pinned", "0"]).fails(2).says("--kind cask");
    slotcask(&["create", &db, "--table", "", "--kind", "cask"]).fails(2).says("--table");
    slotcask(&["create", &db, "--table", "t", "--key-len", "0", "--value-len", "1"]).fails(2);
    let long = ["create", &db, "--table", "t", "--key-len", "4097", "--value-len", "1"];
    slotcask(&long).fails(2).says("at most 4096 bytes");
    assert!(!std::path::Path::new(&db).exists());
}

#[test]
fn load_makes_a_table_when_its_lengths_are_given() {
    let (place, db) = Place::with_table(4, 4).and_db();
    let file = place.file("rows.tsv", b"a\t1\n");
    slotcask(&["load", &db, "new", &file, "--pad"]).fails(2).says("--key-len");
    let load = ["load", &db, "new", &file, "--pad", "--key-len", "4", "--value-len", "4"];
    slotcask(&load).exits(0);
    slotcask(&load).exits(0);
    let other = ["load", &db, "new", &file, "--pad", "--key-len", "5", "--value-len", "4"];
    slotcask(&other).fails(2).says("not 5 and 4");
    let cask = ["load", &db, "new", &file, "--pad", "--kind", "cask"];
    slotcask(&cask).fails(2).says("a fixed table").says("leave out --kind");
    slotcask(&["load", &db, "new", &file, "--kind", "fixed"]).fails(2).says("--key-len");
}

#[test]
fn a_load_that_is_refused_at_its_first_row_leaves_no_table() {
    let (place, db) = Place::new().and_db();
    let (bad, good) = (place.file("bad.csv", b"ann\nbob\n"), place.file("good.csv", b"ann,17\n"));
    let cask = ["load", &db, "people", &bad, "--kind", "cask"];
    slotcask(&cask).fails(2).prints("no row was loaded");
    let stat = slotcask(&["--json", "stat", &db]).exits(0).json();
    assert_eq!(stat["tables"].as_array().unwrap().len(), 0, "{stat}");
    // A table of the other kind may already have this name.
    slotcask(&["load", &db, "people", &good, "--key-len", "3", "--value-len", "2"]).exits(0);
}
