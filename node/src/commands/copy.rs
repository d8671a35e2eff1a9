//! `copy`: copies a table within its store, or to another store.

use crate::errors::{Exit, Failure};
use crate::marks::Heads;
use crate::opening::{self, AnyTable, StoredRow, TableArgs};
use crate::output::Output;
use crate::signals::Interrupt;
use crate::target::into_store;
use crate::text::{count, shown};
use crate::unfinished;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use slotcask::{Durability, Error, Expiry, Store, WriteOptions};
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
The new table gets the lengths and options of the first, and must not exist yet. Values expire at the same time as in \
the original. All rows are durable when the command ends. If the copy fails or is interrupted (Ctrl-C), the new table \
is dropped. After a kill, the verbs refuse it until you drop it. A new store opens only when the copy is complete.

Examples:
  slotcask copy db users users-before
  slotcask copy db users --to other
  slotcask copy db users people --to other";

/// Maximum number of rows in a batch.
const BATCH_ROWS: usize = 1024;

/// Approximate maximum size of a batch in bytes.
const BATCH_BYTES: usize = 16 << 20;

/// Arguments of `copy`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct CopyArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Name of the new table [default with --to: the same name]
    #[arg(value_name = "NEW", required_unless_present = "to", value_parser = NonEmptyStringValueParser::new())]
    new: Option<String>,
    /// Directory of the store for the copy, created if missing [default: the same store]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
}

/// Copies the rows.
pub fn run(args: &CopyArgs, output: &mut Output) -> Result<Exit, Failure> {
    let name = args.new.as_ref().unwrap_or(&args.at.table);
    let other = args.to.as_deref().filter(|dir| !is_same(dir, &args.at.dir));
    let source = opening::for_change(&args.at.dir, other.is_none(), output.wait())?;
    let table = args.at.open(&source)?;
    let heads = Heads::of(&source, &table)?;
    opening::warn_of_leases(&source);
    let fill = |target: Store| -> Result<u64, Failure> {
        let copy = unfinished::begin(&table, &target, name)?;
        let copied = copy_rows((&table, &heads), &copy, other.is_none(), &Interrupt::install());
        let copied = copied.and_then(|rows| {
            // Tables of the other kinds open as maps without recorded types.
            if let AnyTable::Fixed(_) = table
                && let Some(types) = source.map_types(&args.at.table)?
            {
                target.set_map_types(name, types)?;
            }
            target.sync()?;
            unfinished::unmark(&target, name)?;
            Ok(rows)
        });
        let rows = copied.map_err(|failure| without_copy(failure, &target, name))?;
        target.close()?;
        Ok(rows)
    };
    let wait = output.wait();
    let rows = match other {
        Some(to) => into_store(to, wait, |dir| fill(opening::for_loading(dir, true, wait)?))?,
        None => fill(source.clone())?,
    };
    if other.is_some() {
        source.close()?;
    }
    let text = format!("copied {} to table {}", count(rows, "row"), shown(name));
    let dir = other.unwrap_or(&args.at.dir).display().to_string();
    output.result(&json!({ "rows": rows, "table": name, "dir": dir }), &text)?;
    Ok(Exit::Done)
}

fn is_same(one: &Path, other: &Path) -> bool {
    one.canonicalize().ok().zip(other.canonicalize().ok()).is_some_and(|(one, other)| one == other)
}

/// Removes an incomplete copy.
fn without_copy(mut failure: Failure, target: &Store, name: &str) -> Failure {
    if let Err(error) = unfinished::drop_table(target, name) {
        failure.help +=
            &format!("; a part of the copy stays in table {}, drop it: {error}", shown(name));
    }
    failure
}

/// Copies all rows, and returns their number.
fn copy_rows(
    (from, heads): (&AnyTable, &Heads),
    to: &AnyTable,
    is_same_store: bool,
    interrupt: &Interrupt,
) -> Result<u64, Failure> {
    let buffered = WriteOptions::new().durability(Durability::Buffered);
    let (mut batch, mut bytes, mut rows) = (Vec::new(), 0, 0);
    for row in from.rows() {
        interrupt.check("interrupted; nothing was copied", "run the same copy again")?;
        let StoredRow { key, value, expiry } = heads.row(row?)?;
        if let Expiry::At { deadline_ms, left } = expiry {
            // The clocks of the stores may differ, so the remaining time is copied.
            let options = match is_same_store {
                true => buffered.deadline_ms(deadline_ms),
                false => buffered.ttl(left),
            };
            match to.put(&key, &value, &options) {
                Ok(()) => rows += 1,
                // The value expired after it was read.
                Err(Error::Deadline { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            continue;
        }
        rows += 1;
        bytes += key.len() + value.len();
        batch.push((key, value));
        if batch.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
            to.put_many(&batch, &buffered)?;
            batch.clear();
            bytes = 0;
        }
    }
    to.put_many(&batch, &buffered)?;
    Ok(rows)
}
