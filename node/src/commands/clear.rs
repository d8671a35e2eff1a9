//! `clear`: removes all rows of a table.

use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::marks;
use crate::opening::{self, AnyTable, TableArgs};
use crate::output::Output;
use crate::text::shown;
use serde_json::json;
use slotcask::Store;
use slotcask_redis::offline::Family;

const EXAMPLES: &str = "\
Keeps the table with its lengths and options. The removal is durable when the command ends. The files of a fixed table \
do not shrink; `drop` frees their space. Without --yes, the command only counts the rows, and the exit code is 1 if \
there are any.

Examples:
  slotcask clear db users
  slotcask clear db users --yes";

/// Arguments of `clear`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ClearArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Remove the rows; without this option, only count them
    #[arg(long)]
    yes: bool,
}

/// With `--yes`, removes the rows. Otherwise only counts them.
pub fn run(args: &ClearArgs, output: &mut Output) -> Result<Exit, Failure> {
    let rows = remove(&args.at, args.yes, output, Store::clear_table)?;
    let table = shown(&args.at.table);
    let text = if args.yes {
        format!("removed {rows} from table {table}")
    } else {
        format!("{rows} of table {table} would be removed; --yes does it")
    };
    let is_done = args.yes || rows.rows == 0;
    let object = json!({ "table": args.at.table, "rows": rows.rows, "rows_estimated": rows.is_estimate, "done": is_done });
    output.result(&object, &text)?;
    Ok(if is_done { Exit::Done } else { Exit::No })
}

/// Counts the rows of a table. With `yes`, also calls `removal`, and sweeps the parts of the table's collections.
pub fn remove(
    at: &TableArgs,
    yes: bool,
    output: &Output,
    removal: fn(&Store, &str) -> slotcask::Result<()>,
) -> Result<RowCount, Failure> {
    let store = opening::for_change(&at.dir, yes, output.wait())?;
    marks::check_change(&store, &at.table)?;
    let rows = AnyTable::open(&store, &at.table)?.row_count();
    if yes {
        removal(&store, &at.table)?;
        Family::of(&store, &at.table)?.map_or(Ok(()), |it| it.sweep(&at.table))?;
    }
    store.close()?;
    Ok(rows)
}
