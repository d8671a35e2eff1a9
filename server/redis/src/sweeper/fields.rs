//! Removes the expired fields of hashes, as the [schedule](crate::keyspace::timers) asks.
//!
//! A look at a key reads its head in a snapshot. If there is work, the sweeper tries one commit, and looks again. So a
//! conflict or a lost request loses nothing.

use super::{BUSY_PAUSE, IDLE_PAUSE, RETRY_PAUSE, observe};
use crate::backend::format::{Head, Kind};
use crate::error::CommandError;
use crate::keyspace::Keyspace;
use crate::keyspace::tables::{Slot, Slots};
use crate::keyspace::timers::{Timer, is_timer_key};
use crate::keyspace::view::{Evaluation, View};
use crate::server::Server;
use crate::types::value::lifetime;
use slotcask::{CaskTable, Durability, Error, Snapshot, WriteOptions};
use std::time::Duration;
use tokio::runtime::Handle;

/// Maximum number of keys that one step looks at.
const KEYS_MAX: usize = 256;

/// Maximum number of fields that one commit removes.
const FIELDS_MAX: usize = 1024;

/// Room in a transaction for the removal of one field, in bytes.
const FIELD_SIZE: usize = 8 << 10;

/// A key that fails alone gets its next look after this time, or after its next write.
const FAILED_PAUSE_MS: u64 = 10_000;

/// The state of the removal while its server leads.
#[derive(Debug)]
pub struct Fields {
    meta: CaskTable,
    observed: Slots,
    /// Tables whose timer rows must be read.
    unread: Slots,
    /// Maximum number of fields, and so of keys, in the next commit. It shrinks beside busy or damaged keys.
    budget: usize,
    /// Only the first failure is logged, because it repeats.
    has_warned: bool,
}

impl Fields {
    /// Begins, continues or ends the removal. Returns the longest pause before the next step.
    pub fn step(
        state: &mut Option<Self>,
        server: &Server,
        runtime: &Handle,
        leads: bool,
    ) -> Duration {
        let keyspace = &server.keyspace;
        if !leads {
            state.take().inspect(|fields| fields.end(keyspace));
        } else if state.is_none() && keyspace.may_have_timed_hashes() {
            *state = Self::begin(keyspace);
        }
        let pause = state.as_mut().map_or(Ok(IDLE_PAUSE), |fields| fields.work(server, runtime));
        pause.unwrap_or_else(|error| {
            tracing::debug!(%error, "expired fields of hashes cannot be removed now");
            RETRY_PAUSE
        })
    }

    fn begin(keyspace: &Keyspace) -> Option<Self> {
        let (meta, mut unread) = (keyspace.find(Slot::META).ok()??.cask.clone(), Slots::default());
        Slot::all_of_keys().for_each(|slot| unread.add(slot));
        keyspace.owners.timers.reset(true);
        Some(Self {
            meta,
            observed: Slots::default(),
            unread,
            budget: FIELDS_MAX,
            has_warned: false,
        })
    }

    fn end(&self, keyspace: &Keyspace) {
        let tables = self.observed.iter().filter_map(|slot| keyspace.find(slot).ok()?);
        tables.for_each(|table| table.cask.observe(None));
        keyspace.owners.timers.reset(false);
    }

    fn work(&mut self, server: &Server, runtime: &Handle) -> Result<Duration, Error> {
        let (keyspace, schedule) = (&server.keyspace, &server.keyspace.owners.timers.schedule);
        self.gather(keyspace)?;
        let mut now_ms = server.cluster.as_ref().map(|cluster| cluster.time_ms());
        if now_ms.is_none() {
            keyspace.store().begin_at(&mut now_ms, None)?;
        }
        let now_ms = now_ms.unwrap_or_default();
        let taken = std::iter::from_fn(|| schedule.lock().take(now_ms));
        let taken = Vec::from_iter(taken.take(self.budget.min(KEYS_MAX)));
        let mut due = if taken.is_empty() { taken } else { self.look(keyspace, taken, now_ms)? };
        // A commit to several shards would give waves to a store of an earlier release.
        due.sort_by_key(|timer| keyspace.shard_of(&timer.key));
        for timers in due.chunk_by(|a, b| keyspace.shard_of(&a.key) == keyspace.shard_of(&b.key)) {
            let pause_ms = self.remove(server, runtime, timers);
            timers.iter().for_each(|timer| self.add(keyspace, timer, now_ms + pause_ms));
        }
        let mut schedule = schedule.lock();
        let left = schedule
            .next_ms()
            .map_or(IDLE_PAUSE, |at| Duration::from_millis(at.saturating_sub(now_ms)));
        // More work gathers in a short pause, so no write ends that.
        let pause = if left.is_zero() { left } else { left.clamp(BUSY_PAUSE, IDLE_PAUSE) };
        schedule.asleep_until_ms =
            if pause > BUSY_PAUSE { now_ms + pause.as_millis() as u64 } else { 0 };
        Ok(pause)
    }

    fn add(&self, keyspace: &Keyspace, timer: &Timer, at_ms: u64) {
        let row = (timer.slot, self.meta.hash_of(&timer.key));
        keyspace.owners.timers.schedule.lock().add(row, &timer.key, at_ms);
    }

    /// Schedules the keys of timer rows that the observers of keys may have missed.
    fn gather(&mut self, keyspace: &Keyspace) -> Result<(), Error> {
        let schedule = &keyspace.owners.timers.schedule;
        let new = std::mem::take(&mut schedule.lock().new);
        for timer in new {
            let row = (timer.slot, self.meta.hash_of(&timer.key));
            let is_known = schedule.lock().has(row);
            if !is_known {
                self.add(keyspace, &timer, 0);
            }
        }
        std::mem::take(&mut schedule.lock().cleared).iter().for_each(|slot| self.unread.add(slot));
        observe(keyspace, &mut self.observed)?;
        if !self.unread.is_empty() {
            self.read_rows(keyspace)?;
            self.unread = Slots::default();
            // The rows may name a table that is newer than the observers.
            observe(keyspace, &mut self.observed)?;
        }
        Ok(())
    }

    fn read_rows(&self, keyspace: &Keyspace) -> Result<(), Error> {
        // A snapshot waits for the writes in progress, which new observers may have missed.
        drop(keyspace.store().snapshot()?);
        let (mut moved, buffered) =
            (Vec::new(), WriteOptions::new().durability(Durability::Buffered));
        for row in self.meta.iter().take_while(|_| !keyspace.owners.is_stopped()) {
            let (key, row) = match row {
                Err(error) if error.is_corruption() => continue,
                row => row?,
            };
            let timer = is_timer_key(&key).then_some(&row[..]).and_then(Timer::from_row);
            let Some(timer) = timer.filter(|timer| self.unread.has(timer.slot)) else { continue };
            let own = keyspace.timer_key(timer.slot, &timer.key);
            // `slotcask reshard` has moved the hash to another shard.
            if *key != own && keyspace.feature.cluster.is_none() {
                self.meta.put_with(own, &row, &buffered)?;
                moved.push(key);
            }
            self.add(keyspace, &timer, 0);
        }
        if !moved.is_empty() {
            keyspace.store().sync()?;
        }
        moved.iter().try_for_each(|key| self.meta.delete_with(key, &buffered).map(drop))
    }

    /// Returns the keys that need a commit, and schedules or forgets the others.
    fn look(
        &self,
        keyspace: &Keyspace,
        mut taken: Vec<Timer>,
        now_ms: u64,
    ) -> Result<Vec<Timer>, Error> {
        // A snapshot has all writes that observers have reported, and its reads do not count as uses for eviction.
        let put_back = |_: &Error| taken.iter().for_each(|timer| self.add(keyspace, timer, now_ms));
        let snapshot = keyspace.store().snapshot().inspect_err(put_back)?;
        let ownership = keyspace.has_hash_slots().then(|| keyspace.ownership.latest());
        taken.retain(|timer| {
            if ownership.as_ref().is_some_and(|state| !keyspace.ownership.shows(state, &timer.key))
            {
                // The hash is arriving, or a purge deletes it with its timer row.
                let has_timer =
                    self.meta.size_on_disk(keyspace.timer_key(timer.slot, &timer.key)) > 0;
                if has_timer {
                    self.add(keyspace, timer, now_ms + IDLE_PAUSE.as_millis() as u64);
                    return false;
                }
            }
            let row = (timer.slot, self.meta.hash_of(&timer.key));
            match self.due_ms(keyspace, &snapshot, timer) {
                Ok(Some(at_ms)) if at_ms <= now_ms => return true,
                Ok(Some(at_ms)) => self.add(keyspace, timer, at_ms),
                Ok(None) => keyspace.owners.timers.schedule.lock().forget(row),
                Err(error) if error.is_corruption() => {
                    self.add(keyspace, timer, now_ms + FAILED_PAUSE_MS)
                }
                Err(_) => self.add(keyspace, timer, now_ms + RETRY_PAUSE.as_millis() as u64),
            }
            false
        });
        Ok(taken)
    }

    /// The time from which a key needs a commit; `None` if it has neither expiry times nor a timer row.
    fn due_ms(
        &self,
        keyspace: &Keyspace,
        at: &Snapshot,
        timer: &Timer,
    ) -> Result<Option<u64>, Error> {
        let stored = keyspace.find(timer.slot)?.map(|table| table.cask.at(at).get(&timer.key));
        Ok(match stored.transpose()?.flatten().as_deref().and_then(lifetime) {
            Some(lifetime) => Some(lifetime.first_ms),
            None => (self.meta.size_on_disk(keyspace.timer_key(timer.slot, &timer.key)) > 0)
                .then_some(0),
        })
    }

    /// Tries one commit for keys of one shard. Returns the milliseconds before the next look at them.
    fn remove(&mut self, server: &Server, runtime: &Handle, timers: &[Timer]) -> u64 {
        let budget = self.budget.min(server.keyspace.transaction_max() / FIELD_SIZE);
        let result = commit(server, runtime, timers, (budget / timers.len()).max(1));
        self.budget = if matches!(result, Ok(true)) {
            FIELDS_MAX.min(2 * self.budget)
        } else {
            (budget / 2).max(1)
        };
        match result {
            Ok(true) => 0,
            Err(error) if budget <= 1 => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(%error, "the expired fields of a hash cannot be removed, and keep their space for now");
                }
                FAILED_PAUSE_MS
            }
            _ => BUSY_PAUSE.as_millis() as u64,
        }
    }
}

/// Removes up to `count` fields from each key. Returns false after a conflict, or if the keys are locked.
fn commit(
    server: &Server,
    runtime: &Handle,
    timers: &[Timer],
    count: usize,
) -> Result<bool, CommandError> {
    if let Some(cluster) = &server.cluster {
        let kind = Kind::ExpireFields { count: count as u32, timers: timers.to_vec() };
        let answer =
            server.ask_leader(cluster, runtime, Head { kind, ..Head::default() }.encode())?;
        return match answer.replies.is_empty() {
            true => Ok(answer.done > 0),
            false => Err(CommandError::text(String::from_utf8_lossy(&answer.replies))),
        };
    }
    let mut evaluation = Evaluation::default();
    let mut view = View::new(&server.keyspace, &mut evaluation);
    let written = view.expire_fields(timers, count);
    match written.and_then(|is_free| Ok(is_free && view.commit(true, drop)?.is_some())) {
        Err(CommandError::Store(Error::WouldBlock | Error::Conflict)) => Ok(false),
        result => result,
    }
}
