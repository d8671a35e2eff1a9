//! Operations of workloads.

/// An operation in a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// A put of a new key, buffered.
    Put,
    /// A put of an existing key, buffered.
    Overwrite,
    /// A delete, buffered.
    Delete,
    /// An atomic batch over both tables, durable when acknowledged.
    Batch,
    /// A key of table `a` expires, or its expiry time is set or removed.
    Expire,
    /// A range delete in table `b`, durable when acknowledged.
    RangeDelete,
    /// A range delete in table `c`, durable when acknowledged.
    CaskRangeDelete,
    /// A sync of the store.
    Sync,
    /// A checkpoint.
    Checkpoint,
    /// A new log segment.
    Rotate,
    /// Puts of new keys until the slot file must grow.
    Grow,
    /// Drops table `b` and creates it again.
    Drop,
    /// Clears table `b`.
    Clear,
    /// Background work of the shard.
    Poll,
    /// Closes the store and opens it again.
    Reopen,
    /// Kills the process and opens the store again.
    Kill,
    /// A put of a new key in table `c`, buffered.
    CaskPut,
    /// A put of an existing key in table `c`, buffered.
    CaskOverwrite,
    /// A delete in table `c`, buffered.
    CaskDelete,
    /// Large values in table `c`, enough to fill more than half of a segment.
    CaskFill,
    /// Enough large values for a checkpoint to be due, but not for a full log. Only in directed sequences.
    CaskFlood,
    /// A bulk load of table `c`, durable when acknowledged. If the table is ordered, the rows go to a sorted file.
    CaskLoad,
    /// An atomic batch over tables `a` and `c`, durable when acknowledged.
    CaskBatch,
    /// A key of table `c` expires, or its expiry time is set or removed.
    CaskExpire,
    /// Starts a new segment, and moves the others out of the log: they become data files, or their live records are
    /// copied.
    Seal,
    /// Merges all data files.
    Merge,
    /// Drops table `c` and creates it again.
    CaskDrop,
    /// Clears table `c`.
    CaskClear,
    /// An operation on large tables.
    Large(LargeOp),
}

/// Operations of exhaustive workloads with a cask table.
pub const CASK_OPS: [Op; 11] = [
    Op::CaskPut,
    Op::CaskOverwrite,
    Op::CaskDelete,
    Op::CaskRangeDelete,
    Op::CaskFill,
    Op::CaskBatch,
    Op::Sync,
    Op::Checkpoint,
    Op::Seal,
    Op::Merge,
    Op::Reopen,
];
/// Operations of random workloads with a cask table.
pub const CASK_ALL: [Op; 24] = [
    Op::Seal,
    Op::CaskPut,
    Op::CaskOverwrite,
    Op::CaskDelete,
    Op::CaskRangeDelete,
    Op::RangeDelete,
    Op::CaskFill,
    Op::CaskFill,
    Op::CaskBatch,
    Op::CaskExpire,
    Op::Merge,
    Op::CaskDrop,
    Op::CaskClear,
    Op::Put,
    Op::Overwrite,
    Op::Grow,
    Op::Sync,
    Op::Checkpoint,
    Op::Checkpoint,
    Op::Rotate,
    Op::Rotate,
    Op::Poll,
    Op::Reopen,
    Op::Kill,
];
/// Operations of exhaustive workloads.
pub const OPS: [Op; 11] = [
    Op::Put,
    Op::Overwrite,
    Op::Delete,
    Op::RangeDelete,
    Op::Batch,
    Op::Sync,
    Op::Checkpoint,
    Op::Rotate,
    Op::Grow,
    Op::Drop,
    Op::Reopen,
];
/// Operations of random workloads.
pub const ALL: [Op; 15] = [
    Op::Put,
    Op::Overwrite,
    Op::Delete,
    Op::RangeDelete,
    Op::Expire,
    Op::Batch,
    Op::Sync,
    Op::Checkpoint,
    Op::Rotate,
    Op::Grow,
    Op::Drop,
    Op::Clear,
    Op::Poll,
    Op::Reopen,
    Op::Kill,
];

/// An operation on large tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LargeOp {
    /// A put of a new key in table `l`, buffered.
    Put,
    /// Puts of two existing keys, buffered.
    Overwrite,
    /// Puts of old and new keys, enough for the writer to spill.
    Fill,
    /// Deletes that read nothing, buffered.
    Erase,
    /// Deletes that look for their keys, buffered.
    Delete,
    /// A range delete that covers one file and a part of the next, durable when acknowledged.
    RangeDelete,
    /// An atomic batch over tables `a`, `c` and `l`, durable when acknowledged.
    Batch,
    /// A key expires, or its expiry time is set or removed.
    Expire,
    /// Clears table `l`.
    Clear,
    /// Drops table `l`, and creates it again with compression.
    Drop,
    /// A bulk load of table `m`, durable when acknowledged.
    Load,
    /// A bulk load that writes files and is never finished.
    Abandon,
}

/// Operations of exhaustive workloads with large tables.
pub const LARGE_OPS: [Op; 11] = [
    Op::Large(LargeOp::Overwrite),
    Op::Large(LargeOp::Fill),
    Op::Large(LargeOp::Erase),
    Op::Large(LargeOp::RangeDelete),
    Op::Large(LargeOp::Batch),
    Op::Large(LargeOp::Expire),
    Op::Large(LargeOp::Clear),
    Op::Large(LargeOp::Load),
    Op::Checkpoint,
    Op::Merge,
    Op::Reopen,
];
/// Operations of random workloads with large tables.
pub const LARGE_ALL: [Op; 26] = [
    Op::Large(LargeOp::Put),
    Op::Large(LargeOp::Overwrite),
    Op::Large(LargeOp::Fill),
    Op::Large(LargeOp::Fill),
    Op::Large(LargeOp::Erase),
    Op::Large(LargeOp::Delete),
    Op::Large(LargeOp::RangeDelete),
    Op::Large(LargeOp::Batch),
    Op::Large(LargeOp::Expire),
    Op::Large(LargeOp::Clear),
    Op::Large(LargeOp::Drop),
    Op::Large(LargeOp::Load),
    Op::Large(LargeOp::Abandon),
    Op::Put,
    Op::CaskOverwrite,
    Op::CaskFill,
    Op::Sync,
    Op::Checkpoint,
    Op::Checkpoint,
    Op::Checkpoint,
    Op::Rotate,
    Op::Seal,
    Op::Merge,
    Op::Poll,
    Op::Reopen,
    Op::Kill,
];
