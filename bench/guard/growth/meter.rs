//! Counts the work of a process. The kernel counts in a plain run, and callgrind counts the instructions in a second one.

use crate::Outcome;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Each count, and the noise that any operation may add to it.
pub const COUNTS: [(&str, u64); 6] = [
    ("instructions", 20_000),
    ("reads", 16),
    ("bytes read", 64 << 10),
    ("bytes written", 64 << 10),
    ("wake-ups", 40),
    ("bytes of peak memory", 3 << 20),
];
/// An operation counts with its cheapest round, because a single round may meet other upkeep, or fill a cache.
pub const ROUNDS: u64 = 3;
/// Calls in a round.
const CALLS: u64 = 4;

pub type Counts = [u64; COUNTS.len()];

/// The counts of each round, in the order of the run.
#[derive(Debug, Default)]
pub struct Rounds(pub Vec<(String, Counts)>);

impl Rounds {
    /// Replaces the kernel's counts, which include valgrind's work, by the instructions of the profiles in `dir`.
    /// Callgrind writes a profile at the end of each round.
    pub fn count_instructions(&mut self, dir: &Path) -> Outcome<()> {
        for ((name, counts), round) in self.0.iter_mut().zip(1..) {
            let named = dir.join(format!("{name} {round}"));
            let profile = std::fs::rename(dir.join(format!("profile.{}", round)), &named)
                .and_then(|()| read_to_string(named))
                .map_err(|error| format!("callgrind has left no profile of {name}: {error}"))?;
            let total = profile.lines().rev().find_map(|line| line.strip_prefix("totals: "));
            *counts = [u64::MAX; COUNTS.len()];
            counts[0] = total.ok_or("a profile has no total")?.trim().parse()?;
        }
        Ok(())
    }

    /// Returns the least value of each count. `u64::MAX` stands for a count that no run has taken.
    pub fn least(self) -> BTreeMap<String, Counts> {
        let mut least = BTreeMap::new();
        for (name, counts) in self.0 {
            let so_far: &mut Counts = least.entry(name).or_insert(counts);
            so_far.iter_mut().zip(counts).for_each(|(so_far, count)| *so_far = count.min(*so_far));
        }
        least
    }
}

/// Returns the command that runs `program`; with `profiles`, under callgrind, which counts between two functions.
pub fn command(program: &Path, profiles: Option<&Path>, [start, end]: [&str; 2]) -> Command {
    let mut command = Command::new(profiles.map_or(program, |_| "valgrind".as_ref()));
    if let Some(dir) = profiles {
        command.args(["--tool=callgrind", "--quiet", "--dump-line=no", "--fair-sched=yes"]);
        command.args([format!("--zero-before={start}"), format!("--dump-before={end}")]);
        command.arg(format!("--callgrind-out-file={}/profile", dir.display())).arg(program);
    }
    // Otherwise the allocator would serve a large request from memory that is already resident.
    command.env("MALLOC_MMAP_THRESHOLD_", "131072").env("MALLOC_TRIM_THRESHOLD_", "131072");
    command
}

/// Measures the operations of one process.
pub struct Meter<'a> {
    /// The process's directory in /proc, or `None` under callgrind.
    process: Option<PathBuf>,
    /// Makes the process call the function at which callgrind starts, or with false ends.
    mark: Box<dyn FnMut(bool) -> Outcome<()> + 'a>,
    /// Only one round runs before this one, and is not counted.
    pub first_round: u64,
    pub rounds: Rounds,
    /// The operations to repeat, and those that have then read a file.
    pub repeated: BTreeSet<String>,
    pub uncached: BTreeSet<String>,
}

impl<'a> Meter<'a> {
    pub fn new(process: Option<u32>, mark: impl FnMut(bool) -> Outcome<()> + 'a) -> Self {
        let process = process.map(|id| format!("/proc/{id}").into());
        let (rounds, repeated, uncached) = Default::default();
        Self { process, mark: Box::new(mark), first_round: 0, rounds, repeated, uncached }
    }

    /// Measures a short operation. Each call gets another number, from 0 on.
    pub fn calls(&mut self, name: &str, call: &mut dyn FnMut(u64) -> Outcome<()>) -> Outcome<()> {
        self.rounds(name, &mut |round| {
            (round * CALLS..(round + 1) * CALLS).try_for_each(&mut *call)
        })
    }

    /// Measures an operation that is called once in each round.
    pub fn rounds(&mut self, name: &str, call: &mut dyn FnMut(u64) -> Outcome<()>) -> Outcome<()> {
        self.first_round.checked_sub(1).into_iter().try_for_each(&mut *call)?;
        (self.first_round..ROUNDS).try_for_each(|round| self.once(name, &mut || call(round)))?;
        let Some(process) = self.process.as_ref().filter(|_| self.repeated.contains(name)) else {
            return Ok(());
        };
        // This pass may still load a filter, which a file does only after some misses.
        (0..ROUNDS).try_for_each(&mut *call)?;
        let reads = || field(&read_to_string(process.join("io"))?, "syscr:");
        let (first, second) = (reads()?, reads()?);
        (0..ROUNDS).try_for_each(call)?;
        // The first interval has only the meter's own reads.
        if reads()? - second > second - first {
            self.uncached.insert(name.to_owned());
        }
        Ok(())
    }

    /// Measures one round.
    pub fn once(&mut self, name: &str, work: &mut dyn FnMut() -> Outcome<()>) -> Outcome<()> {
        (self.mark)(true)?;
        if let Some(process) = &self.process {
            std::fs::write(process.join("clear_refs"), "5")?; // resets the peak of resident memory
        }
        let before = self.sample(true)?;
        work().map_err(|error| format!("{name}: {error}"))?;
        let after = self.sample(false)?;
        (self.mark)(false)?;
        let mut counts: Counts = std::array::from_fn(|at| after[at].saturating_sub(before[at]));
        counts[0] = u64::MAX;
        self.rounds.0.push((name.to_owned(), counts));
        Ok(())
    }

    /// The meter's own reads count too, if it measures its own process. The order keeps their number constant.
    fn sample(&self, is_start: bool) -> Outcome<Counts> {
        let Some(process) = &self.process else { return Ok(Counts::default()) };
        let mut io = read_to_string(process.join("io"))?;
        let mut wake_ups = 0;
        for task in read_dir(process.join("task"))? {
            // A thread may have ended meanwhile.
            let Ok(status) = read_to_string(task?.path().join("status")) else { continue };
            wake_ups += field(&status, "voluntary_ctxt_switches:")?;
        }
        let peak = field(&read_to_string(process.join("status"))?, "VmHWM:")? << 10;
        if is_start {
            io = read_to_string(process.join("io"))?;
        }
        // Only `read_bytes` has the reads of io_uring, and only `rchar` those from the page cache.
        let read = field(&io, "rchar:")? + field(&io, "read_bytes:")?;
        Ok([0, field(&io, "syscr:")?, read, field(&io, "wchar:")?, wake_ups, peak])
    }
}

/// Waits until the background work of a process has ended: until it has not written for longer than its timers take.
pub fn settle(process: u32) -> Outcome<()> {
    let written = || field(&read_to_string(format!("/proc/{process}/io"))?, "write_bytes:");
    for _ in 0..100 {
        let before = written()?;
        std::thread::sleep(std::time::Duration::from_millis(1200));
        if written()? == before {
            return Ok(());
        }
    }
    Err("the process does not become idle".into())
}

fn field(text: &str, name: &str) -> Outcome<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name));
    Ok(rest.and_then(|rest| rest.split_whitespace().next()).ok_or(format!("no {name}"))?.parse()?)
}
