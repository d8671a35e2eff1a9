//! The methods that a [`Cluster`] shares with a plain store. They block the calling thread.

use crate::cluster::Cluster;
use crate::cluster::embedded::{ClusterTable, Leases, Map, Transaction};
use crate::cluster::watch::Watch;
use crate::cluster::wire::request::{Refusal, Request};
use crate::error::{Error, Result};
use slotcask::{Key, Value, WriteOptions};
use slotcask_format::schema::TABLE_NAME_LEN_MAX;
use std::sync::Arc;

impl Cluster {
    /// Opens the ordered map `name` with keys `K` and values `V`, or creates it on all members. The names of both types are
    /// recorded, and compared at later openings.
    ///
    /// # Errors
    /// [`slotcask::Error::SchemaMismatch`] if the map has other types; [`slotcask::Error::Schema`] for an invalid name;
    /// otherwise as [`Cluster::transact`].
    pub fn map<K: Key, V: Value>(&self, name: &str) -> Result<Map<K, V>> {
        self.table(name, format!("{} to {}", K::type_name(), V::value_name())).map(Map::new)
    }

    /// Opens any cask table as a map of bytes, or creates an ordered one. Ranges and iterators need an ordered table.
    ///
    /// # Errors
    /// As [`Cluster::map`].
    pub fn cask(&self, name: &str) -> Result<Map<Vec<u8>, Vec<u8>>> {
        self.table(name, String::new()).map(Map::new)
    }

    fn table(&self, name: &str, types: String) -> Result<ClusterTable> {
        let is_reserved = name.starts_with("raft-") || name.starts_with('\0');
        if is_reserved || !(1..=TABLE_NAME_LEN_MAX).contains(&name.len()) {
            let reason = format!(
                "a name has 1 to {TABLE_NAME_LEN_MAX} bytes, and begins neither with `raft-` nor with a NUL character"
            );
            return Err(slotcask::Error::Schema { table: name.to_owned(), reason }.into());
        }
        let (table, expected) = (name.to_owned(), types.clone());
        match self.link.ask(Request::Open { table: table.clone(), types })? {
            (Ok(_), index) => self.link.wait_for(index)?,
            (Err(Refusal::Types(found)), _) => {
                let what = "a map from";
                return Err(slotcask::Error::SchemaMismatch { table, what, expected, found }.into());
            }
            (Err(refusal), _) => return Err(refusal.into()),
        }
        Ok(ClusterTable { link: self.link.clone(), name: name.into() })
    }

    /// Runs `f` on this member as an atomic transaction. Reads see a snapshot that includes all writes acknowledged
    /// earlier. If a row or range that `f` read has changed by the time its writes reach the leader, `f` runs again.
    /// The writes are durable on a majority when this returns. If `f` returns an error, nothing is written.
    ///
    /// # Errors
    /// Errors of `f`. After [`Error::Consensus`], the writes may have been applied, or may still be. After any other
    /// error nothing was written: [`Error::NotLeader`] after 5 seconds without a leader, [`Error::TimedOut`] if this
    /// member lags for 5 seconds, [`Error::TooLarge`], [`Error::DiskLow`], [`Error::LogFull`], [`Error::Stopped`], or
    /// [`Error::Store`]. The last wraps an error of a plain store, such as [`slotcask::Error::TimedOut`] after 30 seconds
    /// of conflicts.
    pub fn transact<T>(&self, f: impl FnMut(&Transaction) -> Result<T>) -> Result<T> {
        self.link.transact(&WriteOptions::new(), f)
    }

    /// As [`Cluster::transact`], for a closure with its own error type.
    ///
    /// # Errors
    /// Errors of `f`, which cancel the transaction; errors of [`Cluster::transact`], converted.
    pub fn try_transact<T, E: From<Error>>(
        &self,
        f: impl FnMut(&Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.link.transact(&WriteOptions::new(), f)
    }

    /// As [`Cluster::transact`], with options. A time to live, an expiry time or a lease applies to all values that
    /// were put without options of their own. The timeout limits both the retries after conflicts and the wait for the
    /// leader. If it ends the call with `accepted: true` in [`slotcask::Error::TimedOut`], the writes may have been
    /// applied, or may still be. The durability option is ignored.
    ///
    /// # Errors
    /// As [`Cluster::transact`].
    pub fn transact_with<T>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> Result<T>,
    ) -> Result<T> {
        self.link.transact(options, f)
    }

    /// The leases of the cluster.
    #[must_use]
    pub fn leases(&self) -> Leases {
        Leases::new(self.link.clone())
    }

    /// Prepares a watch of the changes of a table.
    pub fn watch(&self, table: &str) -> Watch {
        Watch::new(Arc::clone(&self.link.member), table)
    }
}
