//! Helpers of the tests: small stores on a simulated disk, and snapshots of all files for comparison.

#![allow(dead_code)]

use slotcask::{Options, Store, Table, TableOptions};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{Env, SimDisk, SimOptions, sim_env};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Directory of the stores.
pub const ROOT: &str = "/store";

/// SplitMix64 (Steele, Lea, Flood 2014).
pub struct Random(pub u64);

impl Random {
    /// Random number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (word ^ (word >> 31)) % bound
    }
}

/// Number in an environment variable.
fn number_in(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Runs `live` with the seeds from 1 to `count`. With `SLOTCASK_SEED`, runs that seed alone, or `SLOTCASK_SEEDS` seeds
/// from it on. The first failure panics.
pub fn with_seeds(count: u64, live: impl Fn(u64)) {
    let seeds = match number_in("SLOTCASK_SEED") {
        Some(seed) => seed..seed + number_in("SLOTCASK_SEEDS").unwrap_or(1),
        None => 1..count + 1,
    };
    for seed in seeds {
        println!("SLOTCASK_SEED={seed}");
        crate::planted::begin_case();
        live(seed);
    }
}

/// Number of seeds to try: `SLOTCASK_SEEDS`, or `default`.
pub fn seed_count(default: u64) -> u64 {
    number_in("SLOTCASK_SEEDS").unwrap_or(default)
}

/// Options for a store with a tiny log and without threads.
pub fn tiny(shards: u32) -> Options {
    Options::new()
        .shards(shards)
        .segment_size(16 << 10)
        .log_size(u64::from(shards) * 6 * (16 << 10))
        .background(false)
        .huge_pages(false)
        .checkpoint_batch(64 << 10)
}

/// Creates a tiny store on its own simulated disk.
pub fn store(seed: u64, shards: u32) -> (Store, SimDisk) {
    let (env, disk) = world(seed);
    (tiny(shards).open_in(env, ROOT).unwrap(), disk)
}

/// Creates a simulated environment and its disk.
pub fn world(seed: u64) -> (Env, SimDisk) {
    world_with(seed, SimOptions::default())
}

/// Set in a process whose simulated disks are to be encrypted.
pub const ENCRYPTED: &str = "SLOTCASK_TEST_ENCRYPTED";

/// As [`world`], with options for the disk.
pub fn world_with(seed: u64, options: SimOptions) -> (Env, SimDisk) {
    #[cfg(feature = "encryption")]
    if std::env::var_os(ENCRYPTED).is_some() {
        slotcask_io::sim::layer_disks(|disk| {
            let entropy = slotcask_io::sim::SimEntropy::new(disk.io_count() ^ disk.trace_hash());
            let (disk, clock) = (
                std::sync::Arc::new(disk.clone()),
                std::sync::Arc::new(slotcask_io::sim::SimClock::new()),
            );
            let env = Env { disk, clock, entropy: std::sync::Arc::new(entropy) };
            slotcask::EncryptionKeys::new([7; 32]).wrap(env).disk
        });
    }
    sim_env(seed, options)
}

/// Opens the tiny store on a disk.
pub fn reopen(disk: &SimDisk, shards: u32) -> slotcask::Result<Store> {
    tiny(shards).open_in(env_of(99, disk), ROOT)
}

/// Creates a table with keys and values of 8 bytes.
pub fn table(store: &Store, name: &str) -> Table {
    store.create_table(name, TableOptions::fixed(8, 8)).unwrap()
}

/// Simulates a power loss that keeps only synced writes.
pub fn crash(disk: &SimDisk) -> SimDisk {
    disk.fork().crash(&mut CrashPlan::keep_none())
}

/// Simulates a power loss that keeps all writes.
pub fn crash_keeping_all(disk: &SimDisk) -> SimDisk {
    disk.fork().crash(&mut CrashPlan::keep_all())
}

/// Content of all files on a simulated disk.
pub fn picture(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    disk.files()
        .into_iter()
        .map(|(path, _)| {
            let bytes = disk.read_all(&path).unwrap();
            (path, bytes)
        })
        .collect()
}

/// Content of all files below `dir` on the real disk.
pub fn picture_of_dir(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                #[expect(clippy::disallowed_methods, reason = "a test looks at the real files")]
                let bytes = std::fs::read(&path).unwrap();
                files.insert(path, bytes);
            }
        }
    }
    files
}

/// Files in the directory of a shard whose names contain `part`.
pub fn files_named(disk: &SimDisk, shard: u8, part: &str) -> Vec<PathBuf> {
    let dir = Path::new(ROOT).join(slotcask_format::file_name::shard_dir(shard));
    let named = |path: &PathBuf| {
        path.starts_with(&dir)
            && path.extension().is_none_or(|ending| ending != "tmp")
            && path.file_name().is_some_and(|name| name.to_string_lossy().contains(part))
    };
    disk.files().into_iter().map(|(path, _)| path).filter(named).collect()
}

/// Asserts that the text of an error contains all `words`.
pub fn assert_says(error: &slotcask::Error, words: &[&str]) {
    let text = error.to_string();
    for word in words {
        assert!(text.contains(word), "{text:?} does not say {word:?}");
    }
}

/// Encodes a number as a key or value.
pub fn b(n: u64) -> [u8; 8] {
    n.to_le_bytes()
}
