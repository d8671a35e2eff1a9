//! `raft-check`: verifies all checksums of a Raft log.

use crate::errors::{Exit, Failure, raft_failure};
use crate::opening::environment;
use crate::output::Output;
use crate::text::count;
use serde_json::json;
use slotcask_raft::inspect;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Reads a whole Raft log, verifies all checksums, and checks that each group is complete. Changes nothing. The log must \
not be open. The exit code is 1 if damage was found.

Examples:
  slotcask raft-check node-1/log
  slotcask --json raft-check node-1/log";

/// Arguments of `raft-check`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RaftCheckArgs {
    /// Directory of the Raft log
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Verifies the log.
pub fn run(args: &RaftCheckArgs, output: &mut Output) -> Result<Exit, Failure> {
    match inspect(&environment(), &args.dir, |_| {}) {
        Ok((dump, end)) => {
            let entries: usize = dump.groups.values().map(|group| group.entries.len()).sum();
            let groups = dump.groups.len();
            let text =
                format!("{}, {entries} entries: no damage ({end})", count(groups as u64, "group"));
            let value = json!({ "groups": groups, "entries": entries, "damage": null, "end": end });
            output.result(&value, &text)?;
            Ok(Exit::Done)
        }
        Err(error) if error.is_corrupt() => {
            let damage = error.to_string();
            output.result(&json!({ "damage": damage }), &format!("damage: {damage}"))?;
            Ok(Exit::No)
        }
        Err(error) => Err(raft_failure(&error)),
    }
}
