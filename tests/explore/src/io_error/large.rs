//! Failing calls in spills, merges and loads of large tables. Unless it is poisoned, the store goes on afterwards.

use super::{Tally, try_one};
use crate::contents::contents;
use crate::cuts::{Cut, end_of};
use crate::life::{Life, cask_key};
use crate::model::{Model, State};
use crate::op::Op::{Checkpoint, Large, Merge, Poll, Reopen, Sync};
use crate::op::{LargeOp, Op};
use crate::script::Script;
use crate::tables::Tables;
use crate::verdict::judge;
use slotcask::Error;
use slotcask_format::BLOCK_SIZE;
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, Profile};
use slotcask_io::{Disk, SimDisk, SimOptions, hold};
use std::path::Path;

/// Workloads, each with the operation whose calls fail.
const LIVES: [(&[Op], Op); 7] = [
    (&[], Large(LargeOp::Fill)),
    (&[Large(LargeOp::Overwrite), Large(LargeOp::RangeDelete)], Checkpoint),
    (&[Large(LargeOp::Fill), Large(LargeOp::Erase), Checkpoint], Merge),
    (&[Reopen], Large(LargeOp::Delete)),
    (&[Large(LargeOp::Overwrite)], Large(LargeOp::Load)),
    (&[Large(LargeOp::Overwrite)], Large(LargeOp::Clear)),
    (&[Large(LargeOp::Overwrite)], Large(LargeOp::Drop)),
];

/// Runs workloads on full disks. Then fails every `step`th call of these operations: once with an I/O error, and from then on for lack of space.
pub(super) fn run(step: usize, tally: &mut Tally) {
    for spare in (0..30_u64).step_by(step) {
        if let Err(what) = full_disk(spare, tally) {
            return tally.violations.push(format!("a disk with {spare} free blocks: {what}"));
        }
    }
    for (seed, (before, op)) in (1 << 45..).zip(LIVES) {
        let script = Script { seed, ops: before.to_vec(), tables: Tables::Large };
        let whole = Script { ops: [before, &[op]].concat(), ..script.clone() };
        let first = end_of(&script, Profile::Sector512, false)
            .map_or(0, |(cut, _life)| cut.disk.op_count(OpFilter::Any));
        for at in (0..).step_by(step) {
            let mut is_met = false;
            for (error, forever) in [(FaultError::Eio, false), (FaultError::Enospc, true)] {
                let fault = if forever { Fault::forever } else { Fault::once };
                match go_on(&script, op, fault(OpFilter::Any, at, error), tally) {
                    Ok(met) => is_met |= met,
                    Err(what) => {
                        let what =
                            format!("{before:?}, then {error:?} at call {at} of {op:?}: {what}");
                        return tally.violations.push(what);
                    }
                }
            }
            if !is_met {
                break;
            }
            // No caller may notice these.
            let error = [FaultError::Eintr, FaultError::Short][at as usize % 2];
            try_one(&whole, first + at, error, false, tally);
        }
    }
}

/// Returns whether `op` has met the fault.
fn go_on(script: &Script, op: Op, fault: Fault, tally: &mut Tally) -> Result<bool, String> {
    let text = |error: Error| error.to_string();
    let (Cut { disk, mut model }, mut life) =
        end_of(script, Profile::Sector512, false).map_err(text)?;
    disk.inject(fault);
    let end = life.run(op, &mut model);
    if disk.faults_fired() == 0 {
        return end.map(|()| false).map_err(text);
    }
    tally.lives += 1;
    tally.fired += 1;
    // A change of the catalogue that has failed may take effect at the next opening.
    let is_sure =
        end.is_ok() || !matches!(op, Large(LargeOp::Load | LargeOp::Clear | LargeOp::Drop));
    disk.clear_faults();
    let lose = |model: &Model| {
        [CrashPlan::keep_none(), CrashPlan::random(disk.io_count())].into_iter().try_for_each(
            |mut plan| {
                judge(&disk.crash(&mut plan), false, model)
                    .map(drop)
                    .map_err(|what| format!("after {end:?}, {plan:?}: {what}"))
            },
        )
    };
    lose(&model)?;
    let store = life.store.clone().ok_or("the store is closed")?;
    if let Err(Error::Poisoned { .. }) = store.checkpoint() {
        tally.poisoned += 1;
        return lose(&model).map(|()| true);
    }
    tally.refused += u64::from(end.is_err());
    if is_sure {
        for op in [Poll, Large(LargeOp::Overwrite), Checkpoint, Merge, Sync] {
            life.run(op, &mut model)
                .map_err(|error| format!("after {end:?}, {op:?} failed: {error}"))?;
        }
        model.served(&contents(&store).map_err(|refused| format!("later: {refused:?}"))?);
    }
    lose(&model).map(|()| true)
}

/// Fills the disk but for a few blocks, and writes until a put is refused. Deletes must go on, more than a memtable
/// holds, and puts must work again once there is room. An injected error would not do, because the store frees reserves.
fn full_disk(spare_blocks: u64, tally: &mut Tally) -> Result<(), Box<dyn std::error::Error>> {
    let disk = SimDisk::new(SimOptions { capacity_bytes: Some(2 << 20), ..SimOptions::default() });
    let (mut life, mut model) =
        (Life::open(&disk, false, spare_blocks)?, Model::new(State::default()));
    life.furnish(&mut model, Tables::Large)?;
    let (ballast, free) =
        (Path::new("/ballast"), disk.free_bytes(Path::new("/")).ok_or("the disk has no limit")?);
    hold(&disk, ballast, free - spare_blocks * BLOCK_SIZE as u64)?;
    tally.lives += 1;
    for op in [Large(LargeOp::Load), Large(LargeOp::Fill), Large(LargeOp::Fill), Merge] {
        match life.run(op, &mut model) {
            Err(error) if error.is_out_of_resources() => tally.refused += 1,
            done => done?,
        }
        // The model has accepted a load that failed at its end.
        if op == Large(LargeOp::Load)
            && model.last().m.is_some()
            && model.position().0 + 1 < model.position().1
        {
            model.refuse();
        }
    }
    let table = life.store.as_ref().ok_or("the store is closed")?.open_large("l")?;
    for key in 120..320 {
        model.accept(|state| {
            state.l.get_or_insert_default().remove(&key);
        });
        table.erase(cask_key(key)).map_err(|error| format!("delete {key} was refused: {error}"))?;
    }
    life.run(Large(LargeOp::RangeDelete), &mut model)?;
    life.compare(&model)?;
    let image = disk.crash(&mut CrashPlan::keep_none());
    disk.remove(ballast)?;
    if image.stat(ballast)?.is_some() {
        image.remove(ballast)?;
    }
    judge(&image, false, &model)?;
    [Large(LargeOp::Fill), Checkpoint, Merge]
        .into_iter()
        .try_for_each(|op| life.run(op, &mut model))?;
    life.compare(&model)?;
    Ok(judge(&disk.crash(&mut CrashPlan::keep_none()), false, &model).map(drop)?)
}
