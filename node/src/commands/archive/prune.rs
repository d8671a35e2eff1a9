//! `archive prune`: retires and deletes old objects.

use super::{Place, span_text, spans_json};
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::progress::Bytes;
use crate::text::{count, display_size, parse_duration};
use serde_json::json;
use slotcask::archive::PruneOptions;
use std::time::Duration;

const EXAMPLES: &str = "\
The rules are those of `serve --archive-keep`: the newest base older than --keep stays, with all later ones, and at least \
two. Older objects are retired first, and a run a day later deletes them, so that running restores can end. Until then, a \
longer --keep brings them back, and so does a running server with a longer --archive-keep. An interrupted run is harmless. \
Before it gives up a base, it reads the newest state and the oldest base that stays.

Examples:
  slotcask archive prune s3://bucket/db --keep 2d --dry-run
  slotcask archive prune s3://bucket/db --keep 2d --now";

/// Arguments of `archive prune`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct PruneArgs {
    #[command(flatten)]
    place: Place,
    /// How far back from the archive's end restores must still go [default: retire nothing more]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    keep: Option<Duration>,
    /// Delete without the day of grace. This cannot be undone, and a running restore of a deleted time fails
    #[arg(long)]
    now: bool,
    /// Show the result, but change nothing
    #[arg(long)]
    dry_run: bool,
}

/// Prunes the archive.
pub fn run(args: &PruneArgs, output: &mut Output) -> Result<Exit, Failure> {
    let options = args.keep.into_iter().fold(PruneOptions::new(), PruneOptions::keep);
    let options = if args.now { options.grace(Duration::ZERO) } else { options };
    let (archive, bar) = (args.place.open()?, Bytes::counting("prune"));
    let pruned = archive.prune(&options.dry_run(args.dry_run), &|bytes| {
        bar.set(bytes);
        true
    })?;
    drop(bar);
    let [deleted, retired, kept] = match args.dry_run {
        true => ["would delete", "would leave", "would keep"],
        false => ["deleted", "left", "kept"],
    };
    let (objects, size) =
        (count(pruned.deleted_objects, "object"), display_size(pruned.deleted_bytes));
    let mut text = vec![format!("{deleted} {objects}, {size}")];
    match (pruned.deletable_at, args.keep) {
        (Some(time), _) => text.push(format!(
            "{retired} {} of retired objects for running restores: prune again once the archive reaches {time}. If it is full or has no server, add --now\n\
             until then, a longer --keep brings them back, and so does a server with a longer --archive-keep",
            display_size(pruned.retired_bytes)
        )),
        _ if pruned.deleted_objects > 0 => {}
        (_, None) => text.push("nothing is retired: --keep TIME gives up older times".to_owned()),
        (_, Some(_)) => text.push(
            "the newest base before that time stays, and at least two bases: `slotcask backup ADDR URL` adds one".to_owned(),
        ),
    }
    text.push(format!("{kept} {}", display_size(pruned.kept_bytes)));
    text.extend(pruned.spans.iter().map(|span| format!("restorable {}", span_text(span))));
    let object = json!({
        "deleted_objects": pruned.deleted_objects, "deleted_bytes": pruned.deleted_bytes,
        "retired_bytes": pruned.retired_bytes, "deletable_at": pruned.deletable_at.map(|it| it.to_string()),
        "kept_bytes": pruned.kept_bytes, "spans": spans_json(&pruned.spans), "dry_run": args.dry_run,
    });
    output.result(&object, &text.join("\n"))?;
    Ok(Exit::Done)
}
