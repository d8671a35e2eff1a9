//! Records of cask tables at a snapshot, with their expiry times.

use crate::cask::CaskTable;
use crate::view::TableView;
use slotcask_cask::{CacheKey, CachedRecord};
use slotcask_shard::{Error, Result};

impl TableView<CaskTable> {
    /// Returns the record of `key`, which has its value and its expiry time.
    ///
    /// # Errors
    /// As [`TableView::get`]. [`Error::WouldBlock`] if the record is not in memory, unless `may_block` is set.
    #[doc(hidden)]
    pub fn record(&self, key: &[u8], may_block: bool) -> Result<Option<CachedRecord>> {
        let (table, snapshot) = (&self.table, &self.snapshot);
        table.check_key(key)?;
        self.check()?;
        if !may_block && table.get_cached_with(key, |_| ())?.is_none() {
            return Err(Error::WouldBlock);
        }
        let (route, id) = (table.route(key), table.shared.id);
        let (reader, keydir) = (&table.store.shelves[route.shard], table.keydir(route.shard));
        let is_seen = |record: &CachedRecord| snapshot.sees(route.shard, record.sequence());
        let current = match table.find(route, key)? {
            Some(found) => Some((found.at, found.record)),
            None if keydir.get(route.hash).is_none() => None,
            // The value may have expired since the snapshot.
            None if may_block => reader.find((id, keydir), route.hash)?,
            None => return Err(Error::WouldBlock),
        };
        let (at, record) = match current.filter(|(_, record)| is_seen(record)) {
            Some(current) => current,
            None => {
                let saved = snapshot.saved_record(route.shard, id, route.hash)?;
                let Some((at, file)) = saved else { return Ok(None) };
                match reader.read_log(at) {
                    Some(record) => (at, record),
                    None if may_block => {
                        (at, reader.read_held(CacheKey::new(id, route.hash), at, &*file)?)
                    }
                    None => return Err(Error::WouldBlock),
                }
            }
        };
        let is_visible = is_seen(&record)
            && table.is_of(route, key, at, record.image())?
            && snapshot.is_live(record.deadline_ms().unwrap_or(0));
        Ok(is_visible.then_some(record))
    }
}
