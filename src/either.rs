//! A table of several kinds, for maps, batches and copies.

use crate::cask::CaskTable;
use crate::large::LargeTable;
use crate::store::{Entry, NamedTable, StoreHandle, other_kind};
use crate::table::Table;
use slotcask_format::schema::TableKind;
use slotcask_shard::{Result, TableHead, TableInfo};
use std::sync::atomic::Ordering;

/// The underlying table of a [`Map`](crate::Map). Its rows are the encoded keys and values.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum MapTable {
    /// A fixed table, held in memory.
    Fixed(Table),
    /// A cask table.
    Cask(CaskTable),
}

/// Runs the same code for both kinds of tables. `$kinds` names their enum, if that is not [`MapTable`].
macro_rules! either {
    ($kinds:ident: $self:expr, $table:ident => $call:expr) => {
        match $self {
            $kinds::Fixed($table) => $call,
            $kinds::Cask($table) => $call,
        }
    };
    ($self:expr, $table:ident => $call:expr) => {
        either!(MapTable: $self, $table => $call)
    };
}
pub(crate) use either;

impl MapTable {
    /// Name of the table.
    #[must_use]
    pub fn name(&self) -> &str {
        either!(self, table => table.name())
    }

    /// Properties and current size of the table.
    #[must_use]
    pub fn info(&self) -> TableInfo {
        either!(self, table => table.info())
    }

    pub(crate) fn head(&self) -> &TableHead {
        either!(self, table => &table.shared)
    }

    pub(crate) fn id(&self) -> u32 {
        either!(self, table => table.shared.id)
    }

    #[inline(always)]
    pub(crate) fn inner(&self) -> &StoreHandle {
        either!(self, table => &table.store)
    }
}

/// The methods of a proxy, as those of the tables. A migration may give its name to a table of the other kind.
impl MapTable {
    #[inline(always)]
    pub(crate) fn is_promoted(&self) -> bool {
        self.inner().is_promoted()
    }

    fn current(&self, entry: Entry) -> Result<Self> {
        let gate = self.inner().gate().ok_or_else(|| self.inner().unreadable(self.head()))?;
        let (store, table) = gate.table_of(entry, self.head())?;
        AnyTable::new(&store, table).into_map()
    }

    pub(crate) fn current_id(&self) -> u32 {
        let current = self.inner().gate().and_then(|_| self.current(Entry::Admitted).ok());
        current.as_ref().unwrap_or(self).id()
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn forward<T>(&self, f: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        f(&self.current(Entry::New)?)
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn reread<T>(&self, mut f: impl FnMut(&Self) -> Result<T>) -> Result<T> {
        loop {
            let table = self.current(Entry::New)?;
            let result = f(&table);
            if !table.head().is_retired(Ordering::Acquire) {
                return result;
            }
        }
    }
}

impl LargeTable {
    /// As [`MapTable::inner`], for the code that both types share.
    pub(crate) const fn inner(&self) -> &StoreHandle {
        &self.store
    }
}

/// A table of any kind.
#[derive(Debug, Clone)]
pub(crate) enum AnyTable {
    Fixed(Table),
    Cask(CaskTable),
    Large(LargeTable),
}

/// Runs the same code for all kinds of tables.
macro_rules! any {
    ($self:expr, $table:ident => $call:expr) => {
        match $self {
            AnyTable::Fixed($table) => $call,
            AnyTable::Cask($table) => $call,
            AnyTable::Large($table) => $call,
        }
    };
}
pub(crate) use any;

impl From<MapTable> for AnyTable {
    fn from(table: MapTable) -> Self {
        match table {
            MapTable::Fixed(table) => Self::Fixed(table),
            MapTable::Cask(table) => Self::Cask(table),
        }
    }
}

impl From<LargeTable> for AnyTable {
    fn from(table: LargeTable) -> Self {
        Self::Large(table)
    }
}

impl AnyTable {
    pub(crate) fn new(store: &StoreHandle, table: NamedTable) -> Self {
        let store = store.clone();
        match table {
            NamedTable::Fixed(shared) => Self::Fixed(Table::new(store, shared)),
            NamedTable::Cask(shared) => Self::Cask(CaskTable::new(store, shared)),
            NamedTable::Large(shared) => Self::Large(LargeTable::new(store, shared)),
        }
    }

    #[inline]
    pub(crate) fn head(&self) -> &TableHead {
        any!(self, table => &table.shared)
    }

    #[inline]
    pub(crate) fn id(&self) -> u32 {
        self.head().id
    }

    pub(crate) fn name(&self) -> &str {
        &self.head().schema.name
    }

    pub(crate) fn into_map(self) -> Result<MapTable> {
        match self {
            Self::Fixed(table) => Ok(MapTable::Fixed(table)),
            Self::Cask(table) => Ok(MapTable::Cask(table)),
            Self::Large(table) => Err(other_kind(&table.shared, TableKind::Cask)),
        }
    }

    pub(crate) fn into_large(self) -> Result<LargeTable> {
        match self {
            Self::Large(table) => Ok(table),
            other => Err(other_kind(other.head(), TableKind::Large)),
        }
    }
}
