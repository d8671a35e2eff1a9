//! Notices rows that get the same key in the new map.
//!
//! A copy whose key is taken merges two rows, unless it meets its own earlier copy. That is possible only if a run begins
//! with rows in the new map, or resumes one that spans shards without waves. In such a run, a row with an equal value counts as that copy.

use super::read::Row;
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
        if is_first || resumes && !self.is_near(self.new) {
            let has_rows = self.has_rows(transaction, self.new)?;
            self.stage(transaction, &self.repeats_key(), has_rows.then_some(&[]))?;
            // The merged rows of an earlier run in place were dropped with its map.
            if !has_rows
                && self.is_in_place()
                && transaction
                    .get_row(&self.guard, MERGED)?
                    .is_some_and(|it| it == self.name.as_bytes())
            {
                self.stage(transaction, MERGED, None)?;
            }
        }
        Ok(())
    }

    /// Refuses the first copy whose key is taken, or marks the guard. Returns whether this call has staged that mark.
    pub(super) fn check_keys(
        &self,
        transaction: &Running<R>,
        copies: &[Copied],
    ) -> Outcome<bool, R> {
        let (is_strict, old) = (self.guard.has_strict_migrations(), self.old.name());
        if !is_strict && transaction.get_row(&self.guard, MERGED)?.is_some() {
            return Ok(false);
        }
        let may_repeat = transaction.get_row(&self.guard, &self.repeats_key())?.is_some();
        let mut keys = BTreeSet::new();
        for (Row { key, value, .. }, origin) in copies {
            let found = self.copy_of(transaction, key).map_err(|it| stopped_by(it, old, origin))?;
            if keys.insert(key) && found.is_none_or(|found| may_repeat && found == *value) {
                continue;
            }
            let (row, key) = (shown(origin), shown(key));
            let what = format!("gives row {row} of {old:?} the key {key}, which another row has");
            let remedy = "make the function give it another key, or leave it out";
            return self.doubt(transaction, &what, remedy).map(|()| true);
        }
        Ok(false)
    }

    /// Reports that the new map may be wrong. A strict store refuses; another marks the guard, which keeps the old map.
    pub(super) fn doubt(
        &self,
        transaction: &Running<R>,
        what: &str,
        remedy: &str,
    ) -> Outcome<(), R> {
        // The cause may be the work of another caller, with which this step conflicts.
        transaction.with_reads(|_, _| Ok(()))?;
        let name = self.name;
        if self.guard.has_strict_migrations() {
            return Err(refusal(format!("{name:?} {what}; {remedy}")).into());
        }
        tracing::warn!(
            map = self.old.name(),
            "the migration {name:?} {what}; the old map keeps all rows"
        );
        let first = transaction.get_row(&self.guard, MERGED)?.unwrap_or_else(|| name.into());
        self.stage(transaction, MERGED, Some(&first))
    }

    /// Reads a row of the new map, in the transaction if it can.
    pub(super) fn copy_of(
        &self,
        transaction: &Running<R>,
        key: &[u8],
    ) -> Outcome<Option<Vec<u8>>, R> {
        match self.is_near(self.new) {
            true => transaction.get_row(self.new, key),
            false => self.new.get_with(key, <[u8]>::to_vec),
        }
    }
}
