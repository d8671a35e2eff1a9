//! Tells watchers of expired rows.
//!
//! No list in memory has the expiry times. So while a table's keys [must be named](Shard::names_expired), the shard's
//! thread *sweeps* it: it searches for expired rows, and logs a removal for each. Spills, merges and gap marks wait for
//! that. In other tables, and if a sweep is far behind, they drop the rows, and the table [owes](ShardGuard::owe) a record without keys.

use super::LargeState;
use crate::WaitPolicy;
use crate::apply::{Change, Row, ShardGuard, WriteBlocked};
use crate::error::{Error, Result};
use crate::expiry::Taken;
use crate::shard::Shard;
use slotcask_format::record::RecordKind;
use slotcask_format::span::KeySpan;
use slotcask_large::{Expired, Part, View};
use std::collections::BTreeMap;

/// Expired rows wait this long for a sweep. A sweep that has failed also waits this long.
const PATIENCE_MS: u64 = 60_000;
/// The sweeps of a shard pass this many bytes of other rows in a millisecond, and can save up for a second.
const BYTES_PER_MS: u64 = 32 << 10;
const SAVED_MS: u64 = 1000;
/// Interval between two looks for tables that need a sweep.
const LOOK_MS: u64 = 100;
/// Number of keys to remove while holding the shard lock.
const KEYS_PER_HOLD: usize = 64;

type Blocking<T> = std::result::Result<T, WriteBlocked>;

/// The tables that may have rows with expiry times.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    tables: BTreeMap<u32, Expiring>,
    /// The time of the next look, and the time that the sweeps so far have used up.
    look_ms: u64,
    used_ms: u64,
}

#[derive(Debug, Default)]
struct Expiring {
    /// The log has the removal of each row that has expired before this time.
    due_ms: u64,
    /// Gap marks hide expired rows from the next sweep.
    has_gaps: bool,
    sweep: Option<Sweep>,
    retry_ms: u64,
}

#[derive(Debug)]
struct Sweep {
    /// The first key that remains.
    rest: Vec<u8>,
    /// The earliest expiry time of the rows that it has passed, and of those that were written since its start.
    next_ms: u64,
}

impl Expiries {
    /// Notes the expiry time of a new row.
    #[inline(never)]
    pub(crate) fn note(&mut self, table: u32, at_ms: u64) {
        let new = || Expiring { due_ms: at_ms, ..Expiring::default() };
        let expiring = self.tables.entry(table).or_insert_with(new);
        expiring.due_ms = expiring.due_ms.min(at_ms);
        expiring.sweep.iter_mut().for_each(|it| it.next_ms = it.next_ms.min(at_ms));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    pub(super) fn forget(&mut self, table: u32) {
        self.tables.remove(&table);
    }
}

impl LargeState {
    /// Notes the expiry times in the layers of a table.
    pub(super) fn note_layers(&mut self, table: u32) {
        if let Some(at_ms) = self.parts.get(&table).and_then(|it| it.layers().first_expiry_ms()) {
            self.expiries.note(table, at_ms);
        }
    }
}

impl ShardGuard<'_> {
    /// The state of a table, unless it has no expiring rows.
    fn expiring(&mut self, table: u32) -> Option<&mut Expiring> {
        self.state().large.expiries.tables.get_mut(&table)
    }

    /// Returns the time of the rows that may go: `now_ms`, or less if later ones wait for a sweep.
    pub(super) fn drop_time(&mut self, table: u32, now_ms: u64) -> u64 {
        let due_ms = self.expiring(table).map_or(u64::MAX, |it| it.due_ms);
        let waits = due_ms <= now_ms
            && now_ms - due_ms < PATIENCE_MS
            && !self.shard.lacks_space()
            && !self.shard.role.follows()
            && self.shard.names_expired(table);
        if waits { due_ms - 1 } else { now_ms }
    }

    /// Returns whether a gap mark may hide the rows that have expired at `now_ms`. Reads alone cause no record.
    pub(crate) fn may_hide_expired(&mut self, table: u32, now_ms: u64) -> bool {
        let may = self.drop_time(table, now_ms) == now_ms;
        self.expiring(table).into_iter().for_each(|it| it.has_gaps |= may && it.due_ms <= now_ms);
        may
    }

    /// Notes that the rows which have expired at `time_ms` are about to go, and returns that time.
    pub(super) fn dropping(&mut self, table: u32, time_ms: u64) -> u64 {
        if self.expiring(table).is_some_and(|it| it.due_ms <= time_ms) {
            self.owe(table);
        }
        time_ms
    }
}

impl Shard {
    /// Does a step of each sweep that is due, and counts the steps. The caller holds the upkeep lock, so no spill runs.
    pub(crate) fn sweep_large(&self) -> Taken {
        if !self.large.is_used() {
            return Taken::All(0);
        }
        let (now_ms, mut guard) = (self.timer.now_ms(&self.env), self.lock());
        let expiries = &mut guard.state().large.expiries;
        if now_ms < expiries.look_ms.max(expiries.used_ms) {
            return Taken::All(0);
        }
        drop(guard);
        let (mut steps, mut look_ms, mut is_refused) = (0, now_ms + LOOK_MS, false);
        for table in self.due_sweeps(now_ms) {
            let stepped = self.sweep(table);
            steps += usize::from(stepped.is_ok());
            is_refused |= matches!(stepped, Err(WriteBlocked::Log(_)));
            match stepped {
                Ok(true) => continue,
                Ok(false) => self.expire_soon(),
                Err(_) => {}
            }
            look_ms = 0;
        }
        self.lock().state().large.expiries.look_ms = look_ms;
        if is_refused { Taken::Refused(steps) } else { Taken::All(steps) }
    }

    /// Sweeps at full speed, so that a merge on request finds no row that must wait.
    pub(super) fn finish_sweeps(&self) -> Result<()> {
        for table in self.due_sweeps(self.timer.now_ms(&self.env)) {
            loop {
                let (upkeep, made) = (self.upkeep.lock(), self.lock().made());
                self.check_open()?;
                let stepped = self.sweep(table);
                drop(upkeep);
                match stepped {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(blocked) => self.wait(blocked, made, WaitPolicy::Until(None))?,
                }
            }
        }
        Ok(())
    }

    fn due_sweeps(&self, now_ms: u64) -> Vec<u32> {
        let guard = self.lock();
        let may_log = guard.state_ref().accepts_records() && !self.role.follows();
        let tables = guard.state_ref().large.expiries.tables.iter().take_while(|_| may_log);
        let due = tables.filter(|(_, it)| it.due_ms.max(it.retry_ms) <= now_ms);
        due.map(|(table, _)| *table).filter(|table| self.names_expired(*table)).collect()
    }

    /// Does a step of a table's sweep. Returns whether that has ended. A blocked step is repeated.
    fn sweep(&self, table: u32) -> Blocking<bool> {
        let (now_ms, mut guard) = (self.timer.now_ms(&self.env), self.lock());
        let part = guard.state_ref().large.parts.get(&table).cloned();
        let (Some(part), Some(expiring)) = (part, guard.expiring(table)) else { return Ok(true) };
        let new = || Sweep { rest: Vec::new(), next_ms: u64::MAX };
        let (start, view) = (expiring.sweep.get_or_insert_with(new).rest.clone(), part.view());
        drop(guard);
        let found = view.expired(&start, now_ms);
        if let Ok(Expired { keys, passed, .. }) = &found {
            let mut guard = self.lock();
            let used_ms = &mut guard.state().large.expiries.used_ms;
            *used_ms =
                now_ms.saturating_sub(SAVED_MS).max(*used_ms) + passed.div_ceil(BYTES_PER_MS);
            drop(guard);
            keys.chunks(KEYS_PER_HOLD)
                .try_for_each(|it| self.remove_expired((table, &part), &view, it))?;
        }
        self.flush_between();
        let mut guard = self.lock();
        if guard.expiring(table).is_some_and(|it| std::mem::take(&mut it.has_gaps)) {
            guard.owe(table);
        }
        // A clear forgets the table.
        let Some(expiring) = guard.expiring(table) else { return Ok(true) };
        let Some(sweep) = expiring.sweep.take() else { return Ok(true) };
        let Ok(found) = found else {
            // The read has counted its damage. Watchers learn that they must check their keys.
            expiring.retry_ms = now_ms + PATIENCE_MS;
            guard.owe(table);
            return Ok(true);
        };
        match (found.rest, sweep.next_ms.min(found.next_ms.unwrap_or(u64::MAX))) {
            (Some(rest), next_ms) => {
                expiring.sweep = Some(Sweep { rest, next_ms });
                return Ok(false);
            }
            (None, u64::MAX) => guard.state().large.expiries.forget(table),
            (None, next_ms) => expiring.due_ms = next_ms,
        }
        Ok(true)
    }

    /// Logs the expiry of the keys that have not changed since `view`. A clear or drop has changed all.
    fn remove_expired(
        &self,
        (table, part): (u32, &Part),
        view: &View,
        keys: &[Vec<u8>],
    ) -> Blocking<()> {
        let mut guard = self.lock();
        if !guard.state_ref().accepts_records() {
            return Err(Error::Closed.into());
        }
        for key in
            keys.iter().filter(|key| !part.has_changed(&KeySpan::of_key(key), view.sequence()))
        {
            let change = Change::remove(key, RecordKind::Expire);
            guard.state().unnamed.logged = guard.write(Row::Large(table, part), &change)?;
        }
        Ok(())
    }
}
