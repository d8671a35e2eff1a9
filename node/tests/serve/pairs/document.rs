//! `docs/internals/PAIRS.md` names a test for each pair of features, and these tests exist.

use std::collections::BTreeSet;
use std::path::Path;

const FEATURES: [&str; 16] = [
    "fixed",
    "cask",
    "ordered",
    "large",
    "shards",
    "followers",
    "clusters",
    "backups",
    "archive",
    "encryption",
    "Redis users",
    "etcd users",
    "expiry",
    "eviction",
    "watches",
    "tools",
];
const PAGE: &str = "docs/internals/PAIRS.md";

/// A file of the repository; empty if it is missing.
fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The cells of the table below a heading, without the line below the table's head.
fn table<'a>(page: &'a str, heading: &str) -> Vec<Vec<&'a str>> {
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let rows = section.lines().filter(|line| line.starts_with('|') && !line.contains("---"));
    rows.map(|row| row.split('|').skip(1).map(|cell| cell.trim_matches([' ', '`'])).collect())
        .collect()
}

/// Whether the file has a test of this name that is not ignored.
fn has_test(file: &str, name: &str) -> bool {
    read(file).split_once(&format!("fn {name}()")).is_some_and(|(before, _)| {
        let head = before.rsplit("\n\n").next().unwrap();
        (head.contains("#[test]") || head.contains("#[tokio::test")) && !head.contains("#[ignore")
    })
}

fn faults(page: &str) -> Vec<String> {
    let (pairs, tests) = (table(page, "Pairs"), table(page, "Tests"));
    let (mut faults, mut numbers) = (Vec::new(), BTreeSet::new());
    for test in &tests[1..] {
        assert!(numbers.insert(test[0]), "two tests have the number {}", test[0]);
        if !has_test(test[1], test[2]) {
            faults.push(format!("{} has no test {}", test[1], test[2]));
        }
    }
    for (at, one) in FEATURES.iter().enumerate() {
        for other in &FEATURES[..at] {
            let row = pairs.iter().find(|row| row[0] == *one);
            let column = pairs[0].iter().position(|name| name == other);
            let cell = row.zip(column).and_then(|(row, column)| row.get(column)).unwrap_or(&"");
            if !cell.split(", ").all(|number| numbers.contains(number.trim_matches('*'))) {
                faults.push(format!("no test for {one} with {other}"));
            }
        }
    }
    faults
}

#[test]
fn each_pair_names_a_test_that_exists() {
    assert_eq!(faults(&read(PAGE)), [""; 0]);
}

#[test]
fn a_missing_pair_or_test_is_noticed() {
    let page = read(PAGE);
    let test = &table(&page, "Tests")[1];
    for row in ["\n| cask | |", "\n| cask | 0, ", "\n| other |"] {
        assert_eq!(faults(&page.replace("\n| cask |", row)), ["no test for cask with fixed"]);
    }
    assert_eq!(faults(&page.replace(test[2], "gone")), [format!("{} has no test gone", test[1])]);
}
