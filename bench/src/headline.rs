//! `compare --headline`: the groups that it runs, and the lines of the table in `docs/reference/BENCHMARKS.md`.

use crate::args::Args;
use crate::bars::Against::{self, BestPeer, Column, Row};
use crate::bars::{Better, OURS, RAW, row};
use crate::ratio::Ratio;
use crate::report::Report;
use serde_json::{Value, json};

/// The groups. Each has the divisors of `--keys` and of `--slice` that fit the run into 20 minutes.
const GROUPS: [(&str, u64, u32); 9] = [
    ("defaults", 1, 1),
    ("lookups", 1, 1),
    ("loads", 1, 1),
    ("sync", 1, 1),
    ("overwrites", 1, 1),
    ("replication", 1, 1),
    ("public", 5, 1),
    ("ycsb", 2, 4),
    ("writers", 2, 2),
];

/// A label, a row of `bars.rs`, and the figure to compare with.
type Line = (&'static str, &'static str, Against);

/// The sections of the table.
#[rustfmt::skip]
const SECTIONS: [(&str, &[Line]); 8] = [
    ("Default options, 1 GB", &[
        ("warm get", "warm get", BestPeer),
        ("warm gets, 2 threads", "warm gets, 2 threads", BestPeer),
        ("cold open", "cold open", BestPeer),
    ]),
    ("Fixed rows", &[
        ("get", "fixed get", BestPeer),
        ("get", "fixed get", Column(RAW)),
        ("miss", "fixed miss", BestPeer),
    ]),
    ("Buffered puts", &[
        ("new fixed row", "new rows, 64 B", BestPeer),
        ("new 100 B", "new rows, 100 B", BestPeer),
        ("new 16 KiB", "new rows, 16 KiB", BestPeer),
        ("2 writers, fixed", "2 writers, fixed", Row("1 writer, fixed")),
        ("2 writers, cask", "2 writers, cask", Row("1 writer, cask")),
        ("2 writers, ordered", "2 writers, ordered", Row("1 writer, ordered")),
    ]),
    ("Synced puts", &[
        ("1 thread", "sync put, 1 thread", BestPeer),
        ("1 thread", "sync put, 1 thread", Column(RAW)),
        ("64 threads", "sync put, 64 threads", BestPeer),
        ("64 threads", "sync put, 64 threads", Column(RAW)),
        ("64 async tasks", "sync put, 64 tasks", BestPeer),
    ]),
    ("Sustained overwrites", &[
        ("100 B", "overwrites 100 B", BestPeer),
        ("100 B, space", "overwrites 100 B, space", BestPeer),
        ("100 B, written", "overwrites 100 B, written", BestPeer),
        ("100 B, slowest second", "overwrites 100 B, slowest second", Row("overwrites 100 B")),
        ("16 KiB", "overwrites 16 KiB", BestPeer),
        ("16 KiB, space", "overwrites 16 KiB, space", BestPeer),
        ("16 KiB, written", "overwrites 16 KiB, written", BestPeer),
        ("16 KiB, slowest second", "overwrites 16 KiB, slowest second", Row("overwrites 16 KiB")),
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
        ("pop", "pop", BestPeer),
        ("compacted size", "size after compaction", BestPeer),
    ]),
    ("YCSB", &[
        ("B: 95 % gets", "YCSB B", BestPeer),
        ("E: 95 % scans", "YCSB E, all bytes", BestPeer),
    ]),
];

/// The arguments with which a headline run measures a group; `None` if it leaves the group out.
pub fn scaled(args: &Args, group: &str) -> Option<Args> {
    let &(_, keys, slice) = GROUPS.iter().find(|entry| entry.0 == group)?;
    Some(Args { keys: args.keys.div_ceil(keys), slice: args.slice / slice, ..args.clone() })
}

/// The lines for which the run has both figures.
pub fn lines(report: &Report) -> Vec<Value> {
    let line = |section: &str, &(label, id, against): &Line| {
        let row = row(id)?;
        let (name, theirs) = report.opponent(row, against)?;
        let ours = report.rounds(id, OURS);
        let ratio = Ratio::of(row.better, ours, theirs)?;
        Some(json!({
            "section": section,
            "label": label,
            "row": id,
            "unit": row.unit,
            "better": if row.better == Better::Lower { "lower" } else { "higher" },
            "ours": ours,
            "against": name,
            "theirs": theirs,
            "ratio": ratio,
            "level": ratio.is_level(),
        }))
    };
    let lines =
        SECTIONS.iter().flat_map(|(section, lines)| lines.iter().map(move |it| (section, it)));
    lines.filter_map(|(section, it)| line(section, it)).collect()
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
