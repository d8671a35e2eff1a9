//! Arguments of `slotcask bench`.

use crate::text::parse_size;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Creates a store below DIR, measures, and removes the store. The phases: plain writes of one block with a sync each \
(the limit of the device), filling, buffered puts, durable puts by 1, 16 and 64 threads, gets. Then the gain \
from more cores: gets, ranges, reading transactions and puts by 1, 2, 4, ... threads. Keys and values are \
pseudo-random with a fixed seed. Needs space for the log and the rows.

Examples:
  slotcask bench .
  slotcask bench /mnt/nvme --seconds 10 --keys 1000000
  slotcask bench . --threads 8,16,32
  slotcask --json bench . --seconds 1 --keys 10000 --value-len 1000";

/// Arguments of `bench`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct BenchArgs {
    /// Directory to measure, which must not be a store
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Seconds for each phase
    #[arg(long, value_name = "N", default_value_t = 3.0, value_parser = parse_seconds, allow_negative_numbers = true)]
    pub seconds: f64,
    /// Number of rows
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Length of a key in bytes
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u32).range(8..=512))]
    pub key_len: u32,
    /// Length of a value in bytes
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_048_576))]
    pub value_len: u32,
    /// Number of shards [default: as for a new store]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=255))]
    pub shards: Option<u32>,
    /// Disk space for the logs of all shards together
    #[arg(long, value_name = "SIZE", default_value = "256M", value_parser = parse_size)]
    pub log_size: u64,
    /// Numbers of threads to compare with one thread, such as 4,16 [default: 2, 4, ... up to the cores]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub threads: Vec<u16>,
}

fn parse_seconds(text: &str) -> Result<f64, String> {
    match crate::text::parse_seconds(text).map(|time| time.as_secs_f64()) {
        Ok(seconds) if seconds > 0.0 && seconds <= 86_400.0 => Ok(seconds),
        _ => Err("a number of seconds above 0, at most 86400".to_owned()),
    }
}
