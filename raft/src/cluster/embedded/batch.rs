//! Batches on a cluster: transactions without reads.

use crate::cluster::Cluster;
use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::{ClusterTable, Map};
use crate::error::Result;
use slotcask::WriteOptions;

/// Writes that are applied atomically; see [`Cluster::batch`]. Add them with `put_in` and `delete_in` of maps.
#[derive(Debug)]
#[must_use = "a batch does nothing until it is committed"]
pub struct Batch {
    link: Link,
    writes: Vec<Write>,
}

/// A put, or a delete if there is no value.
#[derive(Debug)]
struct Write {
    table: ClusterTable,
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    options: Option<WriteOptions>,
}

/// A table from [`Cluster::cask`].
type Cask = Map<Vec<u8>, Vec<u8>>;

impl Cluster {
    /// Returns an empty batch.
    pub fn batch(&self) -> Batch {
        Batch { link: self.link.clone(), writes: Vec::new() }
    }
}

impl Batch {
    /// Adds a put to a table of bytes.
    ///
    /// # Errors
    /// If the table belongs to another cluster, or the pair is too long for it. The batch is then unchanged.
    pub fn put(
        &mut self,
        table: &Cask,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<&mut Self> {
        self.stage(table.table(), key.as_ref(), Some(value.as_ref()), None).map(|()| self)
    }

    /// Adds a delete from a table of bytes.
    ///
    /// # Errors
    /// As [`Batch::put`].
    pub fn delete(&mut self, table: &Cask, key: impl AsRef<[u8]>) -> Result<&mut Self> {
        self.stage(table.table(), key.as_ref(), None, None).map(|()| self)
    }

    /// Number of operations.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.writes.len()
    }

    /// Returns whether there are no operations.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Applies all operations. They are durable on a majority when this returns.
    ///
    /// # Errors
    /// As [`Cluster::transact`].
    pub fn commit(self) -> Result<()> {
        self.commit_with(&WriteOptions::new())
    }

    /// As [`Batch::commit`], with the options of [`Cluster::transact_with`].
    ///
    /// # Errors
    /// As [`Cluster::transact`].
    pub fn commit_with(self, options: &WriteOptions) -> Result<()> {
        self.link.transact(options, |tx| {
            self.writes.iter().try_for_each(|Write { table, key, value, options }| {
                tx.set_row(table, key, value.as_deref(), options.as_ref())
            })
        })
    }

    pub(super) fn stage(
        &mut self,
        table: &ClusterTable,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        table.check_cluster(&self.link, "batch")?;
        if let Ok(local) = table.local() {
            local.check_pair(key, value.unwrap_or_default())?;
        }
        let (key, value) = (key.to_vec(), value.map(<[u8]>::to_vec));
        self.writes.push(Write { table: table.clone(), key, value, options: options.copied() });
        Ok(())
    }
}
