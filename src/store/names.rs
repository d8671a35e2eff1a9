//! Tables by name, and the per-shard parts that all handles of a table share.

use crate::reentry::refuse_in_update;
use crate::store::{Store, visible};
use slotcask_cask::Keydir;
use slotcask_fixed::{FixedTable, SlotBudget, SlotReader};
use slotcask_format::schema::{TableKind, TableSchema};
use slotcask_large::Part;
use slotcask_ordered::Order;
use slotcask_shard::LargeShared;
use slotcask_shard::TableHandle;
use slotcask_shard::{
    CaskShared, Error, NewTable, Result, ShardState, TableHead, TableInfo, TableShared,
};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// Name of the table that records the types of maps. Key: the name of a map. Value: its table id and the names of its
/// types.
pub(crate) const TYPES: &str = "slotcask.types";

/// Name of the map from the names of complete migrations to their times, in milliseconds since 1970.
pub const MIGRATIONS: &str = "slotcask.migrations";

/// Key in the guard of a migrated table. It exists once the new map may lack a row of the table, or have a wrong one.
pub(crate) const MERGED: &[u8] = b"\0merged";

/// The tables of a store, by name.
pub(crate) type Names = BTreeMap<String, NamedTable>;

/// A table of any kind.
#[derive(Debug, Clone)]
pub(crate) enum NamedTable {
    Fixed(TableHandle<TableShared>),
    Cask(TableHandle<CaskShared>),
    Large(TableHandle<LargeShared>),
}

impl Deref for NamedTable {
    type Target = TableHead;

    fn deref(&self) -> &TableHead {
        match self {
            Self::Fixed(shared) => shared,
            Self::Cask(shared) => shared,
            Self::Large(shared) => shared,
        }
    }
}

impl NamedTable {
    pub(crate) fn info(&self) -> TableInfo {
        match self {
            Self::Fixed(shared) => shared.info(),
            Self::Cask(shared) => shared.info(),
            Self::Large(shared) => shared.info(),
        }
    }

    /// Number of rows; an estimate for a large table.
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Fixed(shared) => shared.key_count(),
            Self::Cask(shared) => shared.key_count(),
            Self::Large(shared) => shared.estimated_len(),
        }
    }

    /// Returns whether both are handles of one table under one name.
    pub(super) fn is(&self, other: &Self) -> bool {
        std::ptr::eq::<TableHead>(&**self, &**other)
    }

    /// See [`TableHandle::local`].
    pub(crate) fn local(&self) -> Self {
        match self {
            Self::Fixed(shared) => Self::Fixed(shared.local()),
            Self::Cask(shared) => Self::Cask(shared.local()),
            Self::Large(shared) => Self::Large(shared.local()),
        }
    }

    /// See [`TableHandle::is_shared`].
    pub(super) fn is_shared(&self) -> bool {
        match self {
            Self::Fixed(shared) => TableHandle::is_shared(shared),
            Self::Cask(shared) => TableHandle::is_shared(shared),
            Self::Large(shared) => TableHandle::is_shared(shared),
        }
    }

    /// Returns a table with the same id and schema, and no parts.
    pub(crate) fn hollow(&self) -> Self {
        TableParts::default().finish(self.id, self.schema.clone(), SlotBudget::new(&self.schema))
    }

    /// Returns the same table under a new name. Handles of `self` share nothing with it but the rows.
    pub(crate) fn renamed(&self, name: &str) -> Self {
        let schema = TableSchema { name: name.to_owned(), ..self.schema.clone() };
        match self {
            Self::Fixed(old) => {
                let (readers, orders) = (old.readers.clone(), old.orders.clone());
                let budget = old.budget.clone();
                Self::Fixed(TableHandle::new(TableShared::new(
                    old.id, schema, budget, readers, orders,
                )))
            }
            Self::Cask(old) => {
                let new = CaskShared::new(old.id, schema, old.keydirs.clone());
                new.set_limits(old.limits());
                Self::Cask(TableHandle::new(new))
            }
            Self::Large(old) => {
                Self::Large(TableHandle::new(LargeShared::new(old.id, schema, old.parts.clone())))
            }
        }
    }

    /// Closes the files of a large table for good. In a writable store, the shards do that.
    pub(crate) fn release_layers(&self) {
        let Self::Large(shared) = self else { return };
        for part in shared.parts.iter().flatten() {
            part.layers().pieces().for_each(|piece| piece.file.release());
        }
    }

    /// Returns the shared part of a fixed table, or an error for another kind.
    pub(crate) fn into_fixed(self) -> Result<TableHandle<TableShared>> {
        match self {
            Self::Fixed(shared) => Ok(shared),
            other => Err(other_kind(&other, TableKind::Fixed)),
        }
    }

    /// Returns the shared part of a cask table, or an error for another kind.
    pub(crate) fn into_cask(self) -> Result<TableHandle<CaskShared>> {
        match self {
            Self::Cask(shared) => Ok(shared),
            other => Err(other_kind(&other, TableKind::Cask)),
        }
    }

    /// Returns the shared part of a large table, or an error for another kind.
    pub(crate) fn into_large(self) -> Result<TableHandle<LargeShared>> {
        match self {
            Self::Large(shared) => Ok(shared),
            other => Err(other_kind(&other, TableKind::Large)),
        }
    }
}

pub(crate) fn other_kind(head: &TableHead, expected: TableKind) -> Error {
    let (expected, found) = (expected.name(), head.schema.kind.name());
    Error::TableKind { table: head.schema.name.clone(), expected, found }
}

impl Store {
    /// Finds a table by name. Internal tables are reported as missing.
    pub(crate) fn named(&self, name: &str) -> Result<NamedTable> {
        if let Some(gate) = self.inner.gate() {
            return gate.proxy_of(name);
        }
        refuse_in_update()?;
        self.inner.check_open()?;
        visible(name)?;
        let found = self.inner.names.read().get(name).cloned();
        let found = found.ok_or_else(|| Error::NoSuchTable { table: name.to_owned() })?;
        self.inner.options.check_loaded(Some(name)).map(|()| found)
    }
}

/// The parts of a table by shard.
#[derive(Debug, Default)]
pub(crate) struct TableParts {
    readers: Vec<Option<Arc<SlotReader>>>,
    orders: Vec<Option<Arc<Order>>>,
    keydirs: Vec<Option<Arc<Keydir>>>,
    large: Vec<Option<Arc<Part>>>,
}

impl TableParts {
    /// Adds the parts on the next shard.
    pub(crate) fn add(
        &mut self,
        slots: Option<(Arc<SlotReader>, Option<Arc<Order>>)>,
        keydir: Option<Arc<Keydir>>,
        large: Option<Arc<Part>>,
    ) {
        let (reader, order) = slots.unzip();
        self.readers.push(reader);
        self.orders.push(order.flatten());
        self.keydirs.push(keydir);
        self.large.push(large);
    }

    pub(crate) fn add_new(&mut self, new: &NewTable) {
        match new {
            NewTable::Fixed(table) => self.add(Some(slots_of(table)), None, None),
            NewTable::Cask(keydir) => self.add(None, Some(keydir.clone()), None),
            NewTable::Large(part) => self.add(None, None, Some(part.clone())),
            NewTable::Nothing => self.add(None, None, None),
        }
    }

    pub(crate) fn add_of(&mut self, state: &ShardState, table: u32) {
        let (keydir, part) = (state.casks.get(&table), state.large.parts.get(&table));
        self.add(state.table_ref(table).map(slots_of), keydir.cloned(), part.cloned());
    }

    /// Creates the table from its parts.
    pub(crate) fn finish(self, id: u32, schema: TableSchema, budget: SlotBudget) -> NamedTable {
        if schema.kind == TableKind::Cask {
            return NamedTable::Cask(TableHandle::new(CaskShared::new(id, schema, self.keydirs)));
        }
        if schema.kind == TableKind::Large {
            return NamedTable::Large(TableHandle::new(LargeShared::new(id, schema, self.large)));
        }
        let Self { readers, orders, .. } = self;
        NamedTable::Fixed(TableHandle::new(TableShared::new(id, schema, budget, readers, orders)))
    }
}

fn slots_of(table: &FixedTable) -> (Arc<SlotReader>, Option<Arc<Order>>) {
    (table.reader(), table.order().cloned())
}
