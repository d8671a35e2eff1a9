//! Opens all shards of a store, and determines its current time.
//!
//! The clock of an open store is monotonic, and counts while the machine sleeps. It starts at the wall clock, or at the
//! latest time recorded by a flush or checkpoint, whichever is later. A store that was ahead of the wall clock adds
//! the time for which it was closed; see [`crate::ClockMark`].
//!
//! | wall clock | effect on values with a time to live |
//! | --- | --- |
//! | set while the store is open | none |
//! | corrected forward, then the store is opened again | values put since the correction expire early by the difference |
//! | more than a day behind the recorded time | each opening warns, as do `check` and `stat`. Either time may be wrong, so the operator decides: `Options::reset_time` discards the recorded time, and takes a checkpoint so that no segment still holds it |

use crate::batch_mark::BatchMark;
use crate::context::{ShardContext, threads_within_limits};
use crate::error::{Error, Result};
use crate::large::LargeWork;
use crate::log_memory::EvictToCache;
use crate::merge::backlog::Backlog;
use crate::readers::{ALL_FILES, pin_listed};
use crate::recover::{
    OpenedShard, ReadShard, Redo, complete_ddl_in_memory, open_log, read_live, read_shard,
    start_shard, sweep_tables,
};
use crate::shard::{Shard, ShardOptions, Upkeep};
use crate::timer::Timer;
use parking_lot::Mutex;
use slotcask_format::file_name::MERGE_RESERVE;
use slotcask_format::mutants;
use slotcask_io::{Process, side_by_side};
use slotcask_log::recovery::agree;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

/// Opens all shards, in parallel if threads are allowed. All shards are read and validated before any is written, so a
/// rejected store remains unchanged. The callback `taken` runs between the two phases. If the store `has_waves`, even logs
/// that were closed must agree, because one may have been replaced by an older copy.
pub fn open_shards(
    context: &ShardContext,
    count: u32,
    has_waves: bool,
    taken: impl FnOnce() -> Result<()>,
) -> Result<Vec<OpenedShard>> {
    let mut read = read_shards(context, count, has_waves)?;
    if context.note_renamed(&read) {
        read.clear();
        context.budgets.clear();
        context.pins.iter().try_for_each(|pins| pins.pin(ALL_FILES))?;
        read = read_shards(context, count, has_waves)?;
        if context.note_renamed(&read) && !mutants::active("reader_misses_rename") {
            // A writer has renamed another table meanwhile.
            return Err(Error::Locked { path: context.root.clone() });
        }
    }
    taken()?;
    let floors = || read.iter().map(|shard| shard.time_floor_ms);
    let now_ms = match context.keeps_time {
        true => latest(floors()),
        false => u64::try_from(time_of(context, floors()).as_millis()).unwrap_or(u64::MAX),
    };
    let mut opened = on_each(context, read, |context, shard| start_shard(context, shard, now_ms))?;
    opened.iter_mut().try_for_each(|shard| sweep_tables(context, shard))?;
    Ok(opened)
}

fn read_shards(context: &ShardContext, count: u32, has_waves: bool) -> Result<Vec<ReadShard>> {
    let open = |number: u8| {
        let opening = open_log(context, number)?;
        context.pins.iter().try_for_each(|pins| pin_listed(&**pins, number, opening.state()))?;
        Ok((number, opening))
    };
    let mut logs = (0..count as u8).map(open).collect::<Result<Vec<_>>>()?;
    let mut read = if context.is_live {
        read_live(context, logs)?
    } else {
        let mut openings = Vec::from_iter(logs.iter_mut().map(|(_, opening)| Some(opening)));
        agree(&mut openings, &context.history, !has_waves)
            .map_err(|error| Error::of_log(error, 0))?;
        on_each(context, logs, |context, (number, opening)| {
            let redo = Redo::load(context, number, &opening)?;
            read_shard(context, (number, opening, redo))
        })?
    };
    if context.read_only {
        complete_ddl_in_memory(context, &mut read)?;
    }
    Ok(read)
}

/// Returns the starting time of an opened store: the wall clock or the latest time recorded by a
/// shard, whichever is later. A store that was ahead of the wall clock stays ahead of it.
pub fn time_of(context: &ShardContext, floors: impl Iterator<Item = u64>) -> Duration {
    let (floor_ms, wall) = (latest(floors), context.env.clock.wall());
    match context.clock_mark {
        Some(mark) => mark.resume(floor_ms, wall),
        None => Duration::from_millis(floor_ms).max(wall),
    }
}

/// The latest of the recorded times; 0 if there are none.
pub fn latest(floors: impl Iterator<Item = u64>) -> u64 {
    floors.max().unwrap_or(0)
}

/// The recorded time may be this far ahead of the wall clock without a warning, because the clock
/// soon catches up.
pub const TIME_AHEAD_MS: u64 = 24 * 3600 * 1000;

/// What to do about a store that is ahead of the wall clock.
pub const LEAD_ADVICE: &str = "If the clock is behind, set it. If it is right, it was ahead once, and values from before that expire early by the difference. \
     Newer values expire in time; programs convert dates with Store::time_of. \
     `slotcask repair DIR --reset-time` (Options::reset_time) corrects the older values that remain, but delays the newer ones and all queued jobs";

/// Returns a warning if the store's recorded time is far ahead of the wall clock. Only the operator
/// can tell which of the two is wrong.
pub fn time_ahead(seen_ms: u64, clock_ms: u64) -> Option<String> {
    let ahead_ms = seen_ms.saturating_sub(clock_ms);
    (ahead_ms > TIME_AHEAD_MS).then(|| {
        format!(
            "the store was written to at a time that is {} days ahead of this machine's clock, and goes on from that time. {LEAD_ADVICE}",
            ahead_ms / TIME_AHEAD_MS
        )
    })
}

/// Calls `open` for each shard, in parallel if threads are allowed.
pub(crate) fn on_each<T: Send, U: Send>(
    context: &ShardContext,
    shards: Vec<T>,
    open: impl Fn(&ShardContext, T) -> Result<U> + Sync,
) -> Result<Vec<U>> {
    // Close to a memory limit, each shard must see what the others have taken.
    if shards.len() == 1 || context.small || threads_within_limits() < shards.len().min(4) {
        return shards.into_iter().map(|shard| open(context, shard)).collect();
    }
    side_by_side(shards, |shard| open(context, shard)).into_iter().collect()
}

/// Creates the running shard from an opened one; `None` if the store is read-only.
pub fn serve_shard(
    context: &ShardContext,
    number: u8,
    shard: OpenedShard,
    options: ShardOptions,
    timer: &Arc<Timer>,
) -> Option<Arc<Shard>> {
    let log = shard.log?;
    let (clock, time) = (context.env.clone(), timer.clone());
    log.set_time(move || time.now_ms(&clock));
    let (home, listed, reserved) = shard.layer_files;
    let large = LargeWork::new(home, (listed, reserved), &log.lock().state_ref().large);
    let status = log.status();
    let found_bytes = status.used_bytes.saturating_sub(status.position);
    let backlog = Backlog::new(context.shard_count, !log.data_files().is_empty());
    let shard = Arc::new(Shard {
        number,
        process: Process::this(),
        watched: Default::default(),
        env: context.env.clone(),
        log,
        options,
        upkeep: Mutex::new(Upkeep { found_bytes, backlog, ..Upkeep::default() }),
        figures: Mutex::default(),
        failure: Mutex::default(),
        removals: Mutex::default(),
        kept_files: context.kept_files.clone(),
        loading: parking_lot::RwLock::default(),
        batch_mark: BatchMark::default(),
        pause_owed_us: AtomicU64::new(0),
        pause_late: AtomicBool::new(false),
        brake: Mutex::default(),
        huge_pages: context.huge_pages,
        bell: Arc::default(),
        flusher: Default::default(),
        part_writer: Default::default(),
        flush_handed: AtomicBool::new(false),
        copier: Default::default(),
        desk: Arc::default(),
        large,
        flush_asked: AtomicBool::new(false),
        served_us: AtomicU64::new(0),
        merge_at_us: AtomicU64::new(0),
        copying: Arc::default(),
        role: Default::default(),
        limits_changed: true.into(),
        expire_more: AtomicBool::new(false),
        closed: AtomicBool::new(false),
        stopping: AtomicBool::new(false),
        shelf: shard.shelf,
        snapshots: context.snapshots.clone(),
        timer: timer.clone(),
        hash_seed: context.hash_seed,
        history: Mutex::new(context.history.clone()),
    });
    shard.log.files().images().set_policy(EvictToCache(Arc::downgrade(&shard)));
    shard.log.files().images().use_huge_pages(context.huge_pages);
    shard.begin_freeing();
    Some(shard)
}

/// Prepares the log of an opened shard for writes: shortens the log to its limit, and ensures a spare segment. The next
/// opening needs that spare if this process is killed on a full disk. Returns warnings about steps that had no disk
/// space.
pub fn settle_log(shard: &Shard, created: bool) -> Result<Vec<String>> {
    let number = shard.number;
    let mut warnings = Vec::new();
    match shard.trim_log() {
        Err(error) if error.is_out_of_resources() => warnings.push(format!(
            "the log of shard {number} is at its limit and could not be shortened: {error}"
        )),
        result => result?,
    }
    let ident = shard.log.ident();
    let held = slotcask_io::held_bytes(&*shard.env.disk, &ident.dir.join(MERGE_RESERVE))?;
    // The merge reserve can also provide the spare. A new store needs no spare before its first
    // write.
    if created || shard.log.has_spare() || held >= shard.log.step() {
        return Ok(warnings);
    }
    match shard.keep_opening_spare(&mut shard.upkeep.lock()) {
        Err(error) if !error.is_out_of_resources() => return Err(error),
        _ if shard.log.has_spare() => {}
        _ => warnings.push(format!(
            "shard {number} has no room for the log segment that the next opening needs if this process is killed"
        )),
    }
    Ok(warnings)
}
