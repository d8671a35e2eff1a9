//! Measures the suite with planted bugs. Each bug must fail its row, and that row must pass without a bug.

mod bugs;

use crate::suite::{Report, Size, Suite};
pub use bugs::{Bug, COMPONENTS, all};
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// The first violation that a bug caused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Catch {
    /// The smallest size that catches the bug.
    pub size: Size,
    /// Number of cases until the violation.
    pub cases: u64,
    /// Number of cases that the row has at this size without a bug.
    pub row_cases: u64,
}

/// The reason why a bug does not count as caught.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Miss {
    /// The row ran the bug's code, and passed at both sizes.
    Passed,
    /// The row did not run the bug's code.
    NotReached,
    /// The row panicked, and the table of bugs does not expect that message.
    UnexpectedPanic(String),
    /// The row also fails without a bug.
    ControlFailed(String),
    /// The row gave no report.
    NoReport(String),
}

impl std::fmt::Display for Miss {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Passed => write!(out, "its row passed"),
            Self::NotReached => write!(out, "its row did not reach it"),
            Self::UnexpectedPanic(what) => write!(out, "an unexpected panic: {what}"),
            Self::ControlFailed(what) => write!(out, "its row fails without a bug: {what}"),
            Self::NoReport(what) => write!(out, "{what}"),
        }
    }
}

/// The result for one bug.
pub type Outcome = Result<Catch, Miss>;

/// The report of each command without a bug. A control runs once, after the first catch of its command.
type Controls = BTreeMap<String, OnceLock<Report>>;

/// Searches for each bug with its row: at the quick size, then at the long one. Calls `show` when a search ends.
pub fn run(suite: &Suite, bugs: &[Bug], show: impl Fn(&Bug, &Outcome) + Sync) -> Vec<Outcome> {
    let commands = bugs.iter().flat_map(|bug| commands(suite, bug));
    let controls = commands.map(|(_, command)| (command, OnceLock::new())).collect();
    suite.map(bugs, |bug| {
        let outcome = search(suite, bug, &controls);
        show(bug, &outcome);
        outcome
    })
}

/// Lists the commands that search for a bug, the smallest first.
pub fn commands(suite: &Suite, bug: &Bug) -> impl Iterator<Item = (Size, String)> {
    let sizes = [Size::Quick, Size::Long].into_iter();
    sizes.filter_map(|size| Some((size, suite.command(&bug.row, size)?)))
}

fn search(suite: &Suite, bug: &Bug, controls: &Controls) -> Outcome {
    let mut was_reached = false;
    for (size, command) in commands(suite, bug) {
        let report = suite.explore(&format!("{command} --plant {}", bug.name));
        was_reached |= report.was_reached;
        let Some(failure) = report.failure() else { continue };
        if report.error.is_some() {
            return Err(Miss::NoReport(failure));
        }
        if !report.was_reached {
            return Err(Miss::NotReached);
        }
        // Explorations report panics as violations, so the violation alone proves nothing.
        if report.panic.is_some_and(|panic| bug.panic.is_none_or(|text| !panic.contains(text))) {
            return Err(Miss::UnexpectedPanic(failure));
        }
        let control = controls[&command].get_or_init(|| suite.explore(&command));
        return match control.failure() {
            Some(failure) => Err(Miss::ControlFailed(failure)),
            None => Ok(Catch { size, cases: report.cases, row_cases: control.cases }),
        };
    }
    Err(if was_reached { Miss::Passed } else { Miss::NotReached })
}
