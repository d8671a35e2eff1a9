//! `compare --earlier`: runs this build and an earlier one in turns, and reports the rows that became slower.
//!
//! Times on a shared machine vary more than most losses. A row therefore counts as slower only if it loses every round,
//! by a clear median, and does so again in a second series of its group.

use crate::args::Args;
use crate::bars::{Better, OURS, row};
use crate::engine::Outcome;
use crate::measure::median;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, ExitCode};

/// A row is slower if the median of its ratios is below this.
const SLOWER: f64 = 0.85;

/// The figure of each row in one run.
type Figures = BTreeMap<String, f64>;
/// For each row, the factor by which this build was better in each round.
type Ratios = BTreeMap<&'static str, Vec<f64>>;

/// Runs one round of a group with slotcask alone.
fn figures(program: &Path, args: &Args, group: &str) -> Outcome<Figures> {
    let mut command = Command::new(program);
    command.args(["--rounds", "1", "--engines", OURS, "--only", group]);
    for (option, number) in [
        ("--keys", args.keys),
        ("--stall-keys", args.stall_keys()),
        ("--cask-keys", args.cask_keys),
        ("--seed", args.seed),
        ("--slice", args.slice.as_millis() as u64),
    ] {
        command.arg(option).arg(number.to_string());
    }
    if program == std::env::current_exe()? {
        command.arg("--shards").arg(args.shards.to_string());
    }
    let output = command.arg("--dir").arg(&args.dir).arg("--json").arg(&args.json).output();
    let output = output.map_err(|error| format!("{}: {error}", program.display()))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let document: Value = serde_json::from_slice(&std::fs::read(&args.json)?)?;
    let figure = |row: &Value| {
        Some((row["row"].as_str()?.to_owned(), row["figures"][OURS]["median"].as_f64()?))
    };
    Ok(document["rows"].as_array().into_iter().flatten().filter_map(figure).collect())
}

fn add_round(ratios: &mut Ratios, now: &Figures, then: &Figures) {
    for (row, now, then) in now.iter().filter_map(|(id, now)| Some((row(id)?, now, then.get(id)?)))
    {
        let ratio = if row.better == Better::Higher { now / then } else { then / now };
        ratios.entry(row.id).or_default().push(ratio);
    }
}

fn is_slower(ratios: &[f64]) -> bool {
    ratios.iter().all(|ratio| *ratio < 1.0) && median(ratios) < SLOWER
}

/// Runs all rounds of a group, and prints its ratios. Returns the rows that were slower.
fn series(earlier: &Path, args: &Args, group: &str) -> Outcome<BTreeSet<&'static str>> {
    let (this, mut ratios) = (std::env::current_exe()?, Ratios::new());
    for round in 0..args.rounds {
        // The builds take turns at going first.
        let first = if round % 2 == 0 { Some(figures(earlier, args, group)?) } else { None };
        let now = figures(&this, args, group)?;
        let then = first.map_or_else(|| figures(earlier, args, group), Ok)?;
        add_round(&mut ratios, &now, &then);
    }
    if ratios.is_empty() {
        return Err(format!("the builds share no row of {group}; leave it out with --only").into());
    }
    for (id, rounds) in &ratios {
        let each: Vec<String> = rounds.iter().map(|ratio| format!("{ratio:.2}")).collect();
        println!("{id:<34} {:>6.2} of the earlier build ({})", median(rounds), each.join(" "));
    }
    Ok(ratios.into_iter().filter(|(_, rounds)| is_slower(rounds)).map(|(id, _)| id).collect())
}

/// Compares `groups` with the program `earlier`. Fails if a row became slower.
pub fn run(earlier: &Path, args: &Args, groups: &[&str]) -> Outcome<ExitCode> {
    let mut slower: Vec<&str> = Vec::new();
    for group in groups {
        let first = series(earlier, args, group)?;
        if !first.is_empty() {
            println!("again, for {first:?}");
            slower.extend(first.intersection(&series(earlier, args, group)?));
        }
    }
    println!("{} rows are slower than in the earlier build: {slower:?}", slower.len());
    Ok(if slower.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_slower_if_it_clearly_loses_every_round() {
        let figures = |load: f64, rate: f64| {
            Figures::from([("load".to_owned(), load), ("sync put, 1 thread".to_owned(), rate)])
        };
        let mut ratios = Ratios::new();
        for (load, rate) in [(125.0, 5.0), (200.0, 11.0), (125.0, 5.0)] {
            add_round(&mut ratios, &figures(load, rate), &figures(100.0, 10.0));
        }
        assert_eq!(ratios["load"], [0.8, 0.5, 0.8]);
        assert!(is_slower(&ratios["load"]));
        assert!(!is_slower(&ratios["sync put, 1 thread"]), "it has won a round");
        assert!(!is_slower(&[0.9, 0.95, 0.8]), "the loss is within the noise");
    }
}
