//! The ownership of hash slots, at the same moment as the rows of an evaluation.

use super::View;
use slotcask::Error;
use slotcask_groups::{Access, State, Use, hash_slot};
use std::sync::Arc;

impl View<'_> {
    /// The state of the group. A leader changes it only in a batch of its own, so it holds for a whole batch.
    pub fn ownership(&mut self) -> Result<Arc<State>, Error> {
        if let Some(state) = &self.evaluation.ownership {
            return Ok(Arc::clone(state));
        }
        let state = match &self.evaluation.frozen {
            Some(frozen) => self.keyspace.ownership_in(|table, key| frozen.stored(table, key))?,
            None => self.keyspace.current_ownership()?,
        };
        if self.evaluation.frozen.is_some() || self.evaluation.is_exclusive {
            self.evaluation.ownership = Some(Arc::clone(&state));
        }
        Ok(state)
    }

    /// Returns whether the sweeper may change the rows of a key. It leaves those of other groups to their move or purge:
    /// a head arrives after its parts.
    pub(super) fn may_sweep(&mut self, key: &[u8]) -> Result<bool, Error> {
        if !self.keyspace.has_hash_slots() {
            return Ok(true);
        }
        let state = self.ownership()?;
        Ok(self.keyspace.ownership.access(&state, hash_slot::of(key), Use::Write) == Access::Here)
    }
}
