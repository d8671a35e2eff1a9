//! Puts with and without an archive in a directory, and restores beside backups, in turns. Keys have 16 bytes, and
//! values 100 random ones.

use super::Place;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability, Outcome};
use crate::measure::{alternate, beside, by_threads};
use crate::report::Report;
use slotcask::archive::{Archive, ArchiveOptions, Archiver, RestoreOptions};
use slotcask::{CaskTable, Store, WriteOptions};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Longest wait for an archiver.
pub const TIMEOUT: Duration = Duration::from_secs(3600);

fn put(table: &CaskTable, row: u64, version: u64, durability: Durability) -> Outcome<()> {
    let mut value = [0; 100];
    for (at, bytes) in value.chunks_mut(8).enumerate() {
        let word =
            xxhash_rust::xxh3::xxh3_64_with_seed(&row.to_le_bytes(), version << 8 | at as u64);
        bytes.copy_from_slice(&word.to_le_bytes()[..bytes.len()]);
    }
    let options = WriteOptions::new().durability(durability);
    Ok(table.put_with(u128::from(row).to_le_bytes(), value, &options)?)
}

/// Writes a version of the first `rows` rows of the table `t`, and syncs.
pub fn fill(store: &Store, rows: u64, version: u64) -> Outcome<()> {
    let table = store.cask("t")?;
    (0..rows).try_for_each(|row| put(&table, row, version, Durability::Buffered))?;
    Ok(store.sync()?)
}

/// Restores the newest state. Fails unless it has `rows` rows.
pub fn restore(options: &ArchiveOptions, to: &Path, rows: u64) -> Outcome<()> {
    let restored = Archive::open(options)?.restore(to, &RestoreOptions::new())?.rows;
    if restored == rows { Ok(()) } else { Err(format!("{restored} of {rows} rows").into()) }
}

/// All rounds of puts. The age is the highest one of the newest restorable time.
pub fn puts(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let rows = args.keys.div_ceil(2);
    for (id, writers, durability) in [
        ("archived sync put, 1 thread", 1, Durability::Sync),
        ("archived sync put, 32 threads", 32, Durability::Sync),
        ("archived put", 1, Durability::Buffered),
    ] {
        let mut age = Duration::ZERO;
        let rates = alternate(args.rounds, |side, _| {
            let place = Place::new(args, "archive")?;
            let store = Store::open(place.store())?;
            let (table, options) = (store.cask("t")?, ArchiveOptions::new(place.file("archive")));
            let archiver = (side == 1).then(|| Archiver::start(&store, &options)).transpose()?;
            archiver.iter().try_for_each(|archiver| archiver.flush(TIMEOUT).map(drop))?;
            let write = |stop: &AtomicBool, writer: u64| {
                let mut turns = (0..).take_while(|_| !stop.load(Ordering::Relaxed));
                turns.try_fold(0, |_, at| {
                    put(&table, (at * writers + writer) % rows, at, durability).map(|()| at + 1)
                })
            };
            let start = Instant::now();
            let watch = || {
                while start.elapsed() < args.slice * 3 {
                    std::thread::sleep(Duration::from_millis(20));
                    let now = archiver.as_ref().and_then(|archiver| archiver.status().age);
                    age = age.max(now.unwrap_or_default());
                }
                Ok(())
            };
            let ((), counts) = beside(|stop| by_threads(writers, |it| write(stop, it)), watch)?;
            Ok(counts.iter().sum::<u64>() as f64 / start.elapsed().as_secs_f64() / 1e3)
        })?;
        report.add_beside(id, "no archive", rates);
        report.add(&format!("{id}, age"), OURS, age.as_secs_f64());
    }
    Ok(())
}

/// All rounds of restores: of rows that lie in a base, and of rows that lie in the chunks of the log.
pub fn restores(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let rows = args.keys.div_ceil(2);
    for (id, before, after) in [("restore of a base", rows, 0), ("restore of chunks", 0, rows)] {
        let place = Place::new(args, "archive")?;
        let store = Store::open(place.store())?;
        let options = ArchiveOptions::new(place.file("archive"));
        fill(&store, before, 0)?;
        let archiver = Archiver::start(&store, &options)?;
        archiver.flush(TIMEOUT)?;
        fill(&store, after, 0)?;
        archiver.stop(TIMEOUT)?;
        let times = alternate(args.rounds, |side, _| {
            let (to, start) = (Place::new(args, "restored")?, Instant::now());
            match side {
                0 => drop(store.backup(to.store())?),
                _ => restore(&options, &to.store(), rows)?,
            }
            Ok(start.elapsed().as_secs_f64())
        })?;
        report.add_beside(id, "backup", times);
    }
    Ok(())
}
