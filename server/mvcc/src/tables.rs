//! The ordered tables, and the writes of a batch on top of them.

use crate::error::Result;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maximum overhead of a store record in bytes, excluding key and value.
const RECORD_REST: usize = 72;

/// One of the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Table {
    /// All changes, in the order of their revisions.
    Revisions,
    /// The last change of each key.
    Latest,
    /// The state, leases with their keys, members, and links between the changes of a key.
    Meta,
}

impl Table {
    /// All tables, in the order in which a batch writes them.
    pub const ALL: [Self; 3] = [Self::Revisions, Self::Latest, Self::Meta];

    /// Name of the table in a store.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Revisions => "etcd.revisions",
            Self::Latest => "etcd.latest",
            Self::Meta => "etcd.meta",
        }
    }
}

/// A key of [`Table::Revisions`].
pub type RevisionKey = [u8; 12];

/// Receives a key and its value, and returns whether the scan continues.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool>;

/// Read access to the tables. A missing table is empty.
pub trait Tables {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// Errors of the store.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>>;

    /// Returns the values of the first rows of [`Table::Revisions`] among `keys`: at least one, and about `size` bytes.
    /// A store can fetch them with fewer reads than single gets need.
    ///
    /// # Errors
    /// Errors of the store.
    fn revisions(&self, keys: &[RevisionKey], size: usize) -> Result<Vec<Option<Bytes>>> {
        let (mut rows, mut found) = (Vec::new(), 0);
        for key in keys {
            let row = self.get(Table::Revisions, key)?;
            found += row.as_ref().map_or(0, Bytes::len);
            rows.push(row);
            if found >= size {
                break;
            }
        }
        Ok(rows)
    }

    /// Visits the rows in `from..to` in key order. `from` is less than `to`. `visit` may read the tables.
    ///
    /// # Errors
    /// Errors of the store, and those of `visit`.
    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()>;
}

/// A new value, or `None` for a delete.
type Row = Option<Bytes>;

/// Writes that have to be applied atomically.
#[derive(Debug, Default)]
pub struct Writes {
    rows: [BTreeMap<Bytes, Row>; 3],
    /// Undo log of the current command: each written key with its previous pending write.
    journal: Vec<(Table, Bytes, Option<Row>)>,
    size: usize,
    /// Size before the current command.
    size_kept: usize,
}

impl Writes {
    /// All writes as table, key and value (`None` for a delete). A row comes before any row that refers to it.
    pub fn iter(&self) -> impl Iterator<Item = (Table, &[u8], Option<&[u8]>)> {
        let tables = Table::ALL.into_iter().zip(&self.rows);
        tables.flat_map(|(table, rows)| {
            rows.iter().map(move |(key, value)| (table, &**key, value.as_deref()))
        })
    }

    /// Returns whether there are no writes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Upper bound on the size of the writes in bytes, as records of a store.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn set(&mut self, table: Table, key: Bytes, value: Row) {
        self.size += RECORD_REST + key.len() + value.as_ref().map_or(0, Bytes::len);
        let replaced = self.rows[table as usize].insert(key.clone(), value);
        self.journal.push((table, key, replaced));
    }

    /// Ends the current command, and keeps its writes.
    pub(crate) fn keep(&mut self) {
        self.journal.clear();
        self.size_kept = self.size;
    }

    /// Ends the current command, and rolls back its writes.
    pub(crate) fn undo(&mut self) {
        for (table, key, replaced) in self.journal.drain(..).rev() {
            match replaced {
                Some(row) => self.rows[table as usize].insert(key, row),
                None => self.rows[table as usize].remove(&key),
            };
        }
        self.size = self.size_kept;
    }

    /// As [`Tables::get`], with these writes overlaid on `base`.
    pub(crate) fn get(&self, base: &dyn Tables, table: Table, key: &[u8]) -> Result<Row> {
        match self.rows[table as usize].get(key) {
            Some(row) => Ok(row.clone()),
            None => base.get(table, key),
        }
    }

    /// Returns whether these writes change a row.
    pub(crate) fn has(&self, table: Table, key: &[u8]) -> bool {
        self.rows[table as usize].contains_key(key)
    }

    /// As [`Tables::scan`], with these writes overlaid on `base`.
    pub(crate) fn scan(
        &self,
        base: &dyn Tables,
        table: Table,
        (from, to): (&[u8], Option<&[u8]>),
        visit: Visit<'_>,
    ) -> Result<()> {
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let mut written = self.rows[table as usize].range::<[u8], _>(bounds).peekable();
        let mut goes_on = true;
        base.scan(table, from, to, &mut |key, value| {
            while let Some((written, row)) = written.next_if(|(written, _)| ***written <= *key) {
                if let Some(value) = row {
                    goes_on = visit(written, value)?;
                }
                if !goes_on || written == key {
                    return Ok(goes_on);
                }
            }
            goes_on = visit(key, value)?;
            Ok(goes_on)
        })?;
        while goes_on && let Some((key, row)) = written.next() {
            if let Some(value) = row {
                goes_on = visit(key, value)?;
            }
        }
        Ok(())
    }
}
