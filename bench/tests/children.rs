//! Rows of `compare` with child processes, at small sizes. The rows of fixed tables fill whole logs, which takes too
//! long for a test; `compare --tiny` runs them.

use std::process::Command;

#[test]
fn cask_and_ordered_tables_are_measured_in_child_processes() {
    let dir = tempfile::tempdir().unwrap();
    let json = dir.path().join("compare.json");
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    compare.args(["--tiny", "--rounds", "1", "--keys", "300", "--cask-keys", "300"]);
    compare.args(["--only", "cask-memory,cask-open,ordered-memory", "--engines", "slotcask"]);
    compare.arg("--dir").arg(dir.path().join("stores")).arg("--json").arg(&json);
    let output = compare.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let document: serde_json::Value =
        serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    let rows = document["rows"].as_array().unwrap();
    // 16 rows for memory, 8 for opening times, and 2 for the memory of ordered tables.
    assert_eq!(rows.len(), 26);
    assert!(rows.iter().all(|row| row["figures"]["slotcask"]["median"].is_number()));
}

#[test]
fn each_typed_workload_reports_all_its_figures() {
    let dir = tempfile::tempdir().unwrap();
    let json = dir.path().join("compare.json");
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    compare.args(["--tiny", "--rounds", "1", "--only", "typed"]);
    compare.arg("--dir").arg(dir.path().join("stores")).arg("--json").arg(&json);
    let output = compare.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let document: serde_json::Value =
        serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    let rows = document["rows"].as_array().unwrap();
    let listed = slotcask_bench::bars::ROWS.iter().filter(|row| row.group.starts_with("typed-"));
    assert_eq!(rows.len(), listed.count());
    assert!(rows.iter().all(|row| row["figures"]["slotcask"]["median"].is_number()));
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
    let dir = tempfile::tempdir().unwrap();
    let (stores, json) = (dir.path().join("stores"), dir.path().join("compare.json"));
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    compare.args(["--tiny", "--only", "large", "--engines", "slotcask"]);
    compare.arg("--dir").arg(&stores).arg("--json").arg(&json);
    let output = compare.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let document: serde_json::Value =
        serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    let rows = document["rows"].as_array().unwrap();
    // The reads per get are missing where the system does not count them.
    assert_eq!(rows.len(), 9 + usize::from(slotcask_bench::machine::read_calls().is_some()));
    assert!(rows.iter().all(|row| row["figures"]["slotcask"]["median"].is_number()));
    assert!(document["large"]["page_cache_limited"].is_boolean());
    assert!(!stores.exists());
}
