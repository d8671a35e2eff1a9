//! The guard against losses of speed. It counts the instructions, flushes, reads and bytes of common operations, which
//! unlike times are the same in every run, and fails if a count is 3 % above its recorded value.
//!
//! ```sh
//! slotcask-guard check FILE DIRECTORY    # compares with the values in FILE; works in DIRECTORY
//! slotcask-guard record FILE DIRECTORY   # writes FILE
//! slotcask-guard planted FILE DIRECTORY  # as `check`, but `fixed: put` does 5 % more work
//! slotcask-guard run DIRECTORY           # runs the operations, and prints their counts without instructions
//! slotcask-guard lines DIRECTORY         # checks the cache lines that calls on two threads share
//! ```
//!
//! `.ci/guard` builds and runs it. Instructions are counted by valgrind's callgrind, which leaves a profile of each
//! operation in DIRECTORY.

#![deny(unsafe_code)]

mod counts;
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
mod lines;
mod meter;
mod operations;
mod reader;
mod snapshots;

use counts::{Counts, INSTRUCTIONS};
use std::path::Path;
use std::process::{Command, ExitCode};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Outcome<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [verb @ ("run" | "run-planted"), dir] => {
            print!("{}", operations::run(Path::new(dir), verb != "run")?)
        }
        #[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
        ["lines", dir] => return count_lines(dir),
        ["record", file, dir] => std::fs::write(file, measure("run", Path::new(dir))?.to_string())?,
        [verb @ ("check" | "planted"), file, dir] => {
            let run = if verb == "check" { "run" } else { "run-planted" };
            let recorded: Counts = std::fs::read_to_string(file)?.parse()?;
            let (report, is_within) = measure(run, Path::new(dir))?.compare(&recorded);
            print!("{report}");
            if !is_within {
                println!(
                    "FAILED: find the cause, or run `.ci/guard record` and say why in the commit"
                );
                return Ok(ExitCode::FAILURE);
            }
        }
        _ => {
            return Err(
                "usage: slotcask-guard check|planted|record FILE DIRECTORY, or run|lines DIRECTORY"
                    .into(),
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Counts the shared cache lines, in a process that has started with the necessary settings.
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
fn count_lines(dir: &str) -> Outcome<ExitCode> {
    if std::env::var("GLIBC_TUNABLES").as_deref() != Ok(lines::GLIBC_TUNABLES) {
        let mut again = Command::new(std::env::current_exe()?);
        again.args(["lines", dir]).env("GLIBC_TUNABLES", lines::GLIBC_TUNABLES);
        return Err(std::os::unix::process::CommandExt::exec(&mut again).into());
    }
    Ok(if lines::run(Path::new(dir))? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the operations under callgrind, which writes one profile after each.
fn measure(run: &str, dir: &Path) -> Outcome<Counts> {
    let profiles = dir.join("profile");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--collect-atstart=no"])
        .args(
            ["toggle-collect", "dump-after"]
                .map(|option| format!("--{option}={}", meter::MEASURED)),
        )
        .arg(format!("--callgrind-out-file={}", profiles.display()))
        .arg(std::env::current_exe()?)
        .args([run.as_ref(), dir.as_os_str()])
        .output()
        .map_err(|error| {
            format!("cannot start valgrind, which counts the instructions: {error}")
        })?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let mut counts: Counts = String::from_utf8(output.stdout)?.parse()?;
    for (operation, number) in counts.operations.iter_mut().zip(1..) {
        let profile = std::fs::read_to_string(profiles.with_extension(number.to_string()))?;
        let total = profile.lines().find_map(|line| line.strip_prefix("totals: "));
        let total: u64 = total.ok_or("a profile has no total")?.trim().parse()?;
        if total < operation.calls {
            return Err(format!("callgrind has not counted {}", operation.name).into());
        }
        operation.counts[INSTRUCTIONS] = total / operation.calls;
    }
    Ok(counts)
}
