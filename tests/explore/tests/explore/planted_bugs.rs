//! `docs/internals/TESTING.md` must name every list of planted bugs, and the code must contain each bug that the explorer
//! searches for.

use slotcask_explore::mutants::all;
use slotcask_format::mutants::{CASK, CORE, REPLICATION};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const PAGE: &str = include_str!("../../../../docs/internals/TESTING.md");

#[test]
fn the_page_names_every_list() {
    let code = include_str!("../../../../base/format/src/mutants.rs");
    let list = |line: &'static str| Some(line.strip_prefix("pub const ")?.split_once(": &[")?.0);
    let lists: Vec<&str> = code.lines().filter_map(list).collect();
    assert!(lists.len() >= 7, "{lists:?}");
    let missing: Vec<&str> =
        lists.into_iter().filter(|list| !PAGE.contains(&format!("`{list}`"))).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn there_are_enough_and_each_has_one_name() {
    let counts = [CORE, CASK, REPLICATION].map(<[_]>::len);
    assert!(counts[0] >= 25 && counts[1] >= 20 && counts[2] >= 15, "{counts:?}");
    let names: BTreeSet<&str> = all().map(|(name, _)| name).collect();
    assert_eq!(names.len(), all().count());
}

#[test]
fn each_is_planted() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let rooms = [
        "src",
        "engine/shard/src",
        "engine/log/src",
        "fixed/src",
        "engine/cask/src",
        "engine/large/src",
        "base/format/src",
        "base/ordered/src",
        "replication/src",
    ];
    let mut dirs: Vec<PathBuf> = rooms.iter().map(|room| root.join(room)).collect();
    let mut sources = String::new();
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                sources += &std::fs::read_to_string(&path).unwrap();
            }
        }
    }
    for (name, _) in all() {
        assert!(is_planted(&sources, name), "{name} is planted nowhere");
    }
    assert!(!is_planted(&sources, "no_such_bug"));
}

/// Returns whether the code contains a bug with this name.
fn is_planted(sources: &str, name: &str) -> bool {
    // The code may choose between two names before it asks which bug is active.
    [format!("active(\"{name}\")"), format!("{{ \"{name}\" }}")]
        .iter()
        .any(|text| sources.contains(text))
}
