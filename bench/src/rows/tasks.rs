//! Synced puts by async tasks on a tokio runtime, for the engines that have async puts.

use super::Place;
use super::fixed::SYNC_KEYS_MAX;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::Sync as Synced, Engine, Outcome, Setup, Table::Fixed};
use crate::engines::slotcask::SlotcaskFixed;
use crate::engines::surrealkv::SurrealKv;
use crate::report::Report;
use crate::workload::{Key, Random, Value, row};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const TASKS: u64 = 64;
const ROW: &str = "sync put, 64 tasks";

/// slotcask's writes, whose tickets are awaited.
pub fn ours(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (_place, engine) = Place::open::<SlotcaskFixed>(args, OURS, Setup::new(Fixed, Synced))?;
    let table = Arc::new(engine.table);
    let put = move |key: Key, value: Value| {
        let ticket = table.write(&key, &value);
        async move { Ok(ticket?.await?) }
    };
    report.add(ROW, OURS, rate(args, round, &Runtime::new()?, put)?);
    Ok(engine.store.close()?)
}

/// SurrealKV's commits.
pub fn surrealkv(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (_place, engine) = Place::open(args, SurrealKv::NAME, Setup::new(Fixed, Synced))?;
    let engine: Arc<SurrealKv> = Arc::new(engine);
    let shared = Arc::clone(&engine);
    let put = move |key: Key, value: Value| {
        let engine = Arc::clone(&shared);
        async move { engine.put_async(&key, &value).await }
    };
    report.add(ROW, SurrealKv::NAME, rate(args, round, engine.runtime(), put)?);
    Arc::into_inner(engine).ok_or("a task still has the store")?.close()
}

/// Thousands of puts per second, after a warm-up.
fn rate<F: Future<Output = Outcome<()>> + Send>(
    args: &Args,
    round: u64,
    runtime: &Runtime,
    put: impl Fn(Key, Value) -> F + Clone + Send + 'static,
) -> Outcome<f64> {
    let keys = args.keys.min(SYNC_KEYS_MAX);
    let run = |time: Duration| {
        let start = Instant::now();
        let spawn = |task: u64| {
            let (put, mut random) = (put.clone(), Random::new((args.seed + round) ^ task << 32));
            runtime.spawn(async move {
                let mut done = 0_u64;
                while start.elapsed() < time {
                    let (key, value) = row(random.below(keys), task);
                    put(key, value).await?;
                    done += 1;
                }
                Outcome::Ok(done)
            })
        };
        let tasks: Vec<_> = (0..TASKS).map(spawn).collect();
        let done: u64 =
            tasks.into_iter().map(|task| runtime.block_on(task)?).sum::<Outcome<_>>()?;
        Outcome::Ok(done as f64 / start.elapsed().as_secs_f64() / 1e3)
    };
    run(args.warm_up())?;
    run(args.slice)
}
