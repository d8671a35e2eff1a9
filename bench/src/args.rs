//! The command line of `compare`.

use crate::large::args::LargeArgs;
use crate::workload::{KEYS, SEED};
use clap::Parser;
use std::path::PathBuf;
use std::time::Duration;

/// Runs one workload on slotcask and its peers, prints ratios and bars, and writes JSON. Peers are built in with
/// `--features peers`.
#[derive(Debug, Clone, Parser)]
#[command(name = "compare", args_override_self = true)]
pub struct Args {
    /// Number of keys for the data, tickets, open, memory and ordered rows, and for cask rows without an option of
    /// their own; the public, writers, encryption and archive rows use half as many, the ycsb and app rows a tenth;
    /// the other rows grow with it too
    #[arg(long, value_name = "N", default_value_t = KEYS, default_value_if("tiny", "true", "10000"),
        value_parser = clap::value_parser!(u64).range(1..=1 << 31))]
    pub keys: u64,
    /// Number of keys for the stalls rows [default: ten times --keys]
    #[arg(long, value_name = "N")]
    pub stall_keys: Option<u64>,
    /// Number of keys for the cask-open rows; the cask-memory rows use 0.6 to 1.6 times as many
    #[arg(long, value_name = "N", default_value_t = 5_000_000, default_value_if("tiny", "true", "10000"),
        value_parser = clap::value_parser!(u64).range(1..=1 << 31))]
    pub cask_keys: u64,
    /// Number of rounds; each figure is their median
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    pub rounds: u64,
    /// Measure the rows of BENCHMARKS.md: the headline groups, some with fewer keys
    #[arg(long, conflicts_with = "earlier")]
    pub headline: bool,
    /// Shards of slotcask, in the rows that need no single shard and no child process. Not passed to --earlier
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub shards: u32,
    /// Groups of rows. Headline groups: typed-feed, typed-feed-large, typed-queue, typed-transfers, typed-transfers-4,
    /// typed-synced, typed-synced-4, typed-snapshots-fixed, typed-snapshots-cask, typed-index, typed-mixed, typed-tiny,
    /// defaults, lookups, loads, sync, overwrites, replication, public. Others: ycsb, writers, data,
    /// tickets, stalls, open, memory, cask-data, cask-sync, cask-disk, cask-merge, cask-memory,
    /// cask-open, ordered-scan, ordered-data, ordered-memory, ordered-cold,
    /// beside-load, app-index, app-queue, app-async, overhead, replicate, encryption, archive, and with the feature
    /// raft-peers, raft; `typed`, `cask`, `ordered` and `app` select all groups with that prefix; `large` runs only if
    /// it is named [default: all others]
    #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Engines: slotcask, armdb-const, armdb-fixed, armdb-varmap, armdb-vartree, armdb-fixedtree, armdb-typed,
    /// armdb-zero, armdb-queue, armdb-varqueue, candystore, fjall, lmdb, raft-engine, raft-log, redb, rocksdb, surrealkv
    /// [default: all that are built in]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub engines: Vec<String>,
    /// Directory for the stores; each gets a subdirectory that is removed afterwards
    #[arg(long, default_value = "compare.tmp")]
    pub dir: PathBuf,
    /// File for the results as JSON
    #[arg(long, value_name = "FILE", default_value = "compare.json")]
    pub json: PathBuf,
    /// Seed of the random keys and access orders
    #[arg(long, value_name = "N", default_value_t = SEED)]
    pub seed: u64,
    /// Duration of one timed slice in milliseconds; a loop over a fixed number of keys ends after at most 2.5 slices
    #[arg(long, value_name = "MS", default_value = "1000", default_value_if("tiny", "true", "20"), value_parser = millis)]
    pub slice: Duration,
    /// Run for only a few seconds, to check that the benchmark works; the figures mean nothing
    #[arg(long)]
    pub tiny: bool,
    /// Exit with 1 if a figure misses its required limit
    #[arg(long)]
    pub strict: bool,
    /// An earlier build of this program. Runs it and this build in turns, without peers, and exits with 1 if a row
    /// became slower
    #[arg(long, value_name = "PROGRAM")]
    pub earlier: Option<PathBuf>,
    /// Options of the group `large`.
    #[command(flatten)]
    pub large: LargeArgs,
}

fn millis(text: &str) -> Result<Duration, std::num::ParseIntError> {
    text.parse().map(Duration::from_millis)
}

impl Args {
    /// Whether a group of rows is selected, by its full name or by the part before its hyphen.
    #[must_use]
    pub fn wants(&self, group: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| Self::selects(name, group))
    }

    /// Whether a name after `--only` selects a group.
    #[must_use]
    pub fn selects(name: &str, group: &str) -> bool {
        name == group || group.split('-').next() == Some(name)
    }

    /// Whether the group `large` is selected. It takes too long for a default run.
    #[must_use]
    pub fn wants_large(&self) -> bool {
        self.only.iter().any(|only| only == "large")
    }

    /// Whether an engine is selected.
    #[must_use]
    pub fn wants_engine(&self, engine: &str) -> bool {
        self.engines.is_empty() || self.engines.iter().any(|name| name == engine)
    }

    /// Keys of the stalls rows.
    #[must_use]
    pub fn stall_keys(&self) -> u64 {
        self.stall_keys.filter(|&keys| keys > 0).unwrap_or(self.keys * 10)
    }

    /// Maximum time of a loop over a fixed number of keys.
    #[must_use]
    pub fn time_max(&self) -> Duration {
        self.slice * 5 / 2
    }

    /// Warm-up time of an engine before a measurement.
    #[must_use]
    pub fn warm_up(&self) -> Duration {
        self.slice / 5
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(format!("compare {line}").split_whitespace())
    }

    #[test]
    fn groups_and_sizes() {
        let args = parse("--only data,sync --keys 500 --rounds 5 --rounds 4").unwrap();
        assert!(args.wants("data") && args.wants("sync") && !args.wants("open"));
        assert_eq!((args.keys, args.stall_keys(), args.rounds), (500, 5000, 4));
    }

    #[test]
    fn tiny_leaves_sizes_that_are_named() {
        let args = parse("--tiny --keys 500").unwrap();
        assert_eq!((args.keys, args.cask_keys, args.slice.as_millis()), (500, 10_000, 20));
    }

    #[test]
    fn a_word_names_the_groups_that_begin_with_it() {
        let args = parse("--only cask,open").unwrap();
        assert!(args.wants("cask-data") && args.wants("open") && !args.wants("data"));
    }

    #[test]
    fn large_runs_only_if_it_is_named() {
        assert!(!parse("").unwrap().wants_large());
        let args = parse("--only large --tiny").unwrap();
        assert!(args.wants_large() && !args.wants("data"));
        assert_eq!(args.large.workload(1).bytes(), 10_000 * 116);
    }

    #[test]
    fn nonsense_is_refused() {
        for line in ["--large-rows 0", "--large-key-len 7", "--large-phases fast"] {
            assert!(parse(line).is_err(), "{line}");
        }
        for line in ["--keys", "--keys many", "--keys 0", "--cask-keys 0", "--rounds 0", "fast"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
