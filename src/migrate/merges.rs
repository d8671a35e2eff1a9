//! Notices rows that get the same key in the new map.
//!
//! A copy whose key is taken merges two rows, unless it meets its own earlier copy. That is possible only if a run begins
//! with rows in the new map, or resumes one that spans shards. In such a run, a row with an equal value counts as that copy.

use super::read::{self, Row};
use super::run::{Copied, Run};
use super::{Running, refusal, shown, stopped_by};
use crate::backing::{Backing, Outcome};
use crate::store::MERGED;
use slotcask_typed::BackendTable;
use std::collections::BTreeSet;

impl<R, S, T, W> Run<'_, R, S, T, W>
where
    R: Backing,
    S: Backing<Backend = R::Backend, Error = R::Error>,
    T: Backing<Backend = R::Backend, Error = R::Error>,
    W: BackendTable<R::Backend>,
{
    /// The key in the guard while the run may meet its own copies.
    fn repeats_key(&self) -> Vec<u8> {
        format!("{}\0repeats", self.name).into_bytes()
    }

    /// Records whether the run may meet its own copies. `is_first`: the step has no cursor. `resumes`: it begins a call.
    pub(super) fn note_repeats(
        &self,
        transaction: &Running<R>,
        is_first: bool,
        resumes: bool,
    ) -> Outcome<(), R> {
        let near = self.is_near(self.new).then_some(transaction);
        if is_first || resumes && near.is_none() {
            let has_rows = read::part(self.new, near, None, 1)?.position.is_some();
            self.stage(transaction, &self.repeats_key(), has_rows.then_some(&[]))?;
        }
        Ok(())
    }

    /// Refuses the first copy whose key is taken, or marks the guard. Returns whether this call has staged that mark.
    pub(super) fn check_keys(
        &self,
        transaction: &Running<R>,
        copies: &[Copied],
    ) -> Outcome<bool, R> {
        let (is_strict, old, new) = (self.guard.has_strict_migrations(), self.old.name(), self.new);
        if !is_strict && transaction.get_row(&self.guard, MERGED)?.is_some() {
            return Ok(false);
        }
        let may_repeat = transaction.get_row(&self.guard, &self.repeats_key())?.is_some();
        let mut keys = BTreeSet::new();
        for (Row { key, value, .. }, origin) in copies {
            let found = match self.is_near(new) {
                true => transaction.get_row(new, key),
                false => new.get_with(key, <[u8]>::to_vec),
            };
            let found = found.map_err(|error| stopped_by(error, old, origin))?;
            if keys.insert(key) && found.is_none_or(|found| may_repeat && found == *value) {
                continue;
            }
            // The row may be the work of another caller, with which this step conflicts.
            transaction.with_reads(|_, _| Ok(()))?;
            let (name, row, key) = (self.name, shown(origin), shown(key));
            if is_strict {
                return Err(refusal(format!(
                    "{name:?} gives row {row} of {old:?} the key {key}, which another row has; make the function give it another key, or leave it out"
                )).into());
            }
            tracing::warn!(migration = name, map = old, %row, %key, "a migrated row replaces another, and more may follow; the old map keeps all rows");
            return self.stage(transaction, MERGED, Some(&[])).map(|()| true);
        }
        Ok(false)
    }
}
