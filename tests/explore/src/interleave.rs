//! Runs an operation inside another one: at every disk call of an operation, a second thread runs a whole one.
//!
//! With real threads alone, such short windows are rarely hit. This covers every window that contains a disk call. At
//! most one of the two operations changes the contents, so that the model knows the result. If the second one waits for
//! a lock of the first, the first continues.

use crate::contents::contents;
use crate::cuts::{Cut, cuts_of, end_of};
use crate::life::Life;
use crate::model::{Model, State};
use crate::op::{ALL, CASK_ALL, LARGE_ALL, LargeOp, Op};
use crate::random::Random;
use crate::script::{self, EXHAUSTIVE, Script};
use crate::tables::Tables;
use crate::verdict::judge;
use slotcask::Error;
use slotcask_io::SimDisk;
use slotcask_io::sim::{CrashPlan, Profile};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Results of an exploration.
#[derive(Debug, Default, Clone)]
pub struct Tally {
    /// Number of operation pairs that were tried.
    pub trials: u64,
    /// Number of disk calls at which a second operation began.
    pub places: u64,
    /// Number of those calls at which the second operation had to wait for the first.
    pub waited: u64,
    /// Number of recoveries that were checked after a power loss.
    pub judged: u64,
    /// The first violation.
    pub violation: Option<String>,
}

/// Operations that do not change the contents.
const QUIET: [Op; 6] = [Op::Checkpoint, Op::Rotate, Op::Seal, Op::Merge, Op::Poll, Op::Sync];
/// Workloads that give a checkpoint or a merge the most work, each with the pair of operations to interleave.
const DIRECTED: [(&[Op], First, Op); 16] = {
    use First::{Does, Reads};
    use Op::{
        CaskBatch, CaskDelete, CaskDrop, CaskFill, CaskOverwrite, CaskPut, Checkpoint, Grow, Merge,
        Poll, Put, Rotate, Seal, Sync,
    };
    [
        // One segment leaves the log. The active segment could leave too, if a new one begins at the same time.
        (&[CaskPut, Rotate, CaskPut, Poll], Does(Checkpoint), Rotate),
        (&[CaskFill, Checkpoint], Does(Checkpoint), CaskFill),
        (&[CaskFill, Rotate, CaskFill, Rotate, Checkpoint], Does(Checkpoint), Checkpoint),
        (&[CaskFill, Seal, CaskOverwrite, CaskFill, Seal], Does(Merge), CaskOverwrite),
        (&[CaskFill, Seal, CaskOverwrite, CaskFill, Seal], Does(Merge), Seal),
        (&[CaskFill, Seal, CaskOverwrite, CaskFill, Seal], Does(Merge), Merge),
        (&[CaskFill, Seal, CaskOverwrite, CaskFill, Seal], Reads, Merge),
        (&[CaskFill, CaskPut, Rotate, Checkpoint], Reads, Seal),
        // A flush without records follows one that is being written.
        (&[CaskPut, Checkpoint], Does(CaskBatch), Poll),
        (&[CaskFill, Rotate, Grow], Does(Checkpoint), Grow),
        (&[CaskFill, Rotate, CaskFill], Does(CaskFill), Checkpoint),
        // A new segment begins while pages are written, after records that these pages do not contain.
        (&[Put, CaskFill, CaskFill, Poll], Does(Checkpoint), CaskFill),
        // Records that leave the log are moved, and overwritten at the same time.
        (&[Put, CaskFill, Rotate, Poll], Does(Checkpoint), CaskFill),
        // A key is written after a merge has copied it, and before the merge updates its location.
        (&[CaskFill, Seal, CaskDelete], Does(Merge), CaskOverwrite),
        // The table is dropped between two steps that read one file each.
        (&[CaskFill, Seal, CaskOverwrite, CaskFill, Seal], Does(Merge), CaskDrop),
        // A flush without records is the last one of a segment that becomes a data file.
        (&[Seal, CaskFill, CaskPut, Sync], Does(CaskBatch), Poll),
    ]
};
/// As `DIRECTED`, for spills, merges and loads of large tables.
const DIRECTED_LARGE: [(&[Op], First, Op); 12] = {
    use First::{Does, Reads};
    use LargeOp::{Clear, Drop, Erase, Fill, Load, Overwrite, RangeDelete};
    use Op::{Checkpoint, Large, Merge};
    const LAYERS: &[Op] = &[Large(Overwrite), Large(Erase), Checkpoint];
    [
        (&[Large(Overwrite)], Does(Checkpoint), Large(Fill)),
        (&[Large(Overwrite)], Does(Checkpoint), Large(Clear)),
        (&[Large(Overwrite)], Does(Checkpoint), Large(RangeDelete)),
        (&[Large(Overwrite)], Does(Large(Load)), Checkpoint),
        (LAYERS, Does(Merge), Large(Fill)),
        (LAYERS, Does(Merge), Large(Clear)),
        (LAYERS, Does(Merge), Large(Drop)),
        (LAYERS, Does(Merge), Merge),
        (LAYERS, Reads, Merge),
        (LAYERS, Does(Large(Fill)), Merge),
        // A spill removes a file that the merge is reading.
        (&[Large(Overwrite), Checkpoint, Large(RangeDelete)], Does(Merge), Checkpoint),
        (&[Large(Overwrite), Checkpoint, Large(RangeDelete)], Does(Checkpoint), Merge),
    ]
};
/// If the second operation sleeps after this time, it is assumed to wait for a lock.
const PATIENCE: Duration = Duration::from_millis(10);
/// How often that time is granted to a second operation that still wants a processor.
const TURNS_MAX: u32 = 100;

/// The first operation, which the second one interrupts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum First {
    /// An operation of a workload.
    Does(Op),
    /// A read of all contents.
    Reads,
}

/// Two operations, and the workload before them.
struct Trial {
    number: u64,
    script: Script,
    first: First,
    second: Op,
}

const fn directed(large: bool) -> &'static [(&'static [Op], First, Op)] {
    if large { &DIRECTED_LARGE } else { &DIRECTED }
}

fn trial(number: u64, large: bool) -> Trial {
    let tables = if large { Tables::Large } else { Tables::Cask };
    if let Some((ops, first, second)) = directed(large).get(number as usize) {
        let script = Script { seed: number, ops: ops.to_vec(), tables };
        return Trial { number, script, first: *first, second: *second };
    }
    let mut random = Random(number);
    let pick = |random: &mut Random, ops: &[Op]| ops[random.below(ops.len() as u64) as usize];
    let all =
        if large { LARGE_ALL.to_vec() } else { [&ALL[..], &CASK_ALL, &[Op::CaskLoad]].concat() };
    let changes: Vec<Op> = all
        .into_iter()
        .filter(|op| !QUIET.contains(op) && !matches!(op, Op::Reopen | Op::Kill))
        .collect();
    let (first, second) = match random.below(8) {
        0 => (First::Reads, pick(&mut random, &QUIET)),
        1 => (First::Does(pick(&mut random, &QUIET)), pick(&mut random, &QUIET)),
        2 | 3 => (First::Does(pick(&mut random, &changes)), pick(&mut random, &QUIET)),
        _ => (First::Does(pick(&mut random, &QUIET)), pick(&mut random, &changes)),
    };
    let directed: &[&[Op]] = if large { &script::DIRECTED_LARGE } else { &script::DIRECTED };
    let script = match random.below(3) {
        0 => Script {
            seed: number,
            ops: directed[random.below(directed.len() as u64) as usize].to_vec(),
            tables,
        },
        _ => script::script(EXHAUSTIVE + random.below(1 << 20), tables),
    };
    Trial { number, script, first, second }
}

/// Runs every `step`th trial from `from` on, until the directed trials are done and at least `places` disk calls were
/// interrupted. With `only`, interrupts just that call of trial `from`.
#[must_use]
pub fn run(from: u64, step: u64, places: u64, only: Option<u64>, large: bool) -> Tally {
    let mut tally = Tally::default();
    let mut number = from;
    while (tally.places < places || number < directed(large).len() as u64)
        && tally.violation.is_none()
    {
        let trial = trial(number, large);
        tally.trials += 1;
        let range = match only {
            Some(place) => place..place + 1,
            None => 0..calls_of(&trial),
        };
        for place in range {
            tally.places += 1;
            if let Err(what) = interleave(&trial, place, &mut tally) {
                let flag = if large { " --large" } else { "" };
                tally.violation = Some(format!(
                    "{:?} in the middle of {:?} after {:?}: {what}; interleave{flag} --reproduce {}:{place}",
                    trial.second, trial.first, trial.script.ops, trial.number
                ));
                break;
            }
        }
        if only.is_some() {
            break;
        }
        number += step;
    }
    tally
}

fn begin(trial: &Trial) -> Result<(Cut, Life), String> {
    end_of(&trial.script, Profile::Sector512, false)
        .map_err(|error| format!("the life before was refused: {error}"))
}

/// Counts the disk calls of the first operation when it runs alone.
fn calls_of(trial: &Trial) -> u64 {
    let Ok((cut, mut life)) = begin(trial) else { return 1 };
    let before = cut.disk.calls();
    let _ = first(&mut life, trial.first, &mut cut.model.clone());
    cut.disk.calls() - before
}

fn first(life: &mut Life, first: First, model: &mut Model) -> Result<(), String> {
    match first {
        First::Does(op) => bear(op, life.run(op, model)),
        First::Reads => {
            let Some(store) = &life.store else { return Ok(()) };
            let found = contents(store).map_err(|refused| format!("while read: {refused:?}"))?;
            model.served(&found);
            Ok(())
        }
    }
}

/// Ignores errors about missing space, because the logs here are tiny.
fn bear(op: Op, done: Result<(), Error>) -> Result<(), String> {
    match done {
        Err(error) if !error.is_out_of_resources() => Err(format!("{op:?} failed: {error}")),
        _ => Ok(()),
    }
}

/// Runs an operation that does not change the contents. Most such operations make earlier writes durable. A poll does
/// not, because it skips the flush if another thread is flushing.
fn quietly(life: &mut Life, op: Op, model: &Model, states: usize) -> Result<(), String> {
    // Use another model, because the operation would also acknowledge the writes that happen during it.
    let mut apart = Model::new(State::default());
    let done = life.run(op, &mut apart);
    if done.is_ok() && !matches!(op, Op::Rotate | Op::Merge | Op::Poll) {
        model.acknowledge_first(states);
    }
    bear(op, done)
}

/// Waits until the second operation ends or sleeps. On a busy machine, time alone would let the first one go on too early.
/// `stat` is the file with the state of its thread, where the system has one.
fn ends_without_wait(end: &mpsc::Receiver<()>, stat: Option<&Path>) -> bool {
    for _ in 0..TURNS_MAX {
        if end.recv_timeout(PATIENCE).is_ok() {
            return true;
        }
        let state = stat.and_then(|path| std::fs::read_to_string(path).ok());
        if !state.is_some_and(|state| state.contains(") R ")) {
            break;
        }
    }
    false
}

fn interleave(trial: &Trial, place: u64, tally: &mut Tally) -> Result<(), String> {
    let (Cut { disk, model }, mut life) = begin(trial)?;
    let quiet = |op| QUIET.contains(&op);
    let states = model.position().1;
    let (sender, joined) = mpsc::channel::<JoinHandle<Result<(), String>>>();
    let waited = Arc::new(AtomicBool::new(false));
    let mut twin = life.twin();
    let (second, other, waits) = (trial.second, model.clone(), Arc::clone(&waited));
    disk.pause_at(disk.calls() + place, move || {
        let (done, end) = mpsc::channel();
        let (started, start) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let _ = started.send(std::fs::canonicalize("/proc/thread-self/stat"));
            let result = match quiet(second) {
                true => quietly(&mut twin, second, &other, states),
                false => bear(second, twin.run(second, &mut other.clone())),
            };
            // The receiver may have stopped waiting.
            let _ = done.send(());
            result
        });
        let stat = start.recv().ok().and_then(Result::ok);
        waits.store(!ends_without_wait(&end, stat.as_deref()), Ordering::Relaxed);
        let _ = sender.send(thread);
    });
    let mut random = Random(trial.number ^ place << 32);
    let (cuts, ended) = cuts_of(&disk, &model, || {
        let done = match trial.first {
            First::Does(op) if quiet(op) => quietly(&mut life, op, &model, states),
            other => first(&mut life, other, &mut model.clone()),
        };
        // The first operation may have made fewer calls this time. Then the second one did not run.
        disk.unpause();
        let joined = joined.try_recv().map_or(Ok(()), |thread| {
            thread.join().map_err(|_| format!("{second:?} panicked")).and_then(|result| result)
        });
        done.and(joined)
    });
    tally.waited += u64::from(waited.load(Ordering::Relaxed));
    ended?;
    let compare = |life: &Life, when: &str| {
        life.compare(&model).map_err(|error| format!("{when}: {error}"))?;
        model.judge(&model.last()).map_err(|what| format!("{when}: {what}"))
    };
    compare(&life, "then")?;
    // The power fails during the operations, and at their end.
    for _ in 0..2.min(cuts.len()) {
        let cut = &cuts[random.below(cuts.len() as u64) as usize];
        lose(&cut.disk, &cut.model, &mut random, tally)?;
    }
    lose(&disk, &model, &mut random, tally)?;
    // Some errors show only later, when segments leave the log, files are merged, and the store is opened again.
    let mut after = model.clone();
    for op in [Op::Seal, Op::Merge] {
        bear(op, life.run(op, &mut after))?;
        compare(&life, "later")?;
    }
    let counted = life.live_bytes();
    bear(Op::Reopen, life.run(Op::Reopen, &mut after))?;
    compare(&life, "later")?;
    match (counted, life.live_bytes()) {
        (Ok(counted), Ok(found)) if counted != found => Err(format!(
            "{counted} bytes of cask tables counted as live, the next opening finds {found}: space would not come back"
        )),
        _ => Ok(()),
    }
}

/// Cuts the power, and keeps all, none or some of the pending writes.
fn lose(
    disk: &SimDisk,
    model: &Model,
    random: &mut Random,
    tally: &mut Tally,
) -> Result<(), String> {
    for mut plan in
        [CrashPlan::keep_all(), CrashPlan::keep_none(), CrashPlan::random(random.word())]
    {
        tally.judged += 1;
        judge(&disk.crash(&mut plan), false, model)?;
    }
    Ok(())
}
