//! Media faults: flipped bits; lost, stale, misdirected and zeroed sectors; truncated, missing and foreign files.
//!
//! A fault is detected if the opening refuses the store or reports the damage. It is harmless if contents and report do
//! not change. All other faults are silent, which is a violation.

mod large;
mod proof;

use crate::life::{Life, ROOT};
use crate::model::{Model, State};
use crate::op::Op;
use crate::random::Random;
use crate::tables::Tables;
use crate::verdict::{Opened, Refused, open};
use slotcask_format::BLOCK_SIZE;
use slotcask_format::file_name::ShardFile;
use slotcask_io::sim::CrashPlan;
use slotcask_io::{SimDisk, SimOptions};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A closed or killed store, and an earlier state of its disk.
pub struct Image {
    /// Name of the store's state, such as "closed" or "killed".
    pub name: &'static str,
    disk: SimDisk,
    earlier: SimDisk,
    foreign: SimDisk,
    /// A copy of the same store with different later writes.
    twin: SimDisk,
    state: State,
    report: String,
    /// File and offset of the last flush, if no later write confirms that it was durable.
    unproven: Option<(PathBuf, u64)>,
    /// The last flush with records, if only an idle flush confirms it.
    proven: Option<proof::Proven>,
}

/// Results of the faults.
#[derive(Debug, Default, Clone)]
pub struct Tally {
    /// Number of faults.
    pub tried: u64,
    /// Faults that made the opening fail.
    pub refused: u64,
    /// Faults that the opening reported.
    pub reported: u64,
    /// Faults that removed the last flush, and left a state that a crash can leave too.
    pub undecidable: u64,
    /// Faults without an effect.
    pub harmless: u64,
    /// Number of faults by kind of file.
    pub files: BTreeMap<String, u64>,
    /// Descriptions of silent faults.
    pub silent: Vec<String>,
}

/// Creates the stores to damage: closed, killed while idle, killed after an unconfirmed flush, killed right after a
/// checkpoint, and killed with a new segment. Each comes in two variants: with fixed tables only, and with a cask
/// table. With `large`, each comes once, with large tables.
#[must_use]
pub fn images(seed: u64, large: bool) -> Vec<Image> {
    let states = ["closed", "idle", "killed", "checkpointed", "rotated"];
    let variants: &[Tables] = if large { &[Tables::Large] } else { &[Tables::Fixed, Tables::Cask] };
    variants.iter().flat_map(|tables| states.map(|name| image(name, seed, *tables))).collect()
}

/// Returns the disk, and its state before the last operations. A twin has the same identity but other contents.
fn build(name: &str, seed: u64, tables: Tables, twin: bool) -> Option<(SimDisk, SimDisk)> {
    let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
    let mut model = Model::new(State::default());
    let mut life = Life::open(&disk, false, seed).ok()?;
    life.furnish(&mut model, tables).ok()?;
    let cask = tables == Tables::Cask;
    use Op::{Batch, Checkpoint, Delete, Grow, Overwrite, Poll, Put, Reopen, Rotate, Sync};
    // Create data files from log segments, merges and a load, with dead records and tombstones.
    let before: &[Op] = if cask {
        use Op::{
            CaskBatch, CaskDelete, CaskFill, CaskLoad, CaskOverwrite, CaskPut, CaskRangeDelete,
            Merge,
        };
        &[
            CaskPut,
            CaskFill,
            CaskFill,
            Rotate,
            CaskOverwrite,
            CaskPut,
            Rotate,
            Checkpoint,
            Checkpoint,
            CaskFill,
            CaskPut,
            Rotate,
            CaskDelete,
            CaskPut,
            Rotate,
            Checkpoint,
            Checkpoint,
            Merge,
            CaskRangeDelete,
            CaskLoad,
            CaskFill,
            CaskPut,
            CaskPut,
            Rotate,
            CaskPut,
            CaskBatch,
            // Keeps the last segment from being copied to a sorted file, which the twin's hint would not fit at all.
            CaskFill,
        ]
    } else if tables == Tables::Large {
        large::LAYERS
    } else {
        &[]
    };
    // The last data file of the twin lacks the last key.
    let last: &[Op] = match (cask, twin) {
        (false, _) => &[],
        (true, false) => &[Op::CaskPut, Rotate, Checkpoint, Checkpoint],
        (true, true) => &[Rotate, Checkpoint, Checkpoint],
    };
    for op in before.iter().chain(last) {
        life.run(*op, &mut model).ok()?;
    }
    for op in [
        Put, Grow, Sync, Checkpoint, Overwrite, Rotate, Put, Delete, Checkpoint, Grow, Reopen, Put,
        Checkpoint,
    ] {
        life.run(op, &mut model).ok()?;
    }
    let earlier = disk.crash(&mut CrashPlan::keep_all());
    for op in [Overwrite, Put, Sync, Checkpoint, Put, Overwrite, Sync, Batch] {
        life.run(op, &mut model).ok()?;
    }
    match name {
        "closed" => life.store.take()?.close().ok()?,
        // The watermark of an idle flush confirms that the last flush was durable.
        "idle" => life.run(Poll, &mut model).ok()?,
        // Acknowledged records in a segment that only the manifest refers to.
        "rotated" => {
            for op in [Rotate, Put, Sync, Overwrite, Sync, Put, Sync, Poll] {
                life.run(op, &mut model).ok()?;
            }
        }
        // The manifest confirms that the last flush was durable.
        "checkpointed" => {
            if cask {
                // This record is only in the last flush.
                life.run(Op::CaskPut, &mut model).ok()?;
                life.run(Sync, &mut model).ok()?;
            }
            life.run(Checkpoint, &mut model).ok()?;
        }
        _ => {}
    }
    let rest = disk.crash(&mut CrashPlan::keep_all());
    drop(life);
    Some((rest, earlier))
}

fn image(name: &'static str, seed: u64, tables: Tables) -> Image {
    let build = |seed, twin| {
        build(name, seed, tables, twin).expect("the life without faults does not fail")
    };
    let (disk, earlier) = build(seed, false);
    let (foreign, _) = build(seed + 1, false);
    let (twin, _) = build(seed, true);
    let unproven = (name == "killed").then(|| last_flush(&disk));
    let proven = matches!(name, "idle" | "rotated").then(|| proof::Proven::find(&disk)).flatten();
    let Ok(opened) = open(&disk.fork(), false) else { panic!("the image without faults opens") };
    Image {
        name,
        disk,
        earlier,
        foreign,
        twin,
        state: opened.state,
        report: format!("{:?}", opened.report),
        unproven,
        proven,
    }
}

/// File and offset of the last flush of the log.
fn last_flush(disk: &SimDisk) -> (PathBuf, u64) {
    flushes(disk).pop().unwrap_or_default()
}

/// File and offset of each flush of the log.
fn flushes(disk: &SimDisk) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    let env = slotcask_io::sim::env_of(5, &disk.fork());
    let mut seen = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        if let ["shard", _, segment, "offset", offset, "flush", ..] = words[..] {
            let path = Path::new(ROOT).join("shard-000").join(segment);
            found.push((path, crate::encrypted::on_disk(offset.parse().unwrap_or(0))));
        }
    };
    slotcask::tools::dump_log(&env, Path::new(ROOT), None, &mut seen)
        .expect("the log without faults can be read");
    found
}

impl Image {
    fn judge(&self, damaged: &SimDisk, kind: &str, what: &str, excused: bool, tally: &mut Tally) {
        tally.tried += 1;
        *tally.files.entry(kind.to_owned()).or_default() += 1;
        if kind == "layer"
            && let Err(found) = large::probe(damaged, &self.state)
        {
            return tally.silent.push(format!("{}: {what}: {found}", self.name));
        }
        match open(damaged, false) {
            Err(Refused::Error(_)) => tally.refused += 1,
            Err(Refused::Contradiction(found)) => {
                tally.silent.push(format!("{}: {what}: {found}", self.name))
            }
            Ok(Opened { state, report, .. }) => {
                let same = format!("{report:?}") == self.report;
                let truncated =
                    report.truncated_flushes() > 0 || report.shards[0].manifest_truncated;
                if state == self.state && same {
                    tally.harmless += 1;
                } else if state == self.state || (excused && truncated) {
                    tally.reported += 1;
                } else {
                    tally
                        .silent
                        .push(format!("{}: {what}: other contents, report {report:?}", self.name));
                }
            }
        }
    }

    /// Returns whether the byte lies in an unconfirmed last flush, where damage looks like a torn write.
    fn is_excused(&self, path: &Path, at: u64) -> bool {
        self.unproven.as_ref().is_some_and(|(file, from)| file == path && at >= *from)
    }

    /// Flips one bit.
    pub fn flip(&self, random: &mut Random, tally: &mut Tally) {
        let files = self.disk.files();
        let (path, len) = &files[random.below(files.len() as u64) as usize];
        if *len == 0 {
            return;
        }
        // Files mostly end with zeros, so most flips go to other bytes.
        let bytes = self.disk.read_all(path).unwrap_or_default();
        let mut at = random.below(*len);
        if random.below(4) > 0 {
            let full: Vec<usize> = (0..bytes.len())
                .step_by(64)
                .filter(|at| bytes[*at..].iter().take(64).any(|byte| *byte != 0))
                .collect();
            if !full.is_empty() {
                at = (full[random.below(full.len() as u64) as usize] as u64 + random.below(64))
                    .min(*len - 1);
            }
        }
        let bit = at * 8 + random.below(8);
        let damaged = self.disk.fork();
        damaged.flip_bit(path, bit);
        let what = format!("bit {bit} of {}", path.display());
        self.judge(&damaged, &kind_of(path), &what, self.is_excused(path, at), tally);
    }

    /// Replaces each hint with that of the twin.
    fn twin_hints(&self, tally: &mut Tally) {
        for (path, _) in self.disk.files() {
            let Some(bytes) = self.twin.read_all(&path).filter(|_| kind_of(&path) == "hint") else {
                continue;
            };
            let damaged = self.disk.fork();
            damaged.put_file(&path, &bytes);
            let what = format!("{} replaced by a diverged copy's", path.display());
            self.judge(&damaged, "hint", &what, false, tally);
        }
    }

    /// Swaps the blocks of equal size in each layer file. The bytes of encrypted files show no blocks.
    fn swap_blocks(&self, tally: &mut Tally) {
        let layers = self.disk.files().into_iter().filter(|(path, _)| kind_of(path) == "layer");
        for (path, _) in layers.filter(|_| !crate::encrypted::is_on()) {
            let bytes = self.disk.read_all(&path).unwrap_or_default();
            for (one, other) in large::equal_blocks(&bytes) {
                let damaged = self.disk.fork();
                damaged.write_raw(&path, one.start as u64, &bytes[other.clone()]);
                damaged.write_raw(&path, other.start as u64, &bytes[one.clone()]);
                let what = format!("blocks {one:?} and {other:?} of {} swapped", path.display());
                self.judge(&damaged, "layer", &what, false, tally);
            }
        }
    }

    /// Cuts the newest segment with records before each of its written blocks. Random cuts seldom hit these few blocks.
    fn cut_segment(&self, tally: &mut Tally) {
        // The loss of an unconfirmed flush is legal; `misplace` knows these cases.
        if self.unproven.is_some() {
            return;
        }
        let (path, last) = last_flush(&self.disk);
        for len in (0..=last).step_by(BLOCK_SIZE) {
            let damaged = self.disk.fork();
            damaged.truncate(&path, len);
            let what = format!("{} cut to {len} bytes", path.display());
            self.judge(&damaged, "segment", &what, false, tally);
        }
    }

    /// Removes each segment, and zeroes the first sector of the last flush. Random faults seldom hit the end of the log.
    fn lose_end(&self, tally: &mut Tally) {
        for (path, _) in self.disk.files().iter().filter(|(path, _)| kind_of(path) == "segment") {
            let damaged = self.disk.fork();
            damaged.delete_file(path);
            self.judge(&damaged, "segment", &format!("{} removed", path.display()), false, tally);
        }
        if self.unproven.is_none() {
            let ((path, last), damaged) = (last_flush(&self.disk), self.disk.fork());
            damaged.zero_sector(&path, last / 512);
            let what = format!("the last flush of {} zeroed", path.display());
            self.judge(&damaged, "segment", &what, false, tally);
        }
    }

    /// Swaps the header of the idle flush with each sector of the flush that it proves.
    fn swap_proof(&self, tally: &mut Tally) {
        let Some(proof::Proven { path, sectors, .. }) = &self.proven else { return };
        for sector in sectors.clone() {
            let damaged = self.disk.fork();
            if let Some(what) = self.swap(&damaged, path, sector, sectors.end, tally) {
                self.judge(&damaged, "segment", &what, false, tally);
            }
        }
    }

    /// Swaps two sectors, and describes that. Returns `None` after a loss that [`proof`] allows.
    fn swap(
        &self,
        damaged: &SimDisk,
        path: &Path,
        one: u64,
        other: u64,
        tally: &mut Tally,
    ) -> Option<String> {
        damaged.write_raw(path, one * 512, &self.disk.read_raw(path, other * 512, 512));
        damaged.write_raw(path, other * 512, &self.disk.read_raw(path, one * 512, 512));
        if self.proven.as_ref().is_some_and(|it| it.is_lost_alone(damaged, path, one, other)) {
            tally.tried += 1;
            tally.undecidable += 1;
            return None;
        }
        Some(format!("sectors {one} and {other} of {} swapped", path.display()))
    }

    /// Moves, swaps, truncates or removes a part of the disk.
    pub fn misplace(&self, random: &mut Random, tally: &mut Tally) {
        let files = self.disk.files();
        let pick = |random: &mut Random| files[random.below(files.len() as u64) as usize].clone();
        let (path, len) = pick(random);
        let sectors = len / 512;
        let damaged = self.disk.fork();
        let choice = random.below(10);
        if sectors == 0 && choice < 7 {
            return;
        }
        let full = |random: &mut Random, disk: &SimDisk, path: &Path| -> u64 {
            let bytes = disk.read_all(path).unwrap_or_default();
            let full: Vec<u64> = (0..bytes.len() as u64 / 512)
                .filter(|at| bytes[*at as usize * 512..][..512].iter().any(|byte| *byte != 0))
                .collect();
            if full.is_empty() { 0 } else { full[random.below(full.len() as u64) as usize] }
        };
        let sector = full(random, &self.disk, &path);
        let mut excused = self.is_excused(&path, sector * 512);
        let what = match choice {
            0 | 1 => {
                let (from, _) = pick(random);
                if self.disk.read_all(&from).is_none_or(|bytes| bytes.len() < 512) {
                    return;
                }
                let source = full(random, &self.disk, &from);
                damaged.copy_sector(&from, source, &path, sector);
                format!(
                    "sector {source} of {} written to sector {sector} of {}",
                    from.display(),
                    path.display()
                )
            }
            2 => {
                let other = full(random, &self.disk, &path);
                let Some(what) = self.swap(&damaged, &path, sector, other, tally) else { return };
                excused |= self.is_excused(&path, other * 512);
                what
            }
            3 | 4 => {
                // A lost write: restore the earlier content.
                let block = sector / 8 * 8;
                if self
                    .earlier
                    .read_all(&path)
                    .is_none_or(|bytes| bytes.len() < (block as usize + 8) * 512)
                {
                    return;
                }
                let (from, len) = if choice == 3 { (sector, 512) } else { (block, 4096) };
                damaged.write_raw(
                    &path,
                    from * 512,
                    &self.earlier.read_raw(&path, from * 512, len),
                );
                excused |= self
                    .unproven
                    .as_ref()
                    .is_some_and(|(file, at)| *file == path && from * 512 + len as u64 > *at);
                format!(
                    "{len} bytes at sector {from} of {} are as they were earlier",
                    path.display()
                )
            }
            5 | 6 => {
                damaged.zero_sector(&path, sector);
                format!("sector {sector} of {} zeroed", path.display())
            }
            7 => {
                if random.below(2) == 0 {
                    damaged.delete_file(&path);
                    excused = false;
                    format!("{} removed", path.display())
                } else {
                    let len = random.below(len.max(1)) / 512 * 512;
                    damaged.truncate(&path, len);
                    excused |= self.unproven.as_ref().is_some_and(|(file, _)| *file == path);
                    format!("{} cut to {len} bytes", path.display())
                }
            }
            8 if kind_of(&path) == "hint" => {
                let Some(bytes) = self.twin.read_all(&path) else { return };
                damaged.put_file(&path, &bytes);
                format!("{} replaced by a diverged copy's", path.display())
            }
            _ => {
                let Some(bytes) = self.foreign.read_all(&path) else { return };
                damaged.put_file(&path, &bytes);
                excused = false;
                format!("{} replaced by another store's", path.display())
            }
        };
        // A zeroed sector may remove all traces of an unconfirmed flush, which is a legal loss.
        if excused && self.unproven.is_some() {
            let gone = matches!(open(&damaged.fork(), false), Ok(opened) if opened.report.truncated_flushes() == 0);
            if gone {
                tally.tried += 1;
                tally.undecidable += 1;
                return;
            }
        }
        self.judge(&damaged, &kind_of(&path), &what, excused, tally);
    }
}

fn kind_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    match ShardFile::parse(&name) {
        Some(ShardFile::Segment(_)) => "segment".to_owned(),
        Some(ShardFile::Spare(_)) => "spare".to_owned(),
        Some(ShardFile::Manifest(_)) => "manifest".to_owned(),
        Some(ShardFile::Slots(_)) => "slots".to_owned(),
        Some(ShardFile::Map(_)) => "page map".to_owned(),
        Some(ShardFile::Data(_)) => "data".to_owned(),
        Some(ShardFile::Hint(_)) => "hint".to_owned(),
        Some(ShardFile::Layer(_)) => "layer".to_owned(),
        Some(ShardFile::DoubleWrite) => "double write".to_owned(),
        Some(ShardFile::Temporary) | None => name,
    }
}

/// Tries `count` faults of one kind on all images. With `misplace`, the directed faults come first.
#[must_use]
pub fn run(count: u64, seed: u64, misplace: bool, large: bool) -> Tally {
    let mut tally = Tally::default();
    let mut random = Random(seed);
    let images = images(seed, large);
    if misplace {
        for image in &images {
            image.twin_hints(&mut tally);
            image.cut_segment(&mut tally);
            image.lose_end(&mut tally);
            image.swap_proof(&mut tally);
            image.swap_blocks(&mut tally);
            if !tally.silent.is_empty() {
                break;
            }
        }
    }
    let mut rounds = 0;
    while tally.tried < count && rounds < 4 * count && tally.silent.is_empty() {
        rounds += 1;
        let image = &images[random.below(images.len() as u64) as usize];
        if misplace {
            image.misplace(&mut random, &mut tally);
        } else {
            image.flip(&mut random, &mut tally);
        }
    }
    tally
}
