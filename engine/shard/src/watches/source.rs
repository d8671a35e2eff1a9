//! Gives the hub of the watches access to the shards.

use crate::shard::Shard;
use crate::versions::{Known, Old, OldValue};
use parking_lot::Mutex;
use slotcask_format::history::{Epoch, History};
use slotcask_format::record::{Record, RecordKind};
use slotcask_log::{Cursor, LogError};
use slotcask_watch::{EpochMark, Ident, Place, Previous, ReadError, Run, Source, Standing};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Shards {
    shards: Vec<Arc<Shard>>,
    ident: Ident,
    /// By table: whether it has watchers, and whether any of them needs previous values.
    told: Mutex<BTreeMap<u32, (bool, bool)>>,
}

/// A position in the log of a shard.
#[derive(Debug)]
pub(super) struct Reader {
    shard: u8,
    cursor: Cursor,
}

fn mark_of(epoch: &Epoch) -> EpochMark {
    let mut id = [0; 8];
    id.copy_from_slice(&epoch.id[..8]);
    EpochMark { number: epoch.number, id }
}

/// Returns the last sequence that `place` has in common with the shard's epoch history, or `None`
/// if they have not diverged.
fn parted(history: &History, shard: usize, place: Place, last: u64, follows: bool) -> Option<u64> {
    let own = history.epochs.iter().find(|epoch| epoch.number == place.epoch.number);
    let is_known = place.epoch.number == 0 || own.is_some_and(|own| mark_of(own) == place.epoch);
    if !is_known && follows && place.epoch.number > history.last() {
        // The leader has not announced that epoch yet.
        return None;
    }
    let is_later = |epoch: &&Epoch| {
        epoch.number > place.epoch.number || (!is_known && epoch.number == place.epoch.number)
    };
    let cut = history.epochs.iter().filter(is_later).map(|epoch| epoch.cuts[shard]).min();
    let last = if follows { u64::MAX } else { last };
    let common = cut.unwrap_or(u64::MAX).min(last);
    (place.sequence > common || !is_known).then_some(common.min(place.sequence))
}

impl Shards {
    pub(super) const fn new(shards: Vec<Arc<Shard>>, ident: Ident) -> Self {
        Self { shards, ident, told: Mutex::new(BTreeMap::new()) }
    }

    fn shard(&self, shard: u8) -> &Shard {
        &self.shards[usize::from(shard)]
    }

    fn value_of(&self, shard: u8, table: u32, key: &[u8], old: Old) -> Previous {
        let has_passed = |deadline_ms: u64| deadline_ms != 0 && deadline_ms <= old.now_ms;
        match old.value {
            OldValue::Copied(_, deadline_ms) if has_passed(deadline_ms) => Previous::Absent,
            OldValue::Copied(value, _) => Previous::Value(value),
            OldValue::Below(layers) => {
                let previous = |row: slotcask_large::Row<'_>| {
                    row.live(old.now_ms)
                        .map_or(Previous::Absent, |value| Previous::Value(value.into()))
                };
                layers
                    .upgrade()
                    .and_then(|layers| layers.get(key, previous).ok())
                    .unwrap_or(Previous::Unavailable)
            }
            OldValue::At(at) => {
                let shard = self.shard(shard);
                // A merge may have replaced the file. Then the previous value is unknown.
                match shard.shelf.read_uncached(at) {
                    Ok(Some(record)) if record.table() == table && record.key() == key => {
                        match record.deadline_ms().is_some_and(has_passed) {
                            true => Previous::Absent,
                            false => Previous::Value(record.value().into()),
                        }
                    }
                    _ => Previous::Unavailable,
                }
            }
        }
    }
}

impl Source for Shards {
    type Reader = Reader;

    fn ident(&self) -> Ident {
        self.ident
    }

    fn accepted(&self, shard: u8) -> u64 {
        self.shard(shard).lock().last_sequence()
    }

    fn durable(&self, shard: u8) -> u64 {
        self.shard(shard).log.durable()
    }

    fn oldest(&self, shard: u8) -> u64 {
        self.shard(shard).log.oldest()
    }

    fn epoch(&self, number: Option<u32>) -> EpochMark {
        let history = self.shards[0].history.lock();
        let mut epochs = history.epochs.iter().rev();
        let found = epochs.find(|epoch| number.is_none_or(|number| epoch.number == number));
        found.map(mark_of).unwrap_or_default()
    }

    fn standing(&self, shard: u8, place: Place) -> Standing {
        let at = self.shard(shard);
        let (last, follows) = (at.lock().last_sequence(), at.role.follows());
        let history = at.history.lock();
        if let Some(common) = parted(&history, usize::from(shard), place, last, follows) {
            return Standing::Parted(common);
        }
        if place.sequence + 1 < at.log.oldest() { Standing::Gone } else { Standing::Kept }
    }

    fn reader(&self, shard: u8, from: u64) -> Result<Reader, ReadError> {
        let cursor = self.shard(shard).log.cursor(from).map_err(|_| ReadError::Gone)?;
        Ok(Reader { shard, cursor: cursor.by_flush() })
    }

    fn read(
        &self,
        reader: &mut Reader,
        max: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Run>, ReadError> {
        match self.shard(reader.shard).log.read_run(&mut reader.cursor, max, out) {
            Ok(run) => Ok(run.map(|run| Run {
                last: run.last,
                epoch: run.epoch,
                time_ms: run.time_floor_ms,
            })),
            Err(LogError::Gone(_)) => Err(ReadError::Gone),
            Err(error) => Err(ReadError::Failed(error.to_string())),
        }
    }

    fn previous(&self, shard: u8, record: &Record<'_>) -> Previous {
        if record.kind == RecordKind::RangeDelete {
            return Previous::Unavailable;
        }
        let known = self.shard(shard).lock().state_ref().replaced_by(record.table, record.sequence);
        match known {
            Known::Unknown => Previous::Unavailable,
            Known::Nothing => Previous::Absent,
            Known::Old(old) => self.value_of(shard, record.table, record.key, old),
        }
    }

    fn watched(&self, table: u32, watchers: usize, previous: usize) {
        let mut told = self.told.lock();
        let (now, before) =
            ((watchers > 0, previous > 0), told.get(&table).copied().unwrap_or_default());
        if now == before {
            return;
        }
        told.insert(table, now);
        if !now.0 {
            told.remove(&table);
        }
        for shard in &self.shards {
            if now.0 != before.0 {
                shard.role.note_reader();
                let mut watched = shard.watched.write();
                if now.0 {
                    watched.insert(table)
                } else {
                    watched.remove(&table)
                };
            }
            if now.1 != before.1 {
                let mut guard = shard.lock();
                let next = guard.next_sequence();
                guard.state().keep_previous(table, next, now.1);
            }
        }
    }

    fn keeps_for_watchers(&self) -> bool {
        self.shards[0].log.has_led()
    }

    fn watchers_lack(&self, table: u32, after: &[u64], is_all: bool) {
        for (shard, after) in self.shards.iter().zip(after) {
            shard.log.note_watchers(table, after.saturating_add(1), is_all);
        }
    }

    fn now(&self) -> Duration {
        self.shards[0].env.clock.monotonic()
    }
}
