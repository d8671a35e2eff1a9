//! `create`: creates a store, a table, or both.

use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::shape::{SAY_SHAPE, ShapeArgs};
use crate::text::{count, parse_size, shown};
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use slotcask::{Error, Options, Store};
use slotcask_format::layer::LARGE_KEY_LEN_MAX;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
The number of shards, the log size and the page protection cannot be changed later. In a fixed table, all keys have \
the same length (1 to 4096 bytes), and so have all values (up to 1 MiB); --pad fills shorter ones when they are \
written. In a cask table, the lengths are limits: at most 65535 bytes for keys, and 16 MiB for values. A large table \
keeps its keys sorted on disk, so it can have more than memory could list; they have up to 1024 bytes. The name of a \
table has 1 to 255 bytes.

Examples:
  slotcask create db
  slotcask create db --shards 2 --log-size 64M
  slotcask create db --table users --key-len 16 --value-len 100
  slotcask create db --table pages --kind cask
  slotcask create db --table texts --kind cask --compression lz4
  slotcask create db --table events --kind cask --ordered
  slotcask create db --table clicks --kind large
  slotcask create db --table sessions --key-len 16 --value-len 64 --expiry
  slotcask create db --table locks --key-len 8 --value-len 8 --pinned 0 --slot-count-max 10000";

/// Arguments of `create`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArgs {
    /// Directory of the store, created if missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    store: StoreArgs,
    /// Name of a table to create
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    table: Option<String>,
    #[command(flatten)]
    shape: ShapeArgs,
}

/// Options of a new store.
#[derive(Debug, clap::Args)]
struct StoreArgs {
    /// Number of shards, 1 to 255 [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=255))]
    shards: Option<u32>,
    /// Disk space for the logs of all shards together, such as 64M or 1G [default: 256M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    log_size: Option<u64>,
    /// Write pages twice, for devices that can tear a 4 KiB page at power loss
    #[arg(long)]
    torn_page_protection: bool,
}

impl StoreArgs {
    fn is_given(&self) -> bool {
        self.shards.is_some() || self.log_size.is_some() || self.torn_page_protection
    }

    fn options(&self) -> Options {
        let mut options = crate::keys::options().create(true);
        if let Some(shards) = self.shards {
            options = options.shards(shards);
        }
        if let Some(bytes) = self.log_size {
            options = options.log_size(bytes);
        }
        options.torn_page_protection(self.torn_page_protection)
    }
}

/// Creates the store and the table, unless they exist.
pub fn run(args: &CreateArgs, output: &mut Output) -> Result<Exit, Failure> {
    if args.table.is_none() && args.shape.is_given() {
        return Err(Failure::usage("the new table has no name", "give --table NAME"));
    }
    args.shape.check()?;
    if args.table.is_some() && !args.shape.is_given() {
        return Err(Failure::usage("the new table needs a kind or lengths", SAY_SHAPE));
    }
    let (store, is_new) = open_or_create(args, output.wait())?;
    if let Some(name) = &args.table {
        crate::unfinished::refuse(&store, name)?;
        args.shape.create(&store, name).map_err(|error| without_table(args, is_new, error))?;
    }
    let object = json!({
        "dir": args.dir.display().to_string(),
        "id": store.id().to_string(),
        "shards": store.shard_count(),
        "store_created": is_new,
        "table_created": args.table,
    });
    let mut lines = Vec::new();
    if is_new {
        lines.push(format!(
            "created a store of {} in {}",
            count(u64::from(store.shard_count()), "shard"),
            args.dir.display()
        ));
    }
    match (&args.table, args.shape.lengths()) {
        (Some(name), _) if args.shape.is_large() => lines.push(format!(
            "created large table {}: keys of at most {LARGE_KEY_LEN_MAX} bytes, values of any length",
            shown(name)
        )),
        (Some(name), Some((key, value))) if args.shape.is_cask() => lines.push(format!(
            "created cask table {}: keys of at most {key} bytes, values of at most {value} bytes",
            shown(name)
        )),
        (Some(name), None) if args.shape.is_cask() => {
            lines
                .push(format!("created cask table {}: keys and values of any length", shown(name)));
        }
        (Some(name), Some((key, value))) => {
            lines.push(format!(
                "created table {}: keys of {key} bytes, values of {value} bytes",
                shown(name)
            ));
        }
        _ => {}
    }
    store.close()?;
    output.result(&object, &lines.join("\n"))?;
    Ok(Exit::Done)
}

/// Explains why the table was not created. If the store was just created, tells the user to omit the store options on a
/// retry.
fn without_table(args: &CreateArgs, is_new: bool, error: Error) -> Failure {
    let mut failure = Failure::from(error);
    if is_new {
        failure.help += "; the store itself was created";
        if args.store.is_given() {
            failure.help += "; leave out its options next time";
        }
    }
    failure
}

fn open_or_create(args: &CreateArgs, wait: Duration) -> Result<(Store, bool), Failure> {
    crate::opening::refuse_store_of_member(&args.dir)?;
    match crate::keys::options().create(false).lock_timeout(wait).open(&args.dir) {
        Ok(_) if args.store.is_given() || args.table.is_none() => Err(Failure::usage(
            format!("{} is a store already", args.dir.display()),
            "its options cannot be changed any more; --table adds a table to it",
        )),
        Ok(store) => Ok((store, false)),
        Err(Error::NotAStore { .. } | Error::HalfCreated { .. }) => new_store(args, wait),
        Err(Error::Io(error)) if error.kind == slotcask_io::IoErrorKind::NotFound => {
            new_store(args, wait)
        }
        Err(error) => Err(error.into()),
    }
}

fn new_store(args: &CreateArgs, wait: Duration) -> Result<(Store, bool), Failure> {
    match args.store.options().lock_timeout(wait).open(&args.dir) {
        Ok(store) => Ok((store, true)),
        Err(error @ Error::NotAStore { .. }) => {
            let help = "name an empty directory, or one that does not exist";
            Err(Failure { help: help.to_owned(), ..Failure::from(error) })
        }
        Err(error) => Err(error.into()),
    }
}
