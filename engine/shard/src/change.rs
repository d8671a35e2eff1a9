//! Changes the catalogue on one shard: logs the change, applies it, and removes files of dropped tables.

use crate::apply::WaitPolicy;
use crate::error::{Error, Result};
use crate::shard::Shard;
use crate::state::NewTable;
use slotcask_format::mutants;
use slotcask_format::record::{RecordKind, SLOT_NONE, record_size};
use slotcask_format::schema::{Ddl, DdlAction};
use slotcask_log::{Append, Urgency};

impl Shard {
    /// Logs and applies `ddl`, and returns its sequence. No checkpoint can run in the meantime. `new` contains the
    /// slots or the keydir of a new table.
    ///
    /// # Errors
    /// Fails like a write if the log has no room.
    pub fn log_ddl(&self, ddl: &Ddl, new: &mut NewTable) -> Result<u64> {
        let value = ddl.encode();
        let kind = ddl.action.record_kind();
        let urgency =
            if kind == RecordKind::CreateTable { Urgency::Normal } else { Urgency::Reserve };
        loop {
            let (blocked, made) = {
                let upkeep = self.upkeep.lock();
                let mut guard = self.lock();
                if guard.state().closed {
                    return Err(Error::Closed);
                }
                match guard.reserve(record_size(0, 0, value.len()), urgency) {
                    Ok(()) => {
                        let append = Append {
                            table: ddl.table,
                            slot: SLOT_NONE,
                            kind,
                            flags: 0,
                            extension: &[],
                            key: &[],
                            value: &value,
                        };
                        let dropped =
                            ddl.action == DdlAction::Drop && mutants::active("drop_not_logged");
                        let sequence =
                            if dropped { guard.last_sequence() } else { guard.append(append) };
                        let new = std::mem::replace(new, NewTable::Nothing);
                        guard.state().apply(self.number, ddl, sequence, new);
                        drop(guard);
                        drop(upkeep);
                        return Ok(sequence);
                    }
                    Err(refusal) => (refusal.into(), guard.made()),
                }
            };
            self.wait(blocked, made, WaitPolicy::Until(None))?;
        }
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
