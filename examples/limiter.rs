//! A rate limiter: allows each client 5 requests per second, by counting the timestamps in a key range.
//!
//! `cargo run --release --example limiter -- DIRECTORY`

use slotcask::{Map, Result, Store};
use std::sync::atomic::{AtomicU64, Ordering};

const LIMIT: usize = 5;
const WINDOW_MS: u64 = 1000;

/// Client, time in milliseconds, number of the request.
type Request = (String, u64, u64);

fn main() -> Result<()> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "limiter-store".to_owned());
    println!("{}", run(&path)?);
    Ok(())
}

/// Returns whether a request is allowed now. The transaction enforces the limit even for concurrent requests.
fn pass(
    store: &Store,
    passed: &Map<Request, ()>,
    client: &str,
    now_ms: u64,
    id: u64,
) -> Result<bool> {
    let since = now_ms.saturating_sub(WINDOW_MS - 1);
    store.transact(|tx| {
        let recent = tx.range(passed, (client, since, 0)..(client, now_ms + 1, 0), LIMIT)?;
        if recent.len() == LIMIT {
            return Ok(false);
        }
        tx.put(passed, &(client, now_ms, id), &())?;
        Ok(true)
    })
}

/// Four threads send requests for the same client at the same times: 0, 250, 500, ... ms.
pub fn run(path: &str) -> Result<String> {
    let store = Store::open(path)?;
    let passed = store.map::<Request, ()>("passed")?;
    let (next_id, allowed) = (AtomicU64::new(0), AtomicU64::new(0));
    let mut now_ms = 0;
    while now_ms < 3000 {
        let ask = || -> Result<()> {
            let id = next_id.fetch_add(1, Ordering::Relaxed);
            let is_allowed = pass(&store, &passed, "ann", now_ms, id)?;
            allowed.fetch_add(u64::from(is_allowed), Ordering::Relaxed);
            Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(ask)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
        })?;
        now_ms += 250;
    }
    // Delete the requests that are older than the window.
    let old = passed.delete_range(("ann", 0, 0)..("ann", now_ms - WINDOW_MS, 0))?;
    let answer = format!(
        "{} of {} requests passed, {old} forgotten",
        allowed.into_inner(),
        next_id.into_inner()
    );
    store.close()?;
    Ok(answer)
}
