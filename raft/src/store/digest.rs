//! A digest of all rows, to compare the members of a cluster.

use crate::error::Result;
use crate::store::row;
use slotcask::{CaskTable, Snapshot, Store, TableKind};
use std::fmt;
use xxhash_rust::xxh3::Xxh3;

/// Summary of all rows of a replicated store at one entry. Members with equal rows have equal digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Digest {
    /// Number of rows.
    pub rows: u64,
    /// Sum of the hashes of the rows: table, key, value and expiry time.
    pub hash: u128,
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.hash)
    }
}

/// The cask tables of a store at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Frozen {
    tables: Vec<CaskTable>,
    snapshot: Snapshot,
}

impl Frozen {
    pub(crate) fn of(store: &Store) -> Result<Self> {
        let tables = store.tables()?.into_iter();
        // A large table gives an error: no entry can have written it, and the digest would hide that.
        let tables =
            tables.filter(|table| table.kind != TableKind::Fixed && table.name != row::TABLE);
        let tables = tables.map(|table| store.open_cask(&table.name));
        let mut tables = tables.collect::<Result<Vec<_>, _>>()?;
        // Lists of tables leave this one out.
        tables.extend(store.open_cask(slotcask_format::superblock::REDIS_USERS_TABLE));
        Ok(Self { tables, snapshot: store.snapshot()? })
    }

    /// Reads all rows.
    pub(crate) fn digest(&self) -> Result<Digest> {
        let (mut digest, mut hash) = (Digest::default(), Xxh3::new());
        for table in &self.tables {
            let mut rows = table.at(&self.snapshot).iter();
            while let Some(row) = rows.next_record()? {
                hash.reset();
                for part in [table.name().as_bytes(), row.key(), row.value()] {
                    hash.update(&(part.len() as u64).to_le_bytes());
                    hash.update(part);
                }
                hash.update(&row.deadline_ms().unwrap_or(0).to_le_bytes());
                digest.rows += 1;
                digest.hash = digest.hash.wrapping_add(hash.digest128());
            }
        }
        Ok(digest)
    }
}
