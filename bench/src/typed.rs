//! The groups `typed-*`: small applications on slotcask's typed maps, beside fjall, LMDB and redb. Each round of each
//! engine runs in a child process with a new store, so that its memory and its disk space are its own.

#[cfg(feature = "peers")]
mod fjall;
#[cfg(feature = "peers")]
mod lmdb;
#[cfg(feature = "peers")]
mod redb;
mod slotcask;
mod tables;
mod timing;
mod workloads;

use crate::args::Args;
use crate::bars::OURS;
use crate::child::{self, Task, Work};
use crate::engine::{Durability, Durability::*, Outcome};
use crate::report::Report;
use crate::rows::{Part, Place};
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::time::Duration;
use tables::{Layout, Tables};

const MIB: f64 = (1 << 20) as f64;
/// A closed store of slotcask may take this multiple of its live records, and these bytes for each shard.
const DISK_FACTOR: f64 = 1.5;
const DISK_OF_SHARD: f64 = 4.0 * MIB;

/// The operations of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Feed,
    Queue,
    Transfers { threads: u64 },
    Snapshots,
    Index,
    Mixed,
    Tiny,
}

/// One group. `bars.rs` lists its rows.
#[derive(Debug)]
pub struct Workload {
    /// Group, as `--only` names it.
    pub group: &'static str,
    /// The name of its first row, with which the names of the others begin.
    pub name: &'static str,
    kind: Kind,
    layout: Layout,
    durability: Durability,
}

macro_rules! workloads {
    ($($group:literal $name:literal $kind:expr, $layout:ident, $durability:ident;)*) => {
        &[$(Workload { group: $group, name: $name, kind: $kind, layout: Layout::$layout, durability: $durability }),*]
    };
}

/// All workloads, in the order of the report.
pub const WORKLOADS: &[Workload] = workloads! {
    "typed-feed" "feed, map" Kind::Feed, Feed, Buffered;
    "typed-feed-large" "feed, large_map" Kind::Feed, LargeFeed, Buffered;
    "typed-queue" "queue" Kind::Queue, Cask, Buffered;
    "typed-transfers" "transfers, 1 thread" Kind::Transfers { threads: 1 }, Fixed, Buffered;
    "typed-transfers-4" "transfers, 4 threads" Kind::Transfers { threads: 4 }, Fixed, Buffered;
    "typed-synced" "synced transfers, 1 thread" Kind::Transfers { threads: 1 }, Fixed, Sync;
    "typed-synced-4" "synced transfers, 4 threads" Kind::Transfers { threads: 4 }, Fixed, Sync;
    "typed-snapshots-fixed" "snapshots, fixed" Kind::Snapshots, Fixed, Buffered;
    "typed-snapshots-cask" "snapshots, cask" Kind::Snapshots, Cask, Buffered;
    "typed-index" "index lookups" Kind::Index, Indexed, Buffered;
    "typed-mixed" "mixed sizes" Kind::Mixed, Blobs, Buffered;
    "typed-tiny" "tiny store" Kind::Tiny, Cask, Sync;
};

/// The instructions for a child, beside those of its [`Task`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Index in [`WORKLOADS`].
    pub workload: usize,
    /// Duration of the measured operations.
    time: Duration,
    /// Shards of slotcask.
    shards: u32,
}

fn part<T: Tables>(workload: usize) -> Part {
    let round = move |args: &Args, round, report: &mut Report| {
        measure(args, round, report, workload, T::NAME)
    };
    let part = Part::plain(WORKLOADS[workload].group, T::NAME, Rc::new(round));
    Part { child: |task| child::print(&workloads::perform::<T>(task)?), ..part }
}

/// A part for each workload and engine.
#[must_use]
pub fn parts() -> Vec<Part> {
    let engines: &[fn(usize) -> Part] = &[
        part::<slotcask::Maps>,
        #[cfg(feature = "peers")]
        part::<fjall::Keyspaces>,
        #[cfg(feature = "peers")]
        part::<lmdb::Databases>,
        #[cfg(feature = "peers")]
        part::<redb::Redb>,
    ];
    (0..WORKLOADS.len()).flat_map(|at| engines.iter().map(move |part| part(at))).collect()
}

fn measure(
    args: &Args,
    round: u64,
    report: &mut Report,
    workload: usize,
    engine: &'static str,
) -> Outcome<()> {
    let Workload { name, durability, kind, .. } = WORKLOADS[workload];
    // Synced operations are few, and their p99.9 needs thousands.
    let time = if durability == Sync { args.slice } else { args.slice / 2 };
    let time = if kind == Kind::Tiny { time / 2 } else { time };
    let place = Place::new(args, engine)?;
    let task = Task {
        work: Work::Typed(Plan { workload, time, shards: args.shards }),
        engine: engine.to_owned(),
        dir: place.store(),
        keys: args.keys,
        value_len: 0,
        ordered: true,
        seed: args.seed + round,
    };
    let done = task.run()?;
    report.add(name, engine, done.rate / 1e3);
    let mut add = |what, figure| report.add(&format!("{name}, {what}"), engine, figure);
    add("p99.9", done.tail * 1e6);
    add("disk", done.disk / MIB);
    add("memory", done.memory / MIB);
    add("reopening", done.seconds * 1e3);
    if matches!(kind, Kind::Snapshots | Kind::Index) {
        add("writer", done.writer_rate / 1e3);
    }
    if engine == OURS {
        let allowed = DISK_FACTOR * done.live + DISK_OF_SHARD * f64::from(args.shards);
        add("live records", done.live / MIB);
        add("disk to limit", done.disk / allowed);
    }
    Ok(())
}
