//! Kills several processes in turn while the power stays on, then cuts it. A process must not depend on writes that its
//! predecessor did not sync.
//!
//! A process dies at every call of a short workload, and the next one at every call of its recovery. The power fails at
//! every call of both recoveries, and after the last process has worked for a while.

use crate::contents::contents;
use crate::crash::plans;
use crate::cuts::{Cut, cuts_of, play};
use crate::life::Life;
use crate::model::Model;
use crate::op::{LargeOp, Op};
use crate::random::Random;
use crate::script::Script;
use crate::tables::Tables;
use crate::verdict::{self, judge};
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, Profile};
use std::collections::HashSet;

/// Results of an exploration.
#[derive(Debug, Default, Clone)]
pub struct Tally {
    /// Number of killed processes.
    pub killed: u64,
    /// Distinct states that were checked.
    pub states: u64,
    /// The first violation.
    pub violation: Option<String>,
}

/// Workloads that end with unsynced writes of different kinds.
const LIVES: [&[Op]; 11] = [
    // Creation of the store, from its first call on.
    &[],
    // A second process, whose recovery invalidates a segment.
    &[Op::Poll, Op::Grow, Op::Clear, Op::Kill, Op::Delete, Op::Rotate],
    &[Op::Put, Op::Sync],
    &[Op::Put, Op::Sync, Op::Poll],
    &[Op::Rotate, Op::Put, Op::Sync],
    &[Op::Reopen, Op::Put, Op::Sync],
    // A closing and an opening that never writes; a closing and the first write after it.
    &[Op::Put, Op::Reopen, Op::Reopen],
    &[Op::Put, Op::Reopen, Op::Put, Op::Reopen, Op::Overwrite],
    &[Op::Clear],
    &[Op::Grow, Op::Checkpoint],
    &[Op::Seal, Op::Put, Op::Sync],
];
/// As `LIVES`, with a cask table.
const CASK_LIVES: [&[Op]; 5] = [
    &[Op::CaskPut, Op::Sync],
    &[Op::CaskFill, Op::Seal],
    &[Op::Seal, Op::CaskOverwrite, Op::CaskDelete, Op::Seal, Op::Merge],
    &[Op::CaskDelete, Op::CaskDrop],
    // A closing that merges.
    &[Op::CaskFlood, Op::CaskFlood, Op::CaskDelete, Op::Reopen],
];
/// As `LIVES`, with large tables.
const LARGE_LIVES: [&[Op]; 5] = [
    &[Op::Large(LargeOp::Overwrite), Op::Large(LargeOp::RangeDelete), Op::Checkpoint],
    &[Op::Put, Op::Large(LargeOp::Fill)],
    &[Op::Large(LargeOp::Erase), Op::Checkpoint, Op::Merge],
    &[Op::Large(LargeOp::Load)],
    &[Op::Large(LargeOp::Clear), Op::Poll],
];
/// Operations of the last process: it moves the log to data files and writes again.
const GOES_ON: [Op; 5] = [Op::Overwrite, Op::Seal, Op::Put, Op::Sync, Op::Merge];

/// Explores all workloads. Kills a process at every call of the creation and closing of a store, and otherwise at the
/// last `calls` calls before the store is closed.
#[must_use]
pub fn run(tables: Tables, calls: u64) -> Tally {
    let mut hunt = Hunt::default();
    let lives: &[&[Op]] = match tables {
        Tables::Fixed => &LIVES,
        Tables::Cask => &CASK_LIVES,
        Tables::Large => &LARGE_LIVES,
    };
    for (seed, ops) in (1 << 41..).zip(lives) {
        let script = Script { seed, ops: ops.to_vec(), tables };
        let played = play(&script, Profile::Sector512, false);
        let stops = match ops {
            [] => 0..=played.cuts.len() - 1,
            _ => {
                let first = played.closing.saturating_sub(calls).max(played.founding);
                first as usize..=played.closing as usize
            }
        };
        for stop in stops {
            let cut = &played.cuts[stop];
            if let Err(what) = hunt.first(cut) {
                hunt.tally.violation = Some(format!("{ops:?}, killed at event {stop}: {what}"));
                return hunt.tally;
            }
        }
    }
    hunt.tally
}

#[derive(Default)]
struct Hunt {
    tally: Tally,
    seen: HashSet<(u64, usize, usize)>,
}

/// Cuts the power at each call of an opening, and right after it.
fn cuts_of_opening(disk: &SimDisk, model: &Model) -> Vec<Cut> {
    let (mut cuts, opened) = cuts_of(disk, model, || verdict::open(disk, false));
    cuts.push(Cut { disk: disk.fork(), model: model.clone() });
    drop(opened);
    cuts
}

impl Hunt {
    fn judge(&mut self, image: &SimDisk, model: &Model) -> Result<(), String> {
        let (durable, accepted) = model.position();
        if !self.seen.insert((image.image_hash(), durable, accepted)) {
            return Ok(());
        }
        self.tally.states += 1;
        judge(image, false, model).map(drop)
    }

    fn first(&mut self, cut: &Cut) -> Result<(), String> {
        self.tally.killed += 1;
        let mut random = Random(cut.disk.io_count());
        for (stop, next) in cuts_of_opening(&cut.disk.after_kill(), &cut.model).iter().enumerate() {
            let told = |what: String| format!("at {stop} of the recovery: {what}");
            for mut plan in plans(&next.disk, &mut random, Profile::Sector512) {
                self.judge(&next.disk.crash(&mut plan), &cut.model)
                    .map_err(|what| told(format!("{plan:?}: {what}")))?;
            }
            self.second(next).map_err(|what| told(format!("killed again: {what}")))?;
        }
        Ok(())
    }

    fn second(&mut self, cut: &Cut) -> Result<(), String> {
        self.tally.killed += 1;
        for (stop, next) in cuts_of_opening(&cut.disk.after_kill(), &cut.model).iter().enumerate() {
            self.judge(&next.disk.crash(&mut CrashPlan::keep_none()), &cut.model)
                .map_err(|what| format!("at {stop} of the third recovery: {what}"))?;
        }
        self.goes_on(cut).map_err(|what| format!("the third process goes on: {what}"))
    }

    fn goes_on(&mut self, cut: &Cut) -> Result<(), String> {
        let disk = cut.disk.after_kill();
        let mut model = cut.model.snapshot();
        let text = |error: slotcask::Error| error.to_string();
        // Use other values than the previous process.
        let mut life = Life::open(&disk, false, 900).map_err(text)?;
        let found = contents(life.store.as_ref().expect("it is open"));
        model.recovered(&found.map_err(|refused| format!("{refused:?}"))?);
        if model.last().l.is_some() {
            life.run(Op::Large(LargeOp::Overwrite), &mut model).map_err(text)?;
        }
        for op in GOES_ON {
            // Writes need tables.
            if model.last().b.is_some() {
                life.run(op, &mut model).map_err(text)?;
            }
        }
        let none = disk.crash(&mut CrashPlan::keep_none());
        let store = life.store.take();
        disk.without_power(|| drop(store));
        self.judge(&none, &model)
    }
}
