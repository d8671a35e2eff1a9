//! Tells watchers that expired rows have gone without their keys, by a skip record that names the table.
//!
//! Merges also run while the log takes no record: before the first write of an opening, on a full disk, and on a follower
//! until its promotion. The table then *owes* its record. The
//! manifest that drops the rows lists such tables, so the debt outlasts the opening.

use crate::apply::{ShardGuard, WriteBlocked};
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_cask::Vanished;
use slotcask_format::record::{RecordKind, SLOT_NONE, record_size};
use slotcask_log::{Append, Urgency};
use std::collections::BTreeSet;

/// The records of expiries that a shard owes, or has logged.
#[derive(Debug, Default)]
pub struct Unnamed {
    owing: BTreeSet<u32>,
    /// The manifest may list tables.
    is_listed: bool,
    /// The last record of rows that a spill or merge may drop. It must be durable before they are gone.
    pub(crate) logged: u64,
}

impl Unnamed {
    pub(crate) fn of(listed: &BTreeSet<u32>) -> Self {
        Self { owing: listed.clone(), is_listed: !listed.is_empty(), logged: 0 }
    }

    /// Returns the tables that the next manifest must list.
    pub(crate) fn list(&mut self) -> BTreeSet<u32> {
        self.is_listed |= !self.owing.is_empty();
        self.owing.clone()
    }
}

impl ShardGuard<'_> {
    /// Logs that expired rows leave a table without their keys.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the log has no room.
    pub fn log_unnamed(&mut self, table: u32) -> std::result::Result<(), WriteBlocked> {
        self.reserve(record_size(0, 0, 0), Urgency::Reserve)?;
        let (slot, kind) = (SLOT_NONE, RecordKind::Skip);
        let (extension, key, value) = (&[][..], &[][..], &[][..]);
        let sequence = self.append(Append { table, slot, kind, flags: 0, extension, key, value });
        self.state().unnamed.logged = sequence;
        Ok(())
    }

    /// Notes that expired rows of a table go without their keys.
    pub(crate) fn owe(&mut self, table: u32) {
        self.state().unnamed.owing.insert(table);
    }

    /// Logs the owed records, as far as the log takes them.
    pub(crate) fn settle(&mut self) {
        while let Some(table) = self.state_ref().unnamed.owing.first().copied()
            && self.state_ref().accepts_records()
            && !self.shard.role.follows()
            && self.log_unnamed(table).is_ok()
        {
            self.state().unnamed.owing.remove(&table);
        }
    }
}

impl Shard {
    /// Returns the tables to list in the manifest that drops these expired rows of cask tables.
    pub(crate) fn unnamed_with(&self, vanished: &[Vanished]) -> BTreeSet<u32> {
        let mut guard = self.lock();
        if !guard.state_ref().epoch_open || guard.is_dormant() || self.role.follows() {
            vanished.iter().for_each(|gone| guard.owe(gone.table));
        }
        guard.state().unnamed.list()
    }

    /// Logs the owed records, and then takes their tables out of the manifest.
    pub(super) fn settle_unnamed(&self) -> Result<()> {
        let mut guard = self.lock();
        guard.settle();
        let unnamed = &mut guard.state().unnamed;
        if unnamed.owing.is_empty() && std::mem::take(&mut unnamed.is_listed) {
            let logged = unnamed.logged;
            drop(guard);
            self.wait_durable(logged, None)?;
            // Without room for this, the next opening logs the records again.
            match self.log.commit_state(|state| state.unnamed.clone_from(&self.unnamed_with(&[]))) {
                Err(error) if !error.is_out_of_resources() => {
                    return Err(Error::of_log(error, self.id()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether the log will get records of expiries, even without writes.
    pub fn has_expiries(&self) -> bool {
        let guard = self.lock();
        let state = guard.state_ref();
        state.expiry.len() + state.slot_expiry.len() + state.unnamed.owing.len() > 0
            || !state.large.expiries.is_empty()
    }
}
