//! `merge`: reclaims the space of dead records.

use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::text::display_size;
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Merges all data files of cask tables with dead records: overwritten, deleted or expired ones. An open store merges by \
itself as dead records accumulate; this command merges all of them at once. It also merges the layers of each large \
table into one, which may write the whole table again.

Examples:
  slotcask merge db
  slotcask --json merge db";

/// Arguments of `merge`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct MergeArgs {
    /// Directory of the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Merges all cask tables.
pub fn run(args: &MergeArgs, output: &mut Output) -> Result<Exit, Failure> {
    let store = opening::for_writing(&args.dir, output.wait())?;
    // Move records from the log to data files first.
    store.rotate()?;
    store.checkpoint()?;
    store.checkpoint()?;
    let spilled: u64 = store.stats()?.shards.iter().map(|shard| shard.large_bytes_written).sum();
    store.merge()?;
    let stats = store.stats()?;
    let sum = |of: fn(&slotcask::ShardStats) -> u64| stats.shards.iter().map(of).sum::<u64>();
    let (read, written) =
        (sum(|shard| shard.merge_bytes_read), sum(|shard| shard.merge_bytes_written));
    let dead = sum(|shard| shard.cask_dead_bytes);
    let large = sum(|shard| shard.large_bytes_written) - spilled;
    let has_large = sum(|shard| shard.large_files) > 0;
    store.close()?;
    let object = json!({ "bytes_read": read, "bytes_written": written, "dead_bytes_left": dead, "large_bytes_written": large });
    let mut text = format!(
        "read {}, wrote {}, {} of dead records remain",
        display_size(read),
        display_size(written),
        display_size(dead)
    );
    if has_large {
        text += &format!("; wrote {} of large tables", display_size(large));
    }
    output.result(&object, &text)?;
    Ok(Exit::Done)
}
