//! Cask tables at a snapshot.

use crate::cask::{CaskIter, CaskRoute, CaskTable};
use crate::reentry::refuse_in_update;
use crate::view::TableView;
use slotcask_cask::{CacheKey, CachedRecord, RecordImage};
use slotcask_shard::Result;

impl TableView<CaskTable> {
    /// Returns the value of `key`.
    ///
    /// # Errors
    /// As [`CaskTable::get`]; [`crate::Error::SnapshotOver`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let mut value = Vec::new();
        Ok(self.get_into(key.as_ref(), &mut value)?.then_some(value))
    }

    /// As `get`, into a buffer. Returns false if there is no value.
    pub(crate) fn get_into(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool> {
        self.table.check_key(key)?;
        self.check()?;
        self.copy_to(self.table.route(key), key, value)
    }

    /// Copies the value of `key` to `value`. Returns false if there is no value.
    pub(crate) fn copy_to(
        &self,
        route: CaskRoute,
        key: &[u8],
        value: &mut Vec<u8>,
    ) -> Result<bool> {
        self.copy_with(route, key, value, || None)
    }

    /// As `copy_to`. On a cache miss, tries to get the record from `ahead` before reading the disk.
    pub(crate) fn copy_with(
        &self,
        route: CaskRoute,
        key: &[u8],
        value: &mut Vec<u8>,
        ahead: impl FnOnce() -> Option<CachedRecord>,
    ) -> Result<bool> {
        refuse_in_update()?;
        let (table, id) = (&self.table, self.table.shared.id);
        let reader = &table.store.shelves[route.shard];
        let cache_key = CacheKey::new(id, route.hash);
        let keydir = table.keydir(route.shard);
        let mut is_replaced = false;
        let in_page = keydir.ordered().and_then(|rows| {
            rows.get(key, |row| {
                let (expires_ms, found) = (row?.expires_ms, row?.value?);
                is_replaced = !self.snapshot.sees(route.shard, found.sequence);
                (!is_replaced).then(|| {
                    found.bytes.clone_into(value);
                    self.snapshot.is_live(expires_ms.unwrap_or(0))
                })
            })
        });
        if let Some(is_live) = in_page {
            return Ok(is_live);
        }
        let mut copy = |record: RecordImage<'_>| {
            let is_live = self.snapshot.is_live(record.deadline_ms().unwrap_or(0));
            if is_live {
                value.clear();
                value.extend_from_slice(record.value());
            }
            is_live
        };
        let current = keydir.get(route.hash);
        let cached = current.and_then(|at| {
            reader.in_memory(cache_key, at, |record| {
                let is_seen = self.snapshot.sees(route.shard, record.sequence());
                let is_it = is_seen && record.table() == id && record.key() == key;
                is_it.then(|| copy(record))
            })
        });
        if let Some(Some(is_live)) = cached {
            return Ok(is_live);
        }
        is_replaced |= current.is_none_or(|at| self.snapshot.is_before(route.shard, at));
        // A key that was added after the snapshot needs no read.
        if is_replaced && self.snapshot.saved_record(route.shard, id, route.hash)?.is_none() {
            return Ok(false);
        }
        if let Some(record) = ahead()
            && record.key() == key
        {
            if self.snapshot.sees(route.shard, record.sequence()) {
                return Ok(copy(record.image()));
            }
            // This record is newer than the snapshot, so the key's current record is also newer and need not be read.
            is_replaced = true;
        }
        if !is_replaced
            && let Some((at, record)) = reader.find((id, keydir), route.hash)?
            && self.snapshot.sees(route.shard, record.sequence())
        {
            return Ok(table.is_of(route, key, at, record.image())? && copy(record.image()));
        }
        Ok(self.read_past(route, key)?.is_some_and(|record| copy(record.image())))
    }

    /// If the key has changed since the snapshot, reads the record that it had then. The record may have expired.
    pub(crate) fn read_past(&self, route: CaskRoute, key: &[u8]) -> Result<Option<CachedRecord>> {
        let saved = self.snapshot.saved_record(route.shard, self.table.shared.id, route.hash)?;
        let Some((at, file)) = saved else { return Ok(None) };
        let cache_key = CacheKey::new(self.table.shared.id, route.hash);
        let record = self.table.store.shelves[route.shard].read_held(cache_key, at, &*file)?;
        let is_seen = self.snapshot.sees(route.shard, record.sequence());
        Ok((is_seen && self.table.is_of(route, key, at, record.image())?).then_some(record))
    }

    /// Iterates over all pairs, in no particular order.
    #[must_use]
    pub fn iter(&self) -> CaskIter {
        CaskIter::new(self.table.clone(), Some(self.snapshot.clone()))
    }
}
