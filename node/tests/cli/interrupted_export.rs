//! Ctrl-C during an export leaves no file, not even a temporary one.

use crate::common::{Place, finish, slotcask, slotcask_with_input, spawn, tsv};
use slotcask_testing::wait::until;
use std::path::Path;
use std::process::Command;

#[test]
fn leaves_no_part_of_a_file() {
    let (place, db) = Place::with_table(8, 16).and_db();
    slotcask_with_input(&["load", &db, "t"], tsv(200_000).as_bytes()).exits(0);
    std::fs::create_dir(place.path("out")).unwrap();
    let file = place.path("out/rows.tsv");
    let found = || std::fs::read_dir(place.path("out")).unwrap().count();
    // Retry if the export ends before the signal arrives.
    for _ in 0..100 {
        let child = spawn(&["export", &db, "t", "--output", &file]);
        until("the export has begun", || found() > 0);
        let pid = child.id().to_string();
        assert!(Command::new("kill").args(["-INT", &pid]).status().unwrap().success());
        let run = finish(child);
        if run.code == Some(130) {
            run.fails(130).says("no file was written");
            assert_eq!(found(), 0);
            slotcask(&["export", &db, "t", "--output", &file]).exits(0);
            assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 200_000);
            return;
        }
        if Path::new(&file).exists() {
            assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 200_000);
            std::fs::remove_file(&file).unwrap();
        }
        assert_eq!(found(), 0);
    }
    panic!("no export was interrupted");
}
