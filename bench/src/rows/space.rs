//! Disk space of a cask table relative to the size of its keys and values, after each key was overwritten three times
//! on average.

use super::Place;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::*, Engine, Outcome, Setup, Table::Cask};
use crate::engines::slotcask::{LOG_SIZE, SlotcaskCask, buffered};
use crate::machine::disk_used;
use crate::report::Report;
use crate::values::with_value;
use crate::workload::{Random, Size, key};
use slotcask::ShardStats;
use std::time::Instant;

/// Average number of times that each key is overwritten.
const OVERWRITES: u64 = 3;
/// Number of times to measure the directory and to ask engines to free space.
const LOOKS: u64 = 32;
/// Number of time slices for the overwrites that sync each put.
const SYNC_SLICES: u32 = 20;
/// Number of segments per shard that the bar allows in addition to live data.
const SEGMENTS_ALLOWED: f64 = 3.0;

/// Space at the end, and its peak in the second half of the overwrites.
pub fn space<E: Engine>(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    for size in [Size::SMALL, Size::MEDIUM] {
        let keys = (size.keys(args.keys) / E::SHARE).max(64);
        let live = size.live_bytes(keys) as f64;
        let (place, engine) = Place::open::<E>(args, E::NAME, Setup::new(Cask, Buffered))?;
        size.load(&engine, keys)?;
        let (mut random, mut peak) = (Random::new(args.seed + round), 0);
        for look in 0..LOOKS {
            for _ in 0..(keys * OVERWRITES / LOOKS).max(1) {
                size.put(&engine, random.below(keys), look)?;
            }
            engine.give_space_back()?;
            if look >= LOOKS / 2 {
                peak = peak.max(disk_used(&place.store())?);
            }
        }
        if E::NAME != OURS {
            // Otherwise, data that is still in memory would make the engine look smaller.
            engine.settle()?;
        }
        let used = disk_used(&place.store())?;
        report.add(&format!("cask space {}", size.name), E::NAME, used as f64 / live);
        let peak = peak.max(used) as f64 / live;
        report.add(&format!("cask space {}, peak", size.name), E::NAME, peak);
        engine.close()?;
        drop(place);
        if E::NAME == OURS {
            without_pause(args, size, round, report)?;
        }
    }
    if E::NAME == OURS { synced(args, round, report) } else { Ok(()) }
}

/// Overwrites keys in slotcask without pauses for merges, and reads the store's own statistics afterwards.
fn without_pause(args: &Args, size: Size, round: u64, report: &mut Report) -> Outcome<()> {
    let (keys, name) = (size.keys(args.keys), size.name);
    let live = size.live_bytes(keys) as f64;
    let setup = Setup::new(Cask, Buffered);
    let (place, engine) = Place::open::<SlotcaskCask>(args, "slotcask-space", setup)?;
    size.load(&engine, keys)?;
    let mut random = Random::new(args.seed + round);
    for writing in 0..keys * OVERWRITES {
        size.put(&engine, random.below(keys), writing)?;
    }
    let shards = engine.store.stats()?.shards;
    // A segment is an eighth of a shard's log, so one segment of each shard takes an eighth of all logs.
    let allowed = SEGMENTS_ALLOWED * LOG_SIZE as f64 / 8.0;
    let used = disk_used(&place.store())? as f64;
    report.add(&format!("cask space {name}, less 3 seg."), OURS, (used - allowed) / live);
    let sum = |of: fn(&ShardStats) -> u64| shards.iter().map(of).sum::<u64>() as f64;
    let written = sum(|shard| shard.flushed_bytes + shard.merge_bytes_written);
    let put = live * (1 + OVERWRITES) as f64;
    report.add(&format!("cask space {name}, written"), OURS, written / put);
    report.add(&format!("cask space {name}, segments"), OURS, sum(|shard| shard.segment_files));
    engine.close()
}

/// Overwrites with a sync for each put. Each put is then a flush of its own, which takes whole blocks.
fn synced(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let size = Size::MEDIUM;
    let keys = (size.keys(args.keys) / 4).max(64);
    let setup = Setup::new(Cask, Sync);
    let (place, engine) = Place::open::<SlotcaskCask>(args, "slotcask-space", setup)?;
    for number in 0..keys {
        with_value(number, 0, size.len, |value| {
            engine.table.put_with(key(number), value, &buffered())
        })?;
    }
    let (mut random, start) = (Random::new(args.seed + round), Instant::now());
    while start.elapsed() < args.slice * SYNC_SLICES {
        size.put(&engine, random.below(keys), 1)?;
    }
    let used = disk_used(&place.store())? as f64;
    report.add("cask space 1 KiB, sync", OURS, used / size.live_bytes(keys) as f64);
    let segments: u64 = engine.store.stats()?.shards.iter().map(|shard| shard.segment_files).sum();
    report.add("cask space 1 KiB, sync, segments", OURS, segments as f64);
    engine.close()
}
