//! `archive changes`: prints the changes between two times.

use super::Place;
use crate::archive::{now, parse_time};
use crate::errors::{Exit, Failure};
use crate::logging::complain;
use crate::output::Output;
use crate::serve::reserved;
use crate::text::{Style, argument, insert_stored, shown};
use serde_json::{Map, json};
use slotcask::archive::{Change, ChangeKind, LineId, Time};
use slotcask_redis::Value as StoredValue;
use slotcask_redis::offline::{holds_no_keys, maps_databases, type_of_head};
use std::ffi::OsString;

/// Default of the time between `--from` and `--to`, in milliseconds.
const SPAN_MS: u64 = 3_600_000;

/// The table that is shown for the keys of etcd's API.
const ETCD: &str = "etcd";

/// Arguments of `archive changes`.
#[derive(Debug, clap::Args)]
pub struct ChangesArgs {
    #[command(flatten)]
    place: Place,
    /// First time, with a zone, or such as "10 minutes ago" [default: an hour before --to, or before now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<Time>,
    /// Last time [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<Time>,
    /// Print only this table. The keys of etcd's API have the table `etcd`
    #[arg(long, value_name = "TABLE")]
    table: Option<String>,
    /// Print only keys with this prefix, and changes of whole tables and ranges: text, or hex digits with --hex
    #[arg(long, value_name = "KEY")]
    prefix: Option<OsString>,
    /// Print only deletes, and tables that were emptied, dropped or renamed
    #[arg(long)]
    removals: bool,
    /// Print the value of each put
    #[arg(long)]
    values: bool,
    /// Print the stored rows of all tables, also the parts of collections and the rows of etcd's API
    #[arg(long)]
    all: bool,
    /// Follow this line of the archive, even where a later writer has replaced it
    #[arg(long, value_name = "LINE")]
    line: Option<LineId>,
    /// End after this number of changes
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// A change as it is printed.
struct Shown<'a> {
    event: &'static str,
    table: &'a str,
    /// Keys and values, each with its name in JSON.
    fields: Vec<(&'static str, &'a [u8])>,
    /// The type of a collection, which has no value to print.
    kind: Option<&'static str>,
}

/// Prints the changes.
pub fn run(args: &ChangesArgs, output: &mut Output) -> Result<Exit, Failure> {
    let from = args
        .from
        .unwrap_or_else(|| Time::from_ms(args.to.unwrap_or_else(now).ms().saturating_sub(SPAN_MS)));
    if args.to.is_some_and(|to| to < from) {
        return Err(Failure::usage("--to lies before --from", "swap the two times"));
    }
    let prefix = args.prefix.as_deref().map(|prefix| argument(prefix, output.is_hex())).transpose();
    let prefix =
        prefix.map_err(|why| Failure::usage(format!("--prefix: {why}"), "give hex digits"))?;
    let (mut left, mut printed) = (args.count.unwrap_or(u64::MAX), Ok(()));
    let read = args.place.open()?.changes((from, args.to), args.line, &mut |change| {
        let etcd = etcd_change(change).filter(|_| !args.all);
        let found = match &etcd {
            Some(kv) if kv.version == 0 => args.show(ETCD, ChangeKind::Delete { key: &kv.key }),
            Some(kv) => {
                args.show(ETCD, ChangeKind::Put { key: &kv.key, value: &kv.value, expires: None })
            }
            None if !args.all && is_swap(change) => Some(Shown {
                event: "swap",
                table: change.table.trim_end_matches(".meta"),
                fields: Vec::new(),
                kind: None,
            }),
            None if !args.all && is_internal(change.table) => None,
            None => args.show(change.table, change.kind),
        };
        let has_prefix = |shown: &Shown<'_>| match (shown.fields.first(), &prefix) {
            (Some(("key", key)), Some(prefix)) => key.starts_with(prefix),
            _ => true,
        };
        if let Some(found) = found.filter(|found| left > 0 && has_prefix(found)) {
            (printed, left) = (print(change.time, &found, output), left - 1);
        }
        printed.is_ok() && left > 0
    })?;
    printed?;
    // The notes follow the changes.
    output.finish()?;
    if let Some(first) = read.first().filter(|first| first.from > from) {
        complain(
            &format!("the log begins with a base at {}: earlier changes are unknown", first.from),
            "",
        );
    }
    for pair in read.windows(2) {
        let (end, base) = (pair[0].to, pair[1].from);
        complain(
            &format!(
                "the log ends at {end}, and begins again with a base at {base}: changes in between are unknown"
            ),
            "",
        );
    }
    if let (Some(first), Some(last), true) =
        (read.first(), read.last(), left == args.count.unwrap_or(u64::MAX))
    {
        complain(
            &format!(
                "no such changes from {} to {}; the latest writes take a second to arrive",
                first.from, last.to
            ),
            "",
        );
    }
    Ok(Exit::Done)
}

fn is_internal(table: &str) -> bool {
    reserved::owner(table).is_some() || holds_no_keys(table)
}

/// Returns whether `SWAPDB` has made the change. It is always shown, because it gives the tables to other databases.
fn is_swap(change: &Change<'_>) -> bool {
    matches!(change.kind, ChangeKind::Put { key, .. } | ChangeKind::Delete { key } if maps_databases(change.table, key))
}

/// Decodes a change of a key of etcd's API.
fn etcd_change(change: &Change<'_>) -> Option<slotcask_etcd::wire::KeyValue> {
    match change.kind {
        ChangeKind::Put { value, .. } if change.table == reserved::ETCD[0] => {
            slotcask_etcd::change_in(value)
        }
        _ => None,
    }
}

impl ChangesArgs {
    /// Describes a change, unless the options omit it.
    fn show<'a>(&self, table: &'a str, kind: ChangeKind<'a>) -> Option<Shown<'a>> {
        let mut shown = Shown { event: "", table, fields: Vec::new(), kind: None };
        (shown.event, shown.fields) = match kind {
            ChangeKind::Put { .. } | ChangeKind::Expire { .. } | ChangeKind::Create
                if self.removals =>
            {
                return None;
            }
            ChangeKind::Put { key, .. } if !self.values => ("put", vec![("key", key)]),
            ChangeKind::Put { key, value, .. } if self.all || table == ETCD => {
                ("put", vec![("key", key), ("value", value)])
            }
            ChangeKind::Put { key, value, .. } => match StoredValue::decode(value) {
                StoredValue::String(value) => ("put", vec![("key", key), ("value", value)]),
                _ => {
                    shown.kind = Some(type_of_head(value).unwrap_or("list"));
                    ("put", vec![("key", key)])
                }
            },
            ChangeKind::Delete { key } => ("delete", vec![("key", key)]),
            ChangeKind::Expire { key } => ("expire", vec![("key", key)]),
            ChangeKind::DeleteRange { from, to, .. } => (
                "delete-range",
                [("from", from)].into_iter().chain(to.map(|to| ("to", to))).collect(),
            ),
            ChangeKind::Create => ("create", Vec::new()),
            ChangeKind::Clear => ("clear", Vec::new()),
            ChangeKind::Drop => ("drop", Vec::new()),
            ChangeKind::Rename { to } => ("rename", vec![("to", to.as_bytes())]),
            _ => return None,
        };
        self.table.as_ref().is_none_or(|wanted| wanted == table).then_some(shown)
    }
}

fn print(time: Time, change: &Shown<'_>, output: &mut Output) -> Result<(), Failure> {
    let style =
        if output.is_hex() && change.event != "rename" { Style::Hex } else { Style::Escaped };
    if output.is_json() {
        let mut object = Map::new();
        object.insert("time".to_owned(), json!(time.to_string()));
        object.insert("event".to_owned(), json!(change.event));
        object.insert("table".to_owned(), json!(change.table));
        object.extend(change.kind.map(|kind| ("type".to_owned(), json!(kind))));
        change
            .fields
            .iter()
            .for_each(|(name, bytes)| insert_stored(&mut object, name, bytes, style));
        return output.json(&object.into());
    }
    let mut fields = vec![time.to_string(), change.event.to_owned(), shown(change.table)];
    fields.extend(change.fields.iter().map(|(_, bytes)| style.text(bytes)));
    fields.extend(change.kind.map(|kind| format!("({kind})")));
    output.line(&fields.join("\t"))
}
