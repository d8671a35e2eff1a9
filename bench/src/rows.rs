//! All measurements in their order. Engines alternate in each round, so that ratios compare figures of the same run.
//! Rows with tight bars alternate in each time slice.
//!
//! To add a row: name it in `bars.rs`, measure it in a function of the type [`Round`], and enter that in [`parts`].

pub mod archive;
mod awaited;
mod beside_load;
mod cask;
mod encryption;
mod fixed;
mod indexes;
mod loads;
mod mixes;
mod ordered;
mod overhead;
mod overwrites;
mod published;
mod queues;
#[cfg(feature = "raft-peers")]
mod raft;
mod reads;
mod replication;
mod stalls;
mod stores;
#[cfg(feature = "peers")]
mod tasks;
mod writers;

use crate::args::Args;
use crate::child::{self, Task};
use crate::costs::Meter;
use crate::engine::{Engine, Outcome, Setup};
#[cfg(feature = "raft-peers")]
use crate::engines::raft_logs::{self as logs, Log};
#[cfg(feature = "rocksdb")]
use crate::engines::rocksdb::RocksDb;
use crate::engines::slotcask::{SlotcaskCask, SlotcaskFixed};
use crate::engines::slotcask_jobs::SlotcaskQueue;
#[cfg(feature = "peers")]
use crate::engines::{
    armdb::*, candystore::Candystore, fjall::Fjall, lmdb::Lmdb, redb::*, surrealkv::SurrealKv,
};
#[cfg(feature = "peers")]
use crate::engines::{armdb_jobs::*, armdb_users::*};
use crate::machine;
use crate::report::Report;
#[cfg(feature = "peers")]
use crate::{jobs::Jobs, users::Users};
use std::path::PathBuf;
use std::rc::Rc;

pub use fixed::{MANY, TICKETS};

/// Measures some rows of one engine once. Receives the number of the round.
pub type Round = dyn Fn(&Args, u64, &mut Report) -> Outcome<()>;

/// The measurements of one engine in a group of rows.
#[derive(Clone)]
pub struct Part {
    /// Group, as `--only` names it.
    pub group: &'static str,
    /// Name of the engine.
    pub engine: &'static str,
    /// The engine gets 1/`share` of the keys.
    pub share: u64,
    /// True if the function performs all rounds itself.
    pub once: bool,
    /// Runs one round of the measurements.
    pub round: Rc<Round>,
    /// Does the work of a child process.
    pub child: fn(&Task) -> Outcome<()>,
}

impl Part {
    /// A part that has all keys, and no child processes.
    pub(crate) fn plain(group: &'static str, engine: &'static str, round: Rc<Round>) -> Self {
        let child = |_: &Task| Err("this engine has no child processes".into());
        Self { group, engine, share: 1, once: false, round, child }
    }
}

fn part<E: Engine>(group: &'static str, round: Rc<Round>) -> Part {
    Part { share: E::SHARE, child: child::perform::<E>, ..Part::plain(group, E::NAME, round) }
}

fn once(mut parts: Vec<Part>) -> Vec<Part> {
    parts.iter_mut().for_each(|part| part.once = true);
    parts
}

/// Creates the parts of a group from its function and the engines to run it on: slotcask's, then the peers.
macro_rules! each {
    ($group:literal, $module:ident::$round:ident: $($ours:ident),*; $($peer:ident),*) => {
        vec![
            $(part::<$ours>($group, Rc::new($module::$round::<$ours>)),)*
            $(#[cfg(feature = "peers")] part::<$peer>($group, Rc::new($module::$round::<$peer>)),)*
        ]
    };
    ($group:literal, $round:expr) => {
        each!($group, crate::bars::OURS, $round)
    };
    ($group:literal, $engine:expr, $round:expr) => {
        vec![Part::plain($group, $engine, Rc::new($round))]
    };
}

/// All measurements, in this order.
#[must_use]
#[rustfmt::skip]
pub fn parts() -> Vec<Part> {
    [
        // First, because its row of memory would miss what the allocator reuses from other groups.
        #[cfg(feature = "raft-peers")] once(each!("raft", raft::many_entries)),
        #[cfg(feature = "raft-peers")] each!("raft", raft::rates::<logs::Ours>),
        #[cfg(feature = "raft-peers")] each!("raft", logs::Peer::NAME, raft::rates::<logs::Peer>),
        #[cfg(feature = "raft-peers")] each!("raft", logs::Engine::NAME, raft::rates::<logs::Engine>),
        crate::typed::parts(),
        once(each!("defaults", reads::defaults)),
        once(each!("lookups", reads::lookups)),
        each!("loads", loads::fixed: SlotcaskFixed; ArmdbConst, ArmdbFixed),
        each!("loads", loads::raw_large),
        each!("loads", loads::cask: SlotcaskCask; ArmdbVarMap, Candystore, Fjall),
        #[cfg(feature = "rocksdb")] each!("loads", loads::cask: RocksDb;),
        each!("sync", fixed::sync_beside_raw),
        #[cfg(feature = "rocksdb")] each!("sync", fixed::sync: RocksDb;),
        each!("sync", fixed::sync: ; SurrealKv, ArmdbConst, ArmdbFixed, Fjall, RedbFixed),
        #[cfg(feature = "peers")] each!("sync", tasks::ours),
        #[cfg(feature = "peers")] each!("sync", SurrealKv::NAME, tasks::surrealkv),
        once(each!("overwrites", overwrites::sustained)),
        each!("replication", replication::followed),
        each!("data", fixed::data: SlotcaskFixed; ArmdbConst, ArmdbFixed, Fjall, RedbFixed),
        each!("data", fixed::many_beside_single),
        each!("tickets", fixed::tickets_beside_puts),
        once(each!("stalls", stalls::checkpoints)),
        once(each!("open", stores::open: SlotcaskFixed; ArmdbConst, ArmdbFixed, Fjall, RedbFixed)),
        each!("open", stores::open_killed: SlotcaskFixed; ArmdbFixed),
        once(each!("memory", stores::memory: SlotcaskFixed; ArmdbConst, ArmdbFixed, Fjall, RedbFixed)),
        each!("cask-data", cask::data: SlotcaskCask; ArmdbVarMap, ArmdbVarTree, Candystore, Fjall, RedbCask),
        each!("cask-data", loads::raw_cask),
        each!("cask-sync", cask::sync: SlotcaskCask; ArmdbVarMap, ArmdbVarTree, Fjall, RedbCask, SurrealKv),
        #[cfg(feature = "rocksdb")] each!("cask-sync", cask::sync: RocksDb;),
        each!("cask-disk", cask::disk_beside_raw),
        once(each!("cask-merge", stalls::merges)),
        once(each!("cask-memory", stores::cask_memory: SlotcaskCask; ArmdbVarMap, ArmdbVarTree, Fjall, RedbCask)),
        once(each!("cask-open", stores::cask_open: SlotcaskCask; ArmdbVarMap, ArmdbVarTree, Fjall, RedbCask)),
        each!("ordered-scan", ordered::fixed_ranges: SlotcaskFixed; ArmdbFixedTree),
        each!("ordered-scan", ordered::cask_ranges: SlotcaskCask; ArmdbVarTree, Fjall, RedbCask),
        each!("ordered-data", ordered::fixed_beside_hashed),
        each!("ordered-data", ordered::cask_beside_hashed),
        each!("ordered-memory", stores::order_memory),
        each!("ordered-cold", published::cold_scans: SlotcaskCask; Fjall, Lmdb, RedbPublished),
        each!("public", published::phases: SlotcaskCask; Fjall, Lmdb, RedbPublished),
        each!("ycsb", mixes::gets_and_updates: SlotcaskCask; ArmdbVarMap, Candystore, Fjall, Lmdb, RedbCask),
        each!("ycsb", mixes::scans_and_inserts: SlotcaskCask; ArmdbVarTree, Fjall, Lmdb, RedbCask),
        each!("writers", writers::one_and_two),
        each!("beside-load", beside_load::synced_puts),
        each!("app-index", indexes::declared_beside_by_hand),
        #[cfg(feature = "peers")] each!("app-index", ArmdbTypedMap::NAME, indexes::peer::<ArmdbTypedMap>),
        #[cfg(feature = "peers")] each!("app-index", ArmdbZeroMap::NAME, indexes::peer::<ArmdbZeroMap>),
        each!("app-queue", queues::cycles::<SlotcaskQueue>),
        #[cfg(feature = "peers")] each!("app-queue", ArmdbFixedQueue::NAME, queues::cycles::<ArmdbFixedQueue>),
        #[cfg(feature = "peers")] each!("app-queue", ArmdbVarQueue::NAME, queues::cycles::<ArmdbVarQueue>),
        each!("app-async", awaited::gets),
        each!("overhead", overhead::of_maps),
        each!("replicate", replication::copy),
        #[cfg(feature = "peers")] each!("replicate", ArmdbFixedTree::NAME, replication::armdb),
        each!("replicate", replication::writers),
        once(each!("encryption", encryption::beside_plain)),
        once(each!("archive", archive::puts)),
        once(each!("archive", archive::restores)),
    ]
    .concat()
}

/// A directory for one row, removed with its contents when dropped.
#[derive(Debug)]
pub struct Place(PathBuf);

impl Place {
    /// Creates the directory `name`, with an empty subdirectory for a store.
    pub fn new(args: &Args, name: &str) -> Outcome<Self> {
        let place = Self(args.dir.join(name));
        child::fresh(&place.store())?;
        Ok(place)
    }

    /// Creates a store in the directory `name`. Close the store before the `Place` is dropped.
    pub fn open<E: Engine>(args: &Args, name: &str, setup: Setup) -> Outcome<(Self, E)> {
        let place = Self::new(args, name)?;
        let shards = setup.shards.or(Some(args.shards));
        let engine = E::open(&place.store(), Setup { shards, ..setup })?;
        Ok((place, engine))
    }

    /// The directory for an engine's store.
    #[must_use]
    pub fn store(&self) -> PathBuf {
        self.0.join("store")
    }

    /// Makes the engine's writes durable, and syncs all files of its store.
    pub fn sync<E: Engine>(&self, engine: &E) -> Outcome<()> {
        engine.sync()?;
        Ok(machine::sync_files(&self.store())?)
    }

    /// Reports the nanoseconds per operation of `work`, with a final [sync](Place::sync), and their costs. `work`
    /// returns its number of operations.
    pub fn writes<E: Engine>(
        &self,
        engine: &E,
        report: &mut Report,
        id: &str,
        work: impl FnOnce() -> Outcome<u64>,
    ) -> Outcome<()> {
        let meter = Meter::start(&self.0);
        let count = work()?;
        self.sync(engine)?;
        let (elapsed, cost) = meter.stop();
        report.add_with_cost(id, E::NAME, elapsed.as_secs_f64() * 1e9 / count.max(1) as f64, cost);
        Ok(())
    }

    /// A file beside the store.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // A directory that cannot be removed remains for the user to inspect.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Alternates between `first` and `second`, `turns` times each. Returns the mean of each.
fn in_turns(
    turns: u32,
    mut first: impl FnMut(u32) -> Outcome<f64>,
    mut second: impl FnMut(u32) -> Outcome<f64>,
) -> Outcome<[f64; 2]> {
    let mut sums = [0.0, 0.0];
    for turn in 0..turns {
        sums[0] += first(turn)?;
        sums[1] += second(turn)?;
    }
    Ok(sums.map(|sum| sum / f64::from(turns)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bars::{OURS, ROWS};
    use clap::Parser;
    use std::time::Duration;

    /// Whether a group has rows that need child processes; see `tests/children.rs`.
    fn has_children(group: &str) -> bool {
        let names =
            ["typed", "open", "memory", "cask-memory", "cask-open", "ordered-memory", "large"];
        names.iter().any(|name| Args::selects(name, group))
    }

    #[test]
    fn every_group_without_children_runs_small_in_every_engine() {
        let (dir, mut report) = (tempfile::tempdir().unwrap(), Report::default());
        let small = Args { dir: dir.path().to_owned(), ..Args::parse_from(["compare", "--tiny"]) };
        for part in parts().into_iter().filter(|part| !has_children(part.group)) {
            let keys = if part.group == "public" { 4000 } else { 500 };
            let args = Args { keys, slice: Duration::from_millis(2), rounds: 1, ..small.clone() };
            (part.round)(&args, 0, &mut report).unwrap();
        }
        // The row of tasks needs the runtime that comes with the peers.
        let is_built = |id| cfg!(feature = "peers") || id != "sync put, 64 tasks";
        let rows = ROWS.iter().filter(|row| cfg!(feature = "raft-peers") || row.group != "raft");
        for row in rows.filter(|row| !has_children(row.group) && is_built(row.id)) {
            assert!(report.median(row.id, OURS).is_some(), "{}", row.id);
        }
    }
}
