//! Checks that overwritten and deleted values never return.
//!
//! Runs every order of a few steps on a key of a cask table and a key of a fixed table. Both are ordered, and each step
//! has its own segment. Then opens the store in every way: with its hints, without them, and with damaged ones.
//!
//! A value could return from an older data file if its tombstone was removed too early, or if a hint still lists it.

mod large;

use crate::life::{ROOT, options};
use slotcask::{CaskOptions, Result, Store, TableOptions, WriteOptions};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const KEY: &[u8; 8] = b"the key ";
/// Prefix of the deleted range. It covers the test key and another key that is written again before each merge, so a
/// range delete's record may be needed for only one of the two.
const RANGE: &[u8; 4] = b"the ";
const OTHER: &[u8; 9] = b"the other";
const FIXED_LEN: usize = 16;

/// A step for the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Put a value.
    Overwrite,
    /// Delete the key.
    Delete,
    /// Put a value, and let it expire.
    Expire,
    /// Delete the range of the key.
    RangeDelete,
    /// Put the other key of the range, and merge data files.
    Merge,
}

/// All steps.
pub const STEPS: [Step; 5] =
    [Step::Overwrite, Step::Delete, Step::Expire, Step::RangeDelete, Step::Merge];

/// Number of sequences with one to `longest` steps.
#[must_use]
pub const fn sequences(longest: u32) -> u64 {
    let (mut count, mut len) = (0, 1);
    while len <= longest {
        count += (STEPS.len() as u64).pow(len);
        len += 1;
    }
    count
}

/// Returns sequence `number`. Shorter ones come first.
#[must_use]
pub fn sequence(mut number: u64) -> Vec<Step> {
    let kinds = STEPS.len() as u64;
    let mut len = 1;
    while number >= kinds.pow(len) {
        number -= kinds.pow(len);
        len += 1;
    }
    (0..len)
        .map(|_| {
            let step = STEPS[(number % kinds) as usize];
            number /= kinds;
            step
        })
        .collect()
}

/// Expected numbers of the two keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Expected {
    key: Option<u64>,
    other: Option<u64>,
}

/// State of the hints at an opening.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hints {
    Present,
    Absent,
    Damaged,
}

struct World {
    disk: SimDisk,
    clock: Arc<SimClock>,
}

impl World {
    fn new() -> Self {
        Self { disk: SimDisk::new(SimOptions::default()), clock: Arc::new(SimClock::new()) }
    }

    fn open(&self, disk: &SimDisk) -> Result<Store> {
        let env = Env { clock: self.clock.clone(), ..env_of(1, disk) };
        options(false).open_in(env, ROOT)
    }
}

fn fixed_value(number: u64) -> [u8; FIXED_LEN] {
    let mut value = [7; FIXED_LEN];
    value[..8].copy_from_slice(&number.to_le_bytes());
    value
}

fn cask_value(number: u64) -> Vec<u8> {
    let mut value = number.to_le_bytes().to_vec();
    value.resize(8 + (number as usize * 131) % 700, number as u8);
    value
}

/// Runs sequence `number`, and checks all ways to open the store afterwards. Returns the number of checks.
///
/// # Errors
/// A description of the violation.
pub fn play(number: u64, large: bool) -> std::result::Result<u64, String> {
    let steps = sequence(number);
    let told = |what: String| format!("sequence {number} {steps:?}: {what}");
    if large {
        return large::play(&steps).map_err(told);
    }
    let world = World::new();
    let (expected, [checkpointed, unclean, clean]) =
        perform(&world, &steps).map_err(|error| told(error.to_string()))?;
    let mut judged = 0;
    let unsynced = unclean.crash(&mut CrashPlan::keep_none());
    // Only data files can bring old values back, so without them this would test nothing.
    if hints_in(&clean) == 0 || (steps.len() > 1 && hints_in(&unclean) == 0) {
        return Err(told("no segment became a data file".to_owned()));
    }
    let ends = [
        ("closed", clean),
        ("killed", unclean.after_kill()),
        ("without power", unsynced),
        // The log has lost the expiries that followed the checkpoint, so only data files can hide old values.
        ("without power after the checkpoint", checkpointed.crash(&mut CrashPlan::keep_none())),
    ];
    for (end, image) in ends {
        for hints in [Hints::Present, Hints::Absent, Hints::Damaged] {
            let disk = image.fork();
            spoil(&disk, hints);
            reopened(&world, &disk, expected)
                .map_err(|what| told(format!("{end}, hints {hints:?}: {what}")))?;
            judged += 1;
        }
    }
    Ok(judged)
}

/// Runs all sequences of up to `longest` steps, or only one. Returns the number of sequences, the number of checks, and
/// the violations.
#[must_use]
pub fn run(longest: u32, threads: u64, only: Option<u64>, large: bool) -> (u64, u64, Vec<String>) {
    if let Some(number) = only {
        return match play(number, large) {
            Ok(judged) => (1, judged, Vec::new()),
            Err(what) => (1, 0, vec![what]),
        };
    }
    let (tried, judged) = (AtomicU64::new(0), AtomicU64::new(0));
    let violations = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for thread in 0..threads.max(1) {
            let (tried, judged, violations) = (&tried, &judged, &violations);
            scope.spawn(move || {
                for number in (thread..sequences(longest)).step_by(threads.max(1) as usize) {
                    tried.fetch_add(1, Ordering::Relaxed);
                    match play(number, large) {
                        Ok(count) => drop(judged.fetch_add(count, Ordering::Relaxed)),
                        Err(what) => {
                            let mut violations = violations.lock().expect("no holder panics");
                            let flag = if large { " --large" } else { "" };
                            violations.push(format!(
                                "{what}; again: resurrect{flag} --reproduce {number}"
                            ));
                            return;
                        }
                    }
                }
            });
        }
    });
    (tried.into_inner(), judged.into_inner(), violations.into_inner().expect("no holder panics"))
}

/// Returns the expected numbers, and the disk at three moments: after the last checkpoint, after a sync, and after closing.
fn perform(world: &World, steps: &[Step]) -> Result<(Expected, [SimDisk; 3])> {
    let store = world.open(&world.disk)?;
    let cask = store.create_cask("c", &CaskOptions::new().ordered(true))?;
    let fixed =
        store.create_table("f", TableOptions::fixed(8, FIXED_LEN).deadlines(true).ordered(true))?;
    let mut number = 1;
    cask.put(KEY, cask_value(number))?;
    cask.put(OTHER, cask_value(number))?;
    fixed.put(KEY, fixed_value(number))?;
    let mut expected = Expected { key: Some(number), other: Some(number) };
    let mut checkpointed = world.disk.fork();
    for (at, step) in steps.iter().enumerate() {
        // Add live bytes, so that the segment becomes a data file, and dead bytes, so that a merge is worthwhile. Every
        // other segment is mostly live. Some range deletes are alone in their segment, so they are copied.
        let ballast = if at % 2 == 0 { 15_500 } else { 5000 };
        if *step != Step::RangeDelete || at % 2 == 0 {
            cask.put(format!("ballast-{at}"), vec![1; ballast])?;
            cask.put("dying ballast", vec![2; 3000])?;
        }
        number += 1;
        match step {
            Step::Overwrite => {
                cask.put(KEY, cask_value(number))?;
                fixed.put(KEY, fixed_value(number))?;
                expected.key = Some(number);
            }
            Step::Delete => {
                cask.delete(KEY)?;
                fixed.delete(KEY)?;
                expected.key = None;
            }
            Step::Expire => {
                let brief = WriteOptions::new().ttl(Duration::from_millis(1));
                cask.put_with(KEY, cask_value(number), &brief)?;
                fixed.put_with(KEY, fixed_value(number), &brief)?;
                world.clock.advance(Duration::from_secs(1));
                expected.key = None;
            }
            Step::RangeDelete => {
                cask.delete_prefix(RANGE)?;
                fixed.delete_prefix(RANGE)?;
                expected = Expected::default();
            }
            Step::Merge => {
                cask.put(OTHER, cask_value(number))?;
                expected.other = Some(number);
                store.sync()?;
                store.merge()?;
            }
        }
        store.rotate()?;
        store.checkpoint()?;
        checkpointed = world.disk.fork();
        // Remove expired values.
        while store.poll()? {}
    }
    store.sync()?;
    let running = world.disk.fork();
    store.close()?;
    Ok((expected, [checkpointed, running, world.disk.fork()]))
}

fn is_hint(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "hint")
}

fn hints_in(disk: &SimDisk) -> usize {
    disk.files().iter().filter(|(path, _)| is_hint(path)).count()
}

fn spoil(disk: &SimDisk, hints: Hints) {
    for (path, _) in disk.files() {
        if !is_hint(&path) {
            continue;
        }
        match hints {
            Hints::Present => {}
            Hints::Absent => disk.delete_file(&path),
            Hints::Damaged => {
                let mut bytes = disk.read_all(&path).expect("it is listed");
                let at = bytes.len() * 2 / 3;
                bytes[at] ^= 0x10;
                disk.put_file(&path, &bytes);
            }
        }
    }
}

/// Opens the store, checks it, merges, and checks again. Does this twice.
fn reopened(world: &World, disk: &SimDisk, expected: Expected) -> std::result::Result<(), String> {
    for round in 0..2 {
        let store = world.open(disk).map_err(|error| format!("round {round}: {error}"))?;
        let found = look(&store, expected).and_then(|()| {
            store.sync().and_then(|()| store.merge()).map_err(|error| error.to_string())?;
            look(&store, expected).map_err(|what| format!("after a merge: {what}"))
        });
        found.map_err(|what| format!("round {round}: {what}"))?;
        store.close().map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn look(store: &Store, expected: Expected) -> std::result::Result<(), String> {
    let text = |error: slotcask::Error| error.to_string();
    let cask = store.open_cask("c").map_err(text)?;
    let mut there = Vec::new();
    for (key, number) in [(&KEY[..], expected.key), (&OTHER[..], expected.other)] {
        let name = String::from_utf8_lossy(key);
        let found = cask.get(key).map_err(text)?;
        if found != number.map(cask_value) {
            let found = number_of(&found);
            return Err(format!("the cask table holds {found:?} under {name}, not {number:?}"));
        }
        there.extend(found.map(|value| (key.to_vec(), value)));
    }
    let scanned = cask.prefix(RANGE).and_then(Iterator::collect::<Result<Vec<_>>>).map_err(text)?;
    let all = cask.iter().collect::<Result<Vec<_>>>().map_err(text)?;
    let mut iterated: Vec<_> = all.into_iter().filter(|(key, _)| key.starts_with(RANGE)).collect();
    iterated.sort_unstable();
    for (found, name) in [(scanned, "scan"), (iterated, "iteration")] {
        if found != there {
            let keys: Vec<_> = found.iter().map(|(key, _)| String::from_utf8_lossy(key)).collect();
            return Err(format!("the {name} gives {keys:?}, expected {expected:?}"));
        }
    }
    let fixed = store.open_table("f").map_err(text)?;
    let value = expected.key.map(|number| fixed_value(number).to_vec());
    let scanned = fixed.scan().and_then(Iterator::collect::<Result<Vec<_>>>).map_err(text)?;
    let scanned = scanned.into_iter().map(|(_, value)| value).next();
    for found in [fixed.get(KEY).map_err(text)?, scanned] {
        if found != value {
            let found = number_of(&found);
            return Err(format!("the fixed table holds {found:?}, expected {expected:?}"));
        }
    }
    Ok(())
}

fn number_of(value: &Option<Vec<u8>>) -> Option<u64> {
    let first = value.as_ref()?.first_chunk::<8>()?;
    Some(u64::from_le_bytes(*first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_all_there_and_differ() {
        let all: Vec<_> = (0..sequences(3)).map(sequence).collect();
        assert_eq!(all.len(), 5 + 25 + 125);
        assert_eq!((all[0].len(), all[5].len(), all[154].len()), (1, 2, 3));
        for (at, one) in all.iter().enumerate() {
            assert!(!all[..at].contains(one));
        }
    }
}
