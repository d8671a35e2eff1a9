//! Measures what a feature of the library costs. The checks of memory have a module each, whose header gives their
//! arguments and method. The other verbs run a group of `compare` in the directory for temporary files.

#![forbid(unsafe_code)]

mod archive;
mod opening;

use slotcask_bench::{Outcome, child, compare};
use std::process::{Command, ExitCode};
use std::time::Duration;

fn group(name: &str, option: &str, number: u64) -> Outcome<ExitCode> {
    let (dir, number) = (tempfile::tempdir()?, number.to_string());
    let dir = dir.path().to_string_lossy();
    compare::run_group(name, &[option, &number, "--dir", &dir, "--json", "/dev/null"])
}

/// Runs this program again, and returns the figures that it prints.
fn figures(arguments: &[&str]) -> Outcome<Vec<f64>> {
    let mut command = Command::new(std::env::current_exe()?);
    child::report_of(command.args(arguments), false, Duration::from_secs(3600))
        .map_err(|error| format!("{arguments:?} {error}").into())
}

fn main() -> Outcome<ExitCode> {
    let args: Vec<String> = std::env::args().skip(2).collect();
    let number = |at: usize, default| args.get(at).map_or(Ok(default), |text| text.parse::<u64>());
    match std::env::args().nth(1).as_deref() {
        Some("archive") if args.first().is_none_or(|word| word == "speed") => {
            group("archive", "--rounds", number(1, 9)?)
        }
        Some("archive") => archive::main(&args).map(|()| ExitCode::SUCCESS),
        Some("encryption") => group("encryption", "--rounds", number(0, 15)?),
        Some("opening") => opening::main(&args),
        // The argument counts turns. The group has two for each 5 ms of a slice.
        Some("typed") => group("overhead", "--slice", number(0, 400)? * 5 / 2),
        _ => {
            eprintln!("usage: cost archive|encryption|opening|typed [ARGUMENT..]");
            Ok(ExitCode::from(2))
        }
    }
}
