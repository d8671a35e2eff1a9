//! `raft-dump`: prints the entries of a Raft log.

use crate::errors::{Exit, Failure, raft_failure};
use crate::opening::environment;
use crate::output::Output;
use serde_json::{Value, json};
use slotcask_raft::{Finding, inspect};
use std::path::PathBuf;

const EXAMPLES: &str = "\
Reads the files of a Raft log, and changes nothing. The log must not be open. Prints one line per record, oldest \
first, then one line per group. If the files are damaged, prints the records before the damage, and the exit code is \
3. With --json, prints an object with `records` and `groups`.

Examples:
  slotcask raft-dump node-1/log
  slotcask raft-dump node-1/log --groups
  slotcask --json raft-dump node-1/log";

/// Arguments of `raft-dump`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RaftDumpArgs {
    /// Directory of the Raft log
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Print only the groups
    #[arg(long)]
    groups: bool,
}

/// Prints the log.
pub fn run(args: &RaftDumpArgs, output: &mut Output) -> Result<Exit, Failure> {
    let (is_json, mut records, mut failed) = (output.is_json(), Vec::new(), None);
    let inspected = inspect(&environment(), &args.dir, |finding| {
        if args.groups {
            return;
        }
        if is_json {
            records.push(object(&finding));
        } else if failed.is_none() {
            failed = output.line(&line(&finding)).err();
        }
    });
    if let Some(failure) = failed {
        return Err(failure);
    }
    let (dump, end) = inspected.map_err(|error| raft_failure(&error))?;
    if is_json {
        let groups = dump.groups.iter().map(|(id, group)| {
            json!({ "group": id.0, "state": group.state.to_string(), "entries": group.entries.len() })
        });
        let groups: Vec<Value> = groups.collect();
        output.json(&json!({ "records": records, "groups": groups, "end": end }))?;
        return Ok(Exit::Done);
    }
    for (id, group) in &dump.groups {
        output.line(&format!(
            "group {}: {}, {} entries",
            id.0,
            group.state,
            group.entries.len()
        ))?;
    }
    output.line(&end)?;
    Ok(Exit::Done)
}

fn line(finding: &Finding) -> String {
    let Finding { sequence, group, command, value_len, segment, offset, .. } = finding;
    format!(
        "{sequence} group {} {command:?} {value_len} bytes, at {offset} of segment {segment}",
        group.0
    )
}

fn object(finding: &Finding) -> Value {
    json!({
        "sequence": finding.sequence,
        "group": finding.group.0,
        "command": format!("{:?}", finding.command),
        "value_len": finding.value_len,
        "segment": finding.segment,
        "offset": finding.offset,
    })
}
