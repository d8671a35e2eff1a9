//! Opening times, memory and disk usage. Child processes create and open the stores.

use super::Place;
use crate::args::Args;
use crate::bars::{OURS, RAW, SLOT_PACKED, disk_allowed};
use crate::child::{Task, Work};
use crate::engine::{Engine, Outcome};
use crate::engines::slotcask::SlotcaskFixed;
use crate::raw::disk::RawFile;
use crate::report::Report;
use crate::workload::Size;
use std::path::Path;

/// Numbers of keys in the cask memory rows, in percent of `--cask-keys`. Some are just above a power of two for each
/// shard count, and some just below.
const MEMORY_KEYS: [(&str, u64); 4] = [("3 M", 60), ("3.7 M", 74), ("5 M", 100), ("8 M", 160)];
/// Bytes of the raw sequential read for each key of `--cask-keys`.
const RAW_BYTES_A_KEY: u64 = 200;

fn task<E: Engine>(args: &Args, place: &Place, work: Work, size: Size, keys: u64) -> Task {
    let (engine, dir) = (E::NAME.to_owned(), place.store());
    Task { work, engine, dir, keys, value_len: size.len, ordered: false, seed: args.seed }
}

/// Lets a child do `work`, and then measures `count` openings. Raw reads of as many bytes as the slots take follow each
/// of slotcask's.
fn openings<E: Engine>(
    args: &Args,
    report: &mut Report,
    id: &str,
    work: Work,
    count: u64,
) -> Outcome<()> {
    let (place, slots) = (Place::new(args, E::NAME)?, (SLOT_PACKED * args.keys as f64) as u64);
    let raw = RawFile::create(&place.file("raw"), slots)?;
    let mut task = task::<E>(args, &place, work, Size::FIXED, (args.keys / E::SHARE).max(1));
    task.run()?;
    task.work = Work::Open;
    for _ in 0..count {
        report.add(id, E::NAME, task.run()?.seconds);
        if E::NAME == OURS {
            report.add(id, RAW, slots as f64 / raw.read_sequential()?);
        }
    }
    Ok(())
}

/// Opening after a clean close. Engines without bars are measured once.
pub fn open<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let count = if [OURS, "armdb-fixed"].contains(&E::NAME) { args.rounds } else { 1 };
    openings::<E>(args, report, "open after close", Work::Dirty, count)
}

/// Opening after the writing process was killed.
pub fn open_killed<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    openings::<E>(args, report, "open after kill -9", Work::DirtyAndWait, 1)
}

/// Measures memory and disk usage at the standard number of keys, and at 1.55 times as many so that no power of two is
/// favoured. Peers are measured once, after loading.
pub fn memory<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let keys = (args.keys / E::SHARE).max(1);
    let measure = |work, keys| {
        let place = Place::new(args, E::NAME)?;
        task::<E>(args, &place, work, Size::FIXED, keys).run()
    };
    if E::NAME != OURS {
        let memory = measure(Work::Load, keys)?.memory;
        report.add("memory, 2 M keys", E::NAME, memory / keys as f64);
        return Ok(());
    }
    for _ in 0..args.rounds {
        let done = measure(Work::Dirty, keys)?;
        report.add("memory, 2 M keys", OURS, done.memory / keys as f64);
        report.add("disk, part of 1.1 slots + log", OURS, done.disk / disk_allowed(keys));
    }
    let keys = args.keys * 31 / 20;
    for _ in 0..args.rounds {
        report.add("memory, 3.1 M keys", OURS, measure(Work::Dirty, keys)?.memory / keys as f64);
    }
    Ok(())
}

/// Additional memory of ordered tables, for fixed and cask tables.
pub fn order_memory(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    for (id, size) in
        [("memory, order adds", Size::FIXED), ("cask memory, order adds", Size::SMALL)]
    {
        let memory = |ordered| -> Outcome<f64> {
            let place = Place::new(args, OURS)?;
            let task = task::<SlotcaskFixed>(args, &place, Work::Replace, size, args.keys);
            Ok(Task { ordered, ..task }.run()?.memory / args.keys as f64)
        };
        let without = memory(false)?;
        report.add(id, OURS, memory(true)? - without);
    }
    Ok(())
}

/// Memory of cask tables, for four numbers of keys, two key lengths, and values with a time to live; peers only for the
/// first number of keys. Measured once, because the different sizes take the place of repeated rounds.
pub fn cask_memory<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    for (name, part) in MEMORY_KEYS {
        let keys = (args.cask_keys * part / 100 / E::SHARE).max(1);
        let measure = |work| {
            let place = Place::new(args, E::NAME)?;
            let done = task::<E>(args, &place, work, Size::SMALL, keys).run()?;
            Outcome::Ok((done.memory / keys as f64, done.keydir / keys as f64))
        };
        let mut add =
            |what, figure| report.add(&format!("cask memory {name}, {what}"), E::NAME, figure);
        if E::NAME != OURS {
            add("16 B keys", measure(Work::Load)?.0);
            break;
        }
        let (short, keydir) = measure(Work::Overwrite { key_len: 16, ttl: false })?;
        add("16 B keys", short);
        add("64 B keys", measure(Work::Overwrite { key_len: 64, ttl: false })?.0);
        add("TTL adds", measure(Work::Overwrite { key_len: 16, ttl: true })?.0 - short);
        add("keydir", keydir);
    }
    Ok(())
}

/// Opening times of cask tables after a clean close. slotcask is also measured without its hints, and with larger
/// values.
pub fn cask_open<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    // Larger values get fewer keys, because their row measures the effect of the data size.
    for (size, part) in [(Size::SMALL, 1), (Size::MEDIUM, 4)] {
        let keys = (args.cask_keys / part / E::SHARE).max(64);
        let place = Place::new(args, E::NAME)?;
        let mut task = task::<E>(args, &place, Work::Load, size, keys);
        task.run()?;
        task.work = Work::Open;
        let mut add = |what, figure| {
            report.add(&format!("cask open {}, {what}", size.name), E::NAME, figure);
        };
        for _ in 0..args.rounds {
            let done = task.run()?;
            add("hints", keys as f64 / done.seconds / 1e6);
            add("hints, time", done.seconds);
            if E::NAME == OURS {
                add("from the log", done.from_log / 1e6);
            }
        }
        if E::NAME != OURS {
            return Ok(());
        }
        for _ in 0..args.rounds {
            delete_hints(&place.store())?;
            let seconds = task.run()?.seconds;
            let [millions, gigabytes] = [(keys, 1e6), (size.live_bytes(keys), 1e9)]
                .map(|(count, unit)| count as f64 / seconds / unit);
            add("no hints", if size == Size::SMALL { millions } else { gigabytes });
        }
    }
    let place = Place::new(args, RAW)?;
    let file = RawFile::create(&place.file("raw"), args.cask_keys * RAW_BYTES_A_KEY)?;
    for _ in 0..args.rounds {
        report.add("cask open 1 KiB, no hints", RAW, file.read_sequential()? / 1e9);
    }
    Ok(())
}

/// Removes the hints of all shards. The next opening rebuilds them.
fn delete_hints(store: &Path) -> Outcome<()> {
    for entry in std::fs::read_dir(store)? {
        let path = entry?.path();
        if path.is_dir() {
            delete_hints(&path)?;
        } else if path.extension().is_some_and(|extension| extension == "hint") {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}
