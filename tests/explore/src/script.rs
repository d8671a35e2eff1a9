//! Scripts: sequences of operations, each with a number.

use crate::op::{ALL, CASK_ALL, CASK_OPS, LARGE_ALL, LARGE_OPS, LargeOp, OPS, Op};
use crate::random::Random;
use crate::tables::Tables;

/// A sequence of operations, with the seed for its random choices.
#[derive(Debug, Clone)]
pub struct Script {
    /// Seed of the random choices.
    pub seed: u64,
    /// The operations, in order.
    pub ops: Vec<Op>,
    /// The kinds of its tables.
    pub tables: Tables,
}

/// Number of scripts with up to three operations.
pub const EXHAUSTIVE: u64 = 1 + 11 + 121 + 1331;

/// Directed sequences for situations that the other scripts reach late: recoveries that rewrite records, and records
/// that leave a data file while an older file still has their key.
pub const DIRECTED: [&[Op]; 23] = {
    use Op::{
        CaskClear, CaskDelete, CaskDrop, CaskExpire, CaskFill, CaskFlood, CaskLoad, CaskOverwrite,
        CaskPut, CaskRangeDelete, Checkpoint, Grow, Kill, Merge, Poll, Put, RangeDelete, Rotate,
        Seal, Sync,
    };
    [
        &[Seal, CaskOverwrite, Merge],
        // A checkpoint during the merge removes a tombstone from the log that a file of the merge still needs.
        &[CaskPut, Seal, CaskPut, CaskOverwrite, Seal, CaskDelete, CaskFlood, Merge, Kill],
        &[CaskPut, Sync, Kill, Seal, Seal, Kill],
        &[CaskOverwrite, Sync, Kill, Rotate, CaskPut, Checkpoint, Checkpoint, Merge],
        &[Seal, CaskExpire, Seal, Seal],
        &[Seal, CaskOverwrite, CaskExpire, Rotate, Put, Checkpoint, Checkpoint, Merge, Kill],
        &[Seal, CaskClear, CaskPut, Sync, Kill, Seal, Merge],
        &[CaskPut, Seal, Kill, CaskOverwrite, Seal, Kill, Merge],
        &[CaskPut, Seal, CaskRangeDelete, CaskOverwrite, Kill, Seal, Merge, Kill],
        &[CaskFill, Seal, CaskOverwrite, Seal, CaskRangeDelete, Seal, CaskPut, Merge, Kill],
        &[Grow, Checkpoint, RangeDelete, Put, Checkpoint, Kill, RangeDelete, Sync, Kill],
        // Two segments leave the log together: one becomes a data file, and the other has a tombstone for one of its
        // keys.
        &[CaskDrop, CaskFill, Rotate, CaskDelete, Put, Rotate, Checkpoint, Checkpoint, Poll, Kill],
        &[CaskFill, Rotate, CaskRangeDelete, Put, Rotate, Checkpoint, Checkpoint, Poll, Kill],
        // One of three consecutive values expires at once, one later, and one never.
        &[CaskExpire, CaskOverwrite, CaskExpire, CaskOverwrite, CaskExpire, CaskOverwrite, Poll],
        &[CaskExpire, Seal, CaskExpire, Seal, CaskExpire, Seal, Poll, Merge, Kill],
        // The last value has lost its expiry time in the first sequence, and has one in the second.
        &[CaskExpire, CaskExpire, CaskExpire, Sync, Kill],
        &[CaskExpire, Sync, Kill],
        // Variants of the checkpoint during a merge: with an overwrite, a range delete, and an expiry.
        &[CaskPut, Seal, CaskOverwrite, Seal, CaskFlood, Merge, Kill],
        &[CaskPut, Seal, CaskOverwrite, Seal, CaskRangeDelete, CaskFlood, Merge, Kill],
        &[Grow, CaskPut, Seal, CaskExpire, Seal, Put, CaskFlood, Merge, Seal, Merge],
        // A segment becomes a data file after the opening wrote a part of it.
        &[Seal, CaskFill, Sync, Kill, CaskPut, CaskPut, CaskPut, CaskPut, CaskPut, Seal, Kill],
        // A load replaces a buffered write. A merge then copies the rest of its file to another sorted file.
        &[CaskOverwrite, CaskLoad, CaskOverwrite, Merge, Kill],
        &[CaskLoad, CaskRangeDelete, Seal, Merge, Kill],
    ]
};

/// Directed sequences without a cask table.
pub const DIRECTED_FIXED: [&[Op]; 9] = {
    use Op::{
        Batch, Checkpoint, Clear, Delete, Drop, Expire, Grow, Kill, Put, Reopen, Rotate, Sync,
    };
    [
        &[Checkpoint, Rotate, Delete],
        &[Batch, Batch],
        &[Drop, Put],
        &[Reopen, Reopen, Put],
        &[Put, Checkpoint],
        // One of three consecutive values expires at once, one later, and one never.
        &[Expire, Expire, Expire, Sync, Kill],
        &[Expire, Expire, Expire, Expire, Sync, Kill],
        &[Grow, Checkpoint, Clear, Put, Checkpoint, Kill],
        &[Checkpoint, Delete, Checkpoint],
    ]
};

/// Directed sequences with large tables.
pub const DIRECTED_LARGE: [&[Op]; 12] = {
    use LargeOp::{
        Abandon, Batch, Clear, Delete, Drop, Erase, Expire, Fill, Load, Overwrite, RangeDelete,
    };
    use Op::{Checkpoint, Kill, Large, Merge, Poll, Put, Seal, Sync};
    [
        // A writer spills while the log has buffered records of another table.
        &[Put, Large(Fill)],
        // A merge of overlapping layers takes several steps.
        &[Large(Overwrite), Large(Erase), Checkpoint, Merge],
        &[Large(Overwrite), Large(RangeDelete), Large(Batch), Checkpoint, Kill],
        &[Large(Overwrite), Large(RangeDelete), Seal, Merge],
        &[Large(Overwrite), Large(Load), Kill],
        // One of three consecutive values expires at once, one later, and one never.
        &[Large(Expire), Checkpoint, Large(Expire), Checkpoint, Kill],
        &[Large(Expire), Large(Expire), Large(Expire), Sync, Kill, Seal],
        // Four small layers are merged above the oldest one.
        &[
            Large(Erase),
            Checkpoint,
            Large(Delete),
            Checkpoint,
            Large(Overwrite),
            Checkpoint,
            Large(Batch),
            Checkpoint,
            Poll,
        ],
        // The manifest still lists layers that the log has removed.
        &[Large(Clear), Large(Overwrite), Sync, Kill, Checkpoint],
        &[Large(Drop), Large(Fill), Kill],
        &[Large(Abandon), Large(Load), Large(Load), Seal],
        &[Large(Fill), Kill, Large(Fill), Seal, Merge],
    ]
};

/// Returns the directed sequences as scripts.
pub fn directed(tables: Tables) -> impl Iterator<Item = Script> {
    let (seed, strings): (u64, &[&[Op]]) = match tables {
        Tables::Fixed => (1 << 39, &DIRECTED_FIXED),
        Tables::Cask => (1 << 40, &DIRECTED),
        Tables::Large => (1 << 38, &DIRECTED_LARGE),
    };
    (seed..).zip(strings).map(move |(seed, ops)| Script { seed, ops: ops.to_vec(), tables })
}

/// Returns a script by its number: first all sequences of up to three operations, then random ones without end.
#[must_use]
pub fn script(number: u64, tables: Tables) -> Script {
    if let Some(script) = directed(tables).find(|script| script.seed == number) {
        return script;
    }
    let (strings, all): (&[Op], &[Op]) = match tables {
        Tables::Fixed => (&OPS, &ALL),
        Tables::Cask => (&CASK_OPS, &CASK_ALL),
        Tables::Large => (&LARGE_OPS, &LARGE_ALL),
    };
    let base = strings.len() as u64;
    let mut rest = number;
    for len in 0..=3_u32 {
        let count = base.pow(len);
        if rest < count {
            let mut ops = Vec::new();
            for _ in 0..len {
                ops.push(strings[(rest % base) as usize]);
                rest /= base;
            }
            return Script { seed: number, ops, tables };
        }
        rest -= count;
    }
    let mut random = Random(number);
    let len = 4 + random.below(if tables >= Tables::Cask { 24 } else { 14 });
    let mut ops: Vec<Op> = (0..len).map(|_| all[random.below(all.len() as u64) as usize]).collect();
    // In every second script, a load takes the place of every second fill.
    if !number.is_multiple_of(2) {
        let fills = ops.iter_mut().filter(|op| **op == Op::CaskFill);
        fills.step_by(2).for_each(|op| *op = Op::CaskLoad);
    }
    Script { seed: number, ops, tables }
}
