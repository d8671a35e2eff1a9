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

/// The newest operation on each key, by table.
#[derive(Debug, Default)]
pub(super) struct Sorted {
    by_table: BTreeMap<u32, BTreeMap<Vec<u8>, usize>>,
    /// Number of operations that were added.
    len: usize,
}

impl Batch {
    /// Returns the writes to a range of a table, in the given direction. Stops after `limit` puts.
    pub(crate) fn writes_in(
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
            keys.insert(operation.key.clone(), number);
        }
        sorted.len = self.operations.len();
        let Some(keys) = sorted.by_table.get(&table) else { return writes };
        // One bound only: `range` panics if the end lies before the start.
        let mut rest = keys.range::<Vec<u8>, _>(match descending {
            true => (Bound::Unbounded, span.1.as_ref()),
            false => (span.0.as_ref(), Bound::Unbounded),
        });
        let mut puts = 0;
        while puts < limit
            && let Some((key, number)) = if descending { rest.next_back() } else { rest.next() }
            && span.contains(key)
        {
            let value = self.operations[*number].value.clone();
            puts += usize::from(value.is_some());
            writes.insert(key.clone(), value);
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
        self.operations.push(operation);
    }

    /// The operations on a key, newest first.
    pub(super) fn of_key<'a>(
        &'a self,
        table: u32,
        key: &[u8],
    ) -> impl Iterator<Item = &'a Operation> {
        let newest = self.newest.as_deref();
        let known =
            |newest: &Newest| newest.by_hash.get(&newest.hasher.hash_one((table, key))).copied();
        let mut next = match newest {
            Some(newest) => known(newest),
            None => self.operations.len().checked_sub(1),
        };
        let operations = std::iter::from_fn(move || {
            let operation = &self.operations[next?];
            next = if newest.is_some() { operation.before } else { next?.checked_sub(1) };
            Some(operation)
        });
        operations.filter(move |operation| operation.table.id() == table && operation.key == key)
    }
}
