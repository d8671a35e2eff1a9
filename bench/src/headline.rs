//! `compare --headline`: the groups that it runs, and the lines of the table in `docs/reference/BENCHMARKS.md`.

use crate::args::Args;
use crate::bars::Against::{self, BestPeer, Row};
use crate::bars::{OURS, row};
use crate::ratio::Ratio;
use crate::report::Report;
use crate::typed::WORKLOADS;
use serde_json::{Value, json};

/// The groups. Each has the divisors of `--keys` and of `--slice` that fit the run into 15 minutes.
const GROUPS: [(&str, u64, u32); 8] = [
    ("typed", 1, 1),
    ("defaults", 2, 2),
    ("lookups", 1, 1),
    ("loads", 1, 1),
    ("sync", 1, 2),
    ("overwrites", 1, 1),
    ("replication", 1, 1),
    ("public", 5, 1),
];

/// A label, a row of `bars.rs`, and the figure to compare with.
type Line = (&'static str, &'static str, Against);

/// The sections of the table, after that of the typed workloads.
#[rustfmt::skip]
const SECTIONS: [(&str, &[Line]); 7] = [
    ("Default options, 500 MB", &[
        ("map: warm get", "warm get, map", BestPeer),
        ("map: warm gets, 2 threads", "warm gets, 2 threads, map", BestPeer),
        ("map: cold open", "cold open, map", BestPeer),
        ("large_map: warm get", "warm get, large_map", BestPeer),
        ("large_map: cold open", "cold open, large_map", BestPeer),
    ]),
    ("Fixed rows", &[
        ("get", "fixed get", BestPeer),
    ]),
    ("Buffered puts", &[
        ("new fixed row", "new rows, 64 B", BestPeer),
        ("new 100 B", "new rows, 100 B", BestPeer),
        ("new 16 KiB", "new rows, 16 KiB", BestPeer),
    ]),
    ("Synced puts", &[
        ("1 thread", "sync put, 1 thread", BestPeer),
        ("64 threads", "sync put, 64 threads", BestPeer),
        ("64 async tasks", "sync put, 64 tasks", BestPeer),
    ]),
    ("Sustained overwrites", &[
        ("100 B", "overwrites 100 B", BestPeer),
        ("100 B, space", "overwrites 100 B, space", BestPeer),
        ("100 B, written", "overwrites 100 B, written", BestPeer),
    ]),
    ("Replication", &[
        ("follower shows a put", "follower shows a put", Row("put returns")),
        ("waiting puts, 1 thread", "put that waits for a follower, 1 thread", Row("put without a follower, 1 thread")),
        ("waiting puts, 64 threads", "put that waits for a follower, 64 threads", Row("put without a follower, 64 threads")),
    ]),
    ("redb's benchmark", &[
        ("bulk load", "bulk load", BestPeer),
        ("atomic batches", "atomic batches", BestPeer),
        ("reads, 32 threads", "random reads, 32 threads", BestPeer),
        ("ranges of 10", "ranges of 10, all bytes", BestPeer),
        ("compacted size", "size after compaction", BestPeer),
    ]),
];

/// The arguments with which a headline run measures a group; `None` if it leaves the group out.
pub fn scaled(args: &Args, group: &str) -> Option<Args> {
    let &(_, keys, slice) = GROUPS.iter().find(|entry| Args::selects(entry.0, group))?;
    Some(Args { keys: args.keys.div_ceil(keys), slice: args.slice / slice, ..args.clone() })
}

/// A line in JSON; `None` if the run lacks one of its figures.
fn line(report: &Report, section: &str, label: &str, id: &str, against: Against) -> Option<Value> {
    let row = row(id)?;
    let (name, theirs) = report.opponent(row, against)?;
    let ours = report.rounds(id, OURS);
    let ratio = Ratio::of(row.better, ours, theirs)?;
    Some(json!({
        "section": section,
        "label": label,
        "row": id,
        "unit": row.unit,
        "better": row.better,
        "ours": ours,
        "against": name,
        "theirs": theirs,
        "ratio": ratio,
        "level": ratio.is_level(),
    }))
}

/// The lines of the main table.
pub fn lines(report: &Report) -> Vec<Value> {
    let typed = WORKLOADS.iter().map(|it| ("Applications", (it.name, it.name, BestPeer)));
    let others =
        SECTIONS.iter().flat_map(|&(section, lines)| lines.iter().map(move |&it| (section, it)));
    let line = |(section, (label, id, against))| line(report, section, label, id, against);
    typed.chain(others).filter_map(line).collect()
}

/// The cells of the second table: the other figures of each typed workload.
pub fn footprints(report: &Report) -> Vec<Value> {
    let cells = |name: &'static str| {
        let cell = move |label| line(report, name, label, &format!("{name}, {label}"), BestPeer);
        ["p99.9", "disk", "memory", "reopening"].into_iter().filter_map(cell)
    };
    WORKLOADS.iter().flat_map(|workload| cells(workload.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_headline_run_measures_every_line() {
        let is_measured = |id| row(id).is_some_and(|row| GROUPS.iter().any(|it| it.0 == row.group));
        for &(_, id, against) in SECTIONS.iter().flat_map(|(_, lines)| *lines) {
            assert!(is_measured(id), "{id}");
            assert!(!matches!(against, Row(other) if !is_measured(other)), "{id}");
        }
    }
}
