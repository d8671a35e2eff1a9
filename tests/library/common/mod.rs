//! Helpers of the tests: small stores on a simulated disk, and snapshots of all files for comparison.

#![allow(dead_code)]

#[cfg(feature = "replication")]
pub mod copies;
mod disk;
mod world;

pub use disk::{calls_of, moments_during, reads_during};
pub use slotcask_testing::disk::fill_disk;
pub use slotcask_testing::files::picture_of_dir;
pub use slotcask_testing::random::{Random, seed_count, with_seeds};
pub use world::{Running, World};

use slotcask::{CaskOptions, Options, ShardStats, Store, Table, TableOptions, WriteOptions};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions, sim_env};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// Directory of the stores.
pub const ROOT: &str = "/store";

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
    store_with(seed, tiny(shards))
}

/// Creates a store with these options on its own simulated disk.
#[track_caller]
pub fn store_with(seed: u64, options: Options) -> (Store, SimDisk) {
    let (env, disk) = world(seed);
    (options.open_in(env, ROOT).unwrap(), disk)
}

/// Creates a store on the real disk, in the folder `store` of a temporary directory. The directory comes first, so that
/// a `let` drops it last.
#[track_caller]
pub fn real_store(options: Options) -> (TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = options.open(dir.path().join("store")).unwrap();
    (dir, store)
}

/// Opens a tiny store with the cask table `c` and the fixed table `f`, whose keys and values have `len` bytes.
pub fn both_kinds(len: usize) -> Running {
    let world = World::new(tiny(1)).run();
    world.store.create_table("f", TableOptions::fixed(len, len).deadlines(true)).unwrap();
    world.store.create_cask("c", &CaskOptions::new()).unwrap();
    world
}

/// Runs a test with each table of [`both_kinds`].
macro_rules! for_both {
    ($world:ident, $table:ident => $body:block) => {
        let $table = $world.store.open_table("f").unwrap();
        $body
        let $table = $world.store.open_cask("c").unwrap();
        $body
    };
}
pub(crate) use for_both;

/// Creates a simulated environment and its disk.
pub fn world(seed: u64) -> (Env, SimDisk) {
    world_with(seed, SimOptions::default())
}

/// As [`world`], and also returns the clock.
pub fn timed_world(seed: u64) -> (Env, SimDisk, Arc<SimClock>) {
    let ((env, disk), clock) = (world(seed), Arc::new(SimClock::new()));
    (Env { clock: clock.clone(), ..env }, disk, clock)
}

/// As [`world`], with a disk of this many blocks.
pub fn limited_world(seed: u64, blocks: u64) -> (Env, SimDisk) {
    world_with(seed, SimOptions { capacity_bytes: Some(blocks << 12), ..SimOptions::default() })
}

/// Set in a process whose simulated disks are to be encrypted.
pub const ENCRYPTED: &str = "SLOTCASK_TEST_ENCRYPTED";

/// As [`world`], with options for the disk.
pub fn world_with(seed: u64, options: SimOptions) -> (Env, SimDisk) {
    #[cfg(feature = "encryption")]
    if std::env::var_os(ENCRYPTED).is_some() {
        slotcask_io::sim::layer_disks(|disk| {
            let entropy = slotcask_io::sim::SimEntropy::new(disk.io_count() ^ disk.trace_hash());
            let (disk, clock) = (Arc::new(disk.clone()), Arc::new(SimClock::new()));
            let env = Env { disk, clock, entropy: Arc::new(entropy) };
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

/// Puts each number as a key with itself as the value.
#[track_caller]
pub fn put_numbers(table: &Table, numbers: impl IntoIterator<Item = u64>) {
    for n in numbers {
        table.put(b(n), b(n)).unwrap();
    }
}

/// Options for a value that expires after this many seconds.
pub fn ttl(seconds: u64) -> WriteOptions {
    WriteOptions::new().ttl(Duration::from_secs(seconds))
}

/// Does upkeep until none is left.
pub fn settle(store: &Store) {
    while store.poll().unwrap() {}
}

/// Moves all records out of the log.
#[track_caller]
pub fn seal(store: &Store) {
    store.rotate().unwrap();
    store.checkpoint().unwrap();
}

/// The statistics of the first shard.
pub fn first_shard(store: &Store) -> ShardStats {
    store.stats().unwrap().shards.remove(0)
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

/// Decodes the result of [`b`].
pub fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}
