//! `redis`: imports the keys of Redis or Valkey, exports a dump that they load, and copies keys back after a restore.

mod append_only;
mod copy;
mod hosted;
mod import;
mod scratch;
mod source;

use crate::commands::export::write_new;
use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::progress::Stages;
use crate::remote::{Place, Remote, SecretArgs};
use crate::text::count;
use clap::Subcommand;
use serde_json::json;
use slotcask_import::{Connection, Error, Side, Stage};
use slotcask_rdb::{Cause, Dialect, Version};
use slotcask_redis::{Export, Keyspace};
use std::ffi::OsString;
use std::path::PathBuf;

const EXAMPLES: &str = "\
docs/operating/MIGRATION.md has the steps.

Examples:
  slotcask redis import dump.rdb db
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
    Export {
        #[command(flatten)]
        ours: Ours,
        /// The new file
        file: PathBuf,
        /// 11 for Redis 7.2 and later, and for Valkey; 10 for Redis 7.0; 9 for Redis 5 and 6. If fields of hashes expire, 11 becomes 12, for Redis 7.4; choose 80 for Valkey 9
        #[arg(long, value_name = "N", default_value = "11", value_parser = parse_version)]
        rdb_version: (Version, Option<Dialect>),
    },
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
    #[command(flatten)]
    secret: SecretArgs,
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

fn parse_version(text: &str) -> Result<(Version, Option<Dialect>), &'static str> {
    let number = text.parse().unwrap_or(0);
    let timed = Dialect::of(number).map(|dialect| (Version::V11, Some(dialect)));
    Version::of(number).map(|version| (version, None)).or(timed).ok_or("9, 10, 11, 12 or 80")
}

/// Runs the command.
pub fn run(args: &RedisArgs, output: &mut Output) -> Result<Exit, Failure> {
    let wait = output.wait();
    match &args.action {
        Action::Import(args) => args.run(output),
        Action::Copy(args) => args.run(output),
        Action::Export { ours, file, rdb_version: (version, dialect) } => {
            let (place, mut stages) = (ours.place()?, Stages::new());
            let contents = write_new(file, |file| {
                match place {
                    Place::Server(address) => {
                        let wire = Box::new(Remote::connect(&address, &ours.secret)?.into_wire());
                        Connection::new(Side::Source, wire).and_then(|it| match dialect {
                            None => slotcask_import::export(it, file, *version, &mut stages),
                            Some(dialect) => {
                                slotcask_import::export_in(it, file, *dialect, &mut stages)
                            }
                        })
                    }
                    Place::Dir(dir) => {
                        let store = opening::for_reading(&dir, wait).map_err(advise_address)?;
                        let table = store.open_cask(&ours.table)?;
                        let export = Export::begin(&Keyspace::new(store, table))?;
                        slotcask_import::save(file, &mut stages, |it| {
                            export.dialect(dialect.unwrap_or_default()).write(it, *version)
                        })
                    }
                }
                .and_then(|()| slotcask_import::verify(file, &mut stages))
                .map_err(|error| explain(&error, None))
            })?;
            let warnings = std::mem::take(&mut stages.warnings);
            drop(stages);
            let (keys, name) = (contents.keys, file.display().to_string());
            let object =
                json!({ "keys": keys, "bytes": contents.size, "file": name, "warnings": warnings });
            output.result(&object, &format!("wrote {} to {name}", count(keys, "key")))?;
            Ok(Exit::Done)
        }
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
