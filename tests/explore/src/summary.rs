//! The output of the verbs `suite` and `mutants`. Progress goes to stderr, so that `--json` prints one object.

use serde_json::{Value, json};
use slotcask_explore::mutants::{self, Bug, COMPONENTS, Catch};
use slotcask_explore::suite::{Report, Size, Suite};

/// Runs the suite. Returns its figures and violations.
pub fn suite(suite: &Suite, size: Size) -> (Value, Vec<String>) {
    let reports = suite.run(size, |report| {
        let result = if report.failure().is_some() { "FAILED" } else { "ok" };
        let Report { cases, seconds, command, .. } = report;
        eprintln!("{result:6} {cases:7} cases {seconds:6.1} s  {command}");
    });
    let figures = json!({"rows": reports.len(), "seed": suite.seed});
    (figures, reports.iter().filter_map(Report::failure).collect())
}

/// Prints the planted bugs with their effects and the commands that catch them.
pub fn list(suite: &Suite) {
    for bug in mutants::all() {
        let (_, command) = mutants::commands(suite, &bug).next().expect("each row has a size");
        println!("{:<32} {} (caught by {command})", bug.name, bug.effect);
    }
}

/// Searches for the bugs. Returns the figures, and a violation for each bug that was not caught.
pub fn mutants(suite: &Suite, bugs: &[Bug]) -> (Value, Vec<String>) {
    let outcomes = mutants::run(suite, bugs, |bug, outcome| {
        let result = match outcome {
            Ok(Catch { size, cases, row_cases }) => {
                let size = if *size == Size::Quick { "quick" } else { "long" };
                format!("case {cases:6} of {row_cases:6} ({size})")
            }
            Err(_) => "NOT CAUGHT".to_owned(),
        };
        eprintln!("{:32} {:18} {result}", bug.name, bug.row.name);
    });
    let results = || bugs.iter().zip(&outcomes);
    let score = |component: Option<&str>| {
        let planted = results().filter(|(bug, _)| component.is_none_or(|it| it == bug.component));
        let caught = planted.clone().filter(|(_, outcome)| outcome.is_ok());
        format!("{} / {}", caught.count(), planted.count())
    };
    let only_long: Vec<_> = results()
        .filter(|(_, outcome)| outcome.as_ref().is_ok_and(|catch| catch.size == Size::Long))
        .map(|(bug, _)| bug.name)
        .collect();
    let mut figures = json!({"caught / planted": score(None), "only at the long size": only_long});
    for (component, _) in COMPONENTS {
        figures[component] = json!(score(Some(component)));
    }
    let missed = results().filter_map(|(bug, outcome)| {
        Some(format!("{} was not caught: {}", bug.name, outcome.as_ref().err()?))
    });
    (figures, missed.collect())
}
