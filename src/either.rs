//! A table of either kind, for maps, batches and copies.

use crate::cask::CaskTable;
use crate::table::Table;
use slotcask_shard::{TableHead, TableInfo};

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
