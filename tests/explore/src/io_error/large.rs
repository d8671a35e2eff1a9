//! Failing calls in spills, merges and loads of large tables. Unless it is poisoned, the store goes on afterwards.

use super::{Tally, try_one};
use crate::contents::contents;
use crate::cuts::{Cut, end_of};
use crate::life::{Life, cask_key};
use crate::model::Model;
use crate::op::Op::{Checkpoint, Large, Merge, Poll, Reopen, Sync};
use crate::op::{LargeOp, Op};
use crate::script::Script;
use crate::tables::Tables;
use crate::verdict::judge;
use slotcask::Error;
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, Profile};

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

/// Fails every `step`th call of these operations: once with an I/O error, and from then on for lack of space.
pub(super) fn run(step: usize, tally: &mut Tally) {
    for (seed, (before, op)) in (1 << 45..).zip(LIVES) {
        let script = Script { seed, ops: before.to_vec(), tables: Tables::Large };
        let whole = Script { ops: [before, &[op]].concat(), ..script.clone() };
        let first = end_of(&script, Profile::Sector512, false)
            .map_or(0, |(cut, _life)| cut.disk.op_count(OpFilter::Any));
        for at in (0..).step_by(step) {
            let mut is_met = false;
            for (error, forever) in [(FaultError::Eio, false), (FaultError::Enospc, true)] {
                let fault = if forever { Fault::forever } else { Fault::once };
                match go_on(&script, op, (fault(OpFilter::Any, at, error), forever), tally) {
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
fn go_on(
    script: &Script,
    op: Op,
    (fault, is_full): (Fault, bool),
    tally: &mut Tally,
) -> Result<bool, String> {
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
    if is_full && is_sure {
        erase(&life, &mut model)?;
    }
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

/// Deletes must work on a full disk.
fn erase(life: &Life, model: &mut Model) -> Result<(), String> {
    let Some(Ok(table)) = life.store.as_ref().map(|store| store.open_large("l")) else {
        return Ok(());
    };
    for key in 120..128 {
        model.accept(|state| {
            state.l.get_or_insert_default().remove(&key);
        });
        match table.erase(cask_key(key)).inspect_err(|_| model.refuse()) {
            Ok(()) | Err(Error::Poisoned { .. }) => {}
            Err(error) => return Err(format!("a delete was refused on a full disk: {error}")),
        }
    }
    Ok(())
}
