//! Starts and ends the child processes of the group `large`. `compare` starts itself again with [`CHILD`] as the first
//! argument and a [`Task`] as the second.

use super::workload::Workload;
use super::{limit, phases};
use crate::child;
use crate::costs::Cost;
use crate::engine::{Large, Outcome};
use crate::engines;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

/// First argument of a child.
pub const CHILD: &str = "__large";
/// Time that any child may take. [`BYTES_PER_SECOND_MIN`] adds to it.
const TIMEOUT_BASE: Duration = Duration::from_secs(600);
/// A child that handles the table more slowly than this is ended.
const BYTES_PER_SECOND_MIN: u64 = 1_000_000;

/// An engine without its type.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Name of the engine in reports.
    pub name: &'static str,
    /// See [`Large::LOADS_RANDOMLY`].
    pub loads_randomly: bool,
    perform: fn(&Task) -> Outcome<Done>,
}

const fn entry<E: Large>() -> Entry {
    Entry { name: E::NAME, loads_randomly: E::LOADS_RANDOMLY, perform: phases::perform::<E> }
}

/// The engines that are built in, in the order of the run.
pub const ENGINES: &[Entry] = &[
    entry::<engines::slotcask_large::SlotcaskLarge>(),
    #[cfg(feature = "peers")]
    entry::<engines::fjall::Fjall>(),
    #[cfg(feature = "rocksdb")]
    entry::<engines::rocksdb::RocksDb>(),
    #[cfg(feature = "peers")]
    entry::<engines::lmdb::Lmdb>(),
    #[cfg(feature = "peers")]
    entry::<engines::redb::RedbPublished>(),
];

/// The work of a child.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Only joins the control group, to find out whether the machine allows that.
    Join,
    /// Loads the table with single puts in random order.
    LoadRandom,
    /// Loads the table in key order.
    LoadSorted,
    /// Opens the store and gets a key; then checks more keys.
    Open,
    /// Gets random keys.
    Get(Bound),
    /// Reads all rows.
    Scan,
    /// Merges all files.
    Merge,
    /// Overwrites random rows, reports at the bound, and continues until it is killed.
    WriteUntilKilled(Bound),
}

/// The end of a loop: whichever limit comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    /// Number of operations.
    pub count: u64,
    /// Duration of the loop.
    pub time: Duration,
}

/// The instructions for a child.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Task {
    /// The work to do.
    pub work: Work,
    /// Name of the engine.
    pub engine: String,
    /// Directory of the store.
    pub dir: PathBuf,
    /// The rows of the table.
    pub workload: Workload,
    /// The memory limit in bytes.
    pub memory: u64,
    /// The control group that enforces the limit.
    pub group: Option<PathBuf>,
}

/// The report of a child.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Done {
    /// Duration of the measured part.
    pub seconds: f64,
    /// Number of operations in it.
    pub count: u64,
    /// Number of read system calls in it, by all threads.
    pub read_calls: Option<u64>,
    /// Its costs.
    pub cost: Cost,
    /// Seconds of the longest put.
    pub longest: f64,
    /// Highest resident memory of the process, in bytes.
    pub memory_peak: u64,
}

impl Task {
    /// Starts a child and returns its report. Sends SIGKILL to a child that writes until it is killed.
    pub fn run(&self) -> Outcome<Done> {
        let timeout =
            TIMEOUT_BASE + Duration::from_secs(self.workload.bytes() / BYTES_PER_SECOND_MIN);
        let is_killed = matches!(self.work, Work::WriteUntilKilled(_));
        child::report_of(&mut child::command(CHILD, self)?, is_killed, timeout)
            .map_err(|error| format!("{:?} {error}", self.work).into())
    }
}

/// Executes the work in the child process. `task` is the second argument.
pub fn run(task: &str) -> Outcome<()> {
    let task: Task = serde_json::from_str(task)?;
    // Without this, a writer would outlive a parent that is killed.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    if let Some(group) = &task.group {
        limit::join(group)?;
    }
    if task.work == Work::Join {
        return child::print(&Done::default());
    }
    let entry = ENGINES.iter().find(|entry| entry.name == task.engine).ok_or("unknown engine")?;
    let done = (entry.perform)(&task)?;
    child::print(&Done { memory_peak: crate::machine::memory_peak(), ..done })
}
