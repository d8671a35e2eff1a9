//! The methods that a [`Cluster`] shares with a plain store. They block the calling thread, unless they are futures.

use crate::cluster::Cluster;
use crate::cluster::embedded::{ClusterTable, Leases, Map, Transaction};
use crate::cluster::watch::Watch;
use crate::cluster::wire::request::{Refusal, Request};
use crate::error::{Error, Result};
use slotcask::backing::GuardKind;
use slotcask::{Key, TableInfo, Value, WriteOptions};
use slotcask_format::feature::Feature;
use slotcask_format::schema::TABLE_NAME_LEN_MAX;
use std::sync::Arc;
use std::time::Duration;

/// Prefix of the names of the cluster's own tables.
const RESERVED: &str = "raft-";

/// Maximum wait of an opening for this member. After a restart, it may have many entries to apply.
const CATCH_UP_TIME: Duration = Duration::from_secs(120);

fn check_name(name: &str, may_be_guard: bool) -> Result<()> {
    let is_reserved = name.starts_with(RESERVED) || name.starts_with('\0');
    let reason = if is_reserved || !(1..=TABLE_NAME_LEN_MAX).contains(&name.len()) {
        format!(
            "a name has 1 to {TABLE_NAME_LEN_MAX} bytes, and begins neither with `raft-` nor with a NUL character"
        )
    } else if GuardKind::of_name(name).is_some() && !may_be_guard {
        "its name is reserved for the guard of another table".to_owned()
    } else {
        return Ok(());
    };
    Err(slotcask::Error::Schema { table: name.to_owned(), reason }.into())
}

impl Cluster {
    /// Opens the ordered map `name` with keys `K` and values `V`, or creates it on all members. The names of both types are
    /// recorded, and compared at later openings. A member that lags gets two minutes to catch up.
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
        check_name(name, false)?;
        if !self.store().has_guards() {
            // Saves which members have this release, so that they need not be up at the first guard.
            drop(self.link.member.lacking(&Feature::GUARDS, Duration::ZERO));
        }
        let known = Some(types.as_str()).filter(|types| !types.is_empty()).map(Arc::from);
        let (table, expected) = (name.to_owned(), types.clone());
        match self.link.ask(Request::Open { table: table.clone(), types })? {
            (Ok(_), index) => {
                _ = self.link.member.node.handler().wait_applied(index, CATCH_UP_TIME)?
            }
            (Err(Refusal::Types(found)), _) => {
                let what = "a map from";
                return Err(slotcask::Error::SchemaMismatch { table, what, expected, found }.into());
            }
            (Err(refusal), _) => return Err(refusal.into()),
        }
        Ok(ClusterTable { link: self.link.clone(), name: name.into(), types: known })
    }

    /// Lists the tables by name, with their sizes on this member.
    ///
    /// # Errors
    /// As a read.
    pub fn tables(&self) -> Result<Vec<TableInfo>> {
        let mut tables = self.link.read()?.store().tables()?;
        tables.retain(|table| !table.name.starts_with(RESERVED));
        Ok(tables)
    }

    /// Removes all rows of a table at once, on all members.
    ///
    /// # Errors
    /// As [`Cluster::drop_table`]; [`Error::IndexNotDeclared`] and [`Error::Migrated`] for a guarded table.
    pub fn clear_table(&self, name: &str) -> Result<()> {
        check_name(name, true)?;
        self.link.change_tables("a clear", Request::Clear(name.to_owned()))
    }

    /// Drops a table with its indexes, on all members. Its handles fail until a table of that name and types exists again.
    ///
    /// # Errors
    /// [`slotcask::Error::NoSuchTable`]; [`Error::NotUpgraded`]; [`Error::TooLarge`] if about 50,000 of its keys have leases;
    /// otherwise as [`Cluster::transact`].
    pub fn drop_table(&self, name: &str) -> Result<()> {
        check_name(name, true)?;
        self.link.change_tables("a drop", Request::Drop(name.to_owned()))
    }

    /// Renames a table with its indexes, and replaces any table `to`, as [`slotcask::Store::rename_table`] does. A handle
    /// names its table: those of `to` see the new rows if the types are the same, and fail otherwise.
    ///
    /// # Errors
    /// As [`Cluster::drop_table`]; [`slotcask::Error::Schema`] for an invalid name.
    pub fn rename_table(&self, from: &str, to: &str) -> Result<()> {
        [from, to].into_iter().try_for_each(|name| check_name(name, false))?;
        self.link.read()?.store().check_rename(from, to)?;
        let (from, to) = (from.to_owned(), to.to_owned());
        self.link.change_tables("a rename", Request::Rename { from, to })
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

    /// As [`Cluster::try_transact`], with the options of [`Cluster::transact_with`].
    ///
    /// # Errors
    /// As [`Cluster::try_transact`].
    pub fn try_transact_with<T, E: From<Error>>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.link.transact(options, f)
    }

    /// As [`Cluster::transact`], as a future for any executor; see [`slotcask::Store::transact_async`].
    ///
    /// # Errors
    /// As [`Cluster::transact`].
    pub async fn transact_async<T: Send + 'static>(
        &self,
        f: impl FnMut(&Transaction) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run_async(move |cluster| cluster.transact(f)).await
    }

    /// Runs any blocking calls on a thread of this member, as a future for any executor; see
    /// [`slotcask::Store::run_async`].
    ///
    /// # Errors
    /// Errors of `f`; [`slotcask::Error::NoThread`].
    pub async fn run_async<T: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        f: impl FnOnce(&Self) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let (cluster, pool) = (self.clone(), &self.link.member.pool);
        let spawn = |work| Ok(pool.spawn(work).map_err(Error::from)?);
        slotcask_typed::offload(spawn, move || f(&cluster)).await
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
