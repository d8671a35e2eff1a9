//! A real process is killed again and again during synced writes, and loses no acknowledged one. `SLOTCASK_KILLS` sets the
//! number of kills.

use crate::alone::child_test;
use slotcask::{Error, Options, Result, Store};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

const DIR: &str = "SLOTCASK_KILLS_DIR";
const MARK: &str = "acknowledged ";
/// Each write replaces the one that came this many before it, so that merges have work.
const KEYS: u64 = 300;

fn open(dir: &Path, lock_timeout: Duration) -> Result<Store> {
    Options::new().shards(2).log_size(4 << 20).lock_timeout(lock_timeout).open(dir)
}

fn text_of(number: u64) -> String {
    format!("{number:08}").repeat(1000)
}

#[test]
#[ignore = "started by the test below"]
fn writer() -> Result<()> {
    let Some(dir) = std::env::var_os(DIR) else { return Ok(()) };
    let store = open(dir.as_ref(), Duration::from_secs(60))?;
    let fixed = store.map::<u64, u64>("fixed")?;
    let (cask, large) =
        (store.map::<u64, String>("cask")?, store.large_map::<u64, String>("large")?);
    for number in fixed.len().. {
        cask.put(&(number % KEYS), &text_of(number))?;
        large.put(&(number % KEYS), &text_of(number))?;
        fixed.put(&number, &!number)?;
        println!("{MARK}{number}");
    }
    Ok(())
}

#[test]
fn no_kill_loses_an_acknowledged_write() -> Result<()> {
    let kills: usize = std::env::var("SLOTCASK_KILLS").map_or(3, |text| text.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    for kill in 0..kills {
        let mut child = child_test(module_path!(), "writer")
            .env(DIR, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let number = |line: String| line.split_once(MARK)?.1.parse::<u64>().ok();
        let mut acknowledged = lines.map_while(std::io::Result::ok).filter_map(number);
        let seen = acknowledged.nth(kill * 37 % 120);
        let second = open(dir.path(), Duration::ZERO);
        child.kill().unwrap();
        child.wait().unwrap();
        let last = acknowledged.last().or(seen).expect("the writer has ended by itself");
        assert!(matches!(second, Err(Error::Locked { .. })), "{second:?}");

        // Every other recovery is left to the next writer.
        let options = Options::new().read_only(kill % 2 == 0).lock_timeout(Duration::from_secs(60));
        let store = options.open(dir.path())?;
        let fixed = store.map::<u64, u64>("fixed")?;
        for number in 0..=last {
            assert_eq!(fixed.get(&number)?, Some(!number), "kill {kill}");
        }
        let (cask, large) =
            (store.map::<u64, String>("cask")?, store.large_map::<u64, String>("large")?);
        for number in (0..=last).rev().take(KEYS as usize) {
            // The kill may have cut off the lines of the last two writes.
            let later = (number + KEYS <= last + 2).then(|| text_of(number + KEYS));
            for found in [cask.get(&(number % KEYS))?, large.get(&(number % KEYS))?] {
                let is_right = found == Some(text_of(number)) || found.is_some() && found == later;
                assert!(is_right, "kill {kill} has lost write {number}");
            }
        }
        store.close()?;
    }
    println!("{kills} kills, and no lost write");
    Ok(())
}
