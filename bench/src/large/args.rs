//! The options of the group `large`.

use super::workload::Workload;
use clap::{ValueEnum, value_parser};

/// A part of the group that can be selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Phase {
    /// Single puts in random order
    Random,
    /// The engine's fastest load of sorted rows
    Sorted,
    /// Opening after a close
    Open,
    /// Cold gets
    Get,
    /// A cold full scan
    Scan,
    /// Disk space after a full merge
    Merge,
    /// Opening after kill -9
    Kill,
}

/// Sizes and phases of the group `large`.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Options of --only large")]
pub struct LargeArgs {
    /// Number of rows
    #[arg(long = "large-rows", value_name = "N", default_value_t = 100_000_000,
        default_value_if("tiny", "true", "10000"), value_parser = value_parser!(u64).range(1..=1 << 40))]
    pub rows: u64,
    /// Bytes of a key
    #[arg(long = "large-key-len", value_name = "BYTES", default_value_t = 16,
        value_parser = value_parser!(u16).range(8..=256))]
    pub key_len: u16,
    /// Bytes of a value
    #[arg(long = "large-value-len", value_name = "BYTES", default_value_t = 100,
        value_parser = value_parser!(u16).range(8..))]
    pub value_len: u16,
    /// Memory of an engine, including its page cache if the machine allows a control group
    #[arg(long = "large-memory", value_name = "MIB", default_value_t = 2048,
        value_parser = value_parser!(u64).range(64..=1 << 30))]
    pub memory_mib: u64,
    /// Number of cold gets; they end after at most 30 slices
    #[arg(long = "large-gets", value_name = "N", default_value_t = 200_000,
        default_value_if("tiny", "true", "1000"), value_parser = value_parser!(u64).range(1..))]
    pub gets: u64,
    /// Phases; without `random`, all engines read the table of the sorted load [default: all]
    #[arg(long = "large-phases", value_name = "LIST", value_delimiter = ',')]
    pub phases: Vec<Phase>,
}

impl LargeArgs {
    /// Whether a phase is selected.
    #[must_use]
    pub fn wants(&self, phase: Phase) -> bool {
        self.phases.is_empty() || self.phases.contains(&phase)
    }

    /// The memory limit in bytes.
    #[must_use]
    pub fn memory(&self) -> u64 {
        self.memory_mib << 20
    }

    /// The rows of the table.
    #[must_use]
    pub fn workload(&self, seed: u64) -> Workload {
        Workload::new(self.rows, self.key_len.into(), self.value_len.into(), seed)
    }
}
