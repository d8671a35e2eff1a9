//! Runs all targets on a few thousand mutated inputs, and on the unchanged seeds.

use slotcask_fuzz::{CANARIES, Outcome, TARGETS, Target, find, replay, smoke};
use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[test]
fn seeds_are_accepted() {
    for target in TARGETS.iter().chain(CANARIES) {
        for seed in (target.seeds)() {
            assert_eq!(replay(target, &seed), Ok(Outcome::Accepted), "{}", target.name);
        }
    }
}

#[test]
fn sealing_a_seed_changes_nothing() {
    for target in TARGETS {
        if let Some(reseal) = target.reseal {
            for seed in (target.seeds)() {
                let mut sealed = seed.clone();
                reseal(&mut sealed);
                let at = sealed.iter().zip(&seed).position(|(a, b)| a != b);
                assert!(sealed == seed, "{} at {at:?} of {}", target.name, seed.len());
            }
        }
    }
}

#[test]
fn sealing_takes_any_bytes() {
    for target in TARGETS {
        let Some(reseal) = target.reseal else { continue };
        for seed in (target.seeds)() {
            for len in (0..seed.len().min(600)).chain(seed.len().saturating_sub(40)..seed.len()) {
                reseal(&mut seed[..len].to_vec());
            }
        }
        for fill in [0, 0x7f, 0xff] {
            for len in 0..600 {
                reseal(&mut vec![fill; len]);
            }
        }
    }
}

/// Runs a target on mutated inputs. Returns the description of its failure, if it fails.
fn failure_of(target: &Target) -> Option<String> {
    const EXECUTIONS: u64 = 5_000;
    match smoke(target, 7, EXECUTIONS) {
        Ok(accepted) => {
            // A target that accepts no mutated input tests only its checksum.
            assert!(accepted > 0, "{} accepted nothing", target.name);
            assert!(accepted < EXECUTIONS || target.name == "reader", "{}", target.name);
            None
        }
        Err(failure) => {
            Some(format!("{}: {}\n{}", target.name, failure.message, failure.input.escape_ascii()))
        }
    }
}

#[test]
fn targets_hold() {
    // This test outlasts the others of its binary, so a second thread shares its work.
    let next = AtomicUsize::new(0);
    let work = || {
        let targets = std::iter::from_fn(|| TARGETS.get(next.fetch_add(1, Relaxed)));
        targets.filter_map(failure_of).collect::<Vec<_>>()
    };
    let failures = std::thread::scope(|scope| {
        let other = scope.spawn(work);
        [work(), other.join().unwrap()].concat()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn inputs_that_once_failed_pass() {
    let list = |dir: &Path| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    for dir in list(&Path::new(env!("CARGO_MANIFEST_DIR")).join("found")) {
        let target = find(dir.file_name().unwrap().to_str().unwrap()).expect("a target's name");
        for file in list(&dir) {
            let result = replay(&target, &std::fs::read(&file).unwrap());
            assert!(result.is_ok(), "{}: {result:?}", file.display());
        }
    }
}

#[test]
fn one_seed_gives_one_run() {
    for target in ["record", "log_scan", "resp"].map(|name| find(name).unwrap()) {
        assert_eq!(smoke(&target, 1, 2_000), smoke(&target, 1, 2_000), "{}", target.name);
    }
}

#[test]
fn names_are_unique() {
    let mut names = HashSet::new();
    for target in TARGETS.iter().chain(CANARIES) {
        assert!(names.insert(target.name), "{} stands twice", target.name);
    }
}
