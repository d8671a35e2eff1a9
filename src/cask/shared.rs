//! The handle to a cask table.

use crate::store::StoreHandle;
use crate::write::WriteTable;
use slotcask_cask::{CacheKey, KeyHash, Keydir};
use slotcask_shard::TableHandle;
use slotcask_shard::{CaskShared, Error, Result};

/// A cask table: keys and values of any length up to the table's maxima. Cheap to clone; keeps its store open.
///
/// Values are stored on disk, and a cache of bounded size keeps some of them in memory. Each key takes a little over 16
/// bytes of memory, regardless of its length.
///
/// A read can return a value that is not durable yet, such as a `Buffered` write, and a crash can undo that value.
/// [`CaskTable::get_durable`] returns only durable values. All methods may be called from any thread.
#[derive(Debug, Clone)]
pub struct CaskTable {
    pub(crate) store: StoreHandle,
    pub(crate) shared: TableHandle<CaskShared>,
}

/// Shard and hash of a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CaskRoute {
    pub shard: usize,
    pub hash: KeyHash,
}

impl CaskTable {
    #[inline]
    pub(crate) fn route(&self, key: &[u8]) -> CaskRoute {
        let shard = self.store.route(&self.shared.schema.placement, key);
        CaskRoute { shard, hash: KeyHash::of(self.store.hash_seed, key) }
    }

    #[inline]
    pub(crate) fn keydir(&self, shard: usize) -> &Keydir {
        self.shared.keydirs[shard].as_ref().expect("a key is routed to a shard that has its table")
    }

    /// Prefetches the keydir and cache entries of a key into the processor's cache.
    #[inline]
    pub(crate) fn prefetch(&self, route: CaskRoute) {
        self.keydir(route.shard).prefetch(route.hash);
        let cache_key = CacheKey::new(self.shared.id, route.hash);
        self.store.shelves[route.shard].cache.prefetch(cache_key);
    }

    #[inline]
    pub(crate) fn check_key(&self, key: &[u8]) -> Result<()> {
        let max = self.shared.schema.key_len as usize;
        if key.len() <= max {
            return Ok(());
        }
        Err(Error::KeyTooLong { table: self.name().to_owned(), max, found: key.len() })
    }

    /// Checks that a pair fits the table's length limits and a log segment. Writes nothing.
    ///
    /// # Errors
    /// [`Error::KeyTooLong`], [`Error::ValueTooLong`].
    #[inline]
    pub fn check_pair(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.check_lengths(key, Some(value))
    }

    /// The reason why the table refuses writes, if there is one.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn bar(&self) -> slotcask_shard::Bar {
        self.shared.bar()
    }
}
