//! `bench` runs its measurements and removes its files.

use crate::common::{Place, finish, slotcask, spawn};
use slotcask_testing::wait::until;
use std::path::Path;
use std::process::Command;

#[test]
fn a_tiny_run_reports_every_phase_and_cleans_up() {
    let place = Place::new();
    let dir = place.path("bench");
    let size = ["--seconds", "0.02", "--keys", "200", "--shards", "1", "--log-size", "16M"];
    let run =
        slotcask(&[&["--json", "bench", &dir, "--threads", "3"][..], &size[..]].concat()).exits(0);
    let report = run.json();
    let phases = report["phases"].as_array().unwrap();
    assert_eq!(phases.len(), 7);
    for phase in phases {
        assert!(phase["operations"].as_u64().unwrap() > 0, "{phase}");
        assert!(
            ["durable", "buffered", "in memory"].contains(&phase["durability"].as_str().unwrap())
        );
    }
    assert_eq!(phases[5]["threads"], 64);
    assert!(phases[6]["latency_ns"]["p99"].as_u64().unwrap() > 0);
    let curve = report["curve"].as_array().unwrap();
    let column = |key| curve.iter().map(|point| point[key].as_u64().unwrap()).collect::<Vec<_>>();
    assert_eq!(column("threads"), [1, 3].repeat(5));
    assert_eq!(column("shards"), [1, 1, 1, 1, 1, 1, 1, 1, 1, 3]);
    for pair in curve.chunks(2) {
        let figure = |at: usize, key| pair[at][key].as_f64().unwrap();
        let ratio = figure(1, "operations_per_second") / figure(0, "operations_per_second");
        assert!(ratio > 0.0 && (figure(1, "gain") / ratio - 1.0).abs() < 1e-9, "{pair:?}");
    }
    assert!(!Path::new(&dir).exists());
}

#[test]
fn an_interrupted_run_reports_no_unfinished_phase() {
    let place = Place::new();
    let dir = place.path("bench");
    let child = spawn(&["--json", "bench", &dir, "--seconds", "300", "--log-size", "16M"]);
    until("the run has begun", || Path::new(&dir).exists());
    assert!(
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success()
    );
    let report = finish(child).exits(130).json();
    for list in ["phases", "curve"] {
        assert_eq!(report[list].as_array().map(Vec::len), Some(0), "{list}");
    }
    assert!(!Path::new(&dir).exists());
}

#[test]
fn a_store_is_not_measured_over() {
    let place = Place::with_table(4, 4);
    slotcask(&["bench", &place.db()]).fails(2).says("is a store");
}
