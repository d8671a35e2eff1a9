//! Options of cask tables, and the methods that create and open such tables.

use crate::cask::CaskTable;
use crate::options::check_name;
use crate::store::{Store, promoted};
use slotcask_cask::CacheLimits;
use slotcask_format::record::{KEY_LEN_MAX, VALUE_LEN_MAX};
use slotcask_format::schema::{
    CASK_SLOT_COUNT, COMPRESSION_LZ4, Placement, TableKind, TableSchema,
};
use slotcask_shard::{Error, Result};
use std::borrow::Borrow;

/// How the values of a cask table are compressed. The setting is stored when the table is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Compression {
    /// Values are not compressed.
    #[default]
    None,
    /// Each value is compressed with LZ4, if that makes it shorter. Requires the feature `lz4`.
    Lz4,
}

impl Compression {
    /// The name under which the compression is recorded; `None` for no compression.
    #[must_use]
    pub const fn name(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Lz4 => Some(COMPRESSION_LZ4),
        }
    }

    /// Returns the compression with this name, if this build supports it.
    pub(crate) fn built_in(name: Option<&str>) -> Option<Self> {
        match name {
            None => Some(Self::None),
            Some(COMPRESSION_LZ4) if slotcask_cask::HAS_LZ4 => Some(Self::Lz4),
            Some(_) => None,
        }
    }
}

/// Options of a cask table.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct CaskOptions {
    placement: Placement,
    key_len_max: usize,
    value_len_max: usize,
    compression: Compression,
    ordered: bool,
    rows_max: Option<u64>,
    size_max: Option<u64>,
}

impl Default for CaskOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl CaskOptions {
    /// The defaults: keys of up to 65,535 bytes and values of up to 16 MiB, spread over all shards. A pair must also
    /// fit in one log segment.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            placement: Placement::Hashed,
            key_len_max: KEY_LEN_MAX,
            value_len_max: VALUE_LEN_MAX,
            compression: Compression::None,
            ordered: false,
            rows_max: None,
            size_max: None,
        }
    }

    /// How keys are assigned to shards.
    pub(crate) const fn placement(&self) -> Placement {
        self.placement
    }

    /// Places all keys on one shard, so that a batch of them syncs only one log. If the store has no shard `shard`, the
    /// keys go to shard 0.
    #[must_use]
    pub const fn pinned(mut self, shard: u8) -> Self {
        self.placement = Placement::Pinned(shard);
        self
    }

    /// Maximum length of a key in bytes, from 1 to 65,535. The empty key is always allowed.
    #[must_use]
    pub const fn key_len_max(mut self, bytes: usize) -> Self {
        self.key_len_max = bytes;
        self
    }

    /// Maximum length of a value in bytes, at most 16 MiB.
    #[must_use]
    pub const fn value_len_max(mut self, bytes: usize) -> Self {
        self.value_len_max = bytes;
        self
    }

    /// Compression of values. The length limit applies to the uncompressed value. Default: none.
    #[must_use]
    pub const fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Keeps the keys sorted, for ranges, prefixes, first and last key, and range deletes. All keys are then held in
    /// memory, which costs up to 40 more bytes for a key of 16 bytes. Opening the store reads the data files that
    /// contain live keys. Default: false.
    #[must_use]
    pub const fn ordered(mut self, yes: bool) -> Self {
        self.ordered = yes;
        self
    }

    /// Makes the table a cache of at most this number of rows: a put beyond the limit evicts the least recently used
    /// row. See [`CacheLimits`]. Default: no limit.
    ///
    /// ```
    /// use slotcask::CaskOptions;
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let pages = store.cask_or_create("pages", CaskOptions::new().rows_max(100))?;
    /// for number in 0..1000 {
    ///     pages.put(format!("/page/{number}"), "<h1>hello</h1>")?;
    /// }
    /// assert!(pages.len() <= 100 && pages.contains("/page/999")?);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub const fn rows_max(mut self, rows: u64) -> Self {
        self.rows_max = Some(rows);
        self
    }

    /// Makes the table a cache of at most this size in bytes: see [`CaskOptions::rows_max`] and
    /// [`CacheLimits`]. Default: no limit.
    #[must_use]
    pub const fn size_max(mut self, bytes: u64) -> Self {
        self.size_max = Some(bytes);
        self
    }

    /// Returns the cache limits, if any are set.
    pub(crate) fn limits(&self) -> Option<CacheLimits> {
        let mut limits = CacheLimits::new();
        (limits.rows_max, limits.size_max) = (self.rows_max, self.size_max);
        (limits != CacheLimits::new()).then_some(limits)
    }

    pub(crate) fn schema(&self, name: &str) -> Result<TableSchema> {
        check_name(name)?;
        self.schema_of_engine(name)
    }

    /// As [`CaskOptions::schema`], but allows the reserved names of internal tables.
    pub(crate) fn schema_of_engine(&self, name: &str) -> Result<TableSchema> {
        let len = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        let schema = TableSchema {
            name: name.to_owned(),
            kind: TableKind::Cask,
            placement: self.placement,
            key_len: len(self.key_len_max),
            value_len: len(self.value_len_max),
            deadlines: false,
            slot_count_max: CASK_SLOT_COUNT,
            compression: self.compression.name().map(str::to_owned),
            ordered: self.ordered,
            rows_max: self.rows_max,
            size_max: self.size_max,
        };
        check_compression(&schema)?;
        match schema.invalid() {
            Some(reason) => {
                Err(Error::Schema { table: name.to_owned(), reason: reason.to_string() })
            }
            None => Ok(schema),
        }
    }
}

/// Returns an error if this build does not support the table's compression.
pub(crate) fn check_compression(schema: &TableSchema) -> Result<()> {
    match (&schema.compression, Compression::built_in(schema.compression.as_deref())) {
        (Some(name), None) => {
            Err(Error::Compression { table: schema.name.clone(), name: name.clone() })
        }
        _ => Ok(()),
    }
}

impl Store {
    /// Creates a cask table. Durable when this returns.
    ///
    /// # Errors
    /// [`Error::TableExists`], [`Error::Schema`], [`Error::ReadOnly`], [`Error::Compression`], and I/O errors. After
    /// [`Error::NotEnoughReplicas`], the table exists.
    pub fn create_cask(&self, name: &str, options: &CaskOptions) -> Result<CaskTable> {
        promoted!(self.inner, store => store.create_cask(name, options));
        let created = self.inner.create_replicated(|| options.schema(name))?;
        Ok(CaskTable::new(self.inner.clone(), created.into_cask()?))
    }

    /// Opens a cask table. Like [`Store::open_table`], it does not wait for a concurrent creation or drop.
    ///
    /// # Errors
    /// [`Error::NoSuchTable`], [`Error::TableKind`] when it is a fixed table, [`Error::Compression`] when this build
    /// cannot read its values, [`Error::Closed`], [`Error::Reentered`].
    pub fn open_cask(&self, name: &str) -> Result<CaskTable> {
        promoted!(self.inner, store => store.open_cask(name));
        let shared = self.named(name)?.into_cask()?;
        check_compression(&shared.schema)?;
        Ok(CaskTable::new(self.inner.clone(), shared))
    }

    /// Opens a cask table, or creates it. A new table is durable no later than its first durable row.
    ///
    /// # Errors
    /// As [`Store::open_cask`] and [`Store::create_cask`].
    pub fn cask(&self, name: &str) -> Result<CaskTable> {
        crate::guard::plain_table(|| self.cask_or_create(name, CaskOptions::new()))
    }

    /// Opens a cask table, or creates it with `options`. An existing table keeps its own options, apart from the limits
    /// of a cache: if `options` have limits, they apply until the store is closed.
    ///
    /// # Errors
    /// As [`Store::open_cask`] and [`Store::create_cask`].
    pub fn cask_or_create(
        &self,
        name: &str,
        options: impl Borrow<CaskOptions>,
    ) -> Result<CaskTable> {
        promoted!(self.inner, store => store.cask_or_create(name, options));
        self.await_table(name)?;
        let table = self.inner.open_or_create(
            || self.open_cask(name),
            || options.borrow().schema(name),
            |created| Ok(CaskTable::new(self.inner.clone(), created.into_cask()?)),
        )?;
        if let Some(limits) = options.borrow().limits() {
            table.set_limits(limits);
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use slotcask_io::sim::env_of;
    use slotcask_io::{SimDisk, SimOptions};

    /// Simulates a table that a later release created.
    #[test]
    fn a_compression_that_is_not_known_refuses_its_table_and_no_other() {
        let disk = SimDisk::new(SimOptions::default());
        let open = || {
            let options = Options::new().shards(1).log_size(1 << 20).background(false);
            options.huge_pages(false).open_in(env_of(1, &disk), "/s").unwrap()
        };
        let store = open();
        store.create_cask("plain", &CaskOptions::new()).unwrap().put("k", "v").unwrap();
        let mut schema = CaskOptions::new().schema("later").unwrap();
        schema.compression = Some("zpaq".to_owned());
        store.inner.create(schema).unwrap();
        store.close().unwrap();
        let store = open();
        assert_eq!(store.tables().unwrap()[0].compression.as_deref(), Some("zpaq"));
        let error = store.open_cask("later").unwrap_err();
        assert!(matches!(&error, Error::Compression { .. }), "{error}");
        let text = error.to_string();
        assert!(text.contains("table later") && text.contains("zpaq"), "{text}");
        assert_eq!(store.open_cask("plain").unwrap().get("k").unwrap().unwrap(), b"v");
        store.drop_table("later").unwrap();
    }
}
