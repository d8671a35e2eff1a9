//! Removes expired values. Reads hide a value as soon as it expires; the upkeep of the shard then removes it with a
//! logged record.
//!
//! The expiry time of a value is in its record, in hints, and in the slots of fixed tables created with room for it.
//!
//! One round removes up to 4096 values without reading any row: if the keydir still points to the
//! listed location, the value there has expired. One log record lists up to 128 keys of a cask
//! table by hash. An ordered cask table removes expired keys from its tree right afterwards (`stale`). Until then, scans
//! skip them.

mod casks;
mod exact;
mod leased;
mod named;
mod release;
mod space;
mod stale;
mod unnamed;

pub(crate) use casks::RemovalCause;
pub use leased::LeasedKey;
pub(crate) use space::Freeing;
pub(crate) use stale::Passes;
pub(crate) use unnamed::Unnamed;

use crate::apply::{Change, Row, ShardGuard, WriteBlocked};
use crate::context::index_hash;
use crate::deadlines::{SlotPlace, stale_from};
use crate::error::Result;
use crate::shard::{Shard, Upkeep};
use crate::state::ShardState;
use slotcask_cask::KeyPlace;
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_format::slot::SlotKind;
use slotcask_io::{NoMemory, check_memory};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Maximum number of entries to check in one round of upkeep. The limit applies separately to cask
/// tables and fixed tables.
pub(crate) const EXPIRE_AT_ONCE: usize = 4096;
/// An expiry time that is always in the past.
pub(crate) const DUE: u64 = 0;
/// Number of slots to check while holding the shard lock.
const SLOTS_PER_HOLD: usize = 64;
/// An opening checks the memory limits each time it has listed this many slots.
const SLOTS_PER_CHECK: u32 = 1 << 16;
/// Number of new entries after which the lists are checked for stale ones.
const ADDED_PER_CHECK: usize = 4096;
const WHAT: &str = "the expiry times of a table";

/// Result of a round of expiry: the number of entries that were handled.
#[derive(Debug, Clone, Copy)]
pub enum Taken {
    /// All entries were handled.
    All(usize),
    /// The log had no room for the remaining entries.
    Refused(usize),
}

impl Taken {
    fn count(self) -> usize {
        let (Self::All(count) | Self::Refused(count)) = self;
        count
    }

    fn is_refused(self) -> bool {
        matches!(self, Self::Refused(_))
    }

    /// Adds up two attempts. The later attempt decides whether the result is `Refused`.
    fn then(self, later: Self) -> Self {
        match later {
            Self::All(count) => Self::All(self.count() + count),
            Self::Refused(count) => Self::Refused(self.count() + count),
        }
    }
}

impl Shard {
    /// Removes expired keys and logs their removal. The cost is proportional to the number of expired keys. The caller
    /// holds the upkeep lock. Returns whether any entries were due.
    pub(crate) fn expire_due(&self, upkeep: &mut Upkeep) -> Result<bool> {
        let now = self.timer.now_ms(&self.env);
        if self.role.follows() && !mutants::active("copy_expires") {
            // On a follower, the leader's log removes expired keys. Only stale entries are cleaned up here.
            self.forget_stale(now);
            return Ok(self.remove_stale_keys(&mut upkeep.passes, false));
        }
        let mut casks = self.expire_casks(now)?;
        let mut slots = self.expire_slots(now)?;
        let mut large = self.expire_large();
        let lacks_room = |all: [Taken; 3]| all.into_iter().any(Taken::is_refused);
        while lacks_room([casks, slots, large]) && self.log.try_grow().unwrap_or(false) {
            casks = casks.then(self.expire_casks(now)?);
            slots = slots.then(self.expire_slots(now)?);
            large = large.then(self.expire_large());
        }
        if lacks_room([casks, slots, large]) && self.checkpoint_would_free(upkeep) {
            // Free log space, as a blocked writer would.
            self.trim_log_held(upkeep, &mut || self.between())?;
        }
        upkeep.freeing.lacks_room = lacks_room([casks, slots, large]);
        self.settle_unnamed()?;
        let (casks, slots) = (casks.count(), slots.count());
        let more_expire = casks >= EXPIRE_AT_ONCE || slots == EXPIRE_AT_ONCE;
        if more_expire {
            self.expire_soon();
        }
        self.forget_stale(now);
        self.evict_due()?;
        Ok(self.remove_stale_keys(&mut upkeep.passes, more_expire)
            || casks + slots + large.count() > 0)
    }

    /// Returns whether this shard will have values to remove within `time`.
    pub(crate) fn expires_within(&self, time: Duration) -> bool {
        let until_ms = self.timer.now_ms(&self.env).saturating_add(time.as_millis() as u64);
        let removes = !self.role.follows() && self.lock().state_ref().epoch_open;
        let is_listed = || {
            let guard = self.lock();
            let next =
                [guard.state_ref().expiry.next_ms(), guard.state_ref().slot_expiry.next_ms()];
            next.into_iter().flatten().any(|at| at <= until_ms)
        };
        removes && (is_listed() || !self.due_tables(until_ms).is_empty())
    }

    /// Makes the next round of expiry follow at once.
    pub(crate) fn expire_soon(&self) {
        self.expire_more.store(true, Ordering::Relaxed);
        if self.options.background {
            self.bell.ring();
        }
    }

    /// True if values of a cask table may expire, or end with a lease.
    pub fn has_expiring(&self, table: u32) -> bool {
        let guard = self.lock();
        let expiry = &guard.state_ref().expiry;
        expiry.tables.contains_key(&table) || expiry.exact.as_ref().is_some_and(|it| it.has(table))
    }

    /// Returns the expired records of a cask table in ascending order. Records that have only just
    /// expired may be missing.
    pub fn expired(&self, table: u32) -> Vec<KeyPlace> {
        let now_ms = self.timer.now_ms(&self.env);
        let mut expired: Vec<KeyPlace> = {
            let guard = self.lock();
            let deadlines = guard.state_ref().expiry.tables.get(&table);
            deadlines.map_or_else(Vec::new, |deadlines| deadlines.due(now_ms).copied().collect())
        };
        expired.sort_unstable();
        expired
    }

    fn expire_slots(&self, now: u64) -> Result<Taken> {
        let mut due = {
            let mut guard = self.lock();
            let state = guard.state();
            if !state.epoch_open || state.closed {
                return Ok(Taken::All(0));
            }
            state.slot_expiry.take_due(now, EXPIRE_AT_ONCE)
        };
        let mut taken = 0;
        while !due.is_empty() {
            let mut guard = self.lock();
            for _ in 0..SLOTS_PER_HOLD {
                let Some(at) = due.pop() else { break };
                let Err(blocked) = self.expire_slot(&mut guard, at, now) else {
                    taken += 1;
                    continue;
                };
                // There is no room in the log. Reads hide the expired values, and the next round removes them.
                let state = guard.state();
                for at in due.drain(..).chain([at]) {
                    state.slot_expiry.add(DUE, at);
                }
                return match blocked {
                    WriteBlocked::Error(error) => Err(error),
                    _ => Ok(Taken::Refused(taken)),
                };
            }
        }
        Ok(Taken::All(taken))
    }

    fn expire_slot(
        &self,
        guard: &mut ShardGuard<'_>,
        at: SlotPlace,
        now: u64,
    ) -> std::result::Result<(), WriteBlocked> {
        let state = guard.state();
        let Some(deadline_ms) = state.slot_deadline(at).filter(|_| !state.closed) else {
            return Ok(());
        };
        if deadline_ms > now {
            state.slot_expiry.add(deadline_ms, at);
            return Ok(());
        }
        let table = state.table(at.table).expect("a slot of it has a deadline");
        let mut key = vec![0; table.schema().key_len as usize];
        table.writer().key_of(at.slot, &mut key);
        let row = Row::slot(at, index_hash(self.hash_seed, &key), deadline_ms);
        guard.write(row, &Change::remove(&key, RecordKind::Expire)).map(drop)
    }

    /// Cleans up the lists that have doubled. Measuring them visits all tables and leases, so this waits for new entries.
    fn forget_stale(&self, now: u64) {
        {
            let mut guard = self.lock();
            let state = guard.state();
            if state.expiry.added + state.slot_expiry.added < ADDED_PER_CHECK {
                return;
            }
            (state.expiry.added, state.slot_expiry.added) = (0, 0);
        }
        self.forget_stale_slots();
        self.forget_stale_records(now);
        self.forget_stale_leased();
        if !self.role.follows() {
            self.sweep_exact();
        }
    }

    /// Removes stale entries (of overwritten, cleared or dropped values) from the expiry list of
    /// slots, once the list has doubled. This keeps its memory proportional to the number of slots
    /// with an expiry time.
    fn forget_stale_slots(&self) {
        let mut places = {
            let mut guard = self.lock();
            let state = guard.state();
            let len = state.slot_expiry.len();
            if len < stale_from(state.slot_expiry_kept)
                || check_memory(WHAT, (len * size_of::<SlotPlace>()) as u64).is_err()
            {
                return;
            }
            state.slot_expiry.take_all()
        };
        // A concurrent write to a slot either adds its own entry or relies on one in `places`. In
        // the second case the slot has an expiry time, so the loop below keeps the entry.
        places.sort_unstable();
        places.dedup();
        let mut kept = 0;
        for places in places.chunks(SLOTS_PER_HOLD) {
            let mut guard = self.lock();
            let state = guard.state();
            for at in places {
                if let Some(deadline_ms) = state.slot_deadline(*at) {
                    state.slot_expiry.add(deadline_ms, *at);
                    kept += 1;
                }
            }
        }
        self.lock().state().slot_expiry_kept = kept;
    }

    /// Removes stale entries (of overwritten, deleted or merged records) from the expiry list of
    /// cask records, once the list has doubled. This keeps its memory proportional to the number of
    /// records with an expiry time.
    fn forget_stale_records(&self, now: u64) {
        let (mut listed, casks) = {
            let mut guard = self.lock();
            let state = guard.state();
            if state.expiry.len() < stale_from(state.expiry.kept) {
                return;
            }
            let listed = state.expiry.take_dated(now);
            (listed, state.casks.clone())
        };
        // Concurrent writes add their own entries.
        listed.retain_live(&casks);
        let mut guard = self.lock();
        let state = guard.state();
        state.expiry.append(listed);
        state.expiry.kept = state.expiry.len();
    }
}

impl ShardState {
    /// Expiry time of the value in a slot; `None` if there is no value, or it never expires.
    fn slot_deadline(&self, at: SlotPlace) -> Option<u64> {
        let table = self.table_ref(at.table)?;
        // A cleared table has fewer slots.
        if at.slot >= table.reader().slot_count() {
            return None;
        }
        let meta = table.writer().meta(at.slot);
        let vanishes = meta.kind == SlotKind::Live && meta.deadline_ms != 0;
        vanishes.then_some(meta.deadline_ms)
    }

    /// Lists the expiry times of all slots of a table. Called after an opening.
    pub(crate) fn list_deadlines(&mut self, id: u32) -> std::result::Result<(), NoMemory> {
        let Some(table) = self.table_ref(id).filter(|table| table.schema().deadlines) else {
            return Ok(());
        };
        for slot in 0..table.reader().slot_count() {
            if slot.is_multiple_of(SLOTS_PER_CHECK) {
                check_memory(WHAT, u64::from(SLOTS_PER_CHECK) * size_of::<SlotPlace>() as u64)?;
            }
            let at = SlotPlace { table: id, slot };
            if let Some(deadline_ms) = self.slot_deadline(at) {
                self.slot_expiry.add(deadline_ms, at);
            }
        }
        self.slot_expiry_kept = self.slot_expiry.len();
        Ok(())
    }
}
