//! Measures the peak memory of opening a store, and fails if it exceeds 1.15 times the memory afterwards.
//!
//! `cargo run --release -p slotcask-bench --bin cost opening 10000000 [FILTER]`
//!
//! For each kind of table and each history, one process writes that many keys and ends without closing the store. A
//! second process opens the store, writes a row and closes it, and a third opens it again. `FILTER` selects the rows
//! whose names contain it. The stores lie in the directory for temporary files. Below a few million keys, the buffers
//! of an opening alone may exceed the bound.
#![forbid(unsafe_code)]

use slotcask::{CaskOptions, Durability, Options, Store, TableOptions, WriteOptions};
use slotcask_bench::{Outcome, child};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const RATIO_MAX: f64 = 1.15;
const KINDS: [&str; 4] = ["fixed", "ordered-fixed", "cask", "ordered-cask"];
/// `changed` overwrites a third of the keys and then deletes another third. `expiring` gives every key a time to live.
const HISTORIES: [&str; 3] = ["plain", "changed", "expiring"];

pub fn main(args: &[String]) -> Outcome<ExitCode> {
    let number = |text: &str| text.parse().expect("the number of keys is a number");
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["write", path, kind, history, keys] => write(path, kind, history, number(keys))?,
        ["open", path, kind] => open(path, kind)?,
        [keys] => return compare(number(keys), ""),
        [keys, filter] => return compare(number(keys), filter),
        _ => {
            eprintln!("usage: cost opening KEYS [FILTER]");
            return Ok(ExitCode::from(2));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn compare(keys: u64, filter: &str) -> Outcome<ExitCode> {
    let (mut rows, mut failed) = (0, 0);
    println!(
        "{:32} {:>9} {:>9} {:>6} {:>8}",
        "opening", "peak MiB", "after MiB", "ratio", "seconds"
    );
    for (kind, history) in
        KINDS.into_iter().flat_map(|kind| HISTORIES.map(|history| (kind, history)))
    {
        if !format!("{kind} {history}").contains(filter) {
            continue;
        }
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store");
        let path = path.to_str().unwrap();
        super::figures(&["opening", "write", path, kind, history, &keys.to_string()])?;
        let expected = if history == "changed" { keys - keys / 3 } else { keys };
        for ending in ["killed", "closed"] {
            let figures = super::figures(&["opening", "open", path, kind])?;
            let [peak, after, seconds, len] = figures[..] else { panic!("{figures:?}") };
            assert_eq!(len as u64, expected, "rows of {kind} {history}");
            let (name, ratio) = (format!("{kind} {history} {ending}"), peak / after);
            let mark = if ratio > RATIO_MAX { "  too high" } else { "" };
            println!("{name:32} {peak:9.1} {after:9.1} {ratio:6.2} {seconds:8.2}{mark}");
            (rows, failed) = (rows + 1, failed + u32::from(ratio > RATIO_MAX));
        }
    }
    println!("{failed} of {rows} openings exceed {RATIO_MAX}");
    Ok(if failed == 0 && rows > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Spreads numbers over the whole range of keys.
fn key(number: u64) -> [u8; 8] {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes()
}

/// Calls `$body` with the table of a kind.
macro_rules! with_table {
    ($store:expr, $kind:expr, |$table:ident| $body:expr) => {{
        let ordered = $kind.starts_with("ordered");
        if $kind.ends_with("fixed") {
            let options = TableOptions::fixed(8, 8).ordered(ordered).deadlines(true);
            let $table = $store.table_or_create("t", options)?;
            $body
        } else {
            let $table = $store.cask_or_create("t", CaskOptions::new().ordered(ordered))?;
            $body
        }
    }};
}

fn write(path: &str, kind: &str, history: &str, keys: u64) -> Outcome<()> {
    let store = Options::new().durability(Durability::Buffered).open(path)?;
    let options = |number: u64| match history {
        "expiring" => WriteOptions::new().ttl(Duration::from_secs(86_400 + number % 86_400)),
        _ => WriteOptions::new(),
    };
    with_table!(store, kind, |table| {
        for number in 0..keys {
            table.put_with(key(number), number.to_le_bytes(), &options(number))?;
        }
        let third = if history == "changed" { keys / 3 } else { 0 };
        for number in 0..third {
            table.put(key(3 * number), [1; 8])?;
        }
        for number in 0..third {
            table.delete(key(3 * number + 1))?;
        }
    });
    store.sync()?;
    child::print(&[0.0; 0])?;
    // End as a killed process does, without closing the store.
    std::process::exit(0)
}

fn open(path: &str, kind: &str) -> Outcome<()> {
    let started = Instant::now();
    let store = Store::open(path)?;
    let seconds = started.elapsed().as_secs_f64();
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let [peak, after] = ["VmHWM:", "VmRSS:"].map(|field| {
        let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
    });
    with_table!(store, kind, |table| {
        child::print(&[peak, after, seconds, table.len() as f64])?;
        // A close takes a checkpoint only after a write.
        table.put(key(0), [2; 8])?;
    });
    Ok(store.close()?)
}
