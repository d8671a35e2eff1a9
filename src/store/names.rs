//! Tables by name, and the per-shard parts that all handles of a table share.

use crate::reentry::refuse_in_update;
use crate::store::{Store, visible};
use slotcask_cask::Keydir;
use slotcask_fixed::{FixedTable, SlotBudget, SlotReader};
use slotcask_format::schema::{TableKind, TableSchema};
use slotcask_ordered::Order;
use slotcask_shard::{
    CaskShared, Error, NewTable, Result, ShardState, TableHead, TableInfo, TableShared,
};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// The tables of a store, by name.
pub(crate) type Names = BTreeMap<String, NamedTable>;

/// A table of either kind.
#[derive(Debug, Clone)]
pub(crate) enum NamedTable {
    Fixed(Arc<TableShared>),
    Cask(Arc<CaskShared>),
}

impl Deref for NamedTable {
    type Target = TableHead;

    fn deref(&self) -> &TableHead {
        match self {
            Self::Fixed(shared) => shared,
            Self::Cask(shared) => shared,
        }
    }
}

impl NamedTable {
    pub(crate) fn info(&self) -> TableInfo {
        match self {
            Self::Fixed(shared) => shared.info(),
            Self::Cask(shared) => shared.info(),
        }
    }

    /// Returns the same table under a new name. Handles of `self` share nothing with it but the rows.
    pub(crate) fn renamed(&self, name: &str) -> Self {
        let schema = TableSchema { name: name.to_owned(), ..self.schema.clone() };
        match self {
            Self::Fixed(old) => {
                let (readers, orders) = (old.readers.clone(), old.orders.clone());
                let budget = old.budget.clone();
                Self::Fixed(Arc::new(TableShared::new(old.id, schema, budget, readers, orders)))
            }
            Self::Cask(old) => {
                let new = CaskShared::new(old.id, schema, old.keydirs.clone());
                new.set_limits(old.limits());
                Self::Cask(Arc::new(new))
            }
        }
    }

    /// Returns the shared part of a fixed table, or an error for a cask table.
    pub(crate) fn into_fixed(self) -> Result<Arc<TableShared>> {
        match self {
            Self::Fixed(shared) => Ok(shared),
            Self::Cask(shared) => Err(other_kind(&shared, "fixed", "cask")),
        }
    }

    /// Returns the shared part of a cask table, or an error for a fixed table.
    pub(crate) fn into_cask(self) -> Result<Arc<CaskShared>> {
        match self {
            Self::Cask(shared) => Ok(shared),
            Self::Fixed(shared) => Err(other_kind(&shared, "cask", "fixed")),
        }
    }
}

fn other_kind(head: &TableHead, expected: &'static str, found: &'static str) -> Error {
    Error::TableKind { table: head.schema.name.clone(), expected, found }
}

impl Store {
    /// Finds a table by name. Internal tables are reported as missing.
    pub(crate) fn named(&self, name: &str) -> Result<NamedTable> {
        refuse_in_update()?;
        self.inner.check_open()?;
        visible(name)?;
        let found = self.inner.names.read().get(name).cloned();
        found.ok_or_else(|| Error::NoSuchTable { table: name.to_owned() })
    }
}

/// The parts of a table by shard.
#[derive(Debug, Default)]
pub(crate) struct TableParts {
    readers: Vec<Option<Arc<SlotReader>>>,
    orders: Vec<Option<Arc<Order>>>,
    keydirs: Vec<Option<Arc<Keydir>>>,
}

impl TableParts {
    /// Adds the parts on the next shard.
    pub(crate) fn add(
        &mut self,
        slots: Option<(Arc<SlotReader>, Option<Arc<Order>>)>,
        keydir: Option<Arc<Keydir>>,
    ) {
        let (reader, order) = slots.unzip();
        self.readers.push(reader);
        self.orders.push(order.flatten());
        self.keydirs.push(keydir);
    }

    pub(crate) fn add_new(&mut self, new: &NewTable) {
        match new {
            NewTable::Fixed(table) => self.add(Some(slots_of(table)), None),
            NewTable::Cask(keydir) => self.add(None, Some(keydir.clone())),
            NewTable::Nothing => self.add(None, None),
        }
    }

    pub(crate) fn add_of(&mut self, state: &ShardState, table: u32) {
        self.add(state.table_ref(table).map(slots_of), state.casks.get(&table).cloned());
    }

    /// Creates the table from its parts.
    pub(crate) fn finish(self, id: u32, schema: TableSchema, budget: SlotBudget) -> NamedTable {
        if schema.kind == TableKind::Cask {
            return NamedTable::Cask(Arc::new(CaskShared::new(id, schema, self.keydirs)));
        }
        let Self { readers, orders, .. } = self;
        NamedTable::Fixed(Arc::new(TableShared::new(id, schema, budget, readers, orders)))
    }
}

fn slots_of(table: &FixedTable) -> (Arc<SlotReader>, Option<Arc<Order>>) {
    (table.reader(), table.order().cloned())
}
