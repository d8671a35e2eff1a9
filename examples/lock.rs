//! Two workers share a lock. One hangs while holding it, and its late write is refused because its fencing token is
//! outdated.
//!
//! `cargo run --example lock`

use slotcask::{CaskOptions, FencingToken, Lock, Store};
use std::time::Duration;

/// The resource that the lock protects. It can live anywhere; it only has to remember the highest token.
#[derive(Default)]
struct Report {
    newest: Option<FencingToken>,
    lines: Vec<String>,
}

impl Report {
    fn write(&mut self, token: FencingToken, line: &str) -> bool {
        if self.newest.is_some_and(|newest| token < newest) {
            return false;
        }
        self.newest = Some(token);
        self.lines.push(line.to_owned());
        true
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let store = Store::open(dir.path())?;
    let locks = store.create_cask("locks", &CaskOptions::new())?;
    let lock = Lock::new(&locks, "report", Duration::from_millis(300));
    let mut report = Report::default();

    // The slow worker renews the lock while it works, and then hangs.
    let slow = lock.acquire("slow", Duration::from_secs(10))?;
    slow.keep_alive()?;
    assert!(report.write(slow.token(), "slow began"));

    // The quick worker waits until the slow worker's lease has expired.
    let quick = lock.acquire("quick", Duration::from_secs(10))?;
    assert!(report.write(quick.token(), "quick did it"));

    // The slow worker resumes, unaware that it has lost the lock.
    assert!(!report.write(slow.token(), "slow did it"));
    assert!(slow.keep_alive().is_err());

    println!("{:?} by {} and {}", report.lines, slow.token(), quick.token());
    quick.release()?;
    assert_eq!(lock.holder()?, None);
    Ok(())
}
