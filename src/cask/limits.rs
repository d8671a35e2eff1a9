//! Cask tables that serve as caches.

use crate::cask::CaskTable;
use crate::store::Entry;
use slotcask_cask::{CacheGroup, CacheLimits};
use slotcask_shard::{Bar, Shard, WaitPolicy};

impl CaskTable {
    /// The limits of the table, if it serves as a cache.
    #[must_use]
    pub fn limits(&self) -> CacheLimits {
        self.shared.limits()
    }

    /// Returns whether the table has limits now, or gets them back at the next opening.
    pub(crate) fn is_cache(&self) -> bool {
        let (schema, none) = (&self.shared.schema, CacheLimits::new());
        self.limits() != none
            || (schema.rows_max, schema.size_max) != (none.rows_max, none.size_max)
    }

    /// Changes the limits until the store is closed, for all handles of the table. The next opening restores the limits
    /// that the table was created with. If the table exceeds the new limits, the store starts to evict rows at once.
    /// A table with indexes ignores the call, because evictions would leave their entries behind.
    ///
    /// ```
    /// use slotcask::{CacheLimits, Eviction};
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let sessions = store.cask("sessions")?;
    /// sessions.set_limits(CacheLimits::new().size_max(64 << 20).eviction(Eviction::VolatileTtl));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    pub fn set_limits(&self, limits: CacheLimits) {
        if let Some(table) = self.behind(Entry::New).filter(|_| self.is_promoted()) {
            table.set_limits(limits);
        }
        if matches!(self.bar(), Bar::Indexed(_)) {
            return tracing::warn!(
                table = self.name(),
                "a table with indexes takes no size limits"
            );
        }
        self.shared.set_limits(limits);
        self.store.shards.iter().for_each(|shard| shard.evict_soon());
    }

    /// Size of the live records in bytes, as [`CacheLimits`] counts them.
    #[must_use]
    pub fn size(&self) -> u64 {
        if let Some(table) = self.behind(Entry::New) {
            return table.size();
        }
        self.shared.size()
    }

    /// Returns the usage counter of a key. The counter grows ever more slowly with each use, up to 255, and decays
    /// while the key is unused. Returns `None` unless the table evicts its least frequently used rows.
    #[must_use]
    pub fn frequency(&self, key: impl AsRef<[u8]>) -> Option<u8> {
        if self.store.gate().is_some() {
            return self.behind(Entry::New)?.frequency(key);
        }
        let route = self.route(key.as_ref());
        self.keydir(route.shard).frequency(route.hash)
    }

    /// Evicts rows if the table exceeds its limits. Returns false if no row can be evicted, because the policy evicts
    /// only rows with a time to live. Puts evict rows by themselves; this is for callers that refuse writes to a full
    /// table.
    pub fn make_room(&self) -> bool {
        if let Some(table) = self.behind(Entry::New).filter(|_| self.is_promoted()) {
            return table.make_room();
        }
        let keydirs = self.store.shards.iter().zip(&self.shared.keydirs);
        let over =
            keydirs.filter(|(_, keydir)| keydir.as_ref().is_some_and(|keydir| keydir.is_over()));
        // Visit all shards, even after one has stayed full.
        over.fold(true, |has_room, (shard, _)| {
            shard.make_room(self.shared.id, WaitPolicy::Until(None)) && has_room
        })
    }
}

/// A limit that several tables share, for the databases of the server.
#[doc(hidden)]
impl CaskTable {
    fn groups_by_shard(&self) -> impl Iterator<Item = (&Shard, &CacheGroup)> {
        let keydirs = self.store.shards.iter().zip(&self.shared.keydirs);
        keydirs.filter_map(|(shard, keydir)| Some((&**shard, &**keydir.as_ref()?.group()?)))
    }

    /// The group of the table on each of its shards.
    pub fn cache_groups(&self) -> impl Iterator<Item = &CacheGroup> {
        self.groups_by_shard().map(|(_, group)| group)
    }

    /// Joins the groups of `first`, or new ones if it has none, until the store is closed. No-op for a table with indexes.
    pub fn join_cache_groups(&self, first: &Self) {
        let keydirs = self.shared.keydirs.iter().zip(&first.shared.keydirs);
        for (shard, keydirs) in self.store.shards.iter().zip(keydirs) {
            if let (Some(own), Some(first)) = keydirs
                && own.group().is_none()
                && !matches!(self.bar(), Bar::Indexed(_))
            {
                shard.join_cache_group(self.shared.id, &first.group().cloned().unwrap_or_default());
            }
        }
        let keydirs = self.shared.keydirs.iter().flatten();
        CacheGroup::share_attached(&Vec::from_iter(keydirs.filter_map(|keydir| keydir.group())));
    }

    /// Returns whether the policy finds a row to evict in some group.
    #[must_use]
    pub fn has_victims(&self) -> bool {
        self.groups_by_shard()
            .any(|(shard, group)| shard.has_victims(group, self.limits().eviction))
    }

    /// Evicts up to about `bytes` from the group with the coldest row, even if that group is within its own limit. Returns
    /// whether a row was evicted.
    pub fn evict_coldest(&self, bytes: u64) -> bool {
        Shard::evict_coldest(
            self.groups_by_shard(),
            (self.shared.id, self.limits().eviction),
            bytes,
        )
    }
}
