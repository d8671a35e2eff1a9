//! Damaged rows of a cask table: `check` lists all of them, and `export` writes the others.

use crate::common::{Place, files_ending, flip, slotcask, slotcask_with_input};
use std::path::Path;

#[test]
fn all_are_listed_and_the_others_are_exported() {
    let (_place, db) = Place::with_cask().and_db();
    // Write more than the log holds, so that the first rows move to data files, which opening the store does not read.
    let fill = "x".repeat(2000);
    let rows: String = (0..12_000).map(|at| format!("k{at:07}\tvalue-{at:010}{fill}\n")).collect();
    slotcask_with_input(&["load", &db, "t"], rows.as_bytes()).exits(0);
    for path in files_ending(Path::new(&db), ".segment") {
        for value in [b"value-0000000007", b"value-0000000150"] {
            let held = std::fs::read(&path).unwrap();
            if let Some(at) = held.windows(value.len()).position(|window| window == value) {
                flip(&path, at);
            }
        }
    }
    slotcask(&["check", &db]).exits(1).prints("2 damages found");
    let exported =
        slotcask(&["export", &db, "t"]).fails(3).says("2 rows damaged, the others are written");
    assert_eq!(exported.stdout.lines().count(), 11_998);
    slotcask(&["get", &db, "t", "k0000007"]).fails(3);
    slotcask(&["get", &db, "t", "k0000008"]).exits(0);
}
