//! `salvage`: creates a store from the readable records of a damaged one.

use super::check::{describe, finding_object};
use crate::errors::{Exit, Failure};
use crate::opening::{self, environment, patiently};
use crate::output::Output;
use crate::serve::reserved::ETCD;
use crate::target::into_place;
use crate::text::{count, printable};
use serde_json::json;
use slotcask::tools::{self, Finding};
use slotcask_redis::Users;
use slotcask_redis::offline::{Family, Report};
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
For a damaged store without a recent backup. Writes all readable records to a new store, and does not change the \
damaged one. The newest intact record of each key counts. If a newer record is damaged, an older value or a deleted \
key may return. All damaged places are printed, and the exit code is 1 if there are any. A collection of the server that lacks \
a part is printed too, and stays until its key is deleted.

Examples:
  slotcask salvage db db-saved
  slotcask check db-saved";

/// Arguments of `salvage`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct SalvageArgs {
    /// Directory of the damaged store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// New or empty directory for the new store
    #[arg(value_name = "TO")]
    to: PathBuf,
}

/// Salvages the store.
pub fn run(args: &SalvageArgs, output: &mut Output) -> Result<Exit, Failure> {
    let env = environment();
    let (mut values, mut has_etcd) = (Report::default(), false);
    let report = into_place(&args.to, |to| {
        let report = patiently(output.wait(), || tools::salvage(&env, &args.dir, to))?;
        if Family::may_be_in(&env, to) {
            let store = opening::for_writing(to, output.wait())?;
            Family::all(&store)?.iter().try_for_each(|family| family.check(true, &mut values))?;
            store.close()?;
        }
        has_etcd = !report.findings.is_empty() && continue_etcd(to, output)?;
        Ok(report)
    })?;
    let place = |found: &Finding| {
        let path = found.path.display().to_string();
        json!({ "path": path, "at": found.at, "reason": found.reason })
    };
    let object = json!({
        "rows": report.rows,
        "dir": args.to.display().to_string(),
        "damage": report.findings.iter().map(place).chain(values.findings.iter().map(|it| finding_object(it, &args.to))).collect::<Vec<_>>(),
    });
    let mut lines: Vec<String> = report
        .findings
        .iter()
        .map(|found| {
            printable(&format!("{} at {}: {}", found.path.display(), found.at, found.reason))
        })
        .chain(values.findings.iter().map(describe))
        .collect();
    if !report.findings.is_empty() && (Users::are_in(&env, &args.to) || has_etcd) {
        tracing::warn!(
            "users and permissions may be older than in the damaged store: check them before clients connect"
        );
    }
    let to = printable(&args.to.display().to_string());
    lines.push(format!("{} in {to}", count(report.rows, "row")));
    output.result(&object, &lines.join("\n"))?;
    Ok(if report.findings.is_empty() && values.damage == 0 { Exit::Done } else { Exit::No })
}

/// Keeps an older state of etcd's API from repeating revisions, or admitting anonymous clients. Returns whether the store
/// has that API's tables.
fn continue_etcd(dir: &Path, output: &Output) -> Result<bool, Failure> {
    let has_etcd = opening::for_reading(dir, output.wait())
        .is_ok_and(|store| ETCD.iter().any(|name| store.open_cask(name).is_ok()));
    if has_etcd {
        let store = opening::for_writing(dir, output.wait())?;
        match slotcask_etcd::continue_after_damage(&store) {
            Ok(false) => {}
            Ok(true) => tracing::warn!(
                "etcd's authentication is now enabled, because the damage may have hidden that it was; root can disable it"
            ),
            // The other tables are still worth keeping.
            Err(error) => {
                tracing::warn!(%error, "etcd's tables are damaged: restore them from a backup")
            }
        }
        store.close()?;
    }
    Ok(has_etcd)
}
