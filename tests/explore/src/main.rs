//! Runs the verbs of the explorer, and prints their figures.

#![forbid(unsafe_code)]

mod args;
#[path = "../../../raft/tests/common/mod.rs"]
mod raft_log;
mod summary;

use args::{Args, Command, Component, Lives, Medium, SuiteArgs};
use clap::Parser;
use serde_json::json;
use slotcask_explore::crash::{self, Budget, Tally};
use slotcask_explore::cuts::replay;
use slotcask_explore::suite::Suite;
use slotcask_explore::tables::Tables;
use slotcask_explore::{
    archives, beside, catalogue, copies, damage, interleave, io_error, kill, killed, lengths,
    manifest, mutants, pairs, race, reader, replicate, resurrect, waves,
};
use slotcask_format::mutants::{ARE_BUILT, pick, was_reached};
use slotcask_io::sim::Profile;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Number of states from which an exploration with 512-byte sectors must hit every row of the recovery table that a
/// crash can cause. This is not required with 4 KiB blocks: a small flush is then a single block, which leaves no trace
/// if it is destroyed.
const ROWS_FROM: u64 = 50_000;

/// The first panic of any thread.
static PANIC: OnceLock<String> = OnceLock::new();

/// Runs each part on its own thread.
fn in_parts<T: Send>(threads: u64, run: impl Fn(u64, u64) -> T + Sync) -> Vec<T> {
    let run = &run;
    std::thread::scope(|scope| {
        let parts: Vec<_> =
            (0..threads).map(|part| scope.spawn(move || run(part, threads))).collect();
        parts.into_iter().map(|part| part.join().expect("a violation is no panic")).collect()
    })
}

/// Explores Raft logs. Each thread has other seeds.
fn run_raft(states: u64, seed: u64, threads: u64) -> (serde_json::Value, Vec<String>) {
    let parts = in_parts(threads, |part, threads| {
        raft_log::explore::explore(seed + (part << 32), states.div_ceil(threads))
    });
    let (found, violations): (Vec<_>, Vec<_>) = parts.into_iter().partition(Result::is_ok);
    let found: Vec<_> = found.into_iter().flatten().collect();
    let figures = json!({
        "states": found.iter().map(|tally| tally.states).sum::<u64>(),
        "second losses": found.iter().map(|tally| tally.second).sum::<u64>(),
        "lives": found.iter().map(|tally| tally.lives).sum::<u64>(),
    });
    (figures, violations.into_iter().filter_map(Result::err).collect())
}

fn refuse(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::from(2)
}

fn main() -> ExitCode {
    let args = Args::parse();
    let needs_bugs =
        args.plant.is_some() || matches!(args.command, Command::Mutants { list: false, .. });
    if needs_bugs && !ARE_BUILT {
        return refuse("this build has no planted bugs; use that of `cargo test --workspace`");
    }
    pick(args.plant.as_deref());
    // Panics inside an explored store are reported as violations, together with their script.
    std::panic::set_hook(Box::new(|info| {
        PANIC.get_or_init(|| info.to_string());
        if std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0") {
            eprintln!("{info}");
        }
    }));
    let (as_json, started) = (args.json, Instant::now());
    std::panic::catch_unwind(|| run(args, started)).unwrap_or_else(|_| {
        finish(as_json, json!({}), &["the exploration panicked".to_owned()], started)
    })
}

fn run(args: Args, started: Instant) -> ExitCode {
    slotcask_explore::life::let_logs_stream(args.streams);
    if args.encrypted {
        slotcask_explore::encrypted::turn_on();
    }
    if args.windows {
        slotcask_io::sim::use_windows_rules(matches!(args.command, Command::Beside { .. }));
    }
    let large = args.large;
    let tables = |cask: bool| match (large, cask) {
        (true, _) => Tables::Large,
        (_, true) => Tables::Cask,
        _ => Tables::Fixed,
    };
    let suite = |SuiteArgs { seed, jobs }| Suite {
        explorer: std::env::current_exe().expect("the explorer has a path"),
        seed,
        encrypted: args.encrypted,
        streams: args.streams,
        windows: args.windows,
        jobs: jobs.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from),
    };
    let unit = args.command.unit();
    let (mut figures, violations) = match args.command {
        Command::Suite { .. } | Command::Mutants { .. } if large || args.plant.is_some() => {
            return refuse("--large and --plant apply to single explorations");
        }
        Command::Suite { size, settings } => summary::suite(&suite(settings), size),
        Command::Crash { component: Lives::Raft, .. }
        | Command::Lengths
        | Command::Archives { directed: true, .. }
        | Command::Archives { transfers: true, .. }
            if large =>
        {
            eprintln!(
                "this exploration has no workloads with large tables; run it without --large"
            );
            return ExitCode::from(2);
        }
        Command::Crash { states, max_states, seed, threads, component: Lives::Raft, .. } => {
            run_raft(max_states.unwrap_or(states), seed, threads.max(1))
        }
        Command::Crash {
            states,
            max_states,
            sample,
            once,
            ends,
            seconds,
            seed,
            threads,
            profile,
            protected,
            component,
            reproduce,
        } => {
            let profile =
                if profile == Medium::Sector { Profile::Sector512 } else { Profile::Block4k };
            let budget = Budget {
                states,
                time: Duration::from_secs(seconds),
                seed,
                profile,
                protected,
                part: (0, 1),
                tables: tables(component == Lives::Cask),
            };
            if let Some(count) = ends {
                let tally = crash::ends(&budget, count);
                (json!({"lives": tally.lives}), tally.violations)
            } else {
                let tally = match max_states {
                    Some(limit) => crash::bounded(&budget, limit, sample, once),
                    None => run_crash(&budget, threads.max(1), reproduce.as_deref()),
                };
                crash_figures(&budget, tally, started)
            }
        }
        Command::Bitflip { flips, seed } => run_damage(flips, seed, false, large),
        Command::Misplace { faults, seed } => run_damage(faults, seed, true, large),
        Command::IoError { scripts, lives, component } => {
            let tally = io_error::run(scripts, lives, tables(component == Component::Cask));
            (
                json!({"lives": tally.lives, "faults met": tally.fired, "poisoned": tally.poisoned, "refused": tally.refused}),
                tally.violations,
            )
        }
        Command::Kill { cycles, component, seed } => {
            match kill::run(cycles, seed, tables(component == Component::Cask)) {
                Ok(tally) => (
                    json!({"cycles": tally.cycles, "acknowledged": tally.acknowledged, "unacknowledged tails lost": tally.lost_tails}),
                    tally.violations,
                ),
                Err(error) => (json!({}), vec![error.to_string()]),
            }
        }
        Command::KillChild { dir, from, sync } => {
            return match kill::child(&dir, from, sync) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprintln!("{error}");
                    ExitCode::FAILURE
                }
            };
        }
        Command::Killed { calls, component } => {
            let tally = killed::run(tables(component == Component::Cask), calls);
            (
                json!({"processes killed": tally.killed, "distinct states": tally.states}),
                tally.violation.into_iter().collect(),
            )
        }
        Command::Catalogue => {
            let (opened, violation) = catalogue::run(large);
            (json!({"stores opened": opened}), violation.into_iter().collect())
        }
        Command::Waves { seeds, seed } => {
            let (judged, violation) = waves::run(seed, seeds);
            (json!({"states judged": judged}), violation.into_iter().collect())
        }
        Command::Beside { seeds, seed } => {
            let (judged, violation) = beside::run(seed, seeds);
            (json!({"readers judged": judged}), violation.into_iter().collect())
        }
        Command::Lengths => {
            let (tried, violation) = lengths::run();
            (json!({"lengths tried": tried}), violation.into_iter().collect())
        }
        Command::Resurrect { steps, threads, reproduce } => {
            let (tried, judged, violations) = resurrect::run(steps, threads, reproduce, large);
            (json!({"sequences": tried, "openings judged": judged}), violations)
        }
        Command::Reader { seeds, seed } => {
            let tally =
                if large { reader::run_large(seeds, seed) } else { reader::run(seeds, seed) };
            (
                json!({
                    "lives": tally.lives,
                    "records read": tally.records,
                    "told that it has gone": tally.gone,
                    "openings": tally.openings,
                }),
                tally.violation.into_iter().collect(),
            )
        }
        Command::Replication { seeds, seed } => {
            let tally = replicate::run(seeds, seed, large);
            (
                json!({
                    "worlds": tally.worlds,
                    "written": tally.counts.written,
                    "compared": tally.counts.compared,
                    "deaths": tally.counts.deaths,
                    "promotions": tally.counts.promotions,
                    "with what siblings had": tally.counts.joined,
                    "old copies put back": tally.counts.restores,
                    "loaded": tally.counts.loaded,
                    "helped": tally.counts.helped,
                    "trace": format!("{:016x}", tally.trace),
                }),
                tally.violation.into_iter().collect(),
            )
        }
        Command::Copies { seeds, seed, only } => {
            let mut tried = 0;
            let violation = (seed..seed + seeds).find_map(|seed| {
                tried += 1;
                only.map_or_else(|| copies::run(1, seed, large), |only| only.run(1, seed))
            });
            (json!({"seeds": tried}), violation.into_iter().collect())
        }
        Command::Archives { directed: true, .. } => {
            let (cases, violation) = archives::directed::run();
            (json!({"cases": cases}), violation.into_iter().collect())
        }
        Command::Archives { seeds, seed, transfers: true, .. } => {
            let (counts, violation) = archives::transfers::run(seeds, seed);
            let object = json!({
                "seeds": counts.worlds, "restores": counts.restores, "backups": counts.backups,
                "promotions without a gap": counts.continued, "crashes": counts.crashes,
                "within a wave": counts.partial_waves,
            });
            (object, violation.into_iter().collect())
        }
        Command::Archives { seeds, seed, .. } => {
            let (counts, violation) = archives::run(seeds, seed, large);
            let object = json!({
                "seeds": counts.worlds, "restores": counts.restores, "that split a change": counts.splits,
                "kills": counts.kills, "promotions": counts.promotions, "without a gap": counts.continued,
                "gaps": counts.gaps, "faulty requests": counts.faults, "deleted objects": counts.deleted,
            });
            (object, violation.into_iter().collect())
        }
        Command::Manifest { scripts, seed } => {
            let tally = manifest::run(scripts, 1, seed, large);
            (
                json!({"manifests cut": tally.tried, "refused": tally.refused}),
                tally.violation.into_iter().collect(),
            )
        }
        Command::Race { writes, seed } => {
            let (merges, violation) = race::run(writes, seed, large);
            (json!({"merges": merges, "writes": writes}), violation.into_iter().collect())
        }
        Command::Interleave { places, seed, threads, reproduce } => {
            let tallies = match reproduce {
                Some((pair, place)) => vec![interleave::run(pair, 1, 1, Some(place), large)],
                None => in_parts(threads.max(1), |part, threads| {
                    interleave::run(seed + part, threads, places.div_ceil(threads), None, large)
                }),
            };
            let sum = |count: fn(&interleave::Tally) -> u64| tallies.iter().map(count).sum::<u64>();
            (
                json!({
                    "pairs": sum(|tally| tally.trials),
                    "places": sum(|tally| tally.places),
                    "had to wait": sum(|tally| tally.waited),
                    "openings judged": sum(|tally| tally.judged),
                }),
                tallies.iter().filter_map(|tally| tally.violation.clone()).collect(),
            )
        }
        Command::Pairs { step, threads } => {
            let tallies = in_parts(threads, |part, threads| pairs::run(part, threads, step, large));
            let sum = |count: fn(&pairs::Tally) -> u64| tallies.iter().map(count).sum::<u64>();
            (
                json!({"places": sum(|tally| tally.places), "had to wait": sum(|tally| tally.waited)}),
                tallies.iter().filter_map(|tally| tally.violation.clone()).collect(),
            )
        }
        Command::Mutants { list: true, settings, .. } => {
            summary::list(&suite(settings));
            return ExitCode::SUCCESS;
        }
        Command::Mutants { every, only, settings, .. } => {
            let is_wanted = |bug: &mutants::Bug| only.as_ref().is_none_or(|only| only == bug.name);
            let bugs: Vec<_> = mutants::all().filter(is_wanted).step_by(every.max(1)).collect();
            summary::mutants(&suite(settings), &bugs)
        }
    };
    if let Some(unit) = unit {
        figures["cases"] = figures[unit].clone();
    }
    finish(args.json, figures, &violations, started)
}

fn finish(
    as_json: bool,
    mut figures: serde_json::Value,
    violations: &[String],
    started: Instant,
) -> ExitCode {
    if let Some(panic) = PANIC.get() {
        figures["panic"] = json!(panic);
    }
    if was_reached() {
        figures["bug reached"] = json!(true);
    }
    figures["violations"] = json!(violations.len());
    figures["seconds"] = json!((started.elapsed().as_secs_f64() * 10.0).round() / 10.0);
    if as_json {
        figures["details"] = json!(violations);
        println!("{figures}");
    } else {
        for violation in violations {
            println!("VIOLATION {violation}");
        }
        let text: Vec<String> = figures
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| format!("{name} {value}"))
            .collect();
        println!("{}", text.join(", "));
    }
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) }
}

fn run_crash(budget: &Budget, threads: u64, reproduce: Option<&str>) -> Tally {
    let mut tally = Tally::default();
    if let Some(case) = reproduce {
        let (script, event) = case.split_once(':').unwrap_or((case, ""));
        let (number, event) = (script.parse().unwrap_or(0), event.parse().ok());
        let script = crash::script(number, budget.tables);
        let cut = replay(&script, event.unwrap_or(u64::MAX), budget.profile, budget.protected);
        eprintln!(
            "script {:?}, {} events, trace {:016x}",
            script.ops,
            cut.disk.io_count(),
            cut.disk.trace_hash()
        );
        tally = crash::reproduce(number, event, budget);
    } else {
        let show = std::io::stderr().is_terminal();
        std::thread::scope(|scope| {
            let parts: Vec<_> = (0..threads)
                .map(|part| {
                    let budget = Budget { part: (part, threads), ..*budget };
                    scope.spawn(move || {
                        let mut directed = match part {
                            0 => crash::directed_whole(&budget),
                            _ => Tally::default(),
                        };
                        let explored = crash::explore(&budget, |tally| {
                            if show && part == 0 && tally.lives % 50 == 0 {
                                eprint!(
                                    "\r{} lives, {} states",
                                    tally.lives * threads,
                                    tally.states * threads
                                );
                            }
                        });
                        directed.merge(explored);
                        directed
                    })
                })
                .collect();
            for part in parts {
                tally.merge(part.join().expect("a violation is no panic"));
            }
        });
    }
    tally
}

fn crash_figures(
    budget: &Budget,
    mut tally: Tally,
    started: Instant,
) -> (serde_json::Value, Vec<String>) {
    let legal: Vec<&str> =
        slotcask_log::recovery::ROWS.iter().filter(|row| row.legal).map(|row| row.name).collect();
    let missing: Vec<&str> =
        legal.iter().copied().filter(|row| !tally.rows.contains(row)).collect();
    if tally.states >= ROWS_FROM && budget.profile == Profile::Sector512 {
        let missed = |row| format!("nothing came to the row {row:?} of the end of the log");
        tally.violations.extend(missing.iter().map(missed));
    }
    let figures = json!({
        "distinct states": tally.states,
        "states per second": (tally.states as f64 / started.elapsed().as_secs_f64()).round(),
        "by a second crash": tally.second,
        "lives": tally.lives,
        "rows hit": tally.rows,
        "legal rows not hit": missing,
        "trace": format!("{:016x}", tally.trace),
    });
    (figures, tally.violations)
}

fn run_damage(
    count: u64,
    seed: u64,
    misplace: bool,
    large: bool,
) -> (serde_json::Value, Vec<String>) {
    let tally = damage::run(count, seed, misplace, large);
    let figures = json!({
        "faults": tally.tried,
        "refused": tally.refused,
        "reported": tally.reported,
        "undecidable": tally.undecidable,
        "harmless": tally.harmless,
        "silent": tally.silent.len(),
        "files": tally.files,
    });
    (figures, tally.silent)
}
