//! `ttl`: shows, changes or removes the expiry time of a value.

use super::put::{bytes, fitted_key};
use crate::errors::{Exit, Failure};
use crate::marks;
use crate::opening::{self, TableArgs, Vanish};
use crate::output::Output;
use crate::text::{insert_stored, parse_duration};
use serde_json::{Map, Value, json};
use slotcask::Expiry;
use std::ffi::OsString;
use std::time::Duration;

const EXAMPLES: &str = "\
Prints the remaining milliseconds and the expiry time in milliseconds since 1970, or never. The exit code is 1 if the \
key does not exist. Changes are durable when the command ends. Values can expire in cask and large tables, and in fixed tables \
created with --expiry.

Examples:
  slotcask ttl db sessions alice --pad
  slotcask ttl db sessions alice --pad --set 24h
  slotcask ttl db sessions alice --pad --at 1798761600000
  slotcask ttl db sessions alice --pad --clear";

/// Arguments of `ttl`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct TtlArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Key as text, or as hex digits with --hex
    key: OsString,
    /// Fill a shorter key with zeros
    #[arg(long)]
    pad: bool,
    /// Expire the value after this time, such as 500ms, 30s, 10m, 24h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with_all = ["at_ms", "clear"])]
    set: Option<Duration>,
    /// Expire the value at this time: milliseconds since 1970, or a time such as 2027-01-01T00:00Z
    #[arg(long = "at", value_name = "MS", value_parser = parse_at, conflicts_with = "clear")]
    at_ms: Option<u64>,
    /// Remove the expiry time
    #[arg(long)]
    clear: bool,
}

fn parse_at(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| crate::archive::parse_time(text).map(slotcask::archive::Time::ms))
}

impl TtlArgs {
    fn change(&self) -> Option<Vanish> {
        let set = self.set.map(Vanish::In).or(self.at_ms.map(Vanish::At));
        set.or(self.clear.then_some(Vanish::Never))
    }
}

/// Changes the expiry time if requested, then prints it.
pub fn run(args: &TtlArgs, output: &mut Output) -> Result<Exit, Failure> {
    let key = bytes(&args.key, output, "key")?;
    let change = args.change();
    let store = match change {
        Some(_) => opening::for_writing(&args.at.dir, output.wait())?,
        None => opening::for_table(&args.at, false, output.wait())?,
    };
    let table = args.at.open(&store)?;
    let key = fitted_key(key, table.lengths(), args.pad)?;
    // Dates follow the clock, also if the store's time is ahead.
    let lead_ms = store.clock_lead_ms();
    let dated = args.at_ms.map(|at_ms| Vanish::At(at_ms.saturating_add(lead_ms)));
    if let Some(vanish) = dated.or(change) {
        marks::check_change(&store, &args.at.table)?;
        table.set_expiry(&key, vanish)?;
    }
    let expiry = table.expiry(&key)?;
    store.close()?;
    let deadline_ms =
        expiry.and_then(|expiry| expiry.deadline_ms()).map(|it| it.saturating_sub(lead_ms));
    let left_ms = expiry.and_then(|expiry| expiry.left()).map(|left| left.as_millis());
    let left_ms = left_ms.map(|left| u64::try_from(left).unwrap_or(u64::MAX));
    let text = match expiry {
        None => String::new(),
        Some(Expiry::Never) => "never".to_owned(),
        Some(Expiry::At { .. }) => {
            format!("{} ms left, until {}", left_ms.unwrap_or(0), deadline_ms.unwrap_or(0))
        }
    };
    let mut object = Map::new();
    object.insert("found".to_owned(), json!(expiry.is_some()));
    insert_stored(&mut object, "key", &key, output.style());
    object.insert("ttl_ms".to_owned(), json!(left_ms));
    object.insert("deadline_ms".to_owned(), json!(deadline_ms));
    let object = Value::Object(object);
    if expiry.is_none() {
        if output.is_json() {
            output.json(&object)?;
        }
        return Ok(Exit::No);
    }
    output.result(&object, &text)?;
    Ok(Exit::Done)
}
