//! User sessions with a time to live, used by 8 threads.
//!
//! `cargo run --release --example sessions -- DIRECTORY`

use slotcask::{Result, Store, WriteOptions};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn main() -> Result<()> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "sessions-store".to_owned());
    println!("{}", run(&path)?);
    Ok(())
}

/// 8 threads log users in, then count page views in all sessions concurrently.
pub fn run(path: &str) -> Result<String> {
    let store = Store::open(path)?;
    // Maps a session id to its user and number of page views.
    let sessions = store.map::<u64, (String, u32)>("sessions")?;
    let log_in = |id: u64| {
        let (user, ends) = (format!("user {id}"), WriteOptions::new().ttl(HOUR));
        sessions.put_with(&id, &(user, 0), &ends)
    };
    let work = |thread: u64| -> Result<()> {
        log_in(thread)?;
        for id in (0..8).cycle().take(80) {
            // `update` keeps the time to live. A missing or expired session stays missing.
            sessions.update(&id, |old| old.map(|(user, pages)| (user, pages + 1)))?;
        }
        Ok(())
    };
    (0..8).try_for_each(log_in)?;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..8).map(|thread| scope.spawn(move || work(thread))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;

    let mut ending = 0;
    for pair in &sessions {
        let (id, _) = pair?;
        let left = sessions.expiry(&id)?.and_then(|expiry| expiry.left());
        ending += usize::from(left.is_some_and(|left| left <= HOUR));
    }
    sessions.remove(&0)?; // logs out
    let answer = format!("{ending} sessions end within the hour, {} are left", sessions.len());
    store.close()?;
    Ok(answer)
}
