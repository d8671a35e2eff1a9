//! The writes that a transaction has buffered for one table.

use crate::cluster::wire::request::Life;
use slotcask_typed::Span;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

/// Each key is either put or deleted. The puts are kept apart, so that a range never steps over deletes.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub puts: BTreeMap<Vec<u8>, (Vec<u8>, Life)>,
    pub deletes: BTreeSet<Vec<u8>>,
    /// For the start and direction of a range, the key up to which the transaction has deleted all rows of its snapshot.
    /// The next range from that start begins there, so a loop of pops takes linear time.
    pub emptied: HashMap<(Bound<Vec<u8>>, bool), Vec<u8>>,
}

impl Pending {
    /// The write of a key; `Some(None)` for a delete.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&(Vec<u8>, Life)>> {
        self.puts.get(key).map(Some).or_else(|| self.deletes.contains(key).then_some(None))
    }

    /// Replaces the write of a key with a put, or with a delete if there is no value.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<(Vec<u8>, Life)>) {
        if let Some(value) = value {
            self.deletes.remove(key);
            self.puts.insert(key.into(), value);
        } else {
            self.puts.remove(key);
            self.deletes.insert(key.into());
        }
    }
}

/// Iterates over the entries of `map` within `span`, in the given direction. The bounds may be reversed.
pub(crate) fn within<'a, V>(
    map: &'a BTreeMap<Vec<u8>, V>,
    span: &Span,
    descending: bool,
) -> impl Iterator<Item = (&'a Vec<u8>, &'a V)> + use<'a, V> {
    use Bound::{Excluded, Included};
    let is_empty = match span {
        (Included(start), Included(end)) => start > end,
        (Included(start) | Excluded(start), Included(end) | Excluded(end)) => start >= end,
        _ => false,
    };
    let mut range = (!is_empty).then(|| map.range(span.clone())).into_iter().flatten();
    std::iter::from_fn(move || if descending { range.next_back() } else { range.next() })
}
