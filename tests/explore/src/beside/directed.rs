//! One situation for each rule of a live opening. Most disturb every attempt, so that a retry cannot hide a broken rule.

use super::tap::{before_open, between_calls};
use super::writer::{ROOT, Shared, Writer, open_reader, state_of, tiny};
use super::{Outcome, failed};
use crate::encrypted::on_disk;
use crate::random::Random;
use slotcask::{Error, Result, Store};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_testing::disk::without_pins;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// Opens and judges a reader. The writer does `work` whenever the reader opens a file for which `is_due` holds.
fn open_with(
    writer: &Shared,
    is_due: impl Fn(&Path) -> bool + Send + Sync + 'static,
    work: fn(&mut Writer) -> Result<()>,
) -> Outcome<Store> {
    let (least, env, theirs) = (writer.last(), env_of(3, &writer.disk()), writer.clone());
    let is_opening = Arc::new(AtomicBool::new(true));
    let is_on = is_opening.clone();
    let reader = open_reader(before_open(env, move |path| {
        if is_on.load(Ordering::Relaxed) && is_due(path) {
            theirs.get().attempt(work);
        }
    }));
    is_opening.store(false, Ordering::Relaxed);
    let reader = reader.map_err(failed("the opening"))?;
    writer.get().judge(&reader, least).map(|_| reader)
}

fn is_manifest(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("manifest"))
}

fn has_ending(path: &Path, ending: &str) -> bool {
    path.extension().is_some_and(|found| found == ending)
}

/// Two flushes come between any two calls of the reader. Its first attempt must succeed.
pub fn growing_log(random: &mut Random) -> Outcome<u64> {
    let writer = Writer::create(tiny(1).segment_size(16 << 20).log_size(128 << 20), None, random)?;
    let (disk, least, theirs) = (writer.disk(), writer.last(), writer.clone());
    (0..random.below(30)).try_for_each(|_| writer.get().batch()).map_err(failed("a write"))?;
    between_calls(&disk, 0, move || {
        theirs.get().attempt(|writer| writer.write([1], false).and(writer.write([2], false)));
        Some(0)
    });
    let manifests = Arc::new(AtomicU8::new(0));
    let theirs = Arc::clone(&manifests);
    let count =
        move |path: &Path| _ = theirs.fetch_add(is_manifest(path).into(), Ordering::Relaxed);
    let reader = open_reader(before_open(env_of(3, &disk), count));
    disk.unpause();
    writer.get().judge(&reader.map_err(failed("the opening"))?, least)?;
    // An attempt reads the manifest once, because that lists no table yet.
    match manifests.load(Ordering::Relaxed) {
        1 => Ok(1),
        count => Err(format!("the reader has read the manifest {count} times")),
    }
}

/// Two checkpoints and a merge come between the manifest and each slot file.
pub fn checkpoints(random: &mut Random) -> Outcome<u64> {
    let writer = Writer::create(tiny(1 + random.below(3) as u32), None, random)?;
    writer.get().checkpoint().map_err(failed("a checkpoint"))?;
    let work = |writer: &mut Writer| {
        (0..3).try_for_each(|_| writer.batch().and_then(|()| writer.checkpoint()))?;
        writer.store()?.merge().and_then(|_| writer.batch())
    };
    open_with(&writer, |path| has_ending(path, "slots"), work).map(|_| 1)
}

/// Shards without waves are read at different moments, between which the writer clears a table and creates another.
pub fn changed_tables(random: &mut Random) -> Outcome<u64> {
    let options = tiny(2).segment_size(1020 << 10).log_size(16 << 20).independent_shards(true);
    let writer = Writer::create(options, None, random)?;
    let disk = writer.disk();
    for _ in 0..8 {
        writer.get().put_singly().map_err(failed("a write"))?;
        let before = disk.calls();
        drop(open_reader(env_of(3, &disk)));
        // The scans come last.
        let call = (disk.calls() - before).saturating_sub(1 + random.below(40));
        let (least, theirs) = (writer.last(), writer.clone());
        between_calls(&disk, call, move || {
            theirs.get().attempt(|writer| writer.clear("cask").and(writer.toggle_table("extra")));
            None
        });
        let reader = open_reader(env_of(3, &disk));
        disk.unpause();
        writer.get().judge(&reader.map_err(failed("the opening"))?, least)?;
    }
    Ok(8)
}

/// A large table is loaded after the reader has read the manifest.
pub fn bulk_load(random: &mut Random) -> Outcome<u64> {
    let writer = Writer::create(tiny(1), None, random)?;
    writer.get().checkpoint().map_err(failed("a checkpoint"))?;
    let is_first = AtomicBool::new(true);
    let is_due =
        move |path: &Path| has_ending(path, "slots") && is_first.swap(false, Ordering::Relaxed);
    open_with(&writer, is_due, Writer::toggle_load).map(|_| 1)
}

/// A reader of one table reads the shards again if a rename has replaced that table. Then the next rename comes.
pub fn renames(random: &mut Random) -> Outcome<u64> {
    let writer = Writer::create(tiny(1), None, random)?;
    let (store, left) = (writer.get().store().map_err(failed("an opening"))?, AtomicU8::new(3));
    let replace = move |store: &Store| {
        store.cask("import")?.put("key", "value")?;
        store.rename_table("import", "prices")
    };
    let env = before_open(env_of(3, &writer.disk()), move |path| {
        if is_manifest(path)
            && left.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1)).is_ok()
        {
            writer.get().attempt(|_| replace(&store));
        }
    });
    let reader =
        slotcask::Options::new().read_only(true).only_tables(["prices"]).open_in(env, ROOT);
    match reader
        .and_then(|reader| Ok(reader.open_cask("prices")?.iter().count()))
        .map_err(failed("a read"))?
    {
        1 => Ok(1),
        rows => Err(format!("the renamed table has {rows} rows")),
    }
}

/// A writer that does not see pins, as of an earlier release, reuses the segments of a reader. Its new records lie exactly
/// where the reader's lay.
pub fn blind_writer(random: &mut Random) -> Outcome<u64> {
    let disk = SimDisk::new(SimOptions::default());
    let fill = |version: u8| {
        let store =
            tiny(1).history_size(0).open_in(without_pins(env_of(version.into(), &disk)), ROOT)?;
        let cask = store.cask("cask")?;
        (0..100).try_for_each(|at| cask.put([at % 12; 8], [version; 100]))?;
        disk.without_power(|| drop((cask, store)));
        Ok::<_, Error>(())
    };
    fill(1).map_err(failed("a write"))?;
    let reader = open_reader(env_of(random.word(), &disk)).map_err(failed("the opening"))?;
    (2..5).try_for_each(fill).map_err(failed("a write"))?;
    let env = env_of(2, &SimDisk::new(SimOptions::default()));
    match reader.backup_in(&env, ROOT, &|_| {}).and_then(|_| state_of(&open_reader(env)?)) {
        Err(Error::SnapshotOver { .. }) => Ok(1),
        backup => Err(format!("the backup of overwritten segments gave {backup:?}")),
    }
}

/// The reader has rows in the last flush of a killed writer. The next opening repeats that flush in a new segment, and a
/// checkpoint makes a data file of the old one.
pub fn void_flush(random: &mut Random) -> Outcome<u64> {
    let writer = Writer::create(tiny(1), None, random)?;
    let mut writer = writer.get();
    let store = writer.store().map_err(failed("an opening"))?;
    let fill = || {
        let (cask, value) = (store.cask("live")?, [7; 3800]);
        store.rotate()?;
        (0..6_u8).try_for_each(|key| cask.put([key; 8], value))
    };
    fill().map_err(failed("a write"))?;
    drop(store);
    writer.kill();
    let reader = open_reader(env_of(3, &writer.disk)).map_err(failed("the opening"))?;
    let before = state_of(&reader).map_err(failed("a read"))?;
    writer.batch().and_then(|()| writer.checkpoint()).map_err(failed("a checkpoint"))?;
    match state_of(&reader).map_err(failed("a later read"))? == before {
        true => Ok(1),
        false => Err("the reader has lost its state".to_owned()),
    }
}

/// Damage is reported as such beside a writer: in the middle of the log, and in a file that a reader needs.
pub fn damage(random: &mut Random) -> Outcome<u64> {
    let shards = 1 + random.below(2) as u32;
    let writer =
        Writer::create(tiny(shards).segment_size(512 << 10).log_size(8 << 20), None, random)?;
    let mut writer = writer.get();
    let reader = open_reader(env_of(3, &writer.disk)).map_err(failed("the opening"))?;
    let is_segment = |(path, _): &(std::path::PathBuf, u64)| {
        has_ending(path, "segment") && path.starts_with(Path::new(ROOT).join("shard-000"))
    };
    let (path, _) =
        writer.disk.files().into_iter().find(is_segment).ok_or("there is no segment")?;
    // These blocks hold flushes of the first rows, and later flushes follow.
    for offset in (12 << 12..20 << 12).step_by(64) {
        writer.disk.flip_bit(&path, 8 * on_disk(offset));
    }
    let opened = open_reader(env_of(4, &writer.disk));
    writer.store().and_then(|store| store.rotate()).map_err(failed("a rotation"))?;
    match (state_of(&reader), opened) {
        (Err(read), Err(opened)) if read.is_corruption() && opened.is_corruption() => Ok(2),
        (read, opened) => {
            Err(format!("damage gave {:?} and {:?}", read.map(drop), opened.map(drop)))
        }
    }
}
