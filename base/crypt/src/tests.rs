//! Tests on the simulated disk. Each planted bug names the test that must reveal it.

mod cipher;
mod crashes;
mod files;
mod rotation;

use crate::EncryptionKeys;
use slotcask_io::sim::{CrashPlan, Profile, SimEntropy};
use slotcask_io::{AlignedBuf, Env, OpenMode, Result, SimDisk, SimOptions};
use slotcask_testing::planted;
use std::path::Path;
use std::sync::Arc;

const BLOCK: usize = 4096;
const FILE: &str = "/file";

fn keys(bytes: &[u8]) -> EncryptionKeys {
    let each = bytes.iter().map(|byte| EncryptionKeys::new([*byte; 32]));
    each.reduce(|first, older| first.or(&older)).unwrap()
}

fn disk(profile: Profile) -> SimDisk {
    SimDisk::new(SimOptions { profile, ..SimOptions::default() })
}

/// An environment whose random numbers differ from those of earlier ones on the same disk.
fn plain(disk: &SimDisk) -> Env {
    let entropy = Arc::new(SimEntropy::new(disk.image_hash() ^ disk.io_count()));
    Env { entropy, ..slotcask_io::sim::env_of(1, disk) }
}

fn env(disk: &SimDisk, key: &[u8]) -> Env {
    keys(key).wrap(plain(disk))
}

/// Blocks in which no two pieces of 16 bytes are equal.
fn content(blocks: usize) -> AlignedBuf {
    let words = (1..=(blocks * BLOCK / 8) as u64).flat_map(u64::to_le_bytes);
    AlignedBuf::copy_of(&words.collect::<Vec<_>>())
}

fn write(env: &Env, path: &str, blocks: usize) -> Result<()> {
    let file = env.disk.open(Path::new(path), OpenMode::Create)?;
    file.write_at(0, &content(blocks))?;
    file.sync()?;
    env.disk.sync_dir(Path::new(path).parent().unwrap())
}

fn read(env: &Env, path: &str) -> Result<Vec<u8>> {
    let file = env.disk.open(Path::new(path), OpenMode::Read)?;
    let mut bytes = AlignedBuf::zeroed(file.size()? as usize / BLOCK * BLOCK);
    if !bytes.is_empty() {
        file.read_at(0, &mut bytes)?;
    }
    Ok(bytes.to_vec())
}

/// Runs `work` once for each of its events, which is the first to fail. Returns the disks as the next process finds them.
fn killed<T>(disk: &SimDisk, work: impl Fn(&SimDisk) -> Result<T>) -> Vec<SimDisk> {
    let mut found = Vec::new();
    for event in disk.io_count().. {
        let fork = disk.fork();
        fork.stop_after(event);
        let is_done = work(&fork).is_ok();
        found.push(fork.after_kill());
        if is_done {
            break;
        }
        assert!(found.len() < 200, "the work fails without a kill");
    }
    found
}

/// States of a disk after a power loss.
fn losses(disk: &SimDisk) -> impl Iterator<Item = SimDisk> {
    let plans = [CrashPlan::keep_none(), CrashPlan::keep_all()];
    plans.into_iter().chain((0..150).map(CrashPlan::random)).map(|mut plan| disk.crash(&mut plan))
}

planted::searches! {
    crashes::a_new_file_opens_after_any_power_loss {
        "header_not_synced" => "KeyDamaged",
        "torn_header_is_damage" => "KeyDamaged",
    }
    crashes::the_file_of_a_killed_process_is_reused_safely {
        "trust_found_header" => "KeyDamaged",
    }
    rotation::no_crash_of_a_rotation_loses_a_file {
        "rewrap_without_sync" => "readable(disk, &[2, 1])",
        "rewrap_fixed_order" => "readable(disk, &[2, 1])",
    }
    files::the_reserve_makes_room_for_a_new_file {
        "lend_without_header" => "DiskFull",
    }
    files::reserved_space_reads_as_zeros_and_written_zeros_are_hidden {
        "zeros_decrypted" => "== expected",
    }
    files::pieces_arrive_decrypted {
        "piece_decrypted_twice" => "there[..] ==",
    }
    files::sizes_exclude_the_header {
        "stat_shows_header" => "sizes()",
    }
    files::one_copy_of_the_header_is_enough {
        "one_header" => "KeyDamaged",
    }
    files::equal_files_have_no_ciphertext_in_common {
        "same_file_key" => "all.chunks(16)",
    }
}
