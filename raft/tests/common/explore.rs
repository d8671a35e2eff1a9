//! Simulates a power loss at every disk call of a random workload, with several sets of surviving writes, and again
//! during the recovery.

use super::model::{Change, Model, apply, contents};
use super::script::{Cut, History, live};
use super::{Random, entry, open};
use slotcask_io::SimDisk;
use slotcask_io::sim::CrashPlan;
use slotcask_raft::{Error, GroupId, RaftLog};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};

/// One crash in this number is followed by further crashes during its recovery.
const SECOND: u64 = 24;

/// Counts of an exploration.
#[derive(Debug, Default)]
pub struct Tally {
    pub states: u64,
    pub second: u64,
    pub lives: u64,
}

/// Runs workloads, starting at `seed`, until `states` distinct crash states have been recovered.
///
/// # Errors
/// The first violation, with instructions to reproduce it.
pub fn explore(seed: u64, states: u64) -> Result<Tally, String> {
    explore_with(seed, states, || ())
}

/// Like [`explore`], and calls `before_life` before each life.
pub fn explore_with(seed: u64, states: u64, before_life: fn()) -> Result<Tally, String> {
    let mut seen = HashSet::new();
    let mut tally = Tally::default();
    while tally.states < states {
        before_life();
        let seed = seed + tally.lives;
        life(seed, &mut seen, &mut tally).map_err(|what| format!("life {seed}: {what}"))?;
        tally.lives += 1;
    }
    Ok(tally)
}

fn life(seed: u64, seen: &mut HashSet<u64>, tally: &mut Tally) -> Result<(), String> {
    let lived =
        live(seed, 20 + seed % 60).map_err(|error| format!("nothing failed, and: {error}"))?;
    let expected = lived.end.history.states.last().expect("there is always one");
    let found = contents(&lived.log).map_err(|error| error.to_string())?;
    same(&found, expected).map_err(|what| format!("at its end: {what}"))?;
    for (at, cut) in lived.cuts.iter().chain([&lived.end]).enumerate() {
        let mut random = Random(seed << 20 ^ at as u64);
        let mut plans = vec![CrashPlan::keep_none(), CrashPlan::keep_all()];
        let pending = cut.disk.pending_summary();
        for (index, write) in pending.writes.iter().enumerate() {
            plans.push(CrashPlan::drop_only(index));
            if write.units > 1 {
                let unit = 1 + random.below(write.units as u64 - 1) as usize;
                plans.push(CrashPlan::tear_write(index, unit));
                plans.push(CrashPlan::tear_suffix(index, unit));
            }
        }
        if !pending.writes.is_empty() || !pending.names.is_empty() {
            (0..3).for_each(|_| plans.push(CrashPlan::random(random.word())));
        }
        for mut plan in plans {
            let image = cut.disk.crash(&mut plan);
            if !seen.insert(image.image_hash() ^ cut.history.durable as u64) {
                continue;
            }
            tally.states += 1;
            let again = random.below(SECOND) == 0;
            judge(&image, &cut.history, again.then_some(&mut *tally))
                .map_err(|what| format!("power loss at call {at}, {plan:?}: {what}"))?;
        }
    }
    Ok(())
}

/// Opens the log after a power loss. It must recover one of its earlier states, and none older than the last
/// acknowledged one.
pub fn judge(image: &SimDisk, history: &History, again: Option<&mut Tally>) -> Result<(), String> {
    let before = again.is_some().then(|| image.fork());
    let cuts = Arc::new(Mutex::new(Vec::new()));
    if again.is_some() {
        let taken = cuts.clone();
        image.watch(move |disk| taken.lock().unwrap().push(disk));
    }
    let log = open(image).map_err(|error| format!("refused: {error}"))?;
    image.unwatch();
    let found = recovered(&log, history)?;
    goes_on(image, log, &found)?;
    let (Some(tally), Some(_)) = (again, before) else { return Ok(()) };
    for (at, cut) in cuts.lock().unwrap().iter().enumerate() {
        for mut plan in
            [CrashPlan::keep_none(), CrashPlan::keep_all(), CrashPlan::random(at as u64)]
        {
            tally.second += 1;
            let image = cut.crash(&mut plan);
            let log = open(&image)
                .map_err(|error| format!("second loss at call {at}, {plan:?}: refused: {error}"))?;
            recovered(&log, history)
                .map_err(|what| format!("second loss at call {at}, {plan:?}: {what}"))?;
        }
    }
    Ok(())
}

fn recovered(log: &RaftLog, history: &History) -> Result<Model, String> {
    let found = contents(log).map_err(|error| format!("cannot be read: {error}"))?;
    if history.states[history.durable..].iter().any(|state| **state == found) {
        return Ok(found);
    }
    let older = history.states[..history.durable].iter().rposition(|state| **state == found);
    Err(match older {
        Some(older) => {
            format!("change {} was acknowledged, and the log is as of {older}", history.durable)
        }
        None => {
            let nearest = &history.states[history.durable];
            format!(
                "no state of this log; after the last acknowledged change: {}",
                same(&found, nearest).unwrap_err()
            )
        }
    })
}

/// Checks that the recovered log accepts writes and keeps them.
fn goes_on(image: &SimDisk, log: RaftLog, found: &Model) -> Result<(), String> {
    let mut expected = found.clone();
    let (id, mut group) = (GroupId(1), found.get(&GroupId(1)).cloned().unwrap_or_default());
    let last = group.state.last.unwrap_or_default();
    let change = Change::Append(vec![entry(last.term + 1, last.index + 1, 300)]);
    let full = |error: slotcask_raft::Error| format!("after the recovery: {error}");
    match apply(&log, id, &change) {
        Err(Error::Full { .. }) => {
            let found = contents(&log).map_err(full)?;
            return same(&found, &expected).map_err(|what| format!("after a refusal: {what}"));
        }
        applied => applied.map_err(full)?,
    }
    log.poll().map_err(full)?;
    group.change(&change);
    expected.insert(id, group);
    same(&contents(&log).map_err(full)?, &expected)
        .map_err(|what| format!("after a write: {what}"))?;
    // Synced writes must survive if the process is killed.
    let killed = image.after_kill().crash(&mut CrashPlan::keep_none());
    let again = open(&killed).map_err(full)?;
    same(&contents(&again).map_err(full)?, &expected)
        .map_err(|what| format!("opened once more: {what}"))
}

/// Returns an error that describes the difference between two states.
pub fn same(found: &Model, expected: &Model) -> Result<(), String> {
    if found == expected {
        return Ok(());
    }
    let ids: std::collections::BTreeSet<_> = found.keys().chain(expected.keys()).collect();
    let mut what = String::new();
    for id in ids {
        let (found, expected) = (
            found.get(id).cloned().unwrap_or_default(),
            expected.get(id).cloned().unwrap_or_default(),
        );
        if found != expected {
            let indexes = |entries: &std::collections::BTreeMap<u64, _>| {
                (entries.keys().next().copied(), entries.keys().next_back().copied())
            };
            what += &format!(
                "group {}: found {:?} with entries {:?}, expected {:?} with {:?}; ",
                id.0,
                found.state,
                indexes(&found.entries),
                expected.state,
                indexes(&expected.entries)
            );
        }
    }
    Err(what)
}

/// Runs a workload, and returns the disk at its end with the open log. For tests that damage the files.
pub fn end_of(seed: u64, steps: u64) -> (Cut, RaftLog) {
    let lived = live(seed, steps).unwrap();
    (lived.end, lived.log)
}
