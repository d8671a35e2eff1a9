//! Eight workers finish all jobs, although their process is killed at random, and each of them drops jobs or is late.

use super::shared::queues::{check_jobs, jobs_and_counts, push_jobs, work};
use crate::alone::child_test;
use crate::common::{Random, with_seeds};
use slotcask::Store;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const DIRECTORY: &str = "SLOTCASK_WORKERS_DIRECTORY";
const JOBS: u32 = 100_000;

#[test]
#[ignore = "started by the test below"]
fn process() {
    let store = Store::open(std::env::var(DIRECTORY).unwrap()).unwrap();
    let ((queue, done), store) = (jobs_and_counts(&store).unwrap(), &store);
    std::thread::scope(|scope| {
        for worker in 0..8 {
            let (mut random, queue) = (Random(done.len() << 8 | worker), &queue);
            let dies = move || {
                println!("take");
                random.below(10)
            };
            scope.spawn(move || work(store, dies, || queue.is_empty().unwrap()).unwrap());
        }
    });
}

#[test]
fn each_job_has_its_effect_exactly_once() {
    with_seeds(1, |seed| {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), Random(seed));
        let path = dir.path().join("store");
        push_jobs(&Store::open(&path).unwrap(), JOBS);
        for kills in 0.. {
            let mut command = child_test(module_path!(), "process");
            let mut child = command.env(DIRECTORY, &path).stdout(Stdio::piped()).spawn().unwrap();
            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
            // The last process runs to its end.
            if lines
                .nth(if kills < 10 { 20 + random.below(120) as usize } else { usize::MAX })
                .is_some()
            {
                child.kill().and_then(|()| child.wait()).unwrap();
                continue;
            }
            assert!(child.wait().unwrap().success() && kills >= 5, "after {kills} kills");
            break;
        }
        check_jobs(&Store::open(&path).unwrap(), JOBS);
    });
}
