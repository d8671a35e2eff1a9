//! Snapshots of a cluster, and its maps at a snapshot.

use crate::cluster::Cluster;
use crate::cluster::embedded::ClusterTable;
use crate::cluster::embedded::link::Link;
use crate::cluster::leader::overlay::OWN;
use crate::cluster::leader::tables::{types_key, types_of};
use crate::cluster::reads::Reading;
use crate::error::{Error, Result};
use slotcask::{CaskTable, TableView};
use slotcask_typed::{Malformed, ReadRows, RowsAt, Span};
use std::ops::Bound::Unbounded;
use std::sync::Arc;

/// All maps of a cluster as they were at one moment; see [`Cluster::snapshot`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Snapshot {
    pub(super) reading: Reading,
    link: Link,
}

/// A typed map as it was at the moment of a snapshot: `map.at(&snapshot)`.
pub type MapView<K, V> = slotcask_typed::Map<K, V, ClusterView>;

/// The table under a [`MapView`].
#[derive(Debug, Clone)]
pub struct ClusterView {
    name: Arc<str>,
    pub(super) rows: Result<TableView<CaskTable>>,
}

impl Cluster {
    /// Opens a snapshot of this member's store that has all writes acknowledged before the call. Read it with
    /// `map.at(&snapshot)`, which needs no further round trip. A drop, a rename or a new copy of the store ends it, and
    /// otherwise it lasts as a [store's snapshot](slotcask::Store::snapshot) does.
    ///
    /// # Errors
    /// [`Error::NotLeader`] after 5 seconds without a leader; [`Error::TimedOut`] if this member lags for 5 seconds.
    pub fn snapshot(&self) -> Result<Snapshot> {
        Snapshot::open(&self.link)
    }
}

impl Snapshot {
    pub(super) fn open(link: &Link) -> Result<Self> {
        Ok(Self { reading: link.read()?, link: link.clone() })
    }
}

impl Reading {
    /// Returns the table that had this name at the snapshot, or a newer one, which is empty there.
    pub(super) fn table(&self, name: &str) -> slotcask::Result<Option<TableView<CaskTable>>> {
        let table = self.store().open_cask(name);
        self.snapshot().check_names()?;
        match table {
            Err(slotcask::Error::NoSuchTable { .. }) => Ok(None),
            table => Ok(Some(table?.at(self.snapshot()))),
        }
    }

    /// Reads a row of the cluster's own table.
    pub(super) fn own_row(&self, key: &[u8]) -> slotcask::Result<Option<Vec<u8>>> {
        self.table(OWN)?.map_or(Ok(None), |own| own.get(key))
    }
}

impl ClusterTable {
    /// The table at a snapshot. Fails if its name has passed to a map of other types.
    pub(super) fn rows_at(&self, reading: &Reading) -> slotcask::Result<TableView<CaskTable>> {
        let table = || self.name().to_owned();
        let rows = reading.table(self.name())?;
        let rows = rows.ok_or_else(|| slotcask::Error::NoSuchTable { table: table() })?;
        let Some(expected) = self.types.as_deref().filter(|_| reading.store().has_guards()) else {
            return Ok(rows);
        };
        // A map that is newer than the snapshot has its types only in the current state.
        let own = reading.store().open_cask(OWN).ok();
        let row = own.map_or(Ok(None), |own| own.get(types_key(self.name())))?;
        let found = types_of(reading.store(), self.name(), row)?;
        reading.snapshot().check_names()?;
        match found.filter(|found| found != expected) {
            None => Ok(rows),
            Some(found) => {
                let (what, expected) = ("a map from", expected.to_owned());
                Err(slotcask::Error::SchemaMismatch { table: table(), what, expected, found })
            }
        }
    }

    /// Returns an error unless `link` leads to the cluster of this table.
    pub(super) fn check_cluster(&self, link: &Link, option: &'static str) -> Result<()> {
        if link.member.peers.cluster.get() == self.link.member.peers.cluster.get() {
            return Ok(());
        }
        let reason = "the table belongs to another cluster".to_owned();
        Err(slotcask::Error::Options { option, reason }.into())
    }
}

impl RowsAt<Snapshot> for ClusterTable {
    type Rows = ClusterView;

    fn at(&self, snapshot: &Snapshot) -> ClusterView {
        let checked = self.check_cluster(&snapshot.link, "snapshot");
        let rows = checked.and_then(|()| Ok(self.rows_at(&snapshot.reading)?));
        ClusterView { name: Arc::clone(&self.name), rows }
    }
}

impl ClusterView {
    fn rows(&self) -> Result<&TableView<CaskTable>> {
        self.rows.as_ref().map_err(Clone::clone)
    }

    fn range(&self, span: Span, descending: bool) -> Result<slotcask::Range<TableView<CaskTable>>> {
        let pairs = self.rows()?.range(span)?;
        Ok(if descending { pairs.descending() } else { pairs })
    }
}

impl ReadRows for ClusterView {
    type Error = Error;
    type Scan = <ClusterTable as ReadRows>::Scan;
    type Count = Result<u64>;

    fn len(&self) -> Result<u64> {
        Ok(self.rows()?.len()?)
    }

    fn malformed(&self, error: Malformed) -> Error {
        slotcask::Error::Malformed { table: self.name.to_string(), reason: error.to_string() }
            .into()
    }

    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        Ok(self.rows()?.get(key)?.map(|value| f(&value)))
    }

    fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
        keys.iter().map(|key| Ok(self.rows()?.get(key)?)).collect()
    }

    fn scan(&self, span: Span, descending: bool) -> Result<Self::Scan> {
        Ok(Box::new(self.range(span, descending)?.map(|pair| Ok(pair?))))
    }

    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Result<Self::Scan> {
        let keys = self.range(span.unwrap_or((Unbounded, Unbounded)), descending)?.keys();
        Ok(Box::new(keys.map(|key| Ok((key?, Vec::new())))))
    }
}
