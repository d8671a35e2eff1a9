//! The verbs and options of the explorer.

use clap::{Parser, Subcommand, ValueEnum};
use slotcask_explore::suite::Size;
use slotcask_explore::{copies, mutants};
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// Explores slotcask under power loss, media faults, failing calls and kills. The exit code is 1 if there are
/// violations.
#[derive(Debug, Parser)]
#[command(version, after_help = "Example: slotcask-explore crash --states 100000")]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
    /// Print one JSON object instead of text.
    #[arg(long, global = true)]
    pub json: bool,
    /// Give the simulated stores flushes of one block, so that their small logs stream. A replay needs it too.
    #[arg(long, global = true)]
    pub streams: bool,
    /// Encrypt all files. A replay needs it too.
    #[arg(long, global = true, env = "SLOTCASK_EXPLORE_ENCRYPTED")]
    pub encrypted: bool,
    /// Give the simulated disks the rules of Windows for names and handles. A replay needs it too.
    #[arg(long, global = true)]
    pub windows: bool,
    /// Run the workloads with large tables. They have tables of the other kinds too. A replay needs it too.
    #[arg(long, global = true)]
    pub large: bool,
    /// Activate this planted bug in one exploration. Needs the build of `cargo test --workspace`.
    #[arg(long, global = true, value_name = "BUG", value_parser = bug_of)]
    pub plant: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct SuiteArgs {
    /// Seed of the rows with random cases.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of rows that run at once. Default: one for each core.
    #[arg(long)]
    pub jobs: Option<NonZeroUsize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Medium {
    /// A 512-byte sector that is being written keeps either its old or its new content.
    #[value(name = "512")]
    Sector,
    /// A 4096-byte block that is being written may be destroyed; needs torn page protection.
    #[value(name = "4k")]
    Block,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Component {
    /// Fixed tables.
    Fixed,
    /// Fixed and cask tables.
    Cask,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Lives {
    /// Stores with fixed tables.
    Fixed,
    /// Stores with fixed and cask tables.
    Cask,
    /// Raft logs with two groups. Options for media and scripts have no effect.
    Raft,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Every exploration, with a fixed number of cases.
    Suite {
        /// Size of the explorations.
        #[arg(long, value_enum, default_value = "quick")]
        size: Size,
        #[command(flatten)]
        settings: SuiteArgs,
    },
    /// Power loss at every I/O call, with every legal set of surviving writes, and again during the recovery.
    Crash {
        /// Minimum number of distinct states. All sequences of up to three operations are always explored.
        #[arg(long, default_value_t = 100_000)]
        states: u64,
        /// Stop at this number of states, even within the short sequences. Uses one thread.
        #[arg(long, conflicts_with_all = ["states", "seconds", "threads", "reproduce"])]
        max_states: Option<u64>,
        /// With --max-states, explore one in this many crash points.
        #[arg(long, default_value_t = 1, requires = "max_states", value_parser = clap::value_parser!(u64).range(1..))]
        sample: u64,
        /// With --max-states, do not crash recoveries. The same number of states then covers many more sequences.
        #[arg(long, requires = "max_states")]
        once: bool,
        /// Cut the power only at the end of a sequence, for this many of the directed and short sequences.
        #[arg(long, conflicts_with_all = ["states", "seconds", "threads", "reproduce", "max_states"])]
        ends: Option<usize>,
        /// Maximum time in seconds.
        #[arg(long, default_value_t = 3600)]
        seconds: u64,
        /// Seed of the random workloads.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        threads: u64,
        /// Unit that the medium writes atomically.
        #[arg(long, value_enum, default_value = "512")]
        profile: Medium,
        /// Turn torn page protection on.
        #[arg(long)]
        protected: bool,
        /// Kind of workloads to explore.
        #[arg(long, value_enum, default_value = "fixed")]
        component: Lives,
        /// Replay SCRIPT:EVENT of a reported violation.
        #[arg(long)]
        reproduce: Option<String>,
    },
    /// Single flipped bits in every kind of file.
    Bitflip {
        /// Number of flipped bits.
        #[arg(long, default_value_t = 10_000)]
        flips: u64,
        /// Seed of the random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Misdirected, swapped, stale, zeroed sectors; truncated, missing, foreign files.
    Misplace {
        /// Number of faults.
        #[arg(long, default_value_t = 10_000)]
        faults: u64,
        /// Seed of the random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Disk calls that fail, each in turn.
    IoError {
        /// Number of scripts, spread over all sequences of up to three operations.
        #[arg(long, default_value_t = 20)]
        scripts: u64,
        /// Maximum number of workloads.
        #[arg(long, default_value_t = u64::MAX)]
        lives: u64,
        /// Tables in the workloads.
        #[arg(long, value_enum, default_value = "fixed")]
        component: Component,
    },
    /// Real processes that are killed under load.
    Kill {
        /// Number of kills.
        #[arg(long, default_value_t = 100)]
        cycles: u64,
        /// Tables that the processes write to.
        #[arg(long, value_enum, default_value = "fixed")]
        component: Component,
        /// Seed of the random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Simulated processes that die in turn at every call, followed by a power loss.
    Killed {
        /// A process is killed at each of this many last calls before its store is closed.
        #[arg(long, default_value_t = 15)]
        calls: u64,
        /// Tables in the workloads.
        #[arg(long, value_enum, default_value = "fixed")]
        component: Component,
    },
    /// Interrupted changes of the catalogue over two shards.
    Catalogue,
    /// Transfers over four shards, with crashes, failing syncs, followers and a promotion.
    Waves {
        /// Number of seeds.
        #[arg(long, default_value_t = 20)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Read-only openings beside a writer, whose disk calls interleave.
    Beside {
        /// Number of seeds.
        #[arg(long, default_value_t = 20)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Compressed values with wrong declared lengths.
    Lengths,
    /// Child process of `kill`.
    #[command(hide = true)]
    KillChild {
        dir: PathBuf,
        #[arg(long)]
        from: u64,
        #[arg(long)]
        sync: bool,
    },
    /// Every order of overwrites, deletes, expiries, range deletes and merges of one key, with every way to reopen the
    /// store. No old value may return.
    Resurrect {
        /// Maximum length of a sequence.
        #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=8))]
        steps: u32,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        threads: u64,
        /// Replay only this sequence.
        #[arg(long)]
        reproduce: Option<u64>,
    },
    /// Log readers during batches, epochs, checkpoints, merges, kills, power loss and failing syncs.
    Reader {
        /// Number of workloads, one for each seed.
        #[arg(long, default_value_t = 1000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// A leader and its followers over a simulated network, with faults of all kinds.
    Replication {
        /// Number of simulations, one for each seed.
        #[arg(long, default_value_t = 1000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Backups and first copies while tables change, waits for followers, restores, and wrong clocks.
    Copies {
        /// Number of simulations of each scenario, one for each seed.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Runs only this scenario.
        #[arg(long)]
        only: Option<copies::Scenario>,
    },
    /// Archives on a back end with faults, with kills, promotions and retention.
    Archives {
        /// Number of simulations, one for each seed.
        #[arg(long, default_value_t = 1000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Run the directed cases instead of random simulations.
        #[arg(long, conflicts_with_all = ["seeds", "seed"])]
        directed: bool,
        /// Audit transfers between shards instead: in restores, backups, and the results of the tools after crashes.
        #[arg(long, conflicts_with = "directed")]
        transfers: bool,
    },
    /// Manifests that lost their last records.
    Manifest {
        /// Number of random scripts.
        #[arg(long, default_value_t = 20)]
        scripts: u64,
        /// Seed of the random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// A writer during merges, with real threads.
    Race {
        /// Number of writes.
        #[arg(long, default_value_t = 100_000)]
        writes: u64,
        /// Seed of the random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// An operation inside another one, at every disk call, with real threads.
    Interleave {
        /// Minimum number of disk calls to interrupt.
        #[arg(long, default_value_t = 20_000)]
        places: u64,
        /// First pair. The first pairs are directed, the others random.
        #[arg(long, default_value_t = 0)]
        seed: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        threads: u64,
        /// Replay PAIR:PLACE of a reported violation.
        #[arg(long, value_parser = pair_of)]
        reproduce: Option<(u64, u64)>,
    },
    /// Two clients with different keys. At every disk call of one client, the other runs an operation.
    Pairs {
        /// Try only every Nth call.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        step: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
        threads: u64,
    },
    /// Planted bugs, which the rows of `suite` must catch. Needs the build of `cargo test --workspace`.
    Mutants {
        /// Try only every Nth bug.
        #[arg(long, default_value_t = 1)]
        every: usize,
        /// Try only the bug with this name.
        #[arg(long, value_parser = bug_of)]
        only: Option<String>,
        /// Ignored: the sizes of the rows limit the search.
        #[arg(long = "seconds", hide = true)]
        _seconds: Option<u64>,
        #[command(flatten)]
        settings: SuiteArgs,
        /// List the bugs with their effect and the command that finds them. Works in any build.
        #[arg(long)]
        list: bool,
    },
}

impl Command {
    /// Returns the name of the figure that counts the cases of an exploration.
    pub const fn unit(&self) -> Option<&'static str> {
        Some(match self {
            Self::Crash { component: Lives::Raft, .. } => "states",
            Self::Crash { ends: Some(_), .. } | Self::IoError { .. } | Self::Reader { .. } => {
                "lives"
            }
            Self::Crash { .. } | Self::Killed { .. } => "distinct states",
            Self::Bitflip { .. } | Self::Misplace { .. } => "faults",
            Self::Kill { .. } => "cycles",
            Self::Catalogue => "stores opened",
            Self::Waves { .. } => "states judged",
            Self::Beside { .. } => "readers judged",
            Self::Lengths => "lengths tried",
            Self::Resurrect { .. } => "sequences",
            Self::Replication { .. } => "worlds",
            Self::Archives { directed: true, .. } => "cases",
            Self::Copies { .. } | Self::Archives { .. } => "seeds",
            Self::Manifest { .. } => "manifests cut",
            Self::Race { .. } => "writes",
            Self::Interleave { .. } | Self::Pairs { .. } => "places",
            Self::Suite { .. } | Self::Mutants { .. } | Self::KillChild { .. } => return None,
        })
    }
}

fn pair_of(text: &str) -> Result<(u64, u64), String> {
    let (pair, place) = text.split_once(':').ok_or("PAIR:PLACE is asked for, such as 12:34")?;
    let number = |text: &str| text.parse().map_err(|error| format!("{text}: {error}"));
    Ok((number(pair)?, number(place)?))
}

fn bug_of(name: &str) -> Result<String, &'static str> {
    let is_known = mutants::all().any(|bug| bug.name == name);
    is_known.then(|| name.to_owned()).ok_or("`mutants --list` has no such bug")
}
