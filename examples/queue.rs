//! A job queue: 8 workers process 10,000 jobs exactly once, even if the process is killed and restarted.
//!
//! `cargo run --release --example queue -- DIRECTORY`

use slotcask::{Map, Result, Store};

const JOBS: u64 = 10_000;

fn main() -> Result<()> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "queue-store".to_owned());
    println!("{}", run(&path)?);
    Ok(())
}

/// Processes jobs until none is left. One transaction removes a job and stores its result.
fn work(store: &Store, jobs: &Map<u64, String>, results: &Map<u64, (u64, u32)>) -> Result<()> {
    while let Some(id) = store.transact(|tx| {
        let Some((id, text)) = tx.pop_first(jobs)? else { return Ok(None) };
        let times = tx.get(results, &id)?.map_or(0, |(_, times)| times);
        tx.put(results, &id, &(text.len() as u64, times + 1))?;
        Ok(Some(id))
    })? {
        if id % 1000 == 0 {
            println!("job {id}");
        }
    }
    Ok(())
}

/// Creates the jobs on the first run, then processes the remaining jobs with 8 workers.
pub fn run(path: &str) -> Result<String> {
    let store = Store::open(path)?;
    let jobs = store.map::<u64, String>("jobs")?;
    let results = store.map::<u64, (u64, u32)>("results")?;
    let state = store.map::<String, u64>("state")?;
    store.transact(|tx| {
        // Create all jobs atomically.
        if tx.get(&state, "jobs made")?.is_none() {
            (0..JOBS).try_for_each(|id| tx.put(&jobs, &id, &format!("job {id}")))?;
            tx.put(&state, "jobs made", &JOBS)?;
        }
        Ok(())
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
        format!("{} jobs left, {} results, {once} of them once", jobs.len(), results.len());
    store.close()?;
    Ok(answer)
}
