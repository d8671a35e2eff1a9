//! Changes the catalogue of shards: logs the change, applies it, and removes files of dropped tables.

use crate::apply::{WaitPolicy, in_one_wave};
use crate::error::{Error, Result};
use crate::shard::{Shard, Upkeep};
use crate::state::NewTable;
use parking_lot::MutexGuard;
use slotcask_format::mutants;
use slotcask_format::record::{RecordKind, SLOT_NONE, record_size};
use slotcask_format::schema::{Ddl, DdlAction};
use slotcask_log::{Append, Urgency};
use std::time::Duration;

/// A change waits this long for an upkeep lock while it holds others. After this many attempts it keeps them.
const UPKEEP_WAIT: Duration = Duration::from_millis(10);
const UPKEEP_ATTEMPTS: u32 = 4;

/// Logs and applies `ddl` on all these shards, which ascend, or on none. No checkpoint can run in the meantime. `new` has
/// the slots or the keydir of a new table for each shard. Returns the sequence on the last shard.
///
/// With waves, the change of several shards begins a wave. A follower's shards then all reach it before any passes it.
///
/// # Errors
/// Fails like a write if a log has no room.
pub fn log_ddl(shards: &[&Shard], ddl: &Ddl, new: &mut [NewTable]) -> Result<u64> {
    let (value, kind) = (ddl.encode(), ddl.action.record_kind());
    let urgency = if kind == RecordKind::CreateTable { Urgency::Normal } else { Urgency::Reserve };
    let (table, slot, flags) = (ddl.table, SLOT_NONE, 0);
    let record = Append { table, slot, kind, flags, extension: &[], key: &[], value: &value };
    let is_lost = ddl.action == DdlAction::Drop && mutants::active("drop_not_logged");
    loop {
        let upkeeps = lock_upkeeps(shards);
        let mut guards = Vec::from_iter(shards.iter().map(|shard| shard.lock()));
        if guards.iter().any(|guard| guard.state_ref().closed) {
            return Err(Error::Closed);
        }
        if shards.len() > 1 && !mutants::active("catalogue_joins_wave") {
            guards.iter_mut().for_each(|guard| guard.split_flush());
        }
        let reserved = in_one_wave(&mut guards, |_, guard| {
            guard.reserve(record_size(0, 0, value.len()), urgency)?;
            Ok(true)
        });
        let Err((at, blocked)) = reserved else {
            let mut sequence = 0;
            for (guard, new) in guards.iter_mut().zip(new) {
                sequence = if is_lost { guard.last_sequence() } else { guard.append(record) };
                let (number, new) =
                    (guard.shard().number, std::mem::replace(new, NewTable::Nothing));
                guard.state().apply(number, ddl, sequence, new);
            }
            return Ok(sequence);
        };
        let made = guards[at].made();
        drop((guards, upkeeps));
        shards[at].wait(blocked, made, WaitPolicy::Until(None))?;
    }
}

/// Takes the upkeep locks of all these shards. While one is busy with a checkpoint, the others go on with theirs.
fn lock_upkeeps<'a>(shards: &[&'a Shard]) -> Vec<MutexGuard<'a, Upkeep>> {
    let attempts = if shards.len() > 1 { UPKEEP_ATTEMPTS } else { 0 };
    for _ in 0..attempts {
        let try_lock = |shard: &&'a Shard| shard.upkeep.try_lock_for(UPKEEP_WAIT).ok_or(*shard);
        match shards.iter().map(try_lock).collect() {
            Ok(all) => return all,
            Err(busy) => drop(busy.upkeep.lock()),
        }
    }
    shards.iter().map(|shard| shard.upkeep.lock()).collect()
}

impl Shard {
    /// As [`log_ddl`], for this shard alone.
    ///
    /// # Errors
    /// Fails like a write if the log has no room.
    pub fn log_ddl(&self, ddl: &Ddl, new: &mut NewTable) -> Result<u64> {
        log_ddl(&[self], ddl, std::slice::from_mut(new))
    }

    /// Removes a dropped table from the manifest, and then deletes its files.
    ///
    /// # Errors
    /// Returns I/O errors. The next opening deletes any files that are left.
    pub fn forget_table(&self, table: u32) -> Result<()> {
        let _upkeep = self.upkeep.lock();
        let dir = &self.log.ident().dir;
        let of_fixed = |error| Error::of_fixed(error, self.id(), "");
        // Without files, the logged drop is enough: the manifest may list the table until the next checkpoint.
        if !slotcask_fixed::has_files(&self.env, dir, table).map_err(of_fixed)? {
            return Ok(());
        }
        self.log
            .commit_state(|manifest| manifest.tables.retain(|state| state.table != table))
            .map_err(|error| Error::of_log(error, self.id()))?;
        slotcask_fixed::remove_files(&self.env, dir, table).map_err(of_fixed)?;
        self.env.disk.sync_dir(dir).map_err(|error| Error::of_io(error, self.id()))?;
        Ok(())
    }
}
