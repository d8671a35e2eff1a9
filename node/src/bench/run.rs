//! The phases of `bench`.

use super::directory::Directory;
use super::keys::{Random, key_of};
use super::phase::{Phase, Plan, latencies, measure};
use super::{curve, report};
use crate::bench::args::BenchArgs;
use crate::errors::{Exit, Failure};
use crate::opening::environment;
use crate::output::Output;
use crate::signals::Interrupt;
use slotcask::{Durability, Store, Table, TableOptions, WriteOptions};
use slotcask_io::{AlignedBuf, OpenMode};
use std::path::Path;
use std::time::{Duration, Instant};

/// Rows per batch while the store is filled.
const FILL_BATCH: u64 = 1024;
/// Size of the probe file, and of one write.
const PROBE_SIZE: u64 = 4 << 20;
const BLOCK: u64 = 4096;
/// Numbers of threads that put durably at the same time.
const SYNC_THREADS: [usize; 3] = [1, 16, 64];

/// Measures, prints the report, and removes its files.
pub fn run(args: &BenchArgs, output: &mut Output) -> Result<Exit, Failure> {
    let interrupt = Interrupt::install();
    let directory = Directory::make(&args.dir)?;
    let probe = probe(directory.path(), args, &interrupt)?;
    let store = make_store(directory.path(), args)?;
    let shards = store.shard_count();
    let options = TableOptions::fixed(args.key_len as usize, args.value_len as usize);
    let table = store.create_table("bench", options)?;
    let mut bench = Bench { args, interrupt, table, phases: Vec::new() };
    if !output.is_json() {
        output.line(&report::head(args, shards))?;
    }
    bench.done(probe, output)?;
    bench.store_phases(&store, output)?;
    store.close()?;
    let Bench { interrupt, phases, table, .. } = bench;
    drop((table, store));
    let curve = curve::run(directory.path(), args, &interrupt, output)?;
    if output.is_json() {
        output.json(&report::object(args, shards, &phases, &curve))?;
    }
    interrupt.check("interrupted", "the figures above are incomplete")?;
    Ok(Exit::Done)
}

fn make_store(directory: &Path, args: &BenchArgs) -> Result<Store, Failure> {
    let mut options = crate::keys::options().log_size(args.log_size);
    if let Some(shards) = args.shards {
        options = options.shards(shards);
    }
    Ok(options.open(directory.join("store"))?)
}

/// Measures the device alone: writes single blocks to allocated space, each with a sync.
fn probe(directory: &Path, args: &BenchArgs, interrupt: &Interrupt) -> Result<Phase, Failure> {
    let file = environment().disk.open(&directory.join("probe"), OpenMode::Create)?;
    file.allocate(PROBE_SIZE)?;
    file.write_at(0, &AlignedBuf::zeroed(PROBE_SIZE as usize))?;
    file.sync()?;
    let mut block = AlignedBuf::zeroed(BLOCK as usize);
    Random::new(0).fill(&mut block);
    let plan = Plan {
        name: "write 4 KiB and sync",
        threads: 1,
        durability: "durable",
        duration: Duration::from_secs_f64(args.seconds),
    };
    measure(
        plan,
        interrupt,
        |_| 0,
        |offset: &mut u64| {
            file.write_at(*offset, &block)?;
            file.sync()?;
            *offset = (*offset + BLOCK) % PROBE_SIZE;
            Ok(())
        },
    )
}

struct Bench<'a> {
    args: &'a BenchArgs,
    interrupt: Interrupt,
    table: Table,
    phases: Vec<Phase>,
}

/// State of a thread of a phase.
pub(super) struct Worker {
    pub random: Random,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

impl Worker {
    pub(super) fn new(args: &BenchArgs, thread: u64) -> Self {
        let mut random = Random::new(thread + 1);
        let mut value = vec![0; args.value_len as usize];
        random.fill(&mut value);
        Self { random, key: vec![0; args.key_len as usize], value }
    }
}

impl Bench<'_> {
    fn store_phases(&mut self, store: &Store, output: &mut Output) -> Result<(), Failure> {
        let filled = self.fill(store)?;
        self.done(filled, output)?;
        let buffered = self.puts(1, Durability::Buffered)?;
        self.done(buffered, output)?;
        for threads in SYNC_THREADS {
            store.sync()?;
            let synced = self.puts(threads, Durability::Sync)?;
            self.done(synced, output)?;
        }
        let gets = self.gets()?;
        self.done(gets, output)
    }

    /// Adds a phase to the report, and prints it at once unless the output is JSON. Omits a phase that a signal has cut short.
    fn done(&mut self, phase: Phase, output: &mut Output) -> Result<(), Failure> {
        if self.interrupt.is_requested() {
            return Ok(());
        }
        if !output.is_json() {
            output.line(&phase.line())?;
            output.finish()?;
        }
        self.phases.push(phase);
        Ok(())
    }

    /// Writes all keys once in batches, then syncs.
    fn fill(&self, store: &Store) -> Result<Phase, Failure> {
        let options = WriteOptions::new().durability(Durability::Buffered);
        let mut worker = Worker::new(self.args, 0);
        let start = Instant::now();
        let mut next = 0;
        while next < self.args.keys && !self.interrupt.is_requested() {
            let end = (next + FILL_BATCH).min(self.args.keys);
            let rows: Vec<(Vec<u8>, Vec<u8>)> = (next..end)
                .map(|index| {
                    key_of(index, &mut worker.key);
                    worker.random.fill(&mut worker.value);
                    (worker.key.clone(), worker.value.clone())
                })
                .collect();
            self.table.put_many_with(&rows, &options)?;
            next = end;
        }
        store.sync()?;
        Ok(Phase {
            name: "fill in batches, sync",
            threads: 1,
            durability: "buffered",
            elapsed: start.elapsed(),
            latencies: latencies(),
            operations: next,
        })
    }

    fn plan(&self, name: &'static str, threads: usize, durability: &'static str) -> Plan {
        let duration = Duration::from_secs_f64(self.args.seconds);
        Plan { name, threads, durability, duration }
    }

    /// Overwrites random keys.
    fn puts(&self, threads: usize, durability: Durability) -> Result<Phase, Failure> {
        let is_sync = matches!(durability, Durability::Sync);
        let plan = self.plan("put", threads, if is_sync { "durable" } else { "buffered" });
        let options = WriteOptions::new().durability(durability);
        measure(
            plan,
            &self.interrupt,
            |thread| Worker::new(self.args, thread),
            |worker| {
                key_of(worker.random.below(self.args.keys), &mut worker.key);
                let changed = worker.value.len().min(8);
                worker.random.fill(&mut worker.value[..changed]);
                Ok(self.table.put_with(&worker.key, &worker.value, &options)?)
            },
        )
    }

    /// Reads random keys. All of them exist, unless the filling was interrupted.
    fn gets(&self) -> Result<Phase, Failure> {
        measure(
            self.plan("get", 1, "in memory"),
            &self.interrupt,
            |thread| Worker::new(self.args, thread),
            |worker| {
                key_of(worker.random.below(self.args.keys), &mut worker.key);
                let found = self.table.get(&worker.key)?;
                if found.is_none() && !self.interrupt.is_requested() {
                    return Err(Failure::new(
                        Exit::Corrupt,
                        "a key that was written is not found",
                        "this is a bug; please report it",
                    ));
                }
                Ok(())
            },
        )
    }
}
