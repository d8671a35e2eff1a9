//! Options of large tables, and the methods that create and open such tables.

use super::LargeTable;
use crate::cask::{CaskOptions, Compression, check_compression};
use crate::store::{Store, promoted};
use slotcask_format::guards::LOADING;
use slotcask_format::layer::LARGE_KEY_LEN_MAX;
use slotcask_format::schema::{Placement, TableKind, TableSchema};
use slotcask_shard::{Error, Result};
use std::borrow::Borrow;

/// Options of a large table. Its keys have up to 1,024 bytes, and its values up to 16 MiB.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LargeOptions(CaskOptions);

impl Default for LargeOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl LargeOptions {
    /// The defaults: no compression, and keys spread over all shards.
    #[must_use]
    pub const fn new() -> Self {
        Self(CaskOptions::new().ordered(true).key_len_max(LARGE_KEY_LEN_MAX))
    }

    /// Places all keys on one shard, so that a batch of them syncs only one log. If the store has no
    /// shard `shard`, the keys go to shard 0.
    #[must_use]
    pub const fn pinned(self, shard: u8) -> Self {
        Self(self.0.pinned(shard))
    }

    /// Compression of blocks, each with about 16 KiB of keys and values. Default: none.
    #[must_use]
    pub const fn compression(self, compression: Compression) -> Self {
        Self(self.0.compression(compression))
    }

    pub(crate) const fn placement(&self) -> Placement {
        self.0.placement()
    }

    pub(crate) fn schema(&self, name: &str) -> Result<TableSchema> {
        if name.starts_with(LOADING) {
            let reason = "its name is reserved for bulk loads; choose another".to_owned();
            return Err(Error::Schema { table: name.to_owned(), reason });
        }
        Ok(TableSchema { kind: TableKind::Large, ..self.0.schema(name)? })
    }
}

impl Store {
    /// Creates a large table. Durable when this returns. From then on, earlier releases refuse the
    /// store.
    ///
    /// # Errors
    /// As [`Store::create_cask`].
    pub fn create_large(&self, name: &str, options: &LargeOptions) -> Result<LargeTable> {
        promoted!(self.inner, store => store.create_large(name, options));
        let created = self.inner.create_replicated(|| options.schema(name))?;
        Ok(LargeTable::new(self.inner.clone(), created.into_large()?))
    }

    /// Opens a large table.
    ///
    /// # Errors
    /// As [`Store::open_cask`]; [`Error::TableKind`] when the table is of another kind.
    pub fn open_large(&self, name: &str) -> Result<LargeTable> {
        promoted!(self.inner, store => store.open_large(name));
        let shared = self.named(name)?.into_large()?;
        check_compression(&shared.schema)?;
        Ok(LargeTable::new(self.inner.clone(), shared))
    }

    /// Opens a large table of bytes, or creates it. A new table is durable no later than its first
    /// durable row.
    ///
    /// # Errors
    /// As [`Store::open_large`] and [`Store::create_large`].
    pub fn large(&self, name: &str) -> Result<LargeTable> {
        self.large_or_create(name, LargeOptions::new())
    }

    /// Opens a large table, or creates it with `options`. An existing table keeps its own options.
    ///
    /// # Errors
    /// As [`Store::open_large`] and [`Store::create_large`].
    pub fn large_or_create(
        &self,
        name: &str,
        options: impl Borrow<LargeOptions>,
    ) -> Result<LargeTable> {
        promoted!(self.inner, store => store.large_or_create(name, options));
        self.await_table(name)?;
        self.inner.open_or_create(
            || self.open_large(name),
            || options.borrow().schema(name),
            |created| Ok(LargeTable::new(self.inner.clone(), created.into_large()?)),
        )
    }
}
