//! Runs a script once, and forks the disk at every event where the power could fail.

use crate::life::Life;
use crate::model::{Model, State};
use crate::script::Script;
use crate::tables::Tables;
use slotcask_io::sim::Profile;
use slotcask_io::{SimDisk, SimOptions};
use std::sync::{Arc, Mutex};

/// Far more events than an operation on large tables needs, or their creation.
const EVENTS_PER_OP: u64 = 600;

/// A crash point: the disk right before an event, with the expected contents.
#[derive(Debug, Clone)]
pub struct Cut {
    /// A frozen copy of the disk.
    pub disk: SimDisk,
    /// The expected contents.
    pub model: Model,
}

/// Result of running a script to its end.
#[derive(Debug)]
pub struct Played {
    /// A crash point before each event, and one after the last.
    pub cuts: Vec<Cut>,
    /// Number of events that created the store and its tables. Every workload begins with them.
    pub founding: u64,
    /// Number of events before the store began to close.
    pub closing: u64,
    /// An error that an operation returned although no fault was injected.
    pub refused: Option<slotcask::Error>,
}

impl Played {
    /// The crash point after the last event.
    #[must_use]
    pub fn end(&self) -> &Cut {
        self.cuts.last().expect("there is a cut after the last event")
    }
}

/// Returns a new disk.
fn disk_of(script: &Script, profile: Profile) -> SimDisk {
    SimDisk::new(SimOptions { profile, seed: script.seed, ..SimOptions::default() })
}

/// Runs a script once, and forks the disk at every event.
#[must_use]
pub fn play(script: &Script, profile: Profile, protected: bool) -> Played {
    let disk = disk_of(script, profile);
    let model = Model::new(State::default());
    let (mut founding, mut closing) = (0, 0);
    let (mut cuts, lived) = cuts_of(&disk, &model, || {
        let life = live(&disk, script, &mut model.clone(), protected, &mut founding);
        closing = disk.io_count();
        life.map(drop)
    });
    cuts.push(Cut { disk, model });
    Played { cuts, founding, closing, refused: lived.err() }
}

/// Runs a script until event `stop`, where the power fails. Returns the same crash point as [`play`], but faster.
#[must_use]
pub fn replay(script: &Script, stop: u64, profile: Profile, protected: bool) -> Cut {
    let disk = disk_of(script, profile);
    disk.stop_after(stop);
    let mut model = Model::new(State::default());
    let _ = live(&disk, script, &mut model, protected, &mut 0);
    Cut { disk, model }
}

/// Runs a script to its end, and returns the open store with the final crash point. Dropping the store would close it.
///
/// # Errors
/// If an operation fails although no fault was injected.
pub fn end_of(script: &Script, profile: Profile, protected: bool) -> slotcask::Result<(Cut, Life)> {
    let disk = disk_of(script, profile);
    let mut model = Model::new(State::default());
    if script.tables == Tables::Large {
        // A merge that makes no progress then fails instead of running forever.
        disk.stop_after(EVENTS_PER_OP * (script.ops.len() as u64 + 1));
    }
    let life = live(&disk, script, &mut model, protected, &mut 0)?;
    disk.stop_after(u64::MAX);
    Ok((Cut { disk, model }, life))
}

/// Calls `run`, which uses `disk`, and records a crash point before every event.
pub fn cuts_of<T>(disk: &SimDisk, model: &Model, run: impl FnOnce() -> T) -> (Vec<Cut>, T) {
    let cuts = Arc::new(Mutex::new(Vec::new()));
    let (taken, now) = (Arc::clone(&cuts), model.clone());
    disk.watch(move |disk| {
        let cut = Cut { disk, model: now.snapshot() };
        taken.lock().expect("taking a cut does not panic").push(cut);
    });
    let result = run();
    disk.unwatch();
    let cuts = std::mem::take(&mut *cuts.lock().expect("taking a cut does not panic"));
    (cuts, result)
}

fn live(
    disk: &SimDisk,
    script: &Script,
    model: &mut Model,
    protected: bool,
    founding: &mut u64,
) -> slotcask::Result<Life> {
    let mut life = Life::open(disk, protected, script.seed)?;
    life.furnish(model, script.tables)?;
    *founding = disk.io_count();
    for op in &script.ops {
        life.run(*op, model)?;
    }
    life.compare(model)?;
    Ok(life)
}
