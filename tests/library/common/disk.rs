//! Counts the calls of a simulated disk, and records its states.

use slotcask_io::SimDisk;
use slotcask_io::sim::{OpFilter, OpKind};
use std::sync::mpsc;

/// Number of calls of one kind so far.
pub fn calls_of(disk: &SimDisk, kind: OpKind) -> u64 {
    disk.op_count(OpFilter::Kind(kind))
}

/// Number of reads during `run`.
pub fn reads_during(disk: &SimDisk, run: impl FnOnce()) -> u64 {
    let before = calls_of(disk, OpKind::Read);
    run();
    calls_of(disk, OpKind::Read) - before
}

/// Returns the state of the disk at each event during `run`.
pub fn moments_during(disk: &SimDisk, run: impl FnOnce()) -> Vec<SimDisk> {
    let (sender, moments) = mpsc::channel();
    disk.watch(move |moment| sender.send(moment).unwrap());
    run();
    disk.unwatch();
    moments.try_iter().collect()
}
