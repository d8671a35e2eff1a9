//! The ordered tables, and the writes of a batch on top of them.

use crate::error::Result;
use bytes::Bytes;
use slotcask_typed::Overlay;

/// Maximum overhead of a store record in bytes, excluding key and value.
const RECORD_REST: usize = 72;

/// One of the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

/// The writes of a running batch.
pub(crate) type Pending = Overlay<Table, Bytes, Bytes>;

/// Writes that have to be applied atomically.
#[derive(Debug)]
pub struct Writes(pub(crate) Pending);

impl Default for Writes {
    fn default() -> Self {
        Self(Overlay::new(|_| RECORD_REST))
    }
}

impl Writes {
    /// All writes as table, key and value (`None` for a delete). A row comes before any row that refers to it.
    pub fn iter(&self) -> impl Iterator<Item = (Table, &[u8], Option<&[u8]>)> {
        self.0.sorted().map(|(table, key, value)| (*table, &**key, value.map(|value| &**value)))
    }

    /// Returns whether there are no writes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.count() == 0
    }

    /// Upper bound on the size of the writes in bytes, as records of a store.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.0.size()
    }
}
