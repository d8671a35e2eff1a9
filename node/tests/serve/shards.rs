//! Runs the tests of commands with one shard or with four, and expects the same.
//!
//! About half of them get four, by their names and `SLOTCASK_SEED`. The next seed gives four to the other half.
//! `SLOTCASK_TEST_SHARDS` sets the number for all.

use crate::common::{run, times};
use std::path::Path;

/// The files whose tests hold for any number of shards.
const FILES: &str = "databases durable evicting expiring field_expiry large_transactions large_values lists long_commands \
    newer_commands one_evaluation pipelines power_cuts random_commands replicated replies scanning scripts shared_rounds streams \
    sweeping sweeping_beside tracking transactions waiters waiting";

/// The number of shards for the test of this thread.
pub fn count() -> u32 {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or_default();
    if !FILES.split(' ').any(|file| test.split("::").next() == Some(file)) {
        return 1;
    }
    let number = test.bytes().map(usize::from).sum::<usize>() + times("SLOTCASK_SEED", 0) % 2;
    times("SLOTCASK_TEST_SHARDS", [1, 4][number % 2]) as u32
}

/// Creates a store with several shards, if the server would create one with a single shard. Its segments have the same size.
pub fn create_store(db: &str, options: &[&str]) {
    let has_own = |option: &&str| option.starts_with("--cluster") || *option == "--leader-addr";
    let count = count();
    if count > 1 && !Path::new(db).exists() && !options.iter().any(has_own) {
        println!("the store has {count} shards");
        let log_size = format!("{}M", 256 * count);
        run(&["create", db, "--shards", &count.to_string(), "--log-size", &log_size], 0);
    }
}
