//! Write guards: creates them, and derives the bar of each table from the guards that exist.
//!
//! The tables of a follower have no bars, because only its leader's records change them. A promotion opens it again.

use crate::cask::CaskOptions;
use crate::large::LargeOptions;
use crate::store::StoreInner;
use crate::store::catalogue::Catalogue;
use crate::store::names::{NamedTable, Names};
use slotcask_format::guards::{GUARDS_TABLE, GuardKind};
use slotcask_format::schema::TableKind;
use slotcask_format::schema::{Placement, TableSchema};
use slotcask_format::superblock::FEATURE_GUARDS;
use slotcask_shard::{Bar, Error, Result, TableHead};

impl StoreInner {
    /// Creates a guard for a table, on its only shard or on shard 0, unless it has that guard. Durable when this returns.
    pub(crate) fn add_guard(&self, table: &TableHead, kind: GuardKind) -> Result<NamedTable> {
        let shard = match table.schema.placement {
            Placement::Hashed => 0,
            Placement::Pinned(shard) => shard,
        };
        self.add_guard_on(table, kind, shard)
    }

    /// As [`StoreInner::add_guard`], for any table. A new guard lies on `shard`.
    pub(crate) fn add_guard_on(
        &self,
        table: &TableHead,
        kind: GuardKind,
        shard: u8,
    ) -> Result<NamedTable> {
        let catalogue = &mut *self.lock_catalogue()?;
        self.check_readable(table)?;
        // Indexes read ranges. Their guard would stop all writes to a table that they cannot read.
        if kind == GuardKind::Indexes && !table.schema.ordered {
            return Err(Error::NotOrdered { table: table.schema.name.clone() });
        }
        let name = kind.name_for(&table.schema.name);
        if let Some(guard) = self.names.read().get(&name) {
            return Ok(guard.clone());
        }
        let schema = match table.schema.kind {
            TableKind::Large if kind == GuardKind::Indexes => LargeOptions::new().schema(&name)?,
            _ => CaskOptions::new().ordered(true).schema(&name)?,
        };
        let schema = TableSchema { placement: Placement::Pinned(shard), ..schema };
        self.require_guards(catalogue)?;
        self.create_in(catalogue, schema, true, &mut |_| {})
    }

    /// Orders the logs of all shards: no later write survives a crash, or reaches a follower's copy, without all earlier
    /// ones. Without waves, only a change of the catalogue does that, so this clears a table that is always empty.
    pub(crate) fn barrier(&self) -> Result<()> {
        if self.keeps_order() {
            return Ok(());
        }
        self.require_guards(&mut *self.lock_catalogue()?)?;
        self.clear_table(GUARDS_TABLE, None)
    }

    /// Gives the store and its copies the required feature `guards`.
    pub(super) fn require_guards(&self, catalogue: &mut Catalogue) -> Result<()> {
        if self.names.read().contains_key(GUARDS_TABLE) {
            return Ok(());
        }
        self.create_in(catalogue, CaskOptions::new().schema(GUARDS_TABLE)?, true, &mut |_| {})?;
        Ok(())
    }

    pub(super) fn has_guard(&self, name: &str) -> bool {
        let names = self.names.read();
        GuardKind::ALL.iter().any(|kind| names.contains_key(&kind.name_for(name)))
    }

    /// Sets the bars of all tables of a store that has just been opened.
    pub(crate) fn set_all_bars(&self) {
        let names = self.names.read();
        let guards = names.keys().filter(|name| GuardKind::of_name(name).is_some());
        guards.for_each(|name| self.set_bars(&names, name));
    }

    /// Updates the bars that depend on the table `name`, which has just appeared or gone.
    pub(super) fn set_bars(&self, names: &Names, name: &str) {
        if !self.role.has(FEATURE_GUARDS) || self.role.follows() {
            return;
        }
        let name = GuardKind::of_name(name).map_or(name, |(_, table)| table);
        let guard = |kind: GuardKind| names.get(&kind.name_for(name));
        GuardKind::ALL.into_iter().filter_map(guard).for_each(|it| self.set_bar(it, Bar::Guard));
        let bar = match (guard(GuardKind::Migrated), guard(GuardKind::Indexes)) {
            (Some(_), _) => Bar::Migrated,
            (None, Some(indexes)) => Bar::Indexed(indexes.id),
            (None, None) => Bar::None,
        };
        names.get(name).into_iter().for_each(|table| self.set_bar(table, bar));
    }

    pub(super) fn set_bar(&self, table: &TableHead, bar: Bar) {
        if ![bar, Bar::Gone].contains(&table.bar()) {
            table.set_bar(bar);
        }
    }
}
