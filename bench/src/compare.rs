//! `compare`: one workload over slotcask and its peers in one run; prints ratios and bars, writes JSON.

use crate::args::Args;
use crate::child::{self, CHILD};
use crate::engine::Outcome;
use crate::report::Report;
use crate::rows::{Part, parts};
use crate::{earlier, headline, large, machine, workload};
use clap::Parser;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The main function: reads the command line, or does the work of a child process.
pub fn run() -> Outcome<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if let Some(first) =
        arguments.next().filter(|first| first == CHILD || first == large::child::CHILD)
    {
        let task = arguments.next().unwrap_or_default();
        let run = if first == CHILD { child::run } else { large::child::run };
        run(&task.to_string_lossy())?;
        return Ok(ExitCode::SUCCESS);
    }
    run_with(Args::parse())
}

/// Runs one group with further arguments, for the programs that name it by a verb.
pub fn run_group(group: &str, arguments: &[&str]) -> Outcome<ExitCode> {
    run_with(Args::parse_from(["compare", "--only", group].iter().chain(arguments)))
}

fn run_with(args: Args) -> Outcome<ExitCode> {
    let mut parts = parts();
    let is_built_in = |name: &str| {
        parts.iter().any(|part| part.engine == name)
            || large::child::ENGINES.iter().any(|entry| entry.name == name)
    };
    if let Some(unknown) = args.engines.iter().find(|name| !is_built_in(name)) {
        return Err(format!("{unknown} is not built in; see --help").into());
    }
    let is_group =
        |name: &str| name == "large" || parts.iter().any(|part| Args::selects(name, part.group));
    if let Some(unknown) = args.only.iter().find(|name| !is_group(name)) {
        return Err(format!("there is no group {unknown:?}; see --help").into());
    }
    let is_headline = |name: &str| headline::scaled(&args, name).is_some();
    if let Some(other) = args.only.iter().find(|name| args.headline && !is_headline(name)) {
        return Err(format!("{other} is no headline group; see --help").into());
    }
    parts.retain(|part| args.wants_engine(part.engine));
    if let Some(program) = &args.earlier {
        if args.wants_large() {
            return Err("--earlier cannot run the group large; run each build by itself".into());
        }
        let mut groups: Vec<&str> = parts.iter().map(|part| part.group).collect();
        groups.dedup();
        groups.retain(|group| args.wants(group));
        return earlier::run(program, &args, &groups);
    }
    std::fs::create_dir_all(&args.dir)?;
    let (machine, build) = (machine::facts(&args.dir), machine::build());
    eprintln!("{machine:#}");
    let start = Instant::now();
    let mut report = measure(&args, &parts, start)?;
    let large = args.wants_large().then(|| large::plan::measure(&args, &mut report, start));
    // Removes the directory only if it is empty. The rows have removed their own subdirectories.
    let _ = std::fs::remove_dir(&args.dir);

    print!("{}\n{}", report.cost_table(), report.table());
    let (judged, seconds) = (report.verdicts(), start.elapsed().as_secs());
    let short = judged.iter().filter(|verdict| !verdict.met).count();
    println!("{} bars judged, {short} short, {seconds} s", judged.len());
    let keys_by_engine = |group, keys: u64| -> Map<String, Value> {
        let parts = parts.iter().filter(|part| part.group == group);
        parts.map(|part| (part.engine.to_owned(), json!((keys / part.share).max(1)))).collect()
    };
    let mut document = json!({
        "benchmark": "compare",
        "version": env!("CARGO_PKG_VERSION"),
        "unix_time": SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs(),
        "seconds": seconds,
        "build": build,
        "machine": machine,
        "parameters": {
            "keys": args.keys,
            "stall_keys": args.stall_keys(),
            "cask_keys": args.cask_keys,
            "key_len": size_of::<workload::Key>(),
            "value_len": size_of::<workload::Value>(),
            "rounds": args.rounds,
            "shards": args.shards,
            "seed": args.seed,
            "slice_ms": args.slice.as_millis() as u64,
            "engines": parts.iter().map(|part| part.engine).collect::<BTreeSet<_>>(),
            "keys_by_engine": keys_by_engine("data", args.keys),
            "cask_keys_by_engine": keys_by_engine("cask-data", args.cask_keys),
        },
        "rows": report.json(),
    });
    if args.headline {
        document["headline"] = headline::lines(&report).into();
        document["footprints"] = headline::footprints(&report).into();
    }
    if let Some(large) = &large {
        println!("{}", large.limit);
        document["large"] = serde_json::to_value(large)?;
    }
    std::fs::write(&args.json, format!("{document:#}\n"))?;
    println!("written to {}", args.json.display());
    if let Some(large) = large.filter(|large| !large.failures.is_empty()) {
        return Err(large.failures.join("; ").into());
    }
    Ok(if args.strict && short > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Measures all selected groups in order. The engines of a group alternate in each round.
fn measure(args: &Args, parts: &[Part], start: Instant) -> Outcome<Report> {
    let mut report = Report::default();
    for group in parts.chunk_by(|a, b| a.group == b.group).filter(|g| args.wants(g[0].group)) {
        let scaled =
            if args.headline { headline::scaled(args, group[0].group) } else { Some(args.clone()) };
        let Some(args) = &scaled else { continue };
        for round in 0..args.rounds {
            for part in group.iter().filter(|part| round == 0 || !part.once) {
                let seconds = start.elapsed().as_secs();
                eprintln!(
                    "[{seconds:>4} s] {} of {}, round {}",
                    part.group,
                    part.engine,
                    round + 1
                );
                (part.round)(args, round, &mut report)?;
            }
        }
    }
    Ok(report)
}
