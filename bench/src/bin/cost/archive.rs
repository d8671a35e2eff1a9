//! Measures the memory of an archiver and of a restore, with an archive in a directory.
//!
//! `cargo run --release -p slotcask-bench --bin cost archive memory [ROWS]`
//!
//! It compares the peaks of separate processes, and fails if one needs more than 256 MiB beside the store. The rows are
//! those of the group `archive`. All files lie in the directory for temporary files.
#![forbid(unsafe_code)]

use slotcask::Options;
use slotcask::archive::{ArchiveOptions, Archiver};
use slotcask_bench::rows::archive::{TIMEOUT, fill, restore};
use slotcask_bench::{Outcome, machine};
use std::path::Path;

const BESIDE_MAX_MIB: f64 = 256.0;

pub fn main(args: &[String]) -> Outcome<()> {
    let rows = args.get(1).map_or(Ok(10_000_000), |text| text.parse())?;
    match args[0].as_str() {
        "memory" => memory(tempfile::tempdir()?.path(), rows),
        part => child(part, rows, Path::new(args.get(2).ok_or("name speed or memory")?)),
    }
}

fn memory(dir: &Path, rows: u64) -> Outcome<()> {
    let (rows, dir) = (rows.to_string(), dir.to_string_lossy());
    let peak = |part| super::figures(&["archive", part, &rows, &dir]).map(|figures| figures[0]);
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
fn child(part: &str, rows: u64, dir: &Path) -> Outcome<()> {
    let options = ArchiveOptions::new(dir.join("archive"));
    let open = |name: &str| Options::new().open(dir.join(name));
    match part {
        "fill" => fill(&open("db")?, rows, 0)?,
        "write" => fill(&open("db")?, rows / 2, 1)?,
        "archive" => {
            let store = open("db")?;
            let archiver = Archiver::start(&store, &options)?;
            fill(&store, rows / 2, 2)?;
            archiver.stop(TIMEOUT)?;
        }
        "restore" => restore(&options, &dir.join("new"), rows)?,
        "open" => assert_eq!(open("new")?.cask("t")?.len(), rows),
        _ => return Err("name speed or memory".into()),
    }
    match machine::memory_peak() {
        0 => Err("this system reports no peak".into()),
        peak => slotcask_bench::child::print(&[peak as f64 / f64::from(1 << 20)]),
    }
}
