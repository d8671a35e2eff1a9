//! `scan`: prints rows of a table.

use super::put::bytes;
use crate::errors::{Exit, Failure};
use crate::marks::Heads;
use crate::opening::{self, Bounds, Selection, TableArgs};
use crate::output::Output;
use crate::rows::{Layout, RowFormat, RowWriter};
use slotcask_redis::offline::Plain;
use std::ffi::OsString;
use std::ops::Bound;

const EXAMPLES: &str = "\
Prints one line per row: key, tab, value. Ordered tables are printed in key order, and support --from, --to and \
--reverse. Other tables are printed in no particular order, and --prefix reads all their rows.

Examples:
  slotcask scan db events --from 2026-01 --to 2026-02 --reverse --limit 10
  slotcask scan db users --limit 10 --unpad
  slotcask scan db users --prefix al
  slotcask --json --hex scan db users --limit 1";

/// Arguments of `scan`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ScanArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Print at most this many rows
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    limit: Option<u64>,
    /// Print only keys with this prefix: text, or hex digits with --hex
    #[arg(long, value_name = "KEY", conflicts_with_all = ["from", "to"])]
    prefix: Option<OsString>,
    #[command(flatten)]
    range: RangeArgs,
    /// Print rows in descending order (ordered tables)
    #[arg(long)]
    reverse: bool,
    /// Print keys and values without trailing zeros
    #[arg(long)]
    unpad: bool,
}

/// A range of keys.
#[derive(Debug, clap::Args)]
pub struct RangeArgs {
    /// Begin at this key: text, or hex digits with --hex (ordered tables)
    #[arg(long, value_name = "KEY")]
    from: Option<OsString>,
    /// End before this key (ordered tables)
    #[arg(long, value_name = "KEY")]
    to: Option<OsString>,
}

impl RangeArgs {
    /// True if the range has a bound.
    pub fn is_given(&self) -> bool {
        self.from.is_some() || self.to.is_some()
    }

    /// The bounds as bytes.
    ///
    /// # Errors
    /// A usage error.
    pub fn bounds(&self, output: &Output) -> Result<Bounds, Failure> {
        let from = self.from.as_ref().map(|key| bytes(key, output, "first key")).transpose()?;
        let to = self.to.as_ref().map(|key| bytes(key, output, "end of the range")).transpose()?;
        let from = from.map_or(Bound::Unbounded, Bound::Included);
        Ok((from, to.map_or(Bound::Unbounded, Bound::Excluded)))
    }
}

/// Prints the rows.
pub fn run(args: &ScanArgs, output: &mut Output) -> Result<Exit, Failure> {
    let prefix = match &args.prefix {
        Some(prefix) => bytes(prefix, output, "prefix")?,
        None => Vec::new(),
    };
    let store = opening::for_table(&args.at, true, output.wait())?;
    let table = args.at.open(&store)?;
    let heads = Heads::of(&store, &table)?;
    let layout = if output.is_json() { Layout::Array } else { Layout::Tsv };
    let format = RowFormat {
        layout,
        header: false,
        style: output.style(),
        unpad: args.unpad,
        for_load: false,
        marks: heads.marks(),
    };
    let mut left = args.limit.unwrap_or(u64::MAX);
    let bounds = args.range.bounds(output)?;
    let is_range = args.range.is_given() || args.reverse;
    let found = match (&args.prefix, table.is_ordered() || is_range) {
        (Some(_), true) => table.select(&Selection::Prefix(prefix.clone()), args.reverse)?,
        (None, true) => table.select(&Selection::Range(bounds), args.reverse)?,
        (_, false) => table.rows(),
    };
    let mut rows = RowWriter::begin(output, format).map_err(|error| Failure::stdout(&error))?;
    for row in found {
        if left == 0 {
            break;
        }
        let mut row = row?;
        if row.key.starts_with(&prefix) {
            // The writer prints the type of a head that stays.
            if heads.marks().head(&row.value).is_some()
                && let Plain::Row(value) = heads.plain(&row.key, row.value.clone())?
            {
                row.value = value;
            }
            rows.row(&row).map_err(|error| Failure::stdout(&error))?;
            left -= 1;
        }
    }
    rows.end().map_err(|error| Failure::stdout(&error))?;
    store.close()?;
    Ok(Exit::Done)
}
