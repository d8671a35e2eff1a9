//! A view of the leader's store that includes the uncommitted writes of the running batch and of earlier ones.

use crate::cluster::leader::uncommitted::Uncommitted;
use crate::cluster::wire::request::Put;
use crate::store::WriteSet;
use bytes::Bytes;
use slotcask::{CaskTable, Error, Result, Store};
use slotcask_typed::{Overlay, Span};
use std::collections::BTreeSet;
use std::ops::Bound;

/// Name of the cluster's internal ordered table. It holds map types, leases and the last fencing token.
pub(crate) const OWN: &str = "raft-rows";

/// Maximum overhead of a write in bytes, excluding table name, key and value.
pub(crate) const WRITE_REST: usize = 80;

/// Pending writes whose values expire as `E` says. Their size is an upper limit of [`WriteSet::size`].
pub(crate) type Pending<E> = Overlay<String, Vec<u8>, Put<E>>;

pub(crate) const fn no_writes<E>() -> Pending<E> {
    Overlay::new(|table| WRITE_REST + table.len())
}

pub(crate) fn bounds((start, end): &Span) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (start.as_ref().map(Vec::as_slice), end.as_ref().map(Vec::as_slice))
}

/// Receives a pair, and returns whether the scan continues.
type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool>;

pub(crate) struct Rows<'a> {
    pub store: &'a Store,
    pub uncommitted: Option<&'a Uncommitted>,
    /// Values have their expiry time in milliseconds since 1970.
    pub writes: Pending<Option<u64>>,
    /// Ordered tables that the batch creates.
    pub created: BTreeSet<String>,
}

impl<'a> Rows<'a> {
    pub(crate) const fn new(store: &'a Store) -> Self {
        Self { store, uncommitted: None, writes: no_writes(), created: BTreeSet::new() }
    }

    /// The table in the store; `None` if it does not exist yet.
    pub(crate) fn table(&self, name: &str) -> Result<Option<CaskTable>> {
        match self.store.open_cask(name) {
            Err(Error::NoSuchTable { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// The newest write to a key, as [`Uncommitted::get`] returns it.
    fn written(&self, table: &str, key: &[u8]) -> Option<Option<(&Bytes, Option<u64>)>> {
        let own = self.writes.get(table, key).map(|put| put.map(|put| (&put.bytes, put.expiry)));
        own.or_else(|| self.uncommitted?.get(table, key))
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self.written(table, key) {
            Some(put) => Ok(put.map(|(value, _)| value.to_vec())),
            None => self.table(table)?.map_or(Ok(None), |table| table.get(key)),
        }
    }

    /// Expiry time of a key; `None` if it has no value.
    pub(crate) fn expiry(&self, table: &str, key: &[u8]) -> Result<Option<Option<u64>>> {
        if let Some(put) = self.written(table, key) {
            return Ok(put.map(|(_, expires_ms)| expires_ms));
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
        let stored = |visit: Visit<'_>| {
            let Some(table) = self.table(table)? else { return Ok(()) };
            let range = table.range(span.clone())?;
            let mut range = if descending { range.descending() } else { range };
            while let Some((key, value)) = range.next_ref()?
                && visit(key, value)?
            {}
            Ok(())
        };
        let range = (bounds(span), descending);
        let earlier = |visit: Visit<'_>| match self.uncommitted {
            Some(uncommitted) => uncommitted.scan(table, range, &stored, visit),
            None => stored(visit),
        };
        self.writes.scan(table, range, earlier, &mut |key, value| {
            if limit > 0 {
                f(key, value);
                limit -= 1;
            }
            Ok(limit > 0)
        })
    }

    /// Writes a row of the cluster's internal table, or deletes it if there is no value.
    pub(crate) fn set_own(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        let put = value.map(|value| Put { bytes: value.into(), expiry: None });
        self.writes.push(OWN.to_owned(), key, put);
    }

    pub(crate) fn finish(self) -> WriteSet {
        let mut writes = WriteSet::new();
        if self.writes.history().any(|(table, ..)| table == OWN) {
            writes.create_ordered(OWN);
        }
        self.created.iter().for_each(|table| writes.create_ordered(table));
        for (table, key, put) in self.writes.history() {
            match put {
                Some(Put { bytes, expiry }) => writes.put(table, key, bytes, *expiry),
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
    use std::collections::BTreeMap;

    #[test]
    fn ranges_merge_the_store_with_the_writes_of_the_batch() {
        let env = env_of(1, &SimDisk::new(SimOptions::default()));
        let store = Options::new().log_size(1 << 20).background(false).open_in(env, "/s").unwrap();
        let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
        [1, 3, 4].iter().for_each(|key| table.put([*key], [0]).unwrap());
        // Each of five keys is left alone, put or deleted.
        for choices in 0..3_u32.pow(5) {
            let mut rows = Rows::new(&store);
            let mut model = BTreeMap::from([(1, 0), (3, 0), (4, 0)]);
            for key in 1..=5_u8 {
                let value = match choices / 3_u32.pow(u32::from(key) - 1) % 3 {
                    0 => continue,
                    choice => (choice == 1).then_some(key),
                };
                let put = value.map(|value| Put { bytes: vec![value].into(), expiry: None });
                rows.writes.push("t".into(), vec![key], put);
                model.remove(&key);
                model.extend(value.map(|value| (key, value)));
            }
            let (mark, size) = (rows.writes.count(), rows.writes.size());
            (1..=5).for_each(|key| rows.writes.push("t".into(), vec![key], None));
            rows.writes.undo(mark);
            assert_eq!(rows.writes.size(), size);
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
