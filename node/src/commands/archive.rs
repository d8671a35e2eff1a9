//! `archive`: lists, verifies, prunes and takes over a continuous archive, and prints its changes.

mod changes;
mod keys;
mod prune;
mod recent;
pub mod restore;

use crate::archive::{ArchiveKeyArgs, now};
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::progress::Bytes;
use crate::status::seconds;
use crate::text::{count, display_size, printable};
use serde_json::{Value, json};
use slotcask::archive::{Archive, Error, Kind, LineInfo, Listing, NodeId, Span, Time};
use std::path::PathBuf;

const EXAMPLES: &str = "\
`slotcask serve --archive URL` writes an archive, and `slotcask restore URL DIR --at TIME` makes a store from it. A URL \
is a directory, or s3://bucket/prefix. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL \
configure S3. See docs/operating/ARCHIVE.md.

Examples:
  slotcask archive list s3://bucket/db
  slotcask archive changes /mnt/archive --from '10 minutes ago' --removals
  slotcask archive verify s3://bucket/db --key-file db.key
  slotcask archive keys s3://bucket/db --key-file db.key
  slotcask archive prune s3://bucket/db --keep 2d --dry-run
  slotcask archive take-over s3://bucket/db 5f0c6a1d2b7e4c3f9a8b7c6d5e4f3a2b3a92";

/// Arguments of `archive`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ArchiveArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Show the times that can be restored, and the lines and bases
    List(Place),
    /// Read all objects, and check that none is damaged or missing
    Verify(Place),
    /// Let a restored store, or another one that was refused, write to the archive
    TakeOver {
        #[command(flatten)]
        place: Place,
        /// Id of the new writer, as its refusal has printed it
        #[arg(value_name = "NODE", value_parser = parse_node)]
        node: (NodeId, bool),
    },
    /// Print the changes between two times, to find the moment before a mistake
    Changes(changes::ChangesArgs),
    /// Delete the objects of old times
    Prune(prune::PruneArgs),
    /// Show which keys of the key file the archive still needs, and for which times
    Keys(Place),
}

/// An archive and its key.
#[derive(Debug, clap::Args)]
struct Place {
    /// Directory of the archive, or s3://bucket/prefix
    #[arg(value_name = "URL")]
    archive: PathBuf,
    #[command(flatten)]
    key: ArchiveKeyArgs,
}

impl Place {
    fn open(&self) -> Result<Archive, Failure> {
        self.key.open(&self.archive)
    }
}

/// Returns an id, and whether it has check digits.
fn parse_node(text: &str) -> Result<(NodeId, bool), &'static str> {
    text.parse().map(|node: NodeId| (node, text.len() > node.to_string().len()))
}

/// Runs a verb on an archive.
pub fn run(args: &ArchiveArgs, output: &mut Output) -> Result<Exit, Failure> {
    match &args.verb {
        Verb::List(place) => list(&place.open()?, output),
        Verb::Verify(place) => verify(&place.open()?, output),
        Verb::TakeOver { place, node: (node, is_checked) } => {
            let line = place.open()?.take_over(*node)?;
            if !is_checked {
                tracing::warn!(
                    "the id lacks its four check digits, and no server archives if it is mistyped: compare it with the id that the refused server has printed"
                );
            }
            let text = format!(
                "the archive belongs to the node {node} now\nit archives as soon as it runs with --archive; the former writer stops within a minute"
            );
            output.result(&json!({ "node": node.to_string(), "line": line.to_string() }), &text)?;
            Ok(Exit::Done)
        }
        Verb::Changes(args) => changes::run(args, output),
        Verb::Prune(args) => prune::run(args, output),
        Verb::Keys(place) => keys::run(&place.open()?, output),
    }
}

const fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Cluster => "cluster",
        Kind::TakeOver => "take-over",
        _ => "store",
    }
}

fn line_json(line: &LineInfo) -> Value {
    let bases =
        line.bases.iter().map(|base| json!({ "time": base.time.to_string(), "bytes": base.bytes }));
    json!({
        "line": line.id.to_string(), "kind": kind_name(line.kind), "node": line.node.to_string(), "epoch": line.epoch,
        "began": line.began.to_string(), "end": line.end.map(|end| end.to_string()),
        "continues": line.continues.map(|line| line.to_string()), "bases": bases.collect::<Vec<_>>(),
    })
}

fn line_text(line: &LineInfo, lines: &mut Vec<String>) {
    let LineInfo { id, node, epoch, began, .. } = line;
    let end = line.end.map_or("has no data".to_owned(), |end| format!("to {end}"));
    let parent = line.continues.map_or(String::new(), |parent| format!(", continues {parent}"));
    lines.push(match line.kind {
        Kind::TakeOver => format!("line {id}: take-over for the node {node} at {began}"),
        Kind::Cluster => {
            format!("line {id}: cluster {node}, term {epoch}, from {began} {end}{parent}")
        }
        _ => format!("line {id}: node {node}, epoch {epoch}, from {began} {end}{parent}"),
    });
    lines.extend(
        line.bases
            .iter()
            .map(|base| format!("  base at {}, {}", base.time, display_size(base.bytes))),
    );
}

fn span_text(span: &Span) -> String {
    format!("from {} to {}", span.from, span.to)
}

fn spans_json(spans: &[Span]) -> Value {
    spans.iter().map(|it| json!({ "from": it.from.to_string(), "to": it.to.to_string() })).collect()
}

fn age_seconds(time: Time) -> f64 {
    now().ms().saturating_sub(time.ms()) as f64 / 1000.0
}

fn list(archive: &Archive, output: &mut Output) -> Result<Exit, Failure> {
    let Listing { spans, lines, troubles, .. } = archive.list()?;
    if lines.is_empty() && troubles.is_empty() {
        return Err(Error::Empty { url: archive.url().to_owned() }.into());
    }
    let newest = spans.last().map(|span| span.to);
    let mut text = Vec::new();
    lines.iter().for_each(|line| line_text(line, &mut text));
    text.extend(troubles.iter().map(|trouble| printable(&trouble.to_string())));
    text.extend(spans.iter().map(|span| format!("restorable {}", span_text(span))));
    text.push(newest.map_or(
        "no time can be restored, because no base is complete and readable".to_owned(),
        |newest| format!("the newest time is {} old", seconds(age_seconds(newest))),
    ));
    let object = json!({
        "spans": spans_json(&spans),
        "age_seconds": newest.map(age_seconds),
        "lines": Vec::from_iter(lines.iter().map(line_json)),
        "troubles": Vec::from_iter(troubles.iter().map(Error::to_string)),
    });
    output.result(&object, &text.join("\n"))?;
    Ok(if troubles.is_empty() { Exit::Done } else { Exit::No })
}

fn verify(archive: &Archive, output: &mut Output) -> Result<Exit, Failure> {
    let bar = Bytes::counting("verify");
    let report = archive.verify(&mut |bytes| {
        bar.set(bytes);
        true
    })?;
    drop(bar);
    let findings: Vec<String> =
        report.findings.iter().map(|it| Failure::from(it.clone()).what).collect();
    let mut text: Vec<String> = findings.iter().map(|finding| printable(finding)).collect();
    let read = format!("{}, {}", count(report.objects, "object"), display_size(report.bytes));
    text.push(match findings.len() as u64 {
        0 => format!("{read}: the archive is whole"),
        lost => format!(
            "{read}: {}. Restores that need them are refused. `slotcask archive list` shows the remaining times once the damaged objects are removed, and `slotcask backup ADDR URL` adds a base",
            count(lost, "finding")
        ),
    });
    let object = json!({ "objects": report.objects, "bytes": report.bytes, "findings": findings });
    output.result(&object, &text.join("\n"))?;
    Ok(if findings.is_empty() { Exit::Done } else { Exit::No })
}
