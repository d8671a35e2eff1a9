//! `reshard`: copies a store to another number of shards.

use crate::errors::{Exit, Failure};
use crate::opening::{environment, patiently};
use crate::output::Output;
use crate::serve::reserved::ETCD;
use crate::target::into_place;
use crate::text::{count, printable};
use serde_json::json;
use slotcask::tools::{ReshardOptions, reshard_with};
use slotcask_raft::cluster::is_store_of_member;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Copies tables with their options, rows with their times to live and leases, and the types of maps. The store in \
DIR is not changed, and must not be open for writing. TO appears when the copy is complete. Followers of the store need a new copy.

Examples:
  slotcask reshard db db-new --shards 1
  slotcask reshard db db-new --shards 8";

/// Arguments of `reshard`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ReshardArgs {
    /// Directory of the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// New or empty directory for the copy
    #[arg(value_name = "TO")]
    to: PathBuf,
    /// Number of shards of the copy, 1 to 255
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=255))]
    shards: u32,
}

/// Copies the store.
pub fn run(args: &ReshardArgs, output: &mut Output) -> Result<Exit, Failure> {
    let env = environment();
    let options = ETCD.into_iter().fold(ReshardOptions::default(), ReshardOptions::keep_together);
    let options = options.may_lag(is_store_of_member(&args.dir));
    let report = into_place(&args.to, |to| {
        Ok(patiently(output.wait(), || reshard_with(&env, &args.dir, to, args.shards, &options))?)
    })?;
    let object = json!({
        "dir": args.to.display().to_string(),
        "shards": args.shards,
        "tables": report.tables,
        "rows": report.rows,
        // Scripts may read this key, but no table of Redis clients needs a pin.
        "pinned": [],
    });
    let to = printable(&args.to.display().to_string());
    let shards = count(u64::from(args.shards), "shard");
    let text = format!("{} in {to}, on {shards}", count(report.rows, "row"));
    output.result(&object, &text)?;
    Ok(Exit::Done)
}
