//! The lists of planted bugs must agree with the code and with `docs/internals/TESTING.md`, and no build for users may
//! contain the bugs.

use slotcask_format::mutants::{CASK, CORE, LISTS, REPLICATION};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const PAGE: &str = include_str!("../../../../docs/internals/TESTING.md");

#[test]
fn the_page_names_every_list() {
    let code = include_str!("../../../../base/format/src/mutants.rs");
    let list = |line: &'static str| Some(line.strip_prefix("pub const ")?.split_once(": &[")?.0);
    let lists: Vec<&str> = code.lines().filter_map(list).collect();
    assert!(lists.len() >= 7, "{lists:?}");
    assert_eq!(lists.iter().filter(|list| **list != "LISTS").count(), LISTS.len(), "{lists:?}");
    let missing: Vec<&str> = lists
        .into_iter()
        .filter(|list| *list != "LISTS" && !PAGE.contains(&format!("`{list}`")))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn there_are_enough_and_each_has_one_name() {
    let counts = [CORE, CASK, REPLICATION].map(<[_]>::len);
    assert!(counts[0] >= 25 && counts[1] >= 20 && counts[2] >= 15, "{counts:?}");
    let mut names = BTreeSet::new();
    for name in listed() {
        assert!(names.insert(name), "{name} is listed twice");
    }
}

#[test]
fn the_listed_bugs_are_the_planted_ones() {
    let mut sources = files(".rs");
    sources.retain(|(path, _)| !path.ends_with(file!()));
    let planted: BTreeSet<_> = sources.iter().flat_map(|(_, code)| planted(code)).collect();
    let listed: BTreeSet<_> = listed().collect();
    assert_eq!(&listed - &planted, BTreeSet::new(), "listed, but planted nowhere");
    assert_eq!(&planted - &listed, BTreeSet::new(), "planted, but not listed");
}

#[test]
fn the_scan_finds_each_form_of_a_planted_bug() {
    let code = r#"active("a"); is_active("no"); mutants::active(
        "b"); let bug = if x { "c" } else { "d" }; f("no"); active(bug)"#;
    assert_eq!(planted(code), ["a", "b", "c", "d"]);
}

#[test]
fn only_the_tests_of_the_explorer_enable_the_bugs() {
    let mut found = Vec::new();
    for (path, manifest) in files("Cargo.toml") {
        let mut section = "";
        for line in manifest.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            if line.starts_with('[') {
                section = line;
            } else if line.contains("mutants\"") || line.contains("mutants'") {
                found.push(format!("{} {section}", path.display()));
            }
        }
    }
    assert_eq!(found, ["tests/explore/Cargo.toml [dev-dependencies]"]);
}

fn listed<'a>() -> impl Iterator<Item = &'a str> {
    LISTS.iter().copied().flatten().map(|(name, _)| *name)
}

/// Returns the names that the code passes to `active`, directly or in a variable `bug`.
fn planted(code: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for (at, call) in code.match_indices("active(") {
        let (before, argument) = (&code[..at], code[at + call.len()..].trim_start());
        if before.ends_with(|last: char| last.is_alphanumeric() || "_.".contains(last)) {
            continue;
        }
        if argument.starts_with('"') {
            names.extend(argument.split('"').nth(1));
        } else if argument.starts_with("bug)") {
            let choice = before.rsplit_once("let bug =").unwrap().1.split_once(';').unwrap().0;
            names.extend(choice.split('"').skip(1).step_by(2));
        }
    }
    names
}

/// Reads the files of the workspace whose names have this ending. The paths are relative to its root.
fn files(ending: &str) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let (mut dirs, mut files) = (vec![root.clone()], Vec::new());
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
            if name.starts_with('.') || name == "target" || path.join("CACHEDIR.TAG").exists() {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                dirs.push(path);
            } else if name.ends_with(ending) {
                let text = std::fs::read_to_string(&path).unwrap();
                files.push((path.strip_prefix(&root).unwrap().to_owned(), text));
            }
        }
    }
    files
}
