//! Range reads of transactions.
//!
//! A range steps over the keys that the transaction has deleted, and over expired keys. The transaction remembers each
//! such run of keys, and later ranges skip it. A loop of pops therefore visits each key at most twice.

use super::TransactionBackend;
use crate::either::MapTable;
use crate::reads::{Read, Scanned};
use crate::store::StoreHandle;
use slotcask_shard::scan::{Cursor, Sources};
use slotcask_shard::{KeySpan, Result};
use slotcask_typed::Span;
use std::ops::Bound::{self, Excluded, Included};

/// Narrows `part` to the keys between two bounds, which are given in the direction of the scan. `None` leaves an end as
/// it is.
fn between(part: &KeySpan, [first, last]: [Option<Bound<&[u8]>>; 2], descending: bool) -> KeySpan {
    let (from, to) = if descending { (last, first) } else { (first, last) };
    KeySpan::of(from.unwrap_or(part.bounds().0), to.unwrap_or(part.bounds().1))
}

/// The parts of a range that were read, each with all its keys in ascending order.
type Parts = Vec<(KeySpan, Vec<Vec<u8>>)>;

/// The keys of a table in order.
pub(crate) trait KeyWalk {
    /// Goes before the first key of a range.
    fn begin(&mut self, span: &KeySpan, descending: bool);

    /// Returns the next key.
    fn next(&mut self, backend: &mut TransactionBackend) -> Result<Option<&[u8]>>;
}

impl KeyWalk for (&Scanned, Option<Cursor>) {
    fn begin(&mut self, span: &KeySpan, descending: bool) {
        let cursor = self.1.insert(self.0.cursor(span));
        if descending {
            cursor.turn();
        }
    }

    #[inline]
    fn next(&mut self, _: &mut TransactionBackend) -> Result<Option<&[u8]>> {
        Ok(self.1.as_mut().and_then(|cursor| cursor.advance().then(|| cursor.key())))
    }
}

impl TransactionBackend {
    /// As [`TransactionBackend::scan`], for a table that has its keys in memory.
    pub(super) fn scan_sources(
        &mut self,
        (table, sources): (MapTable, Sources),
        (span, descending): (&Span, bool),
        f: &mut dyn FnMut(&mut Self, &[u8]) -> Result<bool>,
    ) -> Result<Read> {
        let id = table.head().id;
        let scanned = Scanned { table, sources, parts: Vec::new() };
        let parts = self.scan((id, &mut (&scanned, None)), span, descending, f)?;
        Ok(Scanned { parts, ..scanned }.into())
    }

    /// Adds the shards of a table to the transaction.
    pub(crate) fn join_all(
        &mut self,
        store: &StoreHandle,
        mut shards: impl Iterator<Item = usize>,
    ) -> Result<()> {
        self.enter(|batch| shards.try_for_each(|shard| batch.join(store, shard)))
    }

    /// Calls `f` with the keys of a range until `f` returns false. Leaves out the keys that the transaction has deleted,
    /// and those that an earlier range found expired.
    pub(crate) fn scan(
        &mut self,
        (table, walk): (u32, &mut impl KeyWalk),
        (from, to): &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut Self, &[u8]) -> Result<bool>,
    ) -> Result<Parts> {
        let mut parts = Parts::new();
        let mut rest =
            KeySpan::of(from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice));
        let (mut runs, mut goes_on) = (Vec::new(), true);
        while goes_on
            && let Some(mut part) =
                self.skipped.entry(table).or_default().next_outside(&mut rest, descending)
        {
            walk.begin(&part, descending);
            // `live` counts the keys up to and including the last one that has a value.
            let (mut keys, mut live) = (Vec::<Vec<u8>>::new(), 0_usize);
            let mut end_run = |keys: &[Vec<u8>], live: usize, next: Option<&[u8]>| {
                if live < keys.len() {
                    let before = live.checked_sub(1).map(|at| Excluded(&keys[at][..]));
                    runs.push(between(&part, [before, next.map(Excluded)], descending));
                }
            };
            while goes_on && let Some(key) = walk.next(self)? {
                self.found_nothing = self.batch.has_deleted(table, key);
                if !self.found_nothing {
                    goes_on = f(self, key)?;
                }
                if !self.found_nothing {
                    end_run(&keys, live, Some(key));
                    live = keys.len() + 1;
                }
                keys.push(key.to_vec());
            }
            match keys.last() {
                Some(last) if !goes_on => {
                    part = between(&part, [None, Some(Included(last))], descending);
                }
                _ => end_run(&keys, live, None),
            }
            if descending {
                keys.reverse();
            }
            parts.push((part, keys));
        }
        // Later ranges may skip the runs only now, when the returned read covers them.
        let skipped = self.skipped.entry(table).or_default();
        runs.into_iter().for_each(|run| skipped.insert(run));
        Ok(parts)
    }
}
