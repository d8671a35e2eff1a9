//! Counts the calls of a simulated disk, records its states, and fills it.

use slotcask_io::sim::{OpFilter, OpKind};
use slotcask_io::{Disk, File, OpenMode, SimDisk};
use std::path::Path;
use std::sync::{Arc, mpsc};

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

/// Gives all free blocks of a disk with a capacity to the file `/other`, and returns that file.
pub fn fill_disk(disk: &dyn Disk) -> Arc<dyn File> {
    let path = Path::new("/other");
    let mode =
        if disk.stat(path).unwrap().is_some() { OpenMode::ReadWrite } else { OpenMode::Create };
    let file = disk.open(path, mode).unwrap();
    let mut size = file.size().unwrap();
    for step in [256 << 10, 4096] {
        while file.allocate(size + step).is_ok() {
            size += step;
            assert!(size < 1 << 30, "the disk does not become full");
        }
    }
    file
}
