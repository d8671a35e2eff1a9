//! Measures what an archive in a directory costs.
//!
//! `cargo run --release -p slotcask-bench --bin cost archive [speed [ROUNDS] | memory [ROWS]]`
//!
//! `speed` runs each row with and without the archive, in alternating order, and reports the medians and the median of
//! the rounds' ratios. `memory` compares the peaks of separate processes, and fails if one needs more than 256 MiB beside
//! the store. Keys have 16 bytes, and values 100 random ones. All files lie in the directory for temporary files.
#![forbid(unsafe_code)]

use slotcask::archive::{Archive, ArchiveOptions, Archiver, RestoreOptions};
use slotcask::{CaskTable, Durability, Options, Store, WriteOptions};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const ROWS: u64 = 1_000_000;
const SLICE: Duration = Duration::from_secs(3);
const HOUR: Duration = Duration::from_secs(3600);
const BESIDE_MAX_MIB: f64 = 256.0;

pub fn main(args: &[String]) -> Result {
    let number = |default| args.get(1).map_or(Ok(default), |text| text.parse());
    match args.first().map_or("speed", String::as_str) {
        "speed" => speed(tempfile::tempdir()?.path(), number(9)?),
        "memory" => memory(tempfile::tempdir()?.path(), number(10 * ROWS)?),
        part => child(part, number(0)?, Path::new(args.get(2).ok_or("name speed or memory")?)),
    }
}

fn put(table: &CaskTable, row: u64, version: u64, durability: Durability) -> slotcask::Result<()> {
    let mut value = [0; 100];
    for (at, bytes) in value.chunks_mut(8).enumerate() {
        let word =
            xxhash_rust::xxh3::xxh3_64_with_seed(&row.to_le_bytes(), version << 8 | at as u64);
        bytes.copy_from_slice(&word.to_le_bytes()[..bytes.len()]);
    }
    table.put_with(
        u128::from(row).to_le_bytes(),
        value,
        &WriteOptions::new().durability(durability),
    )
}

fn fill(store: &Store, rows: u64, version: u64) -> Result {
    let table = store.cask("t")?;
    (0..rows).try_for_each(|row| put(&table, row, version, Durability::Buffered))?;
    Ok(store.sync()?)
}

/// Prints one row. `work` gets whether to use the archive, and returns its figure.
fn row(name: &str, unit: &str, rounds: u64, mut work: impl FnMut(bool) -> Result<f64>) -> Result {
    let mut figures = [Vec::new(), Vec::new(), Vec::new()];
    for round in 0..rounds as usize {
        for side in [round % 2, 1 - round % 2] {
            figures[side].push(work(side == 1)?);
        }
        let ratio = figures[1][round] / figures[0][round];
        figures[2].push(ratio);
    }
    figures.iter_mut().for_each(|figures| figures.sort_by(f64::total_cmp));
    let at =
        |quarter: usize| figures.each_ref().map(|figures| figures[figures.len() * quarter / 4]);
    let ([without, with, ratio], low, high) = (at(2), at(1)[2], at(3)[2]);
    println!(
        "{name:<40} {without:>9.0} {unit} beside {with:>9.0}  {ratio:.2} (quartiles {low:.2}, {high:.2})"
    );
    Ok(())
}

/// Returns the puts per second of `writers` threads, and the highest age of the newest restorable time.
fn puts(
    dir: &Path,
    writers: u64,
    durability: Durability,
    archives: bool,
) -> Result<(f64, Duration)> {
    let dir = tempfile::tempdir_in(dir)?;
    let store = Store::open(dir.path().join("db"))?;
    let (table, stop) = (store.cask("t")?, AtomicBool::new(false));
    let options = ArchiveOptions::new(dir.path().join("archive"));
    let archiver = archives.then(|| Archiver::start(&store, &options)).transpose()?;
    archiver.iter().try_for_each(|archiver| archiver.flush(HOUR).map(drop))?;
    let write = |writer: u64| {
        let rows = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
        rows.inspect(|at| {
            put(&table, (at * writers + writer) % ROWS, *at, durability).expect("a put")
        })
        .count()
    };
    let (start, mut age) = (Instant::now(), Duration::ZERO);
    let count: usize = std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..writers).map(|writer| scope.spawn(move || write(writer))).collect();
        while start.elapsed() < SLICE {
            std::thread::sleep(Duration::from_millis(20));
            age = age.max(archiver.as_ref().and_then(|it| it.status().age).unwrap_or_default());
        }
        stop.store(true, Ordering::Relaxed);
        threads.into_iter().map(|thread| thread.join().expect("a writer")).sum()
    });
    Ok((count as f64 / start.elapsed().as_secs_f64(), age))
}

fn speed(dir: &Path, rounds: u64) -> Result {
    for (name, writers, durability) in [
        ("durable puts, 1 writer", 1, Durability::Sync),
        ("durable puts, 32 writers", 32, Durability::Sync),
        ("buffered puts, 1 writer", 1, Durability::Buffered),
    ] {
        let mut oldest = Duration::ZERO;
        row(name, "/s", rounds, |archives| {
            let (rate, age) = puts(dir, writers, durability, archives)?;
            oldest = oldest.max(age);
            Ok(rate)
        })?;
        println!("  the newest restorable time was at most {:.2} s old", oldest.as_secs_f64());
    }
    for (name, in_base) in
        [("backup beside a restore of a base", true), ("backup beside a restore of the log", false)]
    {
        let dir = tempfile::tempdir_in(dir)?;
        let (store, options) =
            (Store::open(dir.path().join("db"))?, ArchiveOptions::new(dir.path().join("archive")));
        fill(&store, if in_base { ROWS } else { 0 }, 0)?;
        let archiver = Archiver::start(&store, &options)?;
        archiver.flush(HOUR)?;
        fill(&store, if in_base { 0 } else { ROWS }, 0)?;
        archiver.stop(HOUR)?;
        row(name, "ms", rounds, |restores| {
            let (to, start) = (tempfile::tempdir_in(dir.path())?, Instant::now());
            match restores {
                true => assert_eq!(
                    Archive::open(&options)?.restore(to.path(), &RestoreOptions::new())?.rows,
                    ROWS
                ),
                false => drop(store.backup(to.path())?),
            }
            Ok(start.elapsed().as_secs_f64() * 1000.0)
        })?;
    }
    Ok(())
}

fn memory(dir: &Path, rows: u64) -> Result {
    let peak = |part: &str| -> Result<f64> {
        let output = Command::new(std::env::current_exe()?)
            .args(["archive", part, &rows.to_string()])
            .arg(dir)
            .output()?;
        assert!(output.status.success(), "{part}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    peak("fill")?;
    let archiver = ("archiver", peak("write")?, peak("archive")?);
    let restoring = peak("restore")?;
    for (name, own, with) in [archiver, ("restore", peak("open")?, restoring)] {
        println!("{name:<9} {with:.0} MiB, {:.0} beside the store's {own:.0}", with - own);
        if with - own > BESIDE_MAX_MIB {
            return Err(format!("the {name} needs more than {BESIDE_MAX_MIB} MiB").into());
        }
    }
    Ok(())
}

/// Runs one part of `memory`, and prints the peak of its resident memory in MiB.
fn child(part: &str, rows: u64, dir: &Path) -> Result {
    let options = ArchiveOptions::new(dir.join("archive"));
    let open = |name: &str| Options::new().open(dir.join(name));
    match part {
        "fill" => fill(&open("db")?, rows, 0)?,
        "write" => fill(&open("db")?, rows / 2, 1)?,
        "archive" => {
            let store = open("db")?;
            let archiver = Archiver::start(&store, &options)?;
            fill(&store, rows / 2, 2)?;
            archiver.stop(HOUR)?;
        }
        "restore" => assert_eq!(
            Archive::open(&options)?.restore(dir.join("new"), &RestoreOptions::new())?.rows,
            rows
        ),
        "open" => assert_eq!(open("new")?.cask("t")?.len(), rows),
        _ => return Err("name speed or memory".into()),
    }
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
    println!("{}", peak.ok_or("this system reports no peak")?.parse::<f64>()? / 1024.0);
    Ok(())
}
