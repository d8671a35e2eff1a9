//! Applies the pieces of a plan to a new copy. The caller's thread reads and decodes objects, and other threads apply
//! the records, each for its own shards.
//!
//! Shards do not wait for each other, because records find their tables by id (`store/catalogue/copy.rs`). At the end,
//! each shard gets the changes of the catalogue that the time of the restore has split, if the store had no waves.

use crate::archive::restore::Replay;
use crate::archive::source::PIECE;
use crate::copy::{Sequences, begin_copy};
use crate::options::Options;
use crate::store::Store;
use slotcask_archive::{Description, Error, Kind, Piece, PieceKind, Result};
use slotcask_format::history::History;
use slotcask_format::record::take_apart;
use slotcask_format::schema::Ddl;
use slotcask_format::{Reason, StoreId, mutants};
use std::collections::BTreeMap;

/// Tasks that may wait for all threads together.
const QUEUED: usize = 32;

/// The most threads that apply records.
const THREADS_MAX: usize = 16;

/// The newest changes of the catalogue that a restore remembers. A time splits at most the last two.
const CHANGES_KEPT: usize = 64;

/// A copy that is being filled.
pub(super) struct Copy<'a> {
    replay: &'a Replay<'a>,
    store: Store,
    history: History,
    /// The last sequence of each shard in the base.
    base_ends: Vec<u64>,
}

/// Work for one shard.
enum Task {
    Apply(Vec<u8>, Sequences),
    /// Live records, some of which the shard may have already.
    ApplyNew(Vec<u8>),
    /// The live records are complete, and the log continues after this sequence.
    EndLive(u64),
    /// The shard must have reached exactly this sequence.
    Check(u64),
}

/// Passes a task to its shard. Fails if the shard has failed.
type Pass<'a> = &'a mut dyn FnMut(usize, Task) -> Result<()>;

/// Encoded changes of the catalogue, by their numbers.
type Changes = BTreeMap<u64, Vec<u8>>;

/// Decodes the description of a plan's base.
pub(super) fn description_of(plan: &slotcask_archive::Plan) -> Result<Description> {
    Description::decode(&plan.base.description).map_err(|reason| match (reason, plan.damaged("")) {
        (Reason::Version { .. } | Reason::Unknown { .. }, Error::Damaged { object, .. }) => {
            Error::NewerFormat { object }
        }
        (reason, _) => plan.damaged(reason),
    })
}

impl<'a> Copy<'a> {
    pub(super) fn begin(replay: &'a Replay<'a>) -> Result<Self> {
        let (plan, description) = (replay.plan, description_of(replay.plan)?);
        let Description { superblock, mut history, sequences: base_ends, .. } = description;
        if plan.line.kind == Kind::Store {
            let newest = History::decode_file(
                &plan.line.history,
                StoreId(superblock.store),
                base_ends.len() as u8,
            );
            let newest = newest.map_err(|reason| plan.damaged(reason))?;
            if plan.base.ends != base_ends {
                return Err(plan.damaged("its positions contradict each other"));
            }
            // The first write after an opening begins an epoch, possibly during a backup.
            history = if newest.last() > history.last() { newest } else { history };
        }
        let options = Options { sorts: false, ..replay.options.clone() };
        let store = begin_copy(replay.env, replay.dir, &superblock, history.clone(), options)?;
        Ok(Self { replay, store, history, base_ends })
    }

    /// Applies the base, and the log if `with_log` is set. Leaves a closed store that has no owner yet.
    pub(super) fn fill(self, with_log: bool) -> Result<()> {
        let mut changes = Changes::new();
        let mut feed = |pass: Pass<'_>| {
            self.feed_base(pass)?;
            if with_log { self.feed_log(pass, &mut changes) } else { Ok(()) }
        };
        match self.replay.options.background {
            true => self.on_threads(&mut feed)?,
            false => {
                feed(&mut |shard, task| Ok(run(&self.store, shard, task, self.replay.delay_ms)?))?
            }
        }
        let inner = &self.store.inner;
        for (at, shard) in inner.shards.iter().enumerate() {
            let own = shard.lock().state_ref().catalogue.number();
            for (_, record) in changes.range(own + 1..) {
                let (record, _) =
                    take_apart(record).map_err(|reason| self.replay.plan.damaged(reason))?;
                inner.apply_ddl(at, &record)?;
            }
        }
        let ends: Vec<u64> =
            inner.shards.iter().map(|shard| shard.lock().last_sequence()).collect();
        Ok(self.store.release(self.history, &ends)?)
    }

    fn on_threads(&self, feed: &mut dyn FnMut(Pass<'_>) -> Result<()>) -> Result<()> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (count, store, delay_ms) =
            (self.base_ends.len().min(cores).min(THREADS_MAX), &self.store, self.replay.delay_ms);
        std::thread::scope(|scope| {
            let (mut senders, mut threads) = (Vec::new(), Vec::new());
            for _ in 0..count {
                let (sender, tasks) = crossbeam::channel::bounded(QUEUED / count);
                let work = move || {
                    tasks
                        .into_iter()
                        .try_for_each(|(shard, task)| run(store, shard, task, delay_ms))
                };
                let thread = std::thread::Builder::new()
                    .name("slotcask-restore".to_owned())
                    .spawn_scoped(scope, work);
                threads.push(thread.map_err(|error| slotcask_shard::Error::Memory {
                    reason: format!("a thread of a restore could not be started: {error}"),
                })?);
                senders.push(sender);
            }
            // A thread ends early only with an error, which replaces this one below.
            let fed = feed(&mut |shard, task| {
                senders[shard % count].send((shard, task)).map_err(|_| Error::Interrupted)
            });
            drop(senders);
            for thread in threads {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            fed
        })
    }

    fn feed_base(&self, pass: Pass<'_>) -> Result<()> {
        let plan = self.replay.plan;
        plan.read_base(&mut |pieces, size| {
            for Piece { kind, stream, last, bytes, .. } in pieces {
                let shard = usize::from(*stream);
                let end = self
                    .base_ends
                    .get(shard)
                    .ok_or_else(|| plan.damaged("a part has more shards"))?;
                let task = match kind {
                    PieceKind::Live => Task::Apply(bytes.to_vec(), Sequences::Own),
                    PieceKind::LiveAgain => Task::ApplyNew(bytes.to_vec()),
                    PieceKind::LiveEnd => Task::EndLive(*last),
                    PieceKind::Log | PieceKind::Wave => {
                        Task::Apply(bytes.to_vec(), Sequences::UpTo(*end))
                    }
                };
                pass(shard, task)?;
            }
            (self.replay.advance)(size)
        })?;
        self.base_ends
            .iter()
            .enumerate()
            .try_for_each(|(shard, end)| pass(shard, Task::Check(*end)))
    }

    fn feed_log(&self, pass: Pass<'_>, changes: &mut Changes) -> Result<()> {
        let (plan, mut ends) = (self.replay.plan, self.base_ends.clone());
        let (mut runs, all) = (vec![Vec::new(); ends.len()], Sequences::UpTo(u64::MAX));
        plan.read_log(&mut |pieces, size| {
            for piece in pieces {
                // The base may be older than the first wave.
                if piece.kind == PieceKind::Wave && !mutants::active("restore_lacks_later_waves") {
                    self.store.inner.require_waves()?;
                }
                let shard = usize::from(piece.stream);
                let new = after(piece.bytes, ends[shard]).map_err(|reason| plan.damaged(reason))?;
                if ends.len() > 1 {
                    note_changes(new, changes).map_err(|reason| plan.damaged(reason))?;
                }
                runs[shard].extend_from_slice(new);
                ends[shard] = piece.last;
                if runs[shard].len() >= PIECE {
                    pass(shard, Task::Apply(std::mem::take(&mut runs[shard]), all))?;
                }
            }
            for (shard, run) in runs.iter_mut().enumerate().filter(|(_, run)| !run.is_empty()) {
                pass(shard, Task::Apply(std::mem::take(run), all))?;
            }
            (self.replay.advance)(size)
        })?;
        ends.iter().enumerate().try_for_each(|(shard, end)| pass(shard, Task::Check(*end)))
    }
}

fn run(copy: &Store, shard: usize, task: Task, delay_ms: u64) -> slotcask_shard::Result<()> {
    match task {
        Task::Apply(records, sequences) => copy.apply_later(shard, &records, sequences, delay_ms),
        Task::ApplyNew(records) => {
            copy.apply_later(shard, &copy.without_known(shard, &records)?, Sequences::Own, delay_ms)
        }
        Task::EndLive(last) => copy.end_live(shard, last),
        Task::Check(expected) => {
            let found = copy.inner.shards[shard].lock().last_sequence();
            let reason = Reason::Mismatch { what: "last sequence", expected, found };
            if found == expected { Ok(()) } else { Err(copy.inner.bad_record(shard, reason)) }
        }
    }
}

/// Skips the records up to the sequence `last`.
pub(super) fn after(mut records: &[u8], last: u64) -> std::result::Result<&[u8], Reason> {
    while !records.is_empty() {
        let (record, size) = take_apart(records)?;
        if record.sequence > last {
            break;
        }
        records = &records[size..];
    }
    Ok(records)
}

fn note_changes(mut records: &[u8], changes: &mut Changes) -> std::result::Result<(), Reason> {
    while !records.is_empty() {
        let (record, size) = take_apart(records)?;
        if record.kind.is_ddl() {
            changes
                .entry(Ddl::decode(record.value)?.number)
                .or_insert_with(|| records[..size].to_vec());
            if changes.len() > CHANGES_KEPT {
                changes.pop_first();
            }
        }
        records = &records[size..];
    }
    Ok(())
}
