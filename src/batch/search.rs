//! Finds the writes of a batch to a key: linearly in small batches, by an index in large ones.

use super::{Batch, Operation};
use slotcask_typed::{Span, Writes};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::{Bound, RangeBounds};

/// Maximum number of operations for a linear search.
const SEARCHED_MAX: usize = 32;

/// The newest operation by hash of the key.
#[derive(Debug, Default)]
pub(super) struct Newest {
    hasher: RandomState,
    by_hash: HashMap<u64, usize>,
}

impl Newest {
    /// Adds operation `number`. Returns the previous operation with the same hash.
    fn add(&mut self, number: usize, operation: &Operation) -> Option<usize> {
        let hash = self.hasher.hash_one((operation.table.id(), operation.key.as_slice()));
        self.by_hash.insert(hash, number)
    }
}

/// The newest operation on each key, by table, if that operation is a put.
#[derive(Debug, Default)]
pub(super) struct Sorted {
    by_table: BTreeMap<u32, BTreeMap<Vec<u8>, usize>>,
    /// Number of operations that were added.
    len: usize,
}

impl Batch {
    /// Returns the first `limit` puts to a range of a table, in the given direction.
    pub(crate) fn puts_in(
        &mut self,
        table: u32,
        span: &Span,
        descending: bool,
        limit: usize,
    ) -> Writes {
        let mut writes = Writes::new();
        if self.operations.is_empty() {
            return writes;
        }
        let sorted = self.sorted.get_or_insert_default();
        for (number, operation) in self.operations.iter().enumerate().skip(sorted.len) {
            let keys = sorted.by_table.entry(operation.table.id()).or_default();
            match operation.value {
                Some(_) => keys.insert(operation.key.clone(), number),
                None => keys.remove(&operation.key),
            };
        }
        sorted.len = self.operations.len();
        let Some(keys) = sorted.by_table.get(&table) else { return writes };
        // One bound only: `range` panics if the end lies before the start.
        let mut rest = keys.range::<Vec<u8>, _>(match descending {
            true => (Bound::Unbounded, span.1.as_ref()),
            false => (span.0.as_ref(), Bound::Unbounded),
        });
        while writes.len() < limit
            && let Some((key, number)) = if descending { rest.next_back() } else { rest.next() }
            && span.contains(key)
        {
            writes.insert(key.clone(), self.operations[*number].value.clone());
        }
        writes
    }

    pub(super) fn push(&mut self, mut operation: Operation) {
        let count = self.operations.len();
        if let Some(newest) = &mut self.newest {
            operation.before = newest.add(count, &operation);
        } else if count == SEARCHED_MAX {
            let mut newest = Box::<Newest>::default();
            for (number, known) in self.operations.iter_mut().enumerate() {
                known.before = newest.add(number, known);
            }
            operation.before = newest.add(count, &operation);
            self.newest = Some(newest);
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.add(&operation, &self.operations);
        }
        self.operations.push(operation);
    }

    /// Removes the newest operation.
    pub(super) fn pop(&mut self) -> Option<Operation> {
        let operation = self.operations.pop()?;
        if let Some(Newest { hasher, by_hash }) = self.newest.as_deref_mut() {
            let hash = hasher.hash_one((operation.table.id(), operation.key.as_slice()));
            match operation.before {
                Some(before) => by_hash.insert(hash, before),
                None => by_hash.remove(&hash),
            };
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.remove(&operation, &self.operations);
        }
        self.sorted.take_if(|sorted| sorted.len > self.operations.len());
        Some(operation)
    }

    /// Index of the newest operation on a key.
    pub(super) fn newest_of(&self, table: u32, key: &[u8]) -> Option<usize> {
        let is_it = |operation: &Operation| operation.table.id() == table && operation.key == key;
        let Some(newest) = &self.newest else { return self.operations.iter().rposition(is_it) };
        let first = newest.by_hash.get(&newest.hasher.hash_one((table, key))).copied();
        let mut chain = std::iter::successors(first, |at| self.operations[*at].before);
        chain.find(|at| is_it(&self.operations[*at]))
    }
}
