//! The order of the phases of the group `large`, and the rows that they give.

use super::args::Phase;
use super::child::{Bound, Done, ENGINES, Entry, Task, Work};
use super::limit::{self, Group};
use crate::args::Args;
use crate::bars::RAW;
use crate::engine::Outcome;
use crate::machine;
use crate::raw::disk::{BLOCK, RawFile};
use crate::report::Report;
use crate::rows::Place;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Instant;

/// Largest file for raw reads.
const RAW_SIZE_MAX: u64 = 4 << 30;
/// Number of slices after which the gets end.
const GET_SLICES: u32 = 30;
/// Puts before each kill. The time of a recovery depends on how full the memtables are, so one kill would be luck.
const PUTS_BEFORE_KILLS: [u64; 3] = [700_000, 1_400_000, 2_100_000];
/// Number of slices after which a slower writer is killed.
const KILL_SLICES: u32 = 4;
/// The phases that need a loaded table.
const READERS: [Phase; 5] = [Phase::Open, Phase::Get, Phase::Scan, Phase::Merge, Phase::Kill];

/// The facts of a run beside its rows.
#[derive(Debug, serde::Serialize)]
pub struct Summary {
    /// Sizes of the run.
    parameters: Value,
    /// Whether the memory limit included the page cache.
    page_cache_limited: bool,
    /// The same as a sentence, with the reason.
    pub limit: String,
    /// The report of each child.
    children: Vec<Value>,
    /// Errors of engines. The remaining phases of such an engine were skipped.
    pub failures: Vec<String>,
}

struct Run<'a> {
    args: &'a Args,
    report: &'a mut Report,
    start: Instant,
    group: Option<Group>,
    children: Vec<Value>,
    /// Highest resident memory of the current engine's children, in bytes.
    memory_peak: u64,
    has_raw: bool,
}

/// Measures the selected engines, one after the other.
pub fn measure(args: &Args, report: &mut Report, start: Instant) -> Summary {
    let (large, mut failures) = (&args.large, Vec::new());
    let (group, page_cache_limited, limit) = limit_memory(args);
    eprintln!("{limit}");
    let mut run =
        Run { args, report, start, group, children: Vec::new(), memory_peak: 0, has_raw: false };
    let selected = ENGINES.iter().filter(|entry| args.wants_engine(entry.name));
    for entry in selected.clone() {
        // A run takes long, so one engine's failure must not lose the figures of the others.
        if let Err(error) = run.engine(entry) {
            eprintln!("{} failed: {error}", entry.name);
            failures.push(format!("{}: {error}", entry.name));
        }
    }
    let parameters = json!({
        "rows": large.rows,
        "key_len": large.key_len,
        "value_len": large.value_len,
        "memory_mib": large.memory_mib,
        "gets": large.gets,
        "engines": selected.map(|entry| entry.name).collect::<Vec<_>>(),
    });
    Summary { parameters, page_cache_limited, limit, children: run.children, failures }
}

fn task(args: &Args, work: Work, engine: &str, dir: &Path, group: Option<&Group>) -> Task {
    Task {
        work,
        engine: engine.to_owned(),
        dir: dir.to_owned(),
        workload: args.large.workload(args.seed),
        memory: args.large.memory(),
        group: group.map(|group| group.dir().to_owned()),
    }
}

/// Returns the group for the children, whether their page cache is limited, and a sentence for the report.
fn limit_memory(args: &Args) -> (Option<Group>, bool, String) {
    let limited = |bytes: u64| {
        format!("large: memory was limited to {} MiB, including the page cache", bytes >> 20)
    };
    if let Some(bytes) = limit::inherited().filter(|&bytes| bytes <= args.large.memory()) {
        return (None, true, limited(bytes));
    }
    let joined = Group::create(args.large.memory()).and_then(|group| {
        task(args, Work::Join, "", &args.dir, Some(&group)).run()?;
        Ok(group)
    });
    match joined {
        Ok(group) => (Some(group), true, limited(args.large.memory())),
        Err(error) => (None, false, format!("large: the page cache was NOT limited: {error}")),
    }
}

fn thousands_per_second(done: &Done) -> f64 {
    done.count as f64 / done.seconds / 1e3
}

impl Run<'_> {
    fn engine(&mut self, entry: &Entry) -> Outcome<()> {
        let (args, name) = (self.args, entry.name);
        let is_random = entry.loads_randomly && args.large.wants(Phase::Random);
        let place = || Place::new(args, &format!("large-{name}"));
        self.memory_peak = 0;
        if is_random {
            let place = place()?;
            let done = self.child(name, &place, Work::LoadRandom)?;
            self.add("large random load", name, thousands_per_second(&done), &done);
            self.report.add("large longest put", name, done.longest * 1e3);
            self.read(name, &place)?;
        }
        let reads = !is_random && READERS.iter().any(|&phase| args.large.wants(phase));
        if reads || args.large.wants(Phase::Sorted) {
            let place = place()?;
            let done = self.child(name, &place, Work::LoadSorted)?;
            self.add("large sorted load", name, thousands_per_second(&done), &done);
            if reads {
                self.read(name, &place)?;
            }
        }
        if self.memory_peak > 0 {
            self.report.add("large peak memory", name, self.memory_peak as f64 / 1e6);
        }
        Ok(())
    }

    /// Runs the phases that need a loaded table.
    fn read(&mut self, name: &'static str, place: &Place) -> Outcome<()> {
        let (args, large) = (self.args, &self.args.large);
        let bytes = large.workload(args.seed).bytes();
        if large.wants(Phase::Open) {
            let done = self.child(name, place, Work::Open)?;
            self.add("large open after close", name, done.seconds * 1e3, &done);
        }
        if large.wants(Phase::Get) {
            let bound = Bound { count: large.gets, time: args.slice * GET_SLICES };
            let done = self.child(name, place, Work::Get(bound))?;
            self.add("large cold get", name, thousands_per_second(&done), &done);
            if let Some(calls) = done.read_calls {
                self.report.add("large reads per get", name, calls as f64 / done.count as f64);
            }
        }
        if large.wants(Phase::Scan) {
            let done = self.child(name, place, Work::Scan)?;
            self.add("large cold scan", name, bytes as f64 / done.seconds / 1e6, &done);
        }
        if !self.has_raw && (large.wants(Phase::Get) || large.wants(Phase::Scan)) {
            self.raw(bytes.min(RAW_SIZE_MAX))?;
        }
        if large.wants(Phase::Merge) {
            let done = self.child(name, place, Work::Merge)?;
            let used = machine::disk_used(&place.store())?;
            self.add("large disk, merged", name, used as f64 / bytes as f64, &done);
        }
        if large.wants(Phase::Kill) {
            let mut longest = 0.0_f64;
            for puts in PUTS_BEFORE_KILLS {
                let bound = Bound { count: puts.min(large.rows), time: args.slice * KILL_SLICES };
                self.child(name, place, Work::WriteUntilKilled(bound))?;
                longest = longest.max(self.child(name, place, Work::Open)?.seconds);
            }
            self.report.add("large open after kill -9", name, longest * 1e3);
        }
        Ok(())
    }

    /// Measures raw reads. They follow the first engine's reads, whose bar depends on them.
    fn raw(&mut self, size: u64) -> Outcome<()> {
        let place = Place::new(self.args, "large-raw")?;
        let file = RawFile::create(&place.file("raw"), size)?;
        let random = file.read_rate(1, BLOCK, self.args.seed, self.args.slice * 2)?;
        let sequential = file.read_sequential()? / 1e6;
        self.log(&format!(
            "raw reads: {random:.1} k/s at random, {sequential:.0} MB/s in sequence"
        ));
        self.report.add("large cold get", RAW, random);
        self.report.add("large cold scan", RAW, sequential);
        self.has_raw = true;
        Ok(())
    }

    /// Runs a child on a store whose files are not in the page cache.
    fn child(&mut self, name: &str, place: &Place, work: Work) -> Outcome<Done> {
        machine::drop_page_cache(&place.store())?;
        let done = task(self.args, work, name, &place.store(), self.group.as_ref()).run()?;
        self.memory_peak = self.memory_peak.max(done.memory_peak);
        let (count, seconds, peak) = (done.count, done.seconds, done.memory_peak / 1_000_000);
        self.log(&format!("{name}, {work:?}: {count} in {seconds:.3} s, peak memory {peak} MB"));
        self.children.push(json!({ "engine": name, "work": work, "done": done }));
        Ok(done)
    }

    fn add(&mut self, id: &str, name: &'static str, figure: f64, done: &Done) {
        self.report.add_with_cost(id, name, figure, done.cost);
    }

    fn log(&self, line: &str) {
        eprintln!("[{:>4} s] {line}", self.start.elapsed().as_secs());
    }
}
