//! Numbers of rows, which are estimates for large tables of more than a few megabytes.

use crate::text::count;
use slotcask::{Error, LargeTable, Store, TableKind};
use std::fmt;

/// A large table is counted if it has at most this many rows, and this many bytes.
const COUNTED_ROWS_MAX: u64 = 100_000;
const COUNTED_BYTES_MAX: usize = 16 << 20;

/// The number of rows in a table or store. That of a table is 0 only if the table is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowCount {
    /// The number.
    pub rows: u64,
    /// It may include rows that were overwritten or deleted.
    pub is_estimate: bool,
}

impl RowCount {
    /// An exact number.
    pub const fn exact(rows: u64) -> Self {
        Self { rows, is_estimate: false }
    }

    /// Adds up the rows of all tables, without reading any.
    pub fn of_store(store: &Store) -> Result<Self, Error> {
        let tables = store.tables()?;
        let is_estimate = tables.iter().any(|table| table.kind == TableKind::Large);
        Ok(Self { rows: tables.iter().map(|table| table.len).sum(), is_estimate })
    }

    /// Counts the rows of a small table, and estimates those of a larger or unreadable one.
    pub fn of_large(table: &LargeTable) -> Self {
        let mut rows = 0;
        let mut count_all = || -> Result<bool, Error> {
            let (mut range, mut bytes) = (table.scan()?, 0);
            while let Some((key, value)) = range.next_ref()? {
                (rows, bytes) = (rows + 1, bytes + key.len() + value.len());
                if rows > COUNTED_ROWS_MAX || bytes > COUNTED_BYTES_MAX {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        // Damage must not keep a user from dropping the table.
        match count_all() {
            Ok(true) => Self::exact(rows),
            _ => Self { rows: table.estimated_len().max(rows).max(1), is_estimate: true },
        }
    }
}

impl fmt::Display for RowCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_estimate { "about " } else { "" }, count(self.rows, "row"))
    }
}
