//! Measures ordinary tests by the planted bugs of `slotcask_format::mutants` that they catch.
//!
//! A search runs a test once without a bug, as a control, and then once with each bug. A bug is caught if its code has
//! run and the test has failed in the expected way. This command runs all searches:
//!
//! ```sh
//! cargo test --workspace --tests planted -- --ignored --nocapture
//! ```

use slotcask_format::mutants;
use std::panic::{self, Location};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::time::Duration;

/// Defines the ignored test `planted_bugs_are_caught` from rows of the form
/// `test { "bug" => "failure" | "other failure", }`. A failure is a fragment of the panic's message, or of the line of
/// code that panics.
#[macro_export]
macro_rules! searches {
    ($($test:path { $($bug:literal => $($failure:literal)|+,)+ })+) => {
        #[test]
        #[ignore = "repeats other tests with planted bugs"]
        fn planted_bugs_are_caught() {
            $crate::planted::assert_caught(&[$($crate::planted::Search {
                name: stringify!($test),
                test: $test,
                bugs: &[$(($bug, &[$($failure),+])),+],
            }),+]);
        }
    };
}
pub use searches;

/// Searches measure the default seeds and sizes.
const USE_DEFAULTS: &str = "unset SLOTCASK_SEED SLOTCASK_SEEDS SLOTCASK_TEST_SEEDS SLOTCASK_TEST_CUTS \
    SLOTCASK_RAFT_SEED SLOTCASK_RAFT_STATES SLOTCASK_WATCH_EVENTS";

static IS_SEARCHING: AtomicBool = AtomicBool::new(false);
static CASES: AtomicU64 = AtomicU64::new(0);

/// Marks the start of a test's next seed or round, so that a search can report how many a bug needs.
pub fn begin_case() {
    CASES.fetch_add(1, Relaxed);
}

/// Returns the limit of a wait that a bug makes endless. A search shortens it, also for its control.
pub fn patience(usual: Duration) -> Duration {
    if IS_SEARCHING.load(Relaxed) { usual / 6 } else { usual }
}

/// A test, and the bugs that it must catch, each with the failures that count.
pub struct Search {
    /// The name of the test.
    pub name: &'static str,
    /// The test.
    pub test: fn(),
    /// Each bug with its failures.
    pub bugs: &'static [(&'static str, &'static [&'static str])],
}

/// Activates bugs. The tests of this harness have their own.
pub struct Switch {
    /// Activates one bug, or none.
    pub pick: fn(Option<&str>),
    /// True if the code of the active bug has run.
    pub was_reached: fn() -> bool,
}

/// Runs the searches in their own process, and prints one line for each bug.
pub fn assert_caught(searches: &[Search]) {
    crate::alone::alone_after(USE_DEFAULTS, || {
        IS_SEARCHING.store(true, Relaxed);
        let switch = Switch { pick: mutants::pick, was_reached: mutants::was_reached };
        let mut faults = Vec::new();
        for verdict in searches.iter().flat_map(|search| search.run(&switch)) {
            match verdict {
                Ok(catch) => println!("{catch}"),
                Err(fault) => faults.push(format!("{fault:.2000}")),
            }
        }
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    });
}

impl Search {
    /// Returns a verdict for each bug, or one error if the control fails. No other test may run in this process.
    pub fn run(&self, switch: &Switch) -> Vec<Result<String, String>> {
        let name = self.name;
        let cases = match observe(self.test) {
            Ok(cases) => cases,
            Err(panics) => return vec![Err(format!("{name} fails without a bug: {panics:?}"))],
        };
        let judge = |(bug, failures): &(&str, &[&str])| {
            (switch.pick)(Some(bug));
            let (outcome, was_reached) = (observe(self.test), (switch.was_reached)());
            (switch.pick)(None);
            if !was_reached {
                return Err(format!("missed {bug}: {name} does not reach it: {outcome:?}"));
            }
            let panics = outcome.err().ok_or(format!("missed {bug}: {name} passes"))?;
            let is_expected = |panic: &&Panic| failures.iter().any(|it| panic.text.contains(it));
            match panics.iter().find(is_expected) {
                Some(Panic { case, .. }) => {
                    Ok(format!("caught {bug}: case {case} of {cases}, by {name}"))
                }
                None => Err(format!("missed {bug}: {name} fails without {failures:?}: {panics:?}")),
            }
        };
        self.bugs.iter().map(judge).collect()
    }
}

#[derive(Debug)]
struct Panic {
    case: u64,
    /// The line of code, its location, and the message.
    text: String,
}

/// Runs a test. Returns the number of its cases if it passes, and otherwise the panics of all threads.
fn observe(test: fn()) -> Result<u64, Vec<Panic>> {
    let case = || CASES.load(Relaxed).max(1);
    let (sender, panics) = mpsc::channel();
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let code = info.location().and_then(line_at).unwrap_or_default();
        let _ = sender.send(Panic { case: case(), text: format!("`{code}` {info}") });
    }));
    CASES.store(0, Relaxed);
    let outcome = panic::catch_unwind(test);
    panic::set_hook(usual);
    outcome.map(|()| case()).map_err(|_| panics.try_iter().collect())
}

/// Reads a line of code. Its path is relative to the workspace.
fn line_at(location: &Location<'_>) -> Option<String> {
    let mut dirs = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let code = dirs.find_map(|dir| std::fs::read_to_string(dir.join(location.file())).ok())?;
    Some(code.lines().nth(location.line() as usize - 1)?.trim().to_owned())
}
