//! `salvage` writes the readable rows of a damaged store to a new one.

use crate::common::{Place, files_ending, flip, slotcask, slotcask_with_input, tsv};
use std::path::Path;

#[test]
fn all_rows_but_the_damaged_one_are_in_the_new_store() {
    let place = Place::with_table(8, 16);
    slotcask_with_input(&["load", &place.db(), "t"], tsv(1000).as_bytes()).exits(0);
    let db = place.db();
    // A closing keeps this short log, and takes a checkpoint for the new table.
    slotcask(&["create", &db, "--table", "other", "--kind", "cask"]).exits(0);
    let damage = |ending: &str| {
        for path in files_ending(Path::new(&db), ending) {
            let held = std::fs::read(&path).unwrap();
            if let Some(at) = held.windows(8).position(|window| window == b"k0000007") {
                flip(&path, at);
            }
        }
    };
    let salvage = |saved: &str, code| {
        let report = slotcask(&["--json", "salvage", &db, saved]).exits(code).json();
        assert_eq!(report["damage"].as_array().unwrap().is_empty(), code == 0, "{report}");
        report["rows"].as_u64()
    };
    damage(".slots");
    slotcask(&["get", &db, "t", "k0000001"]).fails(3);
    let (first, second) = (format!("{db}-first"), format!("{db}-second"));
    assert_eq!(salvage(&first, 0), Some(1000), "the log has the row as well");
    damage(".segment");
    assert_eq!(salvage(&second, 1), Some(999));
    slotcask(&["check", &second]).exits(0);
    slotcask(&["get", &second, "t", "k0000001"]).exits(0);
    slotcask(&["get", &second, "t", "k0000007"]).exits(1);
    slotcask(&["salvage", &db, &second]).fails(2);
}
