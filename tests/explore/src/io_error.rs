//! Fails the Nth disk call, once or permanently. When the disk works again, all acknowledged writes must be there.

mod large;

use crate::crash::{EXHAUSTIVE, Script, script};
use crate::cuts::{Cut, cuts_of, end_of};
use crate::life::{Life, ROOT, options};
use crate::model::{Model, State};
use crate::op::{LargeOp, Op};
use crate::tables::Tables;
use crate::verdict::{self, judge};
use slotcask::{Error, TableOptions};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind, Profile, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use slotcask_testing::clocks::hook_clock;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// Results of an exploration.
#[derive(Debug, Default, Clone)]
pub struct Tally {
    /// Number of workloads with a fault.
    pub lives: u64,
    /// Number of faults that a call hit.
    pub fired: u64,
    /// Workloads in which a shard was poisoned.
    pub poisoned: u64,
    /// Workloads in which a write was refused and nothing was lost.
    pub refused: u64,
    /// Descriptions of the violations.
    pub violations: Vec<String>,
}

/// Number of deletes that must succeed on a full disk.
const DELETES: u64 = 20;

/// Number of workloads of each script in which syncs fail.
const DECIMATIONS: usize = 4;

const ERRORS: [FaultError; 4] =
    [FaultError::Eio, FaultError::Enospc, FaultError::Eintr, FaultError::Short];

/// Fails the sync of a flush, and returns the result of a limited wait for it. If a shard forgot the failure, the other
/// workloads would wait forever.
fn wait_for_failed_flush() -> slotcask::Result<bool> {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let clock = hook_clock(clock.clone(), move || clock.advance(Duration::from_millis(1)));
    // The closing would wait too.
    let store = ManuallyDrop::new(options(false).open_in(Env { clock, ..env_of(0, &disk) }, ROOT)?);
    let ticket = store.create_table("a", TableOptions::fixed(1, 1))?.write([1], [1])?;
    disk.inject(Fault::once(OpFilter::Kind(OpKind::Sync), 0, FaultError::Eio));
    ticket.wait_timeout(Duration::from_secs(1))
}

/// Runs workloads that fill the log, on a disk that becomes full at some call. Deletes must still succeed.
fn full_disk(tally: &mut Tally) {
    let script = Script { seed: 1 << 42, ops: vec![Op::Grow; 8], tables: Tables::Fixed };
    let calls = {
        let (disk, ..) = play(&script, None, false);
        disk.op_count(OpFilter::Any)
    };
    for at in (0..calls).step_by(4) {
        try_one(&script, at, FaultError::Enospc, true, tally);
        if !tally.violations.is_empty() {
            return;
        }
    }
}

/// Fails each call of a bulk load: once with an I/O error, and from then on for lack of space.
fn failed_loads(tally: &mut Tally) {
    let script =
        Script { seed: 1 << 44, ops: vec![Op::CaskOverwrite, Op::CaskLoad], tables: Tables::Cask };
    let calls = || -> slotcask::Result<_> {
        let disk = SimDisk::new(SimOptions { seed: script.seed, ..SimOptions::default() });
        let mut model = Model::new(State::default());
        let mut life = Life::open(&disk, false, script.seed)?;
        life.furnish(&mut model, Tables::Cask)?;
        let first = disk.op_count(OpFilter::Any);
        script.ops.iter().try_for_each(|op| life.run(*op, &mut model))?;
        Ok(first..disk.op_count(OpFilter::Any))
    };
    for at in calls().expect("the life without faults does not fail") {
        try_one(&script, at, FaultError::Eio, false, tally);
        try_one(&script, at, FaultError::Enospc, true, tally);
        if !tally.violations.is_empty() {
            return;
        }
    }
}

/// Runs workloads in which a sync fails once, and the process is then killed. The kernel marks the lost pages as clean,
/// so the next process can read them, but no sync makes them durable.
fn dead_syncs(tally: &mut Tally, tables: Tables) {
    let cask = tables >= Tables::Cask;
    use Op::{CaskFill, CaskPut, Checkpoint, Large, Merge, Poll, Put, Reopen, Rotate, Sync};
    let lives: [&[Op]; 3] = if tables == Tables::Large {
        [
            &[Large(LargeOp::Overwrite), Checkpoint, Merge],
            &[Large(LargeOp::RangeDelete), Large(LargeOp::Load)],
            &[Large(LargeOp::Clear), Poll],
        ]
    } else if cask {
        [
            &[CaskPut, Sync, Poll, CaskPut, Sync],
            // Most of the segment is live, so that it becomes a data file.
            &[Rotate, CaskFill, Sync, Poll],
            &[Rotate, CaskFill, Sync, CaskPut, Sync],
        ]
    } else {
        [&[Put, Sync, Poll, Put, Sync], &[Put, Rotate, Put, Sync], &[Reopen, Put, Checkpoint]]
    };
    // A failed sync loses random pages.
    let repeats = if tables == Tables::Large { 1 } else { DECIMATIONS };
    let lives = lives.into_iter().flat_map(|ops| std::iter::repeat_n(ops, repeats));
    for (seed, ops) in (1 << 43..).zip(lives) {
        let script = Script { seed, ops: ops.to_vec(), tables };
        let (disk, ..) = play(&script, None, false);
        let syncs = |disk: &SimDisk| disk.op_count(OpFilter::Kind(OpKind::Sync));
        // The syncs that create large tables and fill them are those of spills and merges again.
        let furnished = || end_of(&Script { ops: Vec::new(), ..script }, Profile::Sector512, false);
        let first = (tables == Tables::Large).then(furnished).and_then(Result::ok);
        for at in first.map_or(0, |(cut, _life)| syncs(&cut.disk))..syncs(&disk) {
            let fault = Fault::once(OpFilter::Kind(OpKind::Sync), at, FaultError::Eio);
            let (disk, model, ..) = play(&script, Some(fault), false);
            disk.clear_faults();
            tally.lives += 1;
            if let Err(what) = after_dead_sync(&disk.after_kill(), &model, cask) {
                let what = format!("{ops:?}, sync {at} failed, killed then: {what}");
                tally.violations.push(what);
                return;
            }
        }
    }
}

/// Cuts the power at each call of the next opening, and right after it. With cask tables, the opened store also moves
/// its log to data files, and merges them after the next opening.
fn after_dead_sync(disk: &SimDisk, model: &Model, cask: bool) -> Result<(), String> {
    let (mut cuts, opened) = cuts_of(disk, model, || verdict::open(disk, false));
    cuts.push(Cut { disk: disk.fork(), model: model.clone() });
    if let (true, Ok(opened)) = (cask, &opened) {
        let store = &opened.store;
        let sealed = store.rotate().and_then(|()| store.checkpoint());
        sealed.map_err(|error| format!("the log could not leave: {error}"))?;
        cuts.push(Cut { disk: disk.fork(), model: model.clone() });
    }
    drop(opened);
    for (stop, cut) in cuts.iter().enumerate() {
        let at = |what: String| format!("at {stop} of the recovery: {what}");
        let image = cut.disk.crash(&mut CrashPlan::keep_none());
        let opened = judge(&image, false, model).map_err(at)?;
        if cask {
            opened.store.merge().map_err(|error| at(format!("no merge: {error}")))?;
        }
    }
    Ok(())
}

/// Fails every call of every `step`th script in turn. First runs the workloads that fill the log, those whose syncs
/// fail, and those whose load fails.
#[must_use]
pub fn run(scripts: u64, lives_max: u64, tables: Tables) -> Tally {
    let mut tally = Tally::default();
    let waited = wait_for_failed_flush();
    // The other workloads detect a false success. A check here would hide their planted bugs from them.
    if !matches!(waited, Ok(true) | Err(Error::Poisoned { .. })) {
        tally.violations.push(format!("the wait for a failed flush gave {waited:?}"));
        return tally;
    }
    dead_syncs(&mut tally, tables);
    if !tally.violations.is_empty() {
        return tally;
    }
    match tables {
        Tables::Fixed => full_disk(&mut tally),
        Tables::Cask => failed_loads(&mut tally),
        Tables::Large => large::run(if lives_max < 1000 { 5 } else { 1 }, &mut tally),
    }
    if !tally.violations.is_empty() {
        return tally;
    }
    let step = (EXHAUSTIVE / scripts.max(1)).max(1);
    'all: for number in (0..EXHAUSTIVE).rev().step_by(step as usize) {
        let script = script(number, tables);
        let calls = {
            let (disk, ..) = play(&script, None, false);
            disk.op_count(OpFilter::Any)
        };
        for at in 0..calls {
            for error in ERRORS {
                for forever in [false, true] {
                    try_one(&script, at, error, forever, &mut tally);
                    if !tally.violations.is_empty() || tally.lives >= lives_max {
                        break 'all;
                    }
                }
            }
        }
    }
    tally
}

/// Runs a script. With `probe`, tries deletes after a write was refused for missing space. The returned flag says
/// whether deletes were tried.
fn play(
    script: &Script,
    fault: Option<Fault>,
    probe: bool,
) -> (SimDisk, Model, slotcask::Result<()>, bool) {
    let disk = SimDisk::new(SimOptions { seed: script.seed, ..SimOptions::default() });
    if let Some(fault) = fault {
        disk.inject(fault);
    }
    let mut model = Model::new(State::default());
    let end;
    match Life::open(&disk, false, script.seed) {
        Err(error) => end = Err(error),
        Ok(mut life) => {
            let furnished = life.furnish(&mut model, script.tables);
            let ops = script.ops.iter().copied();
            end = furnished.and_then(|()| {
                for op in ops {
                    life.run(op, &mut model)?;
                }
                Ok(())
            });
            if let (Err(Error::DiskFull { .. }), Some(store), true) = (&end, &life.store, probe) {
                // Deletes must still succeed. The model does not include them, so this workload ends here.
                if let Ok(table) = store.open_table("b") {
                    // Delete existing keys, so that each delete is logged.
                    let keys =
                        model.last().b.iter().flatten().map(|(key, _)| *key).collect::<Vec<_>>();
                    let deleted = keys
                        .iter()
                        .take(DELETES as usize)
                        .try_for_each(|key| table.write_delete(&key.to_le_bytes()[..5]).map(drop));
                    let refused = match deleted {
                        Err(Error::DiskFull { shard, cause, what }) => Err(Error::DiskFull {
                            shard,
                            cause: format!("a delete: {cause}"),
                            what,
                        }),
                        _ => end.clone(),
                    };
                    return (disk, model, refused, true);
                }
            }
            if let (Err(Error::Poisoned { .. }), Some(store)) = (&end, &life.store) {
                // A poisoned shard must refuse all writes.
                if let Ok(table) = store.open_table("a") {
                    assert!(
                        table.write(1_u64.to_le_bytes(), [0; 16]).is_err(),
                        "a poisoned shard accepted a write"
                    );
                }
            }
        }
    }
    (disk, model, end, false)
}

fn try_one(script: &Script, at: u64, error: FaultError, forever: bool, tally: &mut Tally) {
    let fault = if forever {
        Fault::forever(OpFilter::Any, at, error)
    } else {
        Fault::once(OpFilter::Any, at, error)
    };
    let name =
        format!("script {} {:?}, call {at}, {error:?}, forever {forever}", script.seed, script.ops);
    tally.lives += 1;
    let probe = forever && at.is_multiple_of(4);
    let played = catch_unwind(AssertUnwindSafe(|| play(script, Some(fault), probe)));
    let Ok((disk, model, end, probed)) = played else {
        tally.violations.push(format!("{name}: panicked"));
        return;
    };
    if probed {
        if let Err(error @ Error::DiskFull { cause, .. }) = &end
            && cause.contains("a delete")
        {
            tally.violations.push(format!("{name}: a delete was refused on a full disk: {error}"));
        }
        tally.refused += 1;
        return;
    }
    tally.fired += u64::from(disk.faults_fired() > 0);
    match &end {
        Ok(()) => {}
        Err(found) if matches!(error, FaultError::Eintr | FaultError::Short) => {
            tally.violations.push(format!("{name}: a caller noticed: {found}"));
            return;
        }
        Err(Error::Poisoned { .. }) => tally.poisoned += 1,
        Err(_) => tally.refused += 1,
    }
    disk.clear_faults();
    for mut plan in [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(at)] {
        let image = disk.crash(&mut plan);
        if let Err(what) = judge(&image, false, &model) {
            tally.violations.push(format!("{name}: after the end {end:?}: {plan:?}: {what}"));
            return;
        }
    }
}
