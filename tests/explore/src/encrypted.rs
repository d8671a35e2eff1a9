//! Runs the explorations on encrypted files.

use slotcask::{EncryptionKeys, Options};
use slotcask_format::key_header::KEY_BLOCKS_SIZE;
use slotcask_io::sim::{SimClock, SimEntropy, layer_disks};
use slotcask_io::{Disk, Env, SimDisk};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_ON: AtomicBool = AtomicBool::new(false);

fn keys() -> EncryptionKeys {
    EncryptionKeys::new([7; 32])
}

/// Encrypts the files of all later explorations of this process.
pub fn turn_on() {
    IS_ON.store(true, Ordering::Relaxed);
    layer_disks(layer);
}

fn layer(disk: &SimDisk) -> Arc<dyn Disk> {
    // The keys of files depend on the disk's state. With a fixed seed, a lost key would be made again by chance.
    let entropy = Arc::new(SimEntropy::new(disk.image_hash() ^ disk.io_count()));
    let env = Env { disk: Arc::new(disk.clone()), clock: Arc::new(SimClock::new()), entropy };
    keys().wrap(env).disk
}

/// Returns whether files are encrypted.
#[must_use]
pub fn is_on() -> bool {
    IS_ON.load(Ordering::Relaxed)
}

/// The default options for a store on the real disk.
#[must_use]
pub fn options() -> Options {
    if is_on() { Options::new().encryption(keys()) } else { Options::new() }
}

/// Converts an offset in a file's content to the offset on the simulated disk.
#[must_use]
pub fn on_disk(offset: u64) -> u64 {
    offset + if is_on() { KEY_BLOCKS_SIZE as u64 } else { 0 }
}
