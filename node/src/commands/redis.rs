//! `redis`: imports the keys of Redis or Valkey, exports a dump that they load, and copies keys back after a restore.

mod append_only;
mod copy;
mod export;
mod hosted;
mod import;
mod scratch;
mod source;

use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::remote::{Place, SecretArgs, share};
use clap::Subcommand;
use serde_json::Value;
use slotcask_import::{Error, Share, Stage};
use slotcask_rdb::Cause;
use std::ffi::OsString;

const EXAMPLES: &str = "\
docs/operating/MIGRATION.md has the steps.

Examples:
  slotcask redis import dump.rdb db --strict
  slotcask redis import appendonlydir db --dry-run
  slotcask redis import old.example:6379 127.0.0.1:6380 --source-secret-file password --follow
  slotcask redis export 127.0.0.1:6380 dump.rdb
  slotcask redis copy restored 127.0.0.1:6380 --match 'user:*'";

/// The beginning of the advice for a locked store.
const OPEN_ELSEWHERE: &str = "another process has the store open";

/// Arguments of `redis`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RedisArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Copy the keys of a dump (RDB), of append-only files, or of a running Redis or Valkey
    Import(Box<import::ImportArgs>),
    /// Write all databases, as they are at one moment, to a dump (RDB)
    Export(export::ExportArgs),
    /// Copy chosen keys from a restored store to a running server or cluster
    Copy(copy::CopyArgs),
}

#[derive(Debug, clap::Args)]
struct Ours {
    /// Address of a slotcask server, or the directory of a store
    #[arg(value_name = "HOST:PORT|DIR")]
    of: OsString,
    /// For a directory: the table of database 0, as for `serve`
    #[arg(long, value_name = "NAME", default_value = "keys")]
    table: String,
    /// Fail at a warning, with exit code 1: if possible, before anything is written
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    group: GroupArgs,
    #[command(flatten)]
    secret: SecretArgs,
}

#[derive(Debug, clap::Args)]
struct GroupArgs {
    /// Cover only the keys of this server's group. Run the command for each group, with the same LAYOUT; without one, it
    /// prints the current one
    #[arg(long, value_name = "LAYOUT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    this_group: Option<String>,
}

impl GroupArgs {
    /// Returns the server's share if only that is covered. A move between the runs for two groups would hide keys from
    /// both, so all runs must name one layout.
    fn covered(&self, share: Option<&Share>) -> Result<Option<Share>, Failure> {
        let (Some(given), Some(share)) = (&self.this_group, share) else { return Ok(None) };
        match share.layout.as_ref().filter(|layout| *layout != given) {
            Some(layout) if !given.is_empty() => Err(Failure::new(
                Exit::Io,
                "the groups do not have this layout: if hash slots have moved, earlier runs have missed keys",
                format!(
                    "finish the moves, and start again for each group, with --this-group={layout}"
                ),
            )),
            Some(layout) if share.is_partial() => Err(Failure::usage(
                "--this-group needs the layout of the groups, so that a move between two runs cannot hide keys",
                format!("run the command for each group, with --this-group={layout}"),
            )),
            _ => Ok(Some(share.clone())),
        }
    }
}

impl Ours {
    /// The server or store. Refuses the directory of a member, whose keys only its cluster can serve.
    fn place(&self) -> Result<Place, Failure> {
        match Place::of(&self.of) {
            Place::Dir(dir) if opening::is_of_member(&dir) => Err(Failure::usage(
                format!("{} belongs to a member of a cluster", dir.display()),
                "start the cluster, and name a member's address (HOST:PORT) instead of the directory",
            )),
            place => Ok(place),
        }
    }
}

/// Runs the command.
pub fn run(args: &RedisArgs, output: &mut Output) -> Result<Exit, Failure> {
    match &args.action {
        Action::Import(args) => args.run(output),
        Action::Copy(args) => args.run(output),
        Action::Export(args) => args.run(output),
    }
}

/// Fails if hash slots have moved since `before`, because the run may then have missed keys.
fn expect_no_move(
    before: Option<&Share>,
    address: &str,
    secret: &SecretArgs,
) -> Result<(), Failure> {
    if before.is_some() && share(address, secret)?.as_ref() != before {
        let help = "finish the moves first, and run the command for each group again";
        return Err(Failure::new(
            Exit::Io,
            "the group no longer reports the same hash slots, so keys may be missing",
            help,
        ));
    }
    Ok(())
}

/// Adds the hash slots to a result of `--this-group`.
fn add_hash_slots(share: Option<&Share>, object: &mut Value, text: &mut String) {
    if let Some(Share { hash_slots, .. }) = share {
        object["hash_slots"] = hash_slots.to_string().into();
        *text += &format!("\ncovered {} of 16384 hash slots: {hash_slots}", hash_slots.len());
    }
}

/// Replaces the advice for a locked store, which is to end its process or to work on a copy.
fn advise_address(mut failure: Failure) -> Failure {
    if failure.exit == Exit::Busy && failure.help.starts_with(OPEN_ELSEWHERE) {
        failure.help = format!(
            "{OPEN_ELSEWHERE}. If it is `slotcask serve`, name its address (HOST:PORT) instead of the directory; otherwise end it first"
        );
    }
    failure
}

/// `stage` is the last one that has begun, if its effects stay in the target.
fn explain(error: &Error, stage: Option<Stage>) -> Failure {
    let exit = match error {
        Error::Dump(error) => match error.cause {
            Cause::Truncated | Cause::Checksum { .. } | Cause::Damaged(_) => Exit::Corrupt,
            Cause::Io(_) => Exit::Io,
            _ => Exit::Usage,
        },
        Error::Repeated(_) => Exit::Corrupt,
        Error::File(error) => Failure::stream("", error).exit,
        Error::Interrupted => Exit::Interrupted,
        Error::Refused { answer, .. }
            if answer.starts_with("NOAUTH") || answer.contains("need RDB version") =>
        {
            Exit::Usage
        }
        Error::Lost(..) | Error::Refused { .. } | Error::Gap | Error::OtherHistory => Exit::Io,
        _ => Exit::Usage,
    };
    Failure::new(exit, error.to_string(), error.advice(stage))
}
