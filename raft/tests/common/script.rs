//! Random workloads for a log, with the expected states.

use super::model::{Change, Model, ModelGroup, apply};
use super::{Random, entry, open};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::{Error, GroupId, LogId, RaftLog, Vote};
use std::sync::{Arc, Mutex};

/// One step of a workload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Change(GroupId, Change),
    /// Requests a flush with a callback; `poll` performs it.
    Flush,
    Poll,
    Sync,
    Reopen,
}

/// All states of a log, and the newest one that is known to be durable.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The state after each change, beginning with the empty log.
    pub states: Vec<Arc<Model>>,
    /// Number of changes known to be durable.
    pub durable: usize,
}

/// A copy of the disk before one of its calls, and the states of the log up to then.
#[derive(Debug, Clone)]
pub struct Cut {
    pub disk: SimDisk,
    pub history: History,
}

/// A completed workload.
pub struct Lived {
    pub cuts: Vec<Cut>,
    /// The log, still open.
    pub log: RaftLog,
    pub end: Cut,
}

/// Chooses a random change that is valid for the current state of a group.
fn change(random: &mut Random, group: &ModelGroup) -> Change {
    let LogState { last, committed, vote, .. } = group.state.clone();
    let end = last.map_or(1, |last| last.index + 1);
    let term = last.map_or(1, |last| last.term) + u64::from(random.below(4) == 0);
    let first_free = committed
        .map_or(1, |committed| committed.index + 1)
        .max(group.state.purged.map_or(1, |purged| purged.index + 1));
    match random.below(14) {
        0 | 1 => Change::Vote(Vote::new(vote.map_or(1, |vote| vote.term + 1), random.below(3))),
        2 if end > first_free => Change::Truncate(first_free + random.below(end - first_free)),
        3 | 4 if !group.entries.is_empty() => {
            // At most half of the entries, or all of them.
            let count = group.entries.len() as u64;
            let at = if random.below(3) == 0 { count - 1 } else { random.below(count.div_ceil(2)) };
            Change::Purge(group.entries.values().nth(at as usize).expect("it is there").id)
        }
        5 if random.below(3) == 0 => Change::Purge(LogId::new(term, end + random.below(5))),
        6 | 7 if end > first_free => {
            let at = first_free + random.below(end - first_free);
            match group.entries.get(&at) {
                Some(entry) => Change::Commit(entry.id),
                None => Change::UserData(None),
            }
        }
        8 => {
            let data = random.below(4) > 0;
            Change::UserData(
                data.then(|| vec![random.below(256) as u8; random.below(300) as usize]),
            )
        }
        _ => {
            let count = 1 + random.below(3);
            let entries = (0..count).map(|at| entry(term, end + at, random.below(1500) as usize));
            Change::Append(entries.collect())
        }
    }
}

use slotcask_raft::LogState;

/// Runs a workload, and copies the disk before every call.
pub fn live(seed: u64, steps: u64) -> slotcask_raft::Result<Lived> {
    let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
    let history = Arc::new(Mutex::new(History { states: vec![Arc::default()], durable: 0 }));
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let (taken, now) = (cuts.clone(), history.clone());
    disk.watch(move |disk| {
        let history = now.lock().unwrap().clone();
        taken.lock().unwrap().push(Cut { disk, history });
    });
    let mut random = Random(seed);
    let mut log = open(&disk)?;
    for _ in 0..steps {
        let (step, after) = {
            let history = history.lock().unwrap();
            let model = history.states.last().unwrap();
            step(&mut random, model)
        };
        match step {
            Step::Change(group, change) => {
                // The change may reach the disk before the call returns.
                history.lock().unwrap().states.push(Arc::new(after));
                match apply(&log, group, &change) {
                    // The log is full, and the change had no effect.
                    Err(Error::Full { .. }) => drop(history.lock().unwrap().states.pop()),
                    applied => applied?,
                }
            }
            Step::Flush => {
                let (told, count) = (history.clone(), history.lock().unwrap().states.len() - 1);
                log.flush(true, move |result| {
                    result.unwrap();
                    let mut told = told.lock().unwrap();
                    assert!(told.durable <= count, "callbacks come in order");
                    told.durable = count;
                });
            }
            Step::Poll => log.poll()?,
            Step::Sync => {
                log.sync()?;
                let mut history = history.lock().unwrap();
                history.durable = history.states.len() - 1;
            }
            Step::Reopen => {
                log.close()?;
                let mut told = history.lock().unwrap();
                told.durable = told.states.len() - 1;
                drop(told);
                drop(log);
                log = open(&disk)?;
            }
        }
    }
    disk.unwatch();
    let history = history.lock().unwrap().clone();
    let cuts = std::mem::take(&mut *cuts.lock().unwrap());
    Ok(Lived { cuts, log, end: Cut { disk, history } })
}

fn step(random: &mut Random, model: &Model) -> (Step, Model) {
    let after = model.clone();
    match random.below(20) {
        0..=2 => (Step::Flush, after),
        3 | 4 => (Step::Poll, after),
        5 => (Step::Sync, after),
        6 if random.below(4) == 0 => (Step::Reopen, after),
        _ => {
            // One group gets most of the writes, and the other lags behind.
            let group = GroupId(if random.below(6) == 0 { 9 } else { 1 });
            let mut after = after;
            let change = change(random, &after.get(&group).cloned().unwrap_or_default());
            after.entry(group).or_default().change(&change);
            after.retain(|_, group| *group != ModelGroup::default());
            (Step::Change(group, change), after)
        }
    }
}
