//! Finds the writes of a batch to a key: linearly in small batches, by an index in large ones.

use super::{Batch, Operation};
use slotcask_typed::{Span, Writes};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::ops::{Bound, RangeBounds};

/// Maximum number of operations for a linear search.
const SEARCHED_MAX: usize = 32;

/// The newest operation by hash of the key.
#[derive(Debug, Default)]
pub(super) struct Newest {
    hasher: RandomState,
    by_hash: HashMap<u64, usize, BuildHasherDefault<Hashed>>,
    /// For each operation, the previous one with the same hash.
    before: Vec<Option<usize>>,
}

/// Passes on a number that is a keyed hash already.
#[derive(Default)]
struct Hashed(u64);

impl Hasher for Hashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().map_or(0, |hash| u64::from_le_bytes(*hash));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Newest {
    fn of(operations: &[Operation]) -> Box<Self> {
        let mut newest = Box::<Self>::default();
        operations.iter().for_each(|operation| newest.push(operation));
        newest
    }

    fn hash(&self, operation: &Operation) -> u64 {
        self.hasher.hash_one((operation.table.id(), operation.key.as_slice()))
    }

    fn push(&mut self, operation: &Operation) {
        let before = self.by_hash.insert(self.hash(operation), self.before.len());
        self.before.push(before);
    }

    /// Removes `operation`, which is the last.
    fn pop(&mut self, operation: &Operation) {
        let hash = self.hash(operation);
        match self.before.pop().flatten() {
            Some(before) => self.by_hash.insert(hash, before),
            None => self.by_hash.remove(&hash),
        };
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

    pub(super) fn push(&mut self, operation: Operation) {
        if let Some(newest) = self.newest.get_mut() {
            newest.push(&operation);
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.add(&operation, &self.operations);
        }
        self.operations.push(operation);
    }

    /// Removes the newest operation.
    pub(super) fn pop(&mut self) -> Option<Operation> {
        let operation = self.operations.pop()?;
        if let Some(newest) = self.newest.get_mut() {
            newest.pop(&operation);
        }
        if let Some(ledger) = &mut self.ledger {
            ledger.remove(&operation, &self.operations);
        }
        self.sorted.take_if(|sorted| sorted.len > self.operations.len());
        Some(operation)
    }

    /// Index of the newest operation on a key.
    pub(super) fn newest_of(&self, table: u32, key: &[u8]) -> Option<usize> {
        // Keys often differ only at their ends.
        let is_it =
            |it: &Operation| it.key.last() == key.last() && it.table.id() == table && it.key == key;
        if self.operations.len() <= SEARCHED_MAX {
            return self.operations.iter().rposition(is_it);
        }
        let newest = self.newest.get_or_init(|| Newest::of(&self.operations));
        let first = newest.by_hash.get(&newest.hasher.hash_one((table, key))).copied();
        let mut chain = std::iter::successors(first, |at| newest.before[*at]);
        chain.find(|at| is_it(&self.operations[*at]))
    }
}
