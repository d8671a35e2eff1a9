//! A table of several kinds, for maps, batches and copies.

use crate::cask::CaskTable;
use crate::large::LargeTable;
use crate::store::{NamedTable, Passage, StoreHandle, other_kind};
use crate::table::Table;
use slotcask_format::schema::TableKind;
use slotcask_shard::{Result, TableHead, TableInfo};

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

    /// The table of this proxy in the current copy.
    pub(crate) fn within(&self, copy: &Passage<'_>) -> Result<Self> {
        Ok(Self::new(&copy.store.local(), copy.table(self.head())?.clone()))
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
