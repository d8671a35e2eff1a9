//! `aside`: lists or removes records that a follower set aside because its leader lacks them.

use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::opening::{self, AnyTable};
use crate::output::Output;
use crate::remote::{Place, SecretArgs};
use crate::status::seconds;
use crate::text::{display_size, shown};
use serde_json::{Value, json};
use slotcask::aside::{self, Aside};
use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const EXAMPLES: &str = "\
A former leader that follows another one may have records which the new leader lacks. They are kept in separate stores \
below the directory of the follower. Read them with any command, such as `scan` or `export`, and write missing rows to \
the leader. If a server has the directory open, use its address for clients; row counts are only printed for a \
directory.

Examples:
  slotcask aside db
  slotcask aside 127.0.0.1:6379
  slotcask export db/aside-1767225600000 keys
  slotcask aside db --remove aside-1767225600000 --yes";

/// Arguments of `aside`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct AsideArgs {
    /// Directory of a follower, even while a server has it open, or the address of its server
    #[arg(value_name = "ADDR|DIR")]
    of: OsString,
    /// Remove the records with this name
    #[arg(long, value_name = "NAME")]
    remove: Option<String>,
    /// Remove them; without this option, only print their size
    #[arg(long, requires = "remove")]
    yes: bool,
    /// Authentication at the server
    #[command(flatten)]
    secret: SecretArgs,
}

/// Lists the records that were set aside, or removes some of them.
pub fn run(args: &AsideArgs, output: &mut Output) -> Result<Exit, Failure> {
    let dir = match Place::of(&args.of) {
        Place::Dir(dir) => dir,
        place @ Place::Server(_) => {
            let status = super::status::of_place(&place, &args.secret, output)?;
            let newest = status.aside.map(std::path::PathBuf::from);
            let Some(dir) = newest.as_deref().and_then(Path::parent) else {
                return print(&[], output);
            };
            if !dir.exists() {
                let help = "run this on the machine of the server";
                return Err(Failure::usage(format!("{} is not here", dir.display()), help));
            }
            dir.to_owned()
        }
    };
    let all = aside::list(&dir)?;
    let Some(name) = &args.remove else { return print(&all, output) };
    let Some(found) = all.iter().find(|one| one.name == *name) else {
        let help = format!("`slotcask aside {}` lists the kept records", dir.display());
        return Err(Failure::usage(format!("no records were kept as {}", shown(name)), help));
    };
    let size = display_size(found.bytes);
    let text = if args.yes {
        aside::remove(&dir, name)?;
        format!("removed {name}, {size}")
    } else {
        format!("{name}, {size}, would be removed; --yes does it")
    };
    output.result(&json!({ "name": name, "bytes": found.bytes, "done": args.yes }), &text)?;
    Ok(if args.yes { Exit::Done } else { Exit::No })
}

fn print(all: &[Aside], output: &mut Output) -> Result<Exit, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut lines = Vec::new();
    let mut objects = Vec::new();
    for one in all {
        let (tables, error) =
            tables(one, output).map_or_else(|it| (Vec::new(), Some(it.what)), |it| (it, None));
        let rows = tables.iter().map(|(table, rows)| format!("{rows} in {}", shown(table)));
        let rows: Vec<String> = rows.collect();
        let rows = match &error {
            Some(error) => format!("its rows cannot be read ({})", shown(error)),
            None if rows.is_empty() => "no rows: only deletes".to_owned(),
            None => rows.join(", "),
        };
        let age = now.saturating_sub(Duration::from_millis(one.time_ms)).as_secs_f64();
        let (size, age) = (display_size(one.bytes), seconds(age));
        lines.push(format!("{}: {rows}; {size}, kept {age} ago", one.name));
        let tables: Vec<Value> =
            tables.iter().map(|(table, rows)| json!({ "table": table, "rows": rows.rows, "rows_estimated": rows.is_estimate })).collect();
        objects.push(json!({
            "name": one.name, "path": one.path, "time_ms": one.time_ms, "bytes": one.bytes, "tables": tables,
            "reason": "the leader lacks them", "error": error,
        }));
    }
    if lines.is_empty() {
        lines.push("nothing was kept aside".to_owned());
    }
    output.result(&json!(objects), &lines.join("\n"))?;
    Ok(Exit::Done)
}

/// Tables with rows, and their numbers of rows.
fn tables(one: &Aside, output: &Output) -> Result<Vec<(String, RowCount)>, Failure> {
    let store = opening::for_reading(&one.path, output.wait())?;
    let tables = store.stats()?.tables.into_iter().map(|table| {
        let counted = AnyTable::open(&store, &table.name).map(|opened| opened.row_count());
        (table.name, counted.unwrap_or(RowCount::exact(table.len)))
    });
    Ok(tables.filter(|(_, count)| count.rows > 0).collect())
}
