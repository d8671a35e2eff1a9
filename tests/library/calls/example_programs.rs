//! Runs the example programs for typed maps. The process of the queue example is killed repeatedly.

#[path = "../../../examples/limiter.rs"]
#[expect(dead_code, reason = "its main is not run here")]
mod limiter;
#[path = "../../../examples/queue.rs"]
#[expect(dead_code, reason = "its main is not run here")]
mod queue;
#[path = "../../../examples/sessions.rs"]
#[expect(dead_code, reason = "its main is not run here")]
mod sessions;

use crate::alone::child_test;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const DIRECTORY: &str = "SLOTCASK_QUEUE_DIRECTORY";
const ALL_DONE: &str = "0 jobs left, 10000 results, 10000 of them once";

fn answer(run: impl FnOnce(&str) -> slotcask::Result<String>) -> String {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path().join("store").to_str().unwrap()).unwrap()
}

#[test]
fn the_first_program_of_the_readme_is_the_quickstart() {
    let quickstart = include_str!("../../../examples/quickstart.rs");
    let (_, program) = quickstart.split_once("\n\n").unwrap();
    assert!(include_str!("../../../README.md").contains(program));
}

#[test]
fn sessions_end() {
    assert_eq!(answer(sessions::run), "8 sessions end within the hour, 7 are left");
}

#[test]
fn the_limit_holds() {
    // 5 requests pass in each of three seconds. The counts of the last second are still needed.
    assert_eq!(answer(limiter::run), "15 of 48 requests passed, 10 forgotten");
}

/// Runs the queue example in a child process, which the test below kills.
#[test]
#[ignore = "started by the test below"]
fn worker_process() {
    println!("{}", queue::run(&std::env::var(DIRECTORY).unwrap()).unwrap());
}

#[test]
fn each_job_is_done_once_though_workers_are_killed() {
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        let mut command = child_test(module_path!(), "worker_process");
        command.env(DIRECTORY, dir.path().join("store")).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        (child, lines)
    };
    for last in ["job 1000", "job 4000", "job 7000"] {
        let (mut child, mut lines) = start();
        assert!(lines.any(|line| line.ends_with(last)), "it came to an end before {last}");
        child.kill().unwrap();
        child.wait().unwrap();
    }
    let (mut child, lines) = start();
    let lines: Vec<String> = lines.collect();
    assert!(child.wait().unwrap().success());
    assert!(lines.iter().any(|line| line.ends_with(ALL_DONE)), "{lines:#?}");
}
