//! Range reads of transactions.
//!
//! A range steps over the keys that the transaction has deleted, and over expired keys. The transaction remembers each
//! such run of keys, and later ranges skip it. A loop of pops therefore visits each key at most twice.

use super::TransactionBackend;
use crate::reads::{Read, Scanned};
use slotcask_shard::scan::Source;
use slotcask_shard::{KeySpan, Result};
use slotcask_typed::Span;
use std::ops::Bound::{self, Excluded, Included};

/// Narrows `part` to the keys between two bounds, which are given in the direction of the scan. `None` leaves an end as
/// it is.
fn between(part: &KeySpan, [first, last]: [Option<Bound<&[u8]>>; 2], descending: bool) -> KeySpan {
    let (from, to) = if descending { (last, first) } else { (first, last) };
    KeySpan::of(from.unwrap_or(part.bounds().0), to.unwrap_or(part.bounds().1))
}

impl TransactionBackend {
    /// Calls `f` with the keys of a range until `f` returns false. Leaves out the keys that the transaction has deleted,
    /// and those that an earlier range found expired.
    pub(super) fn scan(
        &mut self,
        (table, sources): (u32, Vec<(usize, Source)>),
        (from, to): &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut Self, &[u8]) -> Result<bool>,
    ) -> Result<Read> {
        let mut scanned = Scanned { table, sources, parts: Vec::new() };
        let mut rest =
            KeySpan::of(from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice));
        let (mut runs, mut goes_on) = (Vec::new(), true);
        while goes_on
            && let Some(mut part) =
                self.skipped.entry(table).or_default().next_outside(&mut rest, descending)
        {
            let mut cursor = scanned.cursor(&part);
            if descending {
                cursor.turn();
            }
            // `live` counts the keys up to and including the last one that has a value.
            let (mut keys, mut live) = (Vec::<Vec<u8>>::new(), 0_usize);
            let mut end_run = |keys: &[Vec<u8>], live: usize, next: Option<&[u8]>| {
                if live < keys.len() {
                    let before = live.checked_sub(1).map(|at| Excluded(&keys[at][..]));
                    runs.push(between(&part, [before, next.map(Excluded)], descending));
                }
            };
            while goes_on && cursor.advance() {
                let key = cursor.key();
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
            scanned.parts.push((part, keys));
        }
        // Later ranges may skip the runs only now, when the returned read covers them.
        let skipped = self.skipped.entry(table).or_default();
        runs.into_iter().for_each(|run| skipped.insert(run));
        Ok(scanned.into())
    }
}
