//! A job queue: 8 workers process 10,000 jobs exactly once, even if the process is killed and restarted.
//!
//! `cargo run --release --example queue -- DIRECTORY`

use slotcask::{Error, Map, Queue, Result, Retry, Store};
use std::time::Duration;

const JOBS: u64 = 10_000;
/// After a kill, the jobs that workers had come back within this time.
const LEASE: Duration = Duration::from_secs(2);

fn main() -> Result<()> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "queue-store".to_owned());
    println!("{}", run(&path)?);
    Ok(())
}

/// Processes jobs until none is left. One transaction removes a job and stores its result.
fn work(store: &Store, jobs: &Queue<(u64, String)>, results: &Map<u64, (u64, u32)>) -> Result<()> {
    while !jobs.is_empty()? {
        for job in jobs.take(16, LEASE, Duration::from_millis(100))? {
            let (id, text) = &job.body;
            let finished = store.transact(|tx| {
                tx.ack(&job)?;
                let times = tx.get(results, id)?.map_or(0, |(_, times)| times);
                tx.put(results, id, &(text.len() as u64, times + 1))
            });
            match finished {
                Ok(()) if id % 1000 == 0 => println!("job {id}"),
                Err(Error::JobLost { .. }) => {} // this worker was too slow, and another has the job
                finished => finished?,
            }
        }
    }
    Ok(())
}

/// Creates the jobs on the first run, then processes the remaining jobs with 8 workers.
pub fn run(path: &str) -> Result<String> {
    let store = Store::open(path)?;
    let jobs = store.queue::<(u64, String)>("jobs", Retry::attempts(100))?;
    let results = store.map::<u64, (u64, u32)>("results")?;
    store.migrate("create the jobs", |tx| {
        (0..JOBS).try_for_each(|id| tx.push(&jobs, &(id, format!("job {id}"))).map(drop))
    })?;
    std::thread::scope(|scope| {
        let worker = || work(&store, &jobs, &results);
        let workers: Vec<_> = (0..8).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;

    let mut once = 0;
    for result in &results {
        let (_, (_, times)) = result?;
        once += u64::from(times == 1);
    }
    let answer =
        format!("{} jobs left, {} results, {once} of them once", jobs.len()?, results.len());
    store.close()?;
    Ok(answer)
}
