//! A view of the leader's store that includes the uncommitted writes of the running batch.

use crate::cluster::embedded::pending::within;
use crate::store::WriteSet;
use slotcask::{CaskTable, Error, Result, Store};
use slotcask_typed::Span;
use std::collections::{BTreeMap, BTreeSet};

/// Name of the cluster's internal ordered table. It holds map types, leases and the last fencing token.
pub(crate) const OWN: &str = "raft-rows";

/// Maximum overhead of a write in bytes, excluding table name, key and value.
pub(crate) const WRITE_REST: usize = 80;

/// A value and its expiry time.
type Value = (Vec<u8>, Option<u64>);

struct Staged {
    table: String,
    key: Vec<u8>,
    value: Option<Value>,
    /// Index of the previous write to this key.
    before: Option<usize>,
}

pub(crate) struct Overlay<'a> {
    pub store: &'a Store,
    staged: Vec<Staged>,
    /// Index of the newest write to each key, by table.
    newest: BTreeMap<String, BTreeMap<Vec<u8>, usize>>,
    /// Ordered tables that the batch creates.
    pub created: BTreeSet<String>,
    /// Upper limit of [`WriteSet::size`].
    pub size: usize,
}

impl Staged {
    fn size(&self) -> usize {
        let value = self.value.as_ref().map_or(0, |(value, _)| value.len());
        WRITE_REST + self.table.len() + self.key.len() + value
    }
}

impl<'a> Overlay<'a> {
    pub(crate) fn new(store: &'a Store) -> Self {
        let (newest, created) = Default::default();
        Self { store, staged: Vec::new(), newest, created, size: 0 }
    }

    /// The table in the store; `None` if it does not exist yet.
    pub(crate) fn table(&self, name: &str) -> Result<Option<CaskTable>> {
        match self.store.open_cask(name) {
            Err(Error::NoSuchTable { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn staged(&self, table: &str, key: &[u8]) -> Option<Option<&Value>> {
        Some(self.staged[*self.newest.get(table)?.get(key)?].value.as_ref())
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self.staged(table, key) {
            Some(staged) => Ok(staged.map(|(value, _)| value.clone())),
            None => self.table(table)?.map_or(Ok(None), |table| table.get(key)),
        }
    }

    /// Expiry time of a key; `None` if it has no value.
    pub(crate) fn expiry(&self, table: &str, key: &[u8]) -> Result<Option<Option<u64>>> {
        if let Some(staged) = self.staged(table, key) {
            return Ok(staged.map(|(_, expires_ms)| *expires_ms));
        }
        let expiry = self.table(table)?.map_or(Ok(None), |table| table.expiry(key))?;
        Ok(expiry.map(|expiry| expiry.deadline_ms()))
    }

    /// Calls `f` with the first `limit` pairs of a range.
    pub(crate) fn range(
        &self,
        table: &str,
        span: &Span,
        (descending, mut limit): (bool, u64),
        mut f: impl FnMut(&[u8], &[u8]),
    ) -> Result<()> {
        let is_before =
            |one: &[u8], other: &[u8]| if descending { one > other } else { one < other };
        let own = self.newest.get(table).map(|keys| within(keys, span, descending));
        let mut own = own.into_iter().flatten().peekable();
        let stored = self.table(table)?.map(|table| table.range(span.clone())).transpose()?;
        let stored = stored.map(|range| if descending { range.descending() } else { range });
        let mut stored = stored.into_iter().flatten();
        let mut next = stored.next().transpose()?;
        while limit > 0 {
            let first = own.peek().map(|(own, _)| *own);
            let is_stored = |key: &[u8]| first.is_none_or(|own| is_before(key, own));
            if let Some((key, value)) = next.take_if(|(key, _)| is_stored(key)) {
                f(&key, &value);
                limit -= 1;
            } else if let Some((key, number)) = own.next() {
                next.take_if(|(stored, _)| stored == key);
                if let Some((value, _)) = &self.staged[*number].value {
                    f(key, value);
                    limit -= 1;
                }
            } else {
                break;
            }
            if next.is_none() && limit > 0 {
                next = stored.next().transpose()?;
            }
        }
        Ok(())
    }

    /// Adds a put, or a delete if there is no value.
    pub(crate) fn set(&mut self, table: &str, key: Vec<u8>, value: Option<Value>) {
        let keys = self.newest.entry(table.to_owned()).or_default();
        let before = keys.insert(key.clone(), self.staged.len());
        let staged = Staged { table: table.to_owned(), key, value, before };
        self.size += staged.size();
        self.staged.push(staged);
    }

    /// Number of writes so far.
    pub(crate) const fn mark(&self) -> usize {
        self.staged.len()
    }

    /// Discards the writes after a mark.
    pub(crate) fn undo(&mut self, mark: usize) {
        for staged in self.staged.drain(mark..).rev() {
            self.size -= staged.size();
            let keys = self.newest.entry(staged.table).or_default();
            match staged.before {
                Some(before) => keys.insert(staged.key, before),
                None => keys.remove(&staged.key),
            };
        }
    }

    pub(crate) fn finish(self) -> WriteSet {
        let mut writes = WriteSet::new();
        if self.newest.get(OWN).is_some_and(|keys| !keys.is_empty()) {
            writes.create_ordered(OWN);
        }
        self.created.iter().for_each(|table| writes.create_ordered(table));
        for Staged { table, key, value, .. } in &self.staged {
            match value {
                Some((value, expires_ms)) => writes.put(table, key, value, *expires_ms),
                None => writes.delete(table, key),
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask::{CaskOptions, Options};
    use slotcask_io::sim::env_of;
    use slotcask_io::{SimDisk, SimOptions};
    use std::ops::Bound;

    #[test]
    fn ranges_merge_the_store_with_the_writes_of_the_batch() {
        let env = env_of(1, &SimDisk::new(SimOptions::default()));
        let store = Options::new().log_size(1 << 20).background(false).open_in(env, "/s").unwrap();
        let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
        [1, 3, 4].iter().for_each(|key| table.put([*key], [0]).unwrap());
        // Each of five keys is left alone, put or deleted.
        for choices in 0..3_u32.pow(5) {
            let mut rows = Overlay::new(&store);
            let mut model = BTreeMap::from([(1, 0), (3, 0), (4, 0)]);
            for key in 1..=5_u8 {
                let value = match choices / 3_u32.pow(u32::from(key) - 1) % 3 {
                    0 => continue,
                    choice => (choice == 1).then_some(key),
                };
                rows.set("t", vec![key], value.map(|value| (vec![value], None)));
                model.remove(&key);
                model.extend(value.map(|value| (key, value)));
            }
            let (mark, size) = (rows.mark(), rows.size);
            (1..=5).for_each(|key| rows.set("t", vec![key], None));
            rows.undo(mark);
            assert_eq!(rows.size, size);
            for order in [(false, 2), (false, 9), (true, 1), (true, 9)] {
                let (span, mut found) = ((Bound::Unbounded, Bound::Excluded(vec![5])), Vec::new());
                rows.range("t", &span, order, |key, value| found.push((key[0], value[0]))).unwrap();
                let mut expected: Vec<_> =
                    model.range(..5).map(|(key, value)| (*key, *value)).collect();
                if order.0 {
                    expected.reverse();
                }
                expected.truncate(order.1 as usize);
                assert_eq!(found, expected, "{choices}, {order:?}");
            }
        }
    }
}
