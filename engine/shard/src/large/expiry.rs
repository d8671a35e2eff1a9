//! Tells watchers of expired rows.
//!
//! The expiry times of a large table may not fit into memory. So while its keys [must be named](Shard::names_expired),
//! the shard's thread *sweeps* it: it logs a removal for each expired row, and [lists](super::expiries) the next ones.
//! Another sweep is due when the list has run out. Spills, merges and gap marks wait for these removals. In other tables,
//! and if a sweep is far behind, they drop the rows, and the table [owes](ShardGuard::owe) a record without keys.

use super::LargeState;
use super::expiries::Times;
use crate::WaitPolicy;
use crate::apply::{Change, Row, ShardGuard, WriteBlocked};
use crate::error::{Error, Result};
use crate::expiry::{EXPIRE_AT_ONCE, Taken};
use crate::shard::Shard;
use slotcask_format::record::RecordKind;
use slotcask_format::span::KeySpan;
use slotcask_large::{Expiring, Part, View};

/// Expired rows wait this long for a sweep. A read that has failed also waits this long.
const PATIENCE_MS: u64 = 60_000;
/// The sweeps of a shard pass this many bytes of other rows in a millisecond, and can save up for a second.
const BYTES_PER_MS: u64 = 32 << 10;
const SAVED_MS: u64 = 1000;
/// Interval between two looks for tables with expired rows.
const LOOK_MS: u64 = 100;
/// Number of keys to remove while holding the shard lock.
const KEYS_PER_HOLD: usize = 64;

type Blocking<T> = std::result::Result<T, WriteBlocked>;

/// A table at the start of a step, and the time.
struct Seen<'a> {
    table: u32,
    part: &'a Part,
    view: View,
    now_ms: u64,
}

impl LargeState {
    /// Notes the expiry times in the layers of a table.
    pub(super) fn note_layers(&mut self, table: u32) {
        if let Some(at_ms) = self.parts.get(&table).and_then(|it| it.layers().first_expiry_ms()) {
            self.expiries.note(table, at_ms, None);
        }
    }
}

impl ShardGuard<'_> {
    fn times(&mut self, table: u32) -> Option<&mut Times> {
        self.state().large.expiries.tables.get_mut(&table)
    }

    fn due_ms(&mut self, table: u32) -> u64 {
        self.times(table).map_or(u64::MAX, |times| times.due_ms())
    }

    /// Returns the time of the rows that may go: `now_ms`, or less if later ones wait for their removal. They do not
    /// wait if the shard [lacks space](Shard::lacks_space), which the caller asks before it takes the shard lock.
    pub(super) fn drop_time(&mut self, table: u32, now_ms: u64, lacks_space: bool) -> u64 {
        let due_ms = self.due_ms(table);
        let waits = due_ms <= now_ms
            && now_ms - due_ms < PATIENCE_MS
            && !lacks_space
            && !self.shard.role.follows()
            && self.shard.names_expired(table);
        if waits { due_ms - 1 } else { now_ms }
    }

    /// Returns whether a gap mark may hide the rows that have expired at `now_ms`. Reads alone cause no record.
    pub(crate) fn may_hide_expired(&mut self, table: u32, now_ms: u64) -> bool {
        // A gap mark frees no space.
        let may = self.drop_time(table, now_ms, false) == now_ms;
        self.times(table).into_iter().for_each(|it| it.has_gaps |= may && it.due_ms() <= now_ms);
        may
    }

    /// Notes that the rows which have expired at `time_ms` are about to go, and returns that time.
    pub(super) fn dropping(&mut self, table: u32, time_ms: u64) -> u64 {
        if self.due_ms(table) <= time_ms {
            self.owe(table);
        }
        time_ms
    }
}

impl Shard {
    /// Does a step for each table with expired rows, and counts the steps. The caller holds the upkeep lock, so no spill
    /// runs.
    pub(crate) fn expire_large(&self) -> Taken {
        let now_ms = self.large.is_used().then(|| self.timer.now_ms(&self.env));
        let Some(now_ms) =
            now_ms.filter(|it| *it >= self.lock().state_ref().large.expiries.look_ms)
        else {
            return Taken::All(0);
        };
        let (mut steps, mut look_ms, mut is_refused) = (0, now_ms + LOOK_MS, false);
        for table in self.due_tables(now_ms) {
            let may_sweep = self.lock().state_ref().large.expiries.used_ms <= now_ms;
            match self.step_expiry(table, (now_ms, may_sweep)) {
                Ok(false) => continue,
                Ok(true) => steps += 1,
                Err(blocked) => is_refused |= matches!(blocked, WriteBlocked::Log(_)),
            }
            if self.lock().due_ms(table) <= now_ms {
                look_ms = 0;
            }
        }
        if steps > 0 && look_ms == 0 {
            self.expire_soon();
        }
        self.lock().state().large.expiries.look_ms = look_ms;
        if is_refused { Taken::Refused(steps) } else { Taken::All(steps) }
    }

    /// Removes the expired rows at full speed, so that a merge on request finds none that must wait.
    pub(super) fn finish_expiry(&self) -> Result<()> {
        let now_ms = self.timer.now_ms(&self.env);
        for table in self.due_tables(now_ms) {
            loop {
                let (upkeep, made) = (self.upkeep.lock(), self.lock().made());
                self.check_open()?;
                let stepped = self.step_expiry(table, (now_ms, true));
                drop(upkeep);
                match stepped {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(blocked) => self.wait(blocked, made, WaitPolicy::Until(None))?,
                }
            }
        }
        Ok(())
    }

    pub(crate) fn due_tables(&self, now_ms: u64) -> Vec<u32> {
        let guard = self.lock();
        let may_log = guard.state_ref().accepts_records() && !self.role.follows();
        let tables = guard.state_ref().large.expiries.tables.iter().take_while(|_| may_log);
        let due = tables.filter(|(_, times)| times.due_ms() <= now_ms);
        due.map(|(table, _)| *table).filter(|table| self.names_expired(*table)).collect()
    }

    /// Removes listed rows that have expired at `now_ms`, and does a step of a sweep that is due. Returns false if there
    /// was nothing to do. A blocked step is repeated.
    fn step_expiry(&self, table: u32, (now_ms, may_sweep): (u64, bool)) -> Blocking<bool> {
        let mut guard = self.lock();
        let part = guard.state_ref().large.parts.get(&table).cloned();
        let times = guard.times(table).filter(|times| times.retry_ms <= now_ms);
        let (Some(part), Some(times)) = (part, times) else { return Ok(false) };
        let due = times.list.iter().take_while(|(at_ms, _)| *at_ms <= now_ms);
        let due = Vec::from_iter(due.take(EXPIRE_AT_ONCE / 16).cloned());
        let sweeps = may_sweep && times.known_ms <= now_ms;
        if sweeps && times.rest.is_none() {
            (times.rest, times.end_ms) = (Some(Vec::new()), u64::MAX);
        }
        let sweep = times.rest.clone().filter(|_| sweeps).map(|start| (start, times.end_ms));
        let seen = Seen { table, part: &part, view: part.view(), now_ms };
        drop(guard);
        let mut is_read = self.expire_listed(&seen, &due)?;
        if let Some((start, end_ms)) = sweep {
            match seen.view.expiring(&start, (now_ms, end_ms)) {
                Ok(found) => self.sweep(&seen, found)?,
                Err(_) => is_read = false,
            }
        }
        self.flush_between();
        // A read that fails has counted its damage. Watchers learn that they must check their keys.
        let mut guard = self.lock();
        let Some(times) = guard.times(table) else { return Ok(false) };
        times.retry_ms = if is_read { 0 } else { now_ms + PATIENCE_MS };
        if std::mem::take(&mut times.has_gaps) || !is_read {
            guard.owe(table);
        }
        Ok(sweeps || !due.is_empty())
    }

    /// Removes the rows of due entries, unless they have been written again. Returns false if one could not be read.
    fn expire_listed(&self, seen: &Seen<'_>, due: &[(u64, Vec<u8>)]) -> Blocking<bool> {
        let (mut expired, mut is_read) = (Vec::new(), true);
        for (_, key) in due {
            match seen.view.get(key, |row| (1..=seen.now_ms).contains(&row.expires_ms)) {
                Ok(has_expired) => expired.extend(has_expired.then_some(&key[..])),
                Err(_) => is_read = false,
            }
        }
        self.remove_expired(seen, &expired)?;
        let mut guard = self.lock();
        guard
            .times(seen.table)
            .into_iter()
            .for_each(|times| due.iter().for_each(|it| times.unlist(it)));
        Ok(is_read)
    }

    /// Removes the expired rows that a step of a sweep has found, and lists the others.
    fn sweep(&self, seen: &Seen<'_>, Expiring { rows, passed, rest }: Expiring) -> Blocking<()> {
        let (expired, later): (Vec<_>, Vec<_>) = rows.iter().partition(|it| it.0 <= seen.now_ms);
        let mut guard = self.lock();
        let used_ms = &mut guard.state().large.expiries.used_ms;
        *used_ms =
            seen.now_ms.saturating_sub(SAVED_MS).max(*used_ms) + passed.div_ceil(BYTES_PER_MS);
        drop(guard);
        self.remove_expired(seen, &Vec::from_iter(expired.iter().map(|(_, key)| &key[..])))?;
        for rows in later.chunks(KEYS_PER_HOLD) {
            let mut guard = self.lock();
            // A clear forgets the table.
            if guard.times(seen.table).is_some() {
                let expiries = &mut guard.state().large.expiries;
                rows.iter().for_each(|(at_ms, key)| expiries.note(seen.table, *at_ms, Some(key)));
            }
        }
        if let Some(times) = self.lock().times(seen.table).filter(|times| times.rest.is_some()) {
            times.rest = rest;
            if times.rest.is_none() {
                times.known_ms = times.end_ms;
            }
        }
        Ok(())
    }

    /// Logs the expiry of the keys that have not changed since they were seen. A clear or drop has changed all.
    fn remove_expired(&self, seen: &Seen<'_>, keys: &[&[u8]]) -> Blocking<()> {
        let has_changed = |key| seen.part.has_changed(&KeySpan::of_key(key), seen.view.sequence());
        for keys in keys.chunks(KEYS_PER_HOLD) {
            let mut guard = self.lock();
            if !guard.state_ref().accepts_records() {
                return Err(Error::Closed.into());
            }
            for key in keys.iter().filter(|key| !has_changed(key)) {
                let change = Change::remove(key, RecordKind::Expire);
                guard.state().unnamed.logged =
                    guard.write(Row::Large(seen.table, seen.part), &change)?;
            }
        }
        Ok(())
    }
}
