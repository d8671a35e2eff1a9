//! `repair`: lists possible repairs, and performs them with `--yes`.

use crate::errors::{Exit, Failure};
use crate::opening::{environment, for_reading, patiently};
use crate::output::Output;
use crate::text::count;
use serde_json::json;
use slotcask::{Store, tools};
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Without --yes, the command only prints the repairs, and the exit code is 1 if there are any. A repair never guesses, \
and never drops acknowledged data. Damage that cannot be repaired is listed, and the exit code is 3. Keep a copy of \
the directory in any case.

--adopt is for a directory that was copied from another store, or lost its lock file. The store gets a new identity, \
so that it cannot be confused with the original. No process may have it open.

--reset-time is for a store that was written to while the clock was ahead. Such a store works without it, but the \
values from before that event expire early. The reset gives them their dates back, and delays all newer expiry times \
and jobs. The clock must be right: if it is behind, expired values return.

Examples:
  slotcask repair db
  slotcask repair db --yes
  slotcask repair copy-of-db --adopt --yes
  slotcask repair db --reset-time --yes";

/// Arguments of `repair`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RepairArgs {
    /// Directory of the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Perform the repairs; without this option, only print them
    #[arg(long)]
    yes: bool,
    /// Make a copied directory a separate store; no process may have it open
    #[arg(long)]
    adopt: bool,
    /// Reset the store's time to the clock, after a wrong clock had moved it far ahead
    #[arg(long)]
    reset_time: bool,
}

/// Repairs the store, or lists the repairs.
pub fn run(args: &RepairArgs, output: &mut Output) -> Result<Exit, Failure> {
    let (actions, beyond) = if args.adopt || args.reset_time {
        (reopen(args, output.wait())?, Vec::new())
    } else {
        let env = environment();
        let plan = patiently(output.wait(), || tools::repair(&env, &args.dir, !args.yes))?;
        (plan.actions, plan.beyond_repair)
    };
    let is_done = args.yes || actions.is_empty();
    let object = json!({ "actions": actions, "done": is_done, "beyond_repair": beyond });
    output.result(&object, &text(&actions, &beyond, args.yes))?;
    if !beyond.is_empty() {
        return Err(Failure::new(
            Exit::Corrupt,
            format!("{} beyond repair", count(beyond.len() as u64, "damage")),
            "restore the store from a copy; without one, `slotcask salvage DIR TO` creates a new store from all readable records",
        ));
    }
    Ok(if is_done { Exit::Done } else { Exit::No })
}

fn text(actions: &[String], beyond: &[String], yes: bool) -> String {
    let mut lines = Vec::new();
    if !actions.is_empty() {
        lines.push(if yes { "done:" } else { "would do (give --yes to do it):" }.to_owned());
        lines.extend(actions.iter().map(|action| format!("  {action}")));
    }
    if !beyond.is_empty() {
        lines.push("beyond repair:".to_owned());
        lines.extend(beyond.iter().map(|damage| format!("  {damage}")));
    }
    if lines.is_empty() {
        lines.push("nothing to repair".to_owned());
    }
    lines.join("\n")
}

/// Performs the repairs that require opening the store.
fn reopen(args: &RepairArgs, wait: Duration) -> Result<Vec<String>, Failure> {
    let lead = |store: Store| (store.clock_lead_ms() + 500) / 1000;
    let lead_seconds = if args.reset_time { lead(for_reading(&args.dir, wait)?) } else { 0 };
    if args.yes {
        let options = crate::keys::options().create(false).lock_timeout(wait);
        options.adopt_copy(args.adopt).reset_time(args.reset_time).open(&args.dir)?.close()?;
    }
    let dir = args.dir.display();
    let mut actions = Vec::new();
    if args.adopt {
        actions.push(format!(
            "give the store in {dir} a new node identity and begin an epoch of kind restored"
        ));
    }
    if args.reset_time {
        actions
            .push(format!("reset the time of the store in {dir}, and follow this machine's clock"));
    }
    if lead_seconds > 0 {
        actions.push(format!(
            "make each expiry time, and each job of a queue, come {lead_seconds} s later: those from before the wrong clock get their dates back, and newer ones are late"
        ));
    }
    Ok(actions)
}
