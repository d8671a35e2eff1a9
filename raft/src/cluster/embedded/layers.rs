//! Indexes, queues and migrations on a cluster. The library has their code.

use crate::cluster::Cluster;
use crate::cluster::embedded::transaction::Backend;
use crate::cluster::embedded::{ClusterTable, Transaction};
use crate::error::{Error, Result};
use slotcask::backing::{MIGRATIONS, Migrations, Pair, Source};
use slotcask::{AnyIndex, Key, Retry, Value};
use std::fmt::Debug;

/// A map of a cluster that maintains indexes; see [`Cluster::indexed_map`].
pub type IndexedMap<K, V> = slotcask::IndexedMap<K, V, ClusterTable>;
/// A queue of a cluster; see [`Cluster::queue`].
pub type Queue<V> = slotcask::Queue<V, ClusterTable>;
/// A job from a [`Queue`].
pub type Job<V> = slotcask::Job<V, ClusterTable>;

impl Cluster {
    /// Opens a map with indexes, as [`slotcask::Store::indexed_map`] does. Build them once all members declare them: from
    /// then on the leader refuses the writes of other handles.
    ///
    /// # Errors
    /// As [`Cluster::map`] and [`slotcask::Store::indexed_map`].
    pub fn indexed_map<K: Key + Debug + 'static, V: Value + 'static>(
        &self,
        name: &str,
        indexes: &[&dyn AnyIndex<V::Item>],
    ) -> Result<IndexedMap<K, V>> {
        IndexedMap::new(self.map(name)?, indexes)
    }

    /// Opens a queue, as [`slotcask::Store::queue`] does. Delays and leases count in the time of the cluster.
    ///
    /// # Errors
    /// As [`Cluster::map`] and [`slotcask::Store::queue`].
    pub fn queue<V: Value>(&self, name: &str, retry: Retry) -> Result<Queue<V>> {
        Queue::new(&self.map(name)?, retry)
    }

    /// As [`slotcask::Store::migrate`]. Each member may call it; the writes apply once.
    ///
    /// # Errors
    /// As [`Cluster::transact`]. Call it again after any error.
    pub fn migrate(&self, name: &str, f: impl FnMut(&Transaction) -> Result<()>) -> Result<bool> {
        Migrations(self.map(MIGRATIONS)?).once(name, f)
    }

    /// As [`slotcask::Store::migrate_rows`]. Each member may call it; each call returns once the migration is complete.
    ///
    /// # Errors
    /// As [`Cluster::migrate`]; [`Error::NotUpgraded`].
    pub fn migrate_rows<O, N>(
        &self,
        name: &str,
        old: &O,
        new: &N,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> Option<Pair<Backend, N>>,
    ) -> Result<bool>
    where
        O: Source<Backend, Table = ClusterTable>,
        N: Source<Backend, Table = ClusterTable>,
    {
        self.try_migrate_rows(name, old, new, |key, value| Ok(f(key, value)))
    }

    /// As [`Cluster::migrate_rows`], for a function that can fail.
    ///
    /// # Errors
    /// The first error of `f`, which stops the migration; errors of [`Cluster::migrate_rows`], converted.
    pub fn try_migrate_rows<O, N, E: From<Error>>(
        &self,
        name: &str,
        old: &O,
        new: &N,
        f: impl FnMut(O::Key, <O::Value as Value>::Item) -> Result<Option<Pair<Backend, N>>, E>,
    ) -> Result<bool, E>
    where
        O: Source<Backend, Table = ClusterTable>,
        N: Source<Backend, Table = ClusterTable>,
    {
        let list = Migrations(self.map(MIGRATIONS)?);
        let has_run = list.rows(name, old, new, f)?;
        if !has_run {
            list.check_maps(name, (old.source().name(), new.source().name()), || self.tables())?;
        }
        Ok(has_run)
    }

    /// Returns whether the migration with this name is complete.
    ///
    /// # Errors
    /// As [`Cluster::map`].
    pub fn is_migrated(&self, name: &str) -> Result<bool> {
        self.map::<String, u64>(MIGRATIONS)?.contains(name)
    }
}
