//! Adds the keys of a dump to a server that is in use.
//!
//! A first pass asks which keys exist. That is the whole dry run, and it saves sending the values of kept keys. The writes
//! check again, so a key that a client creates meanwhile is kept too.

use crate::import::{examine, number};
use crate::progress::step;
use crate::target::Target;
use crate::{Connection, Dump, Error, Existing, Progress, Reply, Stage, check, load};
use slotcask_rdb::Key;

/// Number of `EXISTS` commands in one pipeline.
const BATCH_LEN: usize = 1000;

/// Number of keys that the result names.
const SAMPLE_LEN: usize = 20;

/// The difference between the clocks that gets a warning.
const SKEW_MS_MAX: i64 = 60_000;

/// Options of [`copy`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// Replace the keys that exist, instead of keeping them.
    pub replaces: bool,
    /// Only count the keys.
    pub is_dry: bool,
}

/// The outcome of [`copy`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Copied {
    /// Number of keys that were written.
    pub keys: u64,
    /// Number of those that existed when the copy began.
    pub replaced: u64,
    /// Number of keys that were left out because the target has them.
    pub kept: u64,
    /// Number of keys that expired before their turn.
    pub expired: u64,
    /// The first keys to write.
    pub sample: Vec<Key>,
}

/// Writes the keys of a dump to `target`. Each key appears whole, or not at all.
///
/// # Errors
/// See [`Error`]. The target is unchanged unless [`Stage::Load`] has begun.
pub fn copy(
    file: &dyn Dump,
    mut target: Connection,
    options: CopyOptions,
    progress: &mut dyn Progress,
) -> Result<Copied, Error> {
    let limits = examine(&mut target, Existing::Merge)?;
    target.keep_alive_during(|| check::check(file, &limits, progress))?;
    let lead_ms = clock_lead_ms(&mut target)?;
    if lead_ms < -SKEW_MS_MAX {
        progress.notice(&format!(
            "warning: this machine's clock is {} s ahead of the server's, so keys that expire within that time may be missing: correct the clock, and restore and copy again",
            lead_ms / -1000
        ));
    }
    let (mut copied, mut is_wanted, mut existed) = (Copied::default(), Vec::new(), Vec::new());
    look_up(file, &mut target, progress, |key, exists| {
        let has_expired = load::has_expired(&key, lead_ms);
        let writes = !has_expired && (options.replaces || !exists);
        is_wanted.push(writes);
        existed.push(exists);
        copied.expired += u64::from(has_expired);
        copied.keys += u64::from(writes);
        copied.kept += u64::from(!writes && !has_expired);
        copied.replaced += u64::from(writes && exists);
        if writes && copied.sample.len() < SAMPLE_LEN {
            copied.sample.push(key);
        }
    })?;
    if options.is_dry {
        return Ok(copied);
    }
    let evicted_before = number(&mut target, "stats", "evicted_keys")?;
    let mut target = Target::with(target, &limits, progress)?;
    (target.replaces, target.lead_ms) = (options.replaces, lead_ms);
    let loaded = load::load(file, |key| Some(key.database), &mut is_wanted, &mut target, progress)?;
    copied.expired += copied.keys - loaded.keys;
    copied.replaced = is_wanted.iter().zip(existed).filter(|it| *it.0 && it.1).count() as u64;
    (copied.keys, copied.kept) = (loaded.keys - target.kept, copied.kept + target.kept);
    if number(target.connection()?, "stats", "evicted_keys")? > evicted_before {
        progress.notice("warning: the target has evicted keys during the copy: to keep all, raise its maxmemory, and copy again");
    }
    Ok(copied)
}

/// Returns how far the server's clock is ahead, at most. Writing a key that has expired there would delete the live one.
fn clock_lead_ms(target: &mut Connection) -> Result<i64, Error> {
    let asked_ms = load::now_ms();
    let words = target.ask(&[b"TIME"])?.into_words().unwrap_or_default();
    let field = |at: usize| str::from_utf8(words.get(at)?).ok()?.parse::<i64>().ok();
    let lead_ms = || field(0)?.checked_mul(1000)?.checked_add(field(1)? / 1000 - asked_ms);
    lead_ms().ok_or_else(|| target.foreign())
}

/// Passes on each key of the dump, and whether the target has it.
fn look_up(
    file: &dyn Dump,
    target: &mut Connection,
    progress: &mut dyn Progress,
    mut visit: impl FnMut(Key, bool),
) -> Result<(), Error> {
    let mut reader = check::open(file, Stage::Check, progress)?;
    let mut next = reader.next_key()?;
    while let Some(database) = next.as_ref().map(|key| key.database) {
        let mut batch = Vec::new();
        target.keep_alive_during(|| {
            while let Some(key) =
                next.take_if(|it| it.database == database && batch.len() < BATCH_LEN)
            {
                batch.push(key);
                next = reader.next_key()?;
            }
            step(progress, reader.offset())
        })?;
        target.ask(&[b"SELECT", database.to_string().as_bytes()])?;
        batch.iter().for_each(|key| target.queue(&[&b"EXISTS"[..], &key.name]));
        target.flush()?;
        for key in batch {
            match target.receive(|| "EXISTS".to_owned())? {
                Reply::Integer(count) => visit(key, count > 0),
                _ => return Err(target.foreign()),
            }
        }
    }
    Ok(())
}
