//! Applies whole waves to a follower, as one batch over their shards.
//!
//! The sessions lock the shards in ascending order, and find room for each part. Only when all have it, in one wave of
//! the follower's own, do they apply their parts, side by side. So no flush and no reader of several shards sees half a wave.

use crate::copy::apply::{Checked, Sequences, Tables, is_open};
use crate::store::{Store, release_all};
use parking_lot::{Condvar, Mutex};
use slotcask_format::mutants;
use slotcask_format::record::{Record, take_apart};
use slotcask_replication::store::Run;
use slotcask_shard::{Error, Result, ShardGuard, WaitPolicy, WriteBlocked};
use std::sync::Arc;

/// The memory of a key is prefetched this many records before its own.
const AHEAD: usize = 4;

/// The records of one shard in a step.
pub(super) struct Part {
    pub shard: usize,
    /// The shard whose session applies them.
    pub session: usize,
    /// The runs that hold them, from `offset` of the first one on.
    pub runs: Vec<Arc<Run>>,
    pub offset: usize,
    /// Their first and last sequence.
    pub first: u64,
    pub last: u64,
}

/// One attempt to apply some waves. If it fails, nothing has changed.
pub(super) struct Step {
    /// In the order of their shards.
    parts: Vec<Part>,
    turns: Mutex<Turns>,
    turned: Condvar,
}

#[derive(Default)]
struct Turns {
    /// Number of parts that have their lock and their room.
    ready: usize,
    /// The follower's wave in which they have it.
    wave: Option<u64>,
    is_abandoned: bool,
}

impl Step {
    pub(super) fn new(parts: Vec<Part>) -> Self {
        Self { parts, turns: Mutex::default(), turned: Condvar::new() }
    }

    /// The parts of a session, with their indexes.
    pub(super) fn parts_of(&self, session: usize) -> impl Iterator<Item = (usize, &Part)> {
        self.parts.iter().enumerate().filter(move |(_, part)| part.session == session)
    }

    /// Ends the attempt, unless all parts are ready.
    pub(super) fn abandon(&self) {
        let mut turns = self.turns.lock();
        turns.is_abandoned |= turns.ready < self.parts.len();
        self.turned.notify_all();
    }

    /// Waits until `count` parts are ready. Returns false if the attempt has ended. The other sessions wait only for shard
    /// locks meanwhile.
    fn await_ready(&self, count: usize) -> bool {
        let mut turns = self.turns.lock();
        self.turned.wait_while(&mut turns, |turns| turns.ready < count && !turns.is_abandoned);
        !turns.is_abandoned
    }

    /// Counts the next part as ready. A full flush may have ended the wave of the parts before it, and so the attempt.
    fn note_ready(&self, wave: u64) {
        let mut turns = self.turns.lock();
        let is_same =
            *turns.wave.get_or_insert(wave) == wave || mutants::active("batch_spans_waves");
        turns.is_abandoned |= !is_same;
        turns.ready += 1;
        self.turned.notify_all();
    }

    /// Applies the parts of a session, and adds their bytes to `applied`. If a shard has no room, waits for that room
    /// instead.
    pub(super) fn run(
        &self,
        store: &Store,
        session: usize,
        applied: &mut Vec<usize>,
    ) -> Result<()> {
        let (inner, own) = (&store.inner, Vec::from_iter(self.parts_of(session)));
        // Only now has each shard all records from before the waves, which may be too large for one.
        inner.require_waves()?;
        let decoded = own.iter().map(|(_, part)| part.decode(store)).collect::<Result<Vec<_>>>()?;
        let checked = own.iter().zip(&decoded);
        let checked = checked
            .map(|((_, part), (records, tables))| Checked::new(inner, part.shard, records, tables));
        let checked = checked.collect::<Result<Vec<_>>>()?;
        let steps = Vec::from_iter(checked.iter().map(|checked| checked.steps(0)));
        let mut guards = Vec::with_capacity(own.len());
        for (((at, part), checked), steps) in own.iter().zip(&checked).zip(&steps) {
            if !self.await_ready(*at) {
                return Ok(());
            }
            let mut guard = inner.shards[part.shard].lock();
            if let Err(blocked) = admit(&mut guard, checked, steps) {
                let (shard, made) = (guard.shard(), guard.made());
                self.abandon();
                drop((guard, guards));
                return shard.wait(blocked, made, WaitPolicy::Until(None));
            }
            self.note_ready(guard.wave());
            guards.push(guard);
        }
        if !self.await_ready(self.parts.len()) {
            return Ok(());
        }
        for ((guard, checked), steps) in guards.iter_mut().zip(&checked).zip(&steps) {
            write(guard, checked, steps)?;
        }
        applied.extend(
            decoded.iter().map(|(records, _)| records.iter().map(Record::size).sum::<usize>()),
        );
        release_all(guards, WaitPolicy::Until(None))
    }
}

impl Part {
    /// Returns the records, which the session has verified, and their tables.
    fn decode(&self, store: &Store) -> Result<(Vec<Record<'_>>, Tables)> {
        let count = (self.last + 1 - self.first) as usize;
        let (mut records, mut offset) = (Vec::with_capacity(count), self.offset);
        for run in &self.runs {
            let mut rest = &run.records[std::mem::take(&mut offset)..];
            while !rest.is_empty() && records.len() < count {
                let (record, size) =
                    take_apart(rest).map_err(|it| store.inner.bad_record(self.shard, it))?;
                records.push(record);
                rest = &rest[size..];
            }
        }
        let ends = records.first().zip(records.last().filter(|last| !is_open(last)));
        if ends
            .is_none_or(|(first, last)| (first.sequence, last.sequence) != (self.first, self.last))
        {
            return Err(store
                .inner
                .bad_record(self.shard, "a wave does not continue the log with whole batches"));
        }
        let mut tables = Tables::new();
        store.inner.find_tables(self.shard, &records, Sequences::Same, &mut tables)?;
        Ok((records, tables))
    }
}

/// Finds all that a part needs, so that [`write`] cannot be blocked.
fn admit(
    guard: &mut ShardGuard<'_>,
    checked: &Checked<'_>,
    steps: &[slotcask_shard::Step<'_>],
) -> std::result::Result<(), WriteBlocked> {
    if !guard.state_ref().accepts_records() {
        return Err(Error::Closed.into());
    }
    checked.set_epoch(guard);
    guard.admit_part(steps, checked.beyond_steps())
}

/// Applies an admitted part. If that fails nevertheless, the wave must not become durable, so the store is poisoned.
fn write(
    guard: &mut ShardGuard<'_>,
    checked: &Checked<'_>,
    steps: &[slotcask_shard::Step<'_>],
) -> Result<()> {
    guard.pin(!mutants::active("follower_splits_part"));
    let written = checked.batches().try_for_each(|batch| {
        if let Some((Some(key), _)) = steps.get(batch.end + AHEAD) {
            guard.prefetch(*key);
        }
        checked.write(guard, steps, batch)
    });
    guard.pin(false);
    let Err(blocked) = written else { return Ok(()) };
    let cause = match blocked {
        WriteBlocked::Error(error) => format!("a wave of the leader could not be applied: {error}"),
        _ => "a wave of the leader needed more room than was found for it".to_owned(),
    };
    guard.shard().log.poison(cause.as_str());
    Err(guard.shard().poisoned(&cause))
}
