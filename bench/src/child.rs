//! Measurements in child processes: memory is compared before and after, opening starts without data in memory, and
//! `kill -9` is real. `compare` starts itself again with [`CHILD`] as the first argument and a [`Task`] as the second.

use crate::bars::OURS;
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup, Table};
use crate::engines::slotcask::{SlotcaskCask, SlotcaskFixed, buffered};
use crate::machine;
use crate::rows::parts;
use crate::typed;
use crate::values::with_value;
use crate::workload::{Key, Random, Size, key, mix};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// First argument of a child.
pub const CHILD: &str = "__child";
/// Time that any child may take. Each key adds a millisecond.
const TIMEOUT_BASE: Duration = Duration::from_secs(3600);
/// Number of keys that a child reads after opening, to check the table.
const KEYS_CHECKED: u64 = 1000;
/// Longest key of [`Work::Overwrite`].
const KEY_LEN_MAX: usize = 64;
/// slotcask's cache. The default depends on the machine, and would hide the memory of the keys.
const CACHE: u64 = 64 << 20;
/// Time to live for the values that have one: longer than the measurement.
const TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// The work of a child. All except [`Work::Open`] load a table first, and report memory and disk usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Opens a table, and reports the time until the first get returned.
    Open,
    /// Loads only.
    Load,
    /// Changes as many pages of a fixed table as possible.
    Dirty,
    /// Like `Dirty`, but waits to be killed instead of closing the store.
    DirtyAndWait,
    /// Deletes a quarter of the keys of a slotcask table, and puts the same number of new ones.
    Replace,
    /// Overwrites a quarter of the keys of a cask table of slotcask.
    Overwrite {
        /// Bytes of a key: 16 to 64.
        key_len: usize,
        /// Whether the values have a time to live.
        ttl: bool,
    },
    /// Runs a workload of the groups `typed-*`.
    Typed(typed::Plan),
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
    /// Keys in the table.
    pub keys: u64,
    /// Bytes of a value, which determine the kind of table.
    pub value_len: usize,
    /// Whether the table keeps its keys in order.
    pub ordered: bool,
    /// Seed of the random access order.
    pub seed: u64,
}

/// The report of a child.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Done {
    /// Seconds until the first get was answered.
    pub seconds: f64,
    /// Records that the opening read from the log.
    pub from_log: f64,
    /// Bytes by which the process grew.
    pub memory: f64,
    /// Bytes that the table counts for its keys.
    pub keydir: f64,
    /// Bytes on disk.
    pub disk: f64,
    /// Bytes of the live records.
    pub live: f64,
    /// Operations a second.
    pub rate: f64,
    /// The p99.9 of their times, in seconds.
    pub tail: f64,
    /// Commits a second of the writer beside them.
    pub writer_rate: f64,
}

impl Task {
    /// Starts a child and returns its report. Sends SIGKILL to a child that waits to be killed.
    pub fn run(&self) -> Outcome<Done> {
        let mut command = command(CHILD, self)?;
        // Huge pages for `malloc` would add to the memory of the peers.
        command.env_remove("GLIBC_TUNABLES");
        let timeout = TIMEOUT_BASE + Duration::from_millis(self.keys);
        report_of(&mut command, self.work == Work::DirtyAndWait, timeout)
            .map_err(|error| format!("{:?} of {} {error}", self.work, self.engine).into())
    }

    fn size(&self) -> Size {
        Size { len: self.value_len, name: "" }
    }

    fn open<E: Engine>(&self) -> Outcome<E> {
        let setup = Setup::new(self.size().table(), Buffered);
        let cache = (E::NAME == OURS).then_some(CACHE);
        E::open(&self.dir, Setup { ordered: self.ordered, cache, ..setup })
    }
}

/// The command that starts this program as a child.
pub fn command(first_argument: &str, task: &impl Serialize) -> Outcome<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([first_argument, &serde_json::to_string(task)?]);
    Ok(command)
}

/// Runs a child, and returns the report that it [prints](print()). If `is_killed`, sends SIGKILL after the report.
pub fn report_of<D: DeserializeOwned>(
    command: &mut Command,
    is_killed: bool,
    timeout: Duration,
) -> Outcome<D> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // The pipe must stay open: a waiting child reads its input until it is killed.
    let (_input, output) = (child.stdin.take(), child.stdout.take().ok_or("has no output")?);
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(BufReader::new(output).lines().next()));
    let line = receiver.recv_timeout(timeout);
    if is_killed || line.is_err() {
        child.kill()?;
    }
    let status = child.wait()?;
    // A child that has an exit code ended before the signal.
    let ended_well = if is_killed { status.code().is_none() } else { status.success() };
    match line {
        Ok(Some(line)) if ended_well => Ok(serde_json::from_str(&line?)?),
        Ok(_) => Err(format!("ended with {status}").into()),
        Err(_) => Err(format!("took more than {timeout:?}").into()),
    }
}

/// Executes the work in the child process. `task` is the second argument.
pub fn run(task: &str) -> Outcome<()> {
    let task: Task = serde_json::from_str(task)?;
    let group = match task.work {
        Work::Typed(plan) => typed::WORKLOADS.get(plan.workload).ok_or("unknown workload")?.group,
        _ if task.size().table() == Table::Fixed => "data",
        _ => "cask-data",
    };
    let part = parts().into_iter().find(|part| part.group == group && part.engine == task.engine);
    (part.ok_or("unknown engine")?.child)(&task)
}

/// As `run`, once the type of the engine is known.
pub fn perform<E: Engine>(task: &Task) -> Outcome<()> {
    let load = |engine: &E| task.size().load(engine, task.keys).map(drop);
    match task.work {
        Work::Open => open::<E>(task),
        Work::Load => grow(task, load, |_| Ok(0)),
        Work::Dirty | Work::DirtyAndWait => grow(task, load, |engine| {
            engine.make_dirty(task.keys, task.seed)?;
            Ok(0)
        }),
        Work::Replace if task.size().table() == Table::Fixed => {
            replace(task, |engine: &SlotcaskFixed, key| engine.table.delete(key))
        }
        Work::Replace => replace(task, |engine: &SlotcaskCask, key| engine.table.delete(key)),
        Work::Overwrite { key_len, ttl } => overwrite(task, key_len, ttl),
        Work::Typed(_) => Err("the typed workloads have their own engines".into()),
    }
}

fn open<E: Engine>(task: &Task) -> Outcome<()> {
    let start = Instant::now();
    let engine: E = task.open()?;
    let reader = engine.reader()?;
    task.size().get::<E>(&reader, 0)?;
    let seconds = start.elapsed().as_secs_f64();
    let mut random = Random::new(task.seed);
    (0..KEYS_CHECKED)
        .try_for_each(|_| task.size().get::<E>(&reader, random.below(task.keys)))
        .map_err(|error| format!("not all keys have survived: {error}"))?;
    drop(reader);
    let from_log = engine.records_recovered() as f64;
    engine.close()?;
    print(&Done { seconds, from_log, ..Done::default() })
}

/// Loads and changes a table. Reports the larger memory and disk usage of the two states. `change` returns the bytes
/// that the table counts for its keys.
fn grow<E: Engine>(
    task: &Task,
    load: impl FnOnce(&E) -> Outcome<()>,
    change: impl FnOnce(&E) -> Outcome<u64>,
) -> Outcome<()> {
    let before = machine::memory();
    let engine: E = task.open()?;
    load(&engine)?;
    engine.settle()?;
    let loaded = (machine::memory(), machine::disk_used(&task.dir)?);
    let keydir = change(&engine)? as f64;
    let memory = loaded.0.max(machine::memory()).saturating_sub(before) as f64;
    let disk = loaded.1.max(machine::disk_used(&task.dir)?) as f64;
    let done = Done { memory, disk, keydir, ..Done::default() };
    if task.work == Work::DirtyAndWait {
        print(&done)?;
        std::io::stdin().read_to_end(&mut Vec::new())?;
        return Err("a child that waits to be killed was not".into());
    }
    engine.close()?;
    print(&done)
}

fn replace<E: Engine>(
    task: &Task,
    delete: impl Fn(&E, &Key) -> slotcask::Result<bool>,
) -> Outcome<()> {
    let load = |engine: &E| task.size().load(engine, task.keys).map(drop);
    grow(task, load, |engine| {
        for number in 0..task.keys / 4 {
            delete(engine, &key(number * 4))?;
            task.size().put(engine, task.keys + number, 0)?;
        }
        engine.settle()?;
        Ok(0)
    })
}

fn overwrite(task: &Task, key_len: usize, ttl: bool) -> Outcome<()> {
    let mut options = buffered();
    if ttl {
        options = options.ttl(TTL);
    }
    let put = |engine: &SlotcaskCask, number, writing| -> Outcome<()> {
        let mut long = [0; KEY_LEN_MAX];
        for (part, bytes) in long.as_chunks_mut::<{ size_of::<Key>() }>().0.iter_mut().enumerate() {
            let of = if part == 0 { number } else { mix(number) ^ part as u64 };
            bytes.copy_from_slice(&key(of));
        }
        with_value(number, writing, task.value_len, |value| {
            Ok(engine.table.put_with(&long[..key_len], value, &options)?)
        })
    };
    let load = |engine: &SlotcaskCask| (0..task.keys).try_for_each(|number| put(engine, number, 0));
    grow(task, load, |engine| {
        let mut random = Random::new(task.seed);
        (0..task.keys / 4).try_for_each(|_| put(engine, random.below(task.keys), 1))?;
        Ok(engine.table.info().memory_bytes)
    })
}

/// Sends a child's report to its parent.
pub fn print(done: &impl Serialize) -> Outcome<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{}", serde_json::to_string(done)?)?;
    Ok(out.flush()?)
}

/// Empties a directory, or creates it.
pub fn fresh(dir: &Path) -> Outcome<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(std::fs::create_dir_all(dir)?),
    }
}
