//! Runs the library's operations in a child process, on a store that this process has filled.

mod maps;
mod services;
mod store;
mod threads;

use crate::meter::{self, Meter, Rounds};
use crate::promises::Promises;
use crate::{Outcome, Run};
use std::hint::black_box;

/// Callgrind counts between calls of these two. Their bodies differ, so that the compiler keeps both.
const MARKS: [&str; 2] = ["growth::library::start", "growth::library::end"];

#[inline(never)]
fn start() {
    black_box(0);
}

#[inline(never)]
fn end() {
    black_box(1);
}

pub fn run(run: &Run<'_>) -> Outcome<Rounds> {
    let stores = run.dir.join("stores");
    std::fs::create_dir(&stores)?;
    store::fill(&stores.join("store"), run.scale)?;
    let profiles = run.is_profiled.then_some(run.dir.as_path());
    let mut command = meter::command(&std::env::current_exe()?, profiles, MARKS);
    command.arg("operations").arg(&stores).arg(run.scale.to_string());
    command.args([run.is_cold, run.is_profiled].map(|it| it.to_string()));
    let output = command.output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    std::fs::remove_dir_all(stores)?;
    let round = |line: &str| {
        let (name, counts) = line.split_once('|')?;
        let counts: Vec<u64> =
            counts.split(' ').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        Some((name.to_owned(), counts.try_into().ok()?))
    };
    let rounds = String::from_utf8(output.stdout)?.lines().map(round).collect::<Option<_>>();
    Ok(Rounds(rounds.ok_or("the child has printed something else than counts")?))
}

/// Runs the operations, and prints a line for each round.
pub fn child(arguments: &[&str]) -> Outcome<()> {
    let [dir, scale, is_cold, is_profiled] = arguments else {
        return Err("`operations` is for the check itself".into());
    };
    let scale = &scale.parse()?;
    let (is_cold, is_profiled) = (is_cold.parse()?, is_profiled.parse()?);
    let run = Run { scale, is_cold, is_profiled, is_long: false, dir: dir.into() };
    let mut meter = Meter::new((!is_profiled).then(std::process::id), |is_start| {
        black_box(if is_start { start as fn() } else { end })();
        Ok(())
    });
    // Without threads, few rounds meet other upkeep.
    meter.first_round = u64::from(is_profiled);
    meter.repeated = Promises::read()?.cached;
    store::measure(&mut meter, &run)?;
    // The run without a cache is the control.
    if !is_profiled && meter.uncached.is_empty() == is_cold {
        let (cache, names) = (if is_cold { "without" } else { "with" }, &meter.uncached);
        return Err(
            format!("{cache} a cache, these repeated reads need the disk: {names:?}").into()
        );
    }
    meter.first_round = 0;
    threads::measure(&mut meter, &run)?;
    for (name, counts) in meter.rounds.0 {
        println!("{name}|{}", counts.map(|count| count.to_string()).join(" "));
    }
    Ok(())
}

/// Drops the answer of a call.
fn done<T>(answer: slotcask::Result<T>) -> Outcome<()> {
    black_box(answer?);
    Ok(())
}

/// Fails if a call has found nothing, because its cost would then say nothing.
fn found<T>(answer: slotcask::Result<Option<T>>) -> Outcome<()> {
    answer?.map(drop).ok_or_else(|| "a row is missing".into())
}
