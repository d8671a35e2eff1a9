//! Rows of `compare` with child processes, at small sizes. The rows of fixed tables fill whole logs, which takes too
//! long for a test; `compare --tiny` runs them.

use serde_json::Value;
use std::process::Command;

/// Runs `compare --tiny`, and checks that it leaves no store and has a figure in each row. Returns the JSON and the
/// number of its rows.
fn compare(arguments: &str) -> (Value, usize) {
    let dir = tempfile::tempdir().unwrap();
    let (stores, json) = (dir.path().join("stores"), dir.path().join("compare.json"));
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    compare.args(["--tiny", "--rounds", "1"]).args(arguments.split(' '));
    let output = compare.arg("--dir").arg(&stores).arg("--json").arg(&json).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!stores.exists());
    let document: Value = serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    let rows = document["rows"].as_array().unwrap();
    assert!(rows.iter().all(|row| row["figures"]["slotcask"]["median"].is_number()));
    let count = rows.len();
    (document, count)
}

#[test]
fn cask_and_ordered_tables_are_measured_in_child_processes() {
    let groups = "--only cask-memory,cask-open,ordered-memory --engines slotcask";
    // 16 rows for memory, 8 for opening times, and 2 for the memory of ordered tables.
    assert_eq!(compare(&format!("--keys 300 --cask-keys 300 {groups}")).1, 26);
}

#[test]
fn each_typed_workload_reports_all_its_figures() {
    let listed = slotcask_bench::bars::ROWS.iter().filter(|row| row.group.starts_with("typed-"));
    assert_eq!(compare("--only typed").1, listed.count());
}

#[test]
fn an_unknown_group_is_refused() {
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    let output = compare.args(["--earlier", "none", "--only", "dta"]).output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no group"));
}

#[test]
fn a_large_table_goes_through_all_phases() {
    let (document, rows) = compare("--only large --engines slotcask");
    // The reads per get are missing where the system does not count them.
    assert_eq!(rows, 9 + usize::from(slotcask_bench::machine::read_calls().is_some()));
    assert!(document["large"]["page_cache_limited"].is_boolean());
}
