//! Holds armdb's `VarMap` to a budget of disk space. armdb compacts only on request, and never slows its writers.
//!
//! A thread compacts as late as the budget allows, when the oldest files have the most garbage. The writer waits only
//! if that thread falls behind.

use super::armdb::ArmdbVarMap;
use crate::engine::{Engine, Outcome};
use crate::machine::{disk_used, evict_clean_pages};
use crate::measure::beside;
use armdb::{Config, VarMap};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

/// Bytes of a file. With the default of 256 MiB, the space could not follow the budget.
const FILE_SIZE: u64 = 16 << 20;
/// Bytes that one compaction reads: four files.
const PASS: u64 = 4 * FILE_SIZE;
/// Pause between two looks at the space.
const PAUSE: Duration = Duration::from_millis(10);

/// Opens the map in `dir`, runs `work` while the map is held to `budget` bytes, and closes it. `work` must not write
/// while its flag is set.
pub fn within<T>(
    dir: &Path,
    budget: u64,
    work: impl FnOnce(&ArmdbVarMap, &AtomicBool) -> Outcome<T>,
) -> Outcome<T> {
    // The budget decides when to compact, so the threshold must hold no file back.
    let config =
        Config::balanced().shard_count(1).max_file_size(FILE_SIZE).compaction_threshold(0.05);
    let (engine, is_full) =
        (ArmdbVarMap(VarMap::open(dir, config.build())?), AtomicBool::new(false));
    let compact = |stop: &AtomicBool| {
        while !stop.load(Relaxed) {
            if disk_used(dir)? + PASS > budget {
                // Like slotcask's merges, the compaction then reads the disk.
                evict_clean_pages(dir)?;
                if engine.0.compact()? > 0 {
                    continue;
                }
            }
            sleep(PAUSE);
        }
        Ok(())
    };
    let brake = |stop: &AtomicBool| {
        while !stop.load(Relaxed) {
            is_full.store(disk_used(dir)? > budget + FILE_SIZE, Relaxed);
            sleep(PAUSE);
        }
        Ok(())
    };
    let ((done, ()), ()) = beside(compact, || beside(brake, || work(&engine, &is_full)))?;
    engine.close()?;
    Ok(done)
}
