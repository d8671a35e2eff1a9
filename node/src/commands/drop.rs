//! `drop`: removes a table.

use super::clear::remove;
use crate::errors::{Exit, Failure};
use crate::opening::TableArgs;
use crate::output::Output;
use crate::text::shown;
use serde_json::json;

const EXAMPLES: &str = "\
Removes the table with all its rows, and frees the space. This is durable when the command ends. Without --yes, the \
command only counts the rows, and the exit code is 1.

Examples:
  slotcask drop db users
  slotcask drop db users --yes";

/// Arguments of `drop`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct DropArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Remove the table; without this option, only count its rows
    #[arg(long)]
    yes: bool,
}

/// With `--yes`, removes the table. Otherwise only counts its rows.
pub fn run(args: &DropArgs, output: &mut Output) -> Result<Exit, Failure> {
    let rows = remove(&args.at, args.yes, output, crate::unfinished::drop_table)?;
    let what = format!("table {} with {rows}", shown(&args.at.table));
    let text = if args.yes {
        format!("dropped {what}")
    } else {
        format!("{what} would be dropped; --yes does it")
    };
    let object = json!({ "table": args.at.table, "rows": rows.rows, "rows_estimated": rows.is_estimate, "done": args.yes });
    output.result(&object, &text)?;
    Ok(if args.yes { Exit::Done } else { Exit::No })
}
