//! Reads of cask tables that need only a range of a value, or none of it. They do not copy the rest.

use crate::cask::shared::{CaskRoute, CaskTable};
use crate::view::TableView;
use slotcask_cask::{CacheKey, CachedRecord, Excerpt, LONG_FROM, Location};
use slotcask_shard::Result;
use std::ops::Range;

/// LZ4 shrinks a value by at most this factor.
const COMPRESSION_MAX: usize = 256;

impl CaskTable {
    /// Returns the length of the value of `key` in bytes, or `None` if there is no value. Costs as much as
    /// [`CaskTable::contains`].
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn value_len(&self, key: impl AsRef<[u8]>) -> Result<Option<usize>> {
        self.excerpt(key.as_ref(), 0..0, true, |found| found.value_len)
    }

    /// Returns false if the value of `key` is surely too short for [`CaskTable::excerpt`] to pay. Reads only the index.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn may_be_long(&self, key: &[u8]) -> bool {
        let factor = if self.shared.schema.compression.is_some() { COMPRESSION_MAX } else { 1 };
        self.size_on_disk(key) * factor >= LONG_FROM
    }

    /// Calls `f` with the record of `key`, and a range of its value. `f` may run under a lock, and must not use the
    /// store.
    ///
    /// # Errors
    /// As [`CaskTable::get`]. [`Error::WouldBlock`](crate::Error::WouldBlock) if the range is not in memory, unless
    /// `may_block` is set.
    #[doc(hidden)]
    #[inline]
    pub fn excerpt<T>(
        &self,
        key: &[u8],
        range: Range<usize>,
        may_block: bool,
        mut f: impl FnMut(Excerpt<'_>) -> T,
    ) -> Result<Option<T>> {
        self.check_key(key)?;
        if self.store.is_unreadable(&self.shared) {
            return self.forward(move |table| table.excerpt(key, range, may_block, f));
        }
        self.glance(self.route(key), key, (&range, may_block), |_, found| f(found))
    }

    /// As [`CaskTable::excerpt`], without the checks of the key and the table. `f` also gets the record's location.
    #[inline]
    pub(crate) fn glance<T>(
        &self,
        route: CaskRoute,
        key: &[u8],
        wanted: (&Range<usize>, bool),
        mut f: impl FnMut(Location, Excerpt<'_>) -> T,
    ) -> Result<Option<T>> {
        crate::reentry::refuse_in_update()?;
        let (keydir, reader) = (self.keydir(route.shard), &self.store.shelves[route.shard]);
        let found = match self.find_in_page(route, key) {
            Some(found) => self
                .is_live(found.record.deadline_ms())
                .then(|| f(found.at, Excerpt::of(found.record.image(), wanted.0))),
            None => {
                reader.cache.prefetch(CacheKey::new(self.shared.id, route.hash));
                let (table, hash) = ((self.shared.id, keydir), (route.hash, self.store.hash_seed));
                let found = reader.excerpt(table, hash, wanted, |at, found| {
                    self.is_visible(route, key, at, found.head).map(|is| is.then(|| f(at, found)))
                });
                found?.transpose()?.flatten()
            }
        };
        if found.is_some() {
            keydir.note_read(route.hash);
        }
        Ok(found)
    }
}

impl TableView<CaskTable> {
    /// As [`CaskTable::excerpt`]. A value that has changed since the snapshot is read as a whole.
    ///
    /// # Errors
    /// As [`TableView::record`].
    #[doc(hidden)]
    pub fn excerpt<T>(
        &self,
        key: &[u8],
        range: Range<usize>,
        may_block: bool,
        mut f: impl FnMut(Excerpt<'_>) -> T,
    ) -> Result<Option<T>> {
        self.table.check_key(key)?;
        self.check()?;
        let route = self.table.route(key);
        let current = self.table.glance(route, key, (&range, may_block), |_, found| {
            self.sees(route, &found).then(|| f(found))
        })?;
        if let Some(Some(found)) = current {
            return Ok(Some(found));
        }
        let record = self.record(key, may_block)?;
        Ok(record.map(|it| f(Excerpt { whole: Some(&it), ..Excerpt::of(it.image(), &range) })))
    }

    /// Returns whether a record that was current after the snapshot began is also that of the snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn has_record(&self, record: &CachedRecord) -> bool {
        let found = Excerpt::of(record.image(), &(0..0));
        self.check().is_ok() && self.sees(self.table.route(record.key()), &found)
    }

    /// As [`TableView::has_record`], after the check of the snapshot.
    pub(crate) fn sees(&self, route: CaskRoute, found: &Excerpt<'_>) -> bool {
        self.snapshot.sees(route.shard, found.head.sequence())
            && self.snapshot.is_live(found.head.deadline_ms().unwrap_or(0))
    }
}
