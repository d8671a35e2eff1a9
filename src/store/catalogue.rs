//! The catalogue: the list of a store's tables, and the logging of changes to it.
//!
//! Every shard logs each change, under the same number. A change is acknowledged once it is durable on all shards. With
//! waves, a crash leaves it on all shards or on none. Without them, and on followers, recovery may find a change on only
//! some shards, and completes it before the store is used.

mod copy;
mod guards;
mod rename;

pub(crate) use copy::finds_tables_by_name;
pub(crate) use rename::is_left_over;

use crate::store::StoreInner;
use crate::store::names::{NamedTable, TableParts};
use parking_lot::MutexGuard;
use slotcask_cask::Keydir;
use slotcask_fixed::{FixedOptions, FixedTable, ShardIdent, SlotBudget};
use slotcask_format::feature::Feature;
use slotcask_format::guards::LOADING;
use slotcask_format::guards::{GuardKind, is_discarded};
use slotcask_format::lease::is_reserved;
use slotcask_format::mutants;
use slotcask_format::record::record_size;
use slotcask_format::schema::{Ddl, DdlAction, Placement, TableKind, TableSchema};
use slotcask_shard::{
    Bar, EXTENSION_ROOM, Error, NewTable, Result, Shard, TableInfo, fixed_defaults, is_on_shard,
    log_ddl,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The last table id and change number that the catalogue has assigned.
#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    pub table_last: u32,
    pub ddl_last: u64,
    /// Cause of a failed change that some shards have logged. Further changes are refused until the next opening.
    pub interrupted: Option<String>,
    /// In a copy: the prepared parts of new tables, by shard and table, until that shard applies the creation.
    pub coming: BTreeMap<(usize, u32), NewTable>,
}

/// Name of the hidden table that records the number types of fixed maps.
pub(crate) const FIXED_TYPES: &str = "\0fixed-types";

/// Returns whether lists of tables leave this one out.
pub(crate) fn is_hidden(name: &str) -> bool {
    is_reserved(name)
        || name == FIXED_TYPES
        || is_discarded(name)
        || name.starts_with(LOADING)
        || Feature::of_hidden_table(name).is_some()
}

impl StoreInner {
    /// Lists all tables by name.
    pub(crate) fn table_infos(&self) -> Vec<TableInfo> {
        let names = self.names.read().clone();
        // Work on a clone of the names, because measuring the memory of a table takes other locks.
        let seen = names.values().filter(|shared| !is_hidden(&shared.schema.name));
        seen.map(NamedTable::info).collect()
    }

    /// Sets the feature `field_expiry` if its table exists. Release 0.2.0 restores the table from an archive without it.
    pub(super) fn require_field_expiry(&self) -> Result<()> {
        let Feature { table, bit, .. } = Feature::FIELD_EXPIRY;
        match table.and_then(|name| self.names.read().get(name).cloned()) {
            Some(_) if self.read_only => _ = self.role.features.fetch_or(bit, Ordering::AcqRel),
            Some(table) => self.require_for(&table.schema)?,
            None => {}
        }
        Ok(())
    }

    /// Sets the required feature that a new table stands for, if any. Call it before the creation is logged.
    fn require_for(&self, schema: &TableSchema) -> Result<()> {
        Feature::of_schema(schema).map_or(Ok(()), |feature| self.require(feature.bit))
    }

    /// Sets a required feature, durably.
    pub(super) fn require(&self, feature: u64) -> Result<()> {
        if self.role.has(feature) {
            return Ok(());
        }
        // The beginning of an epoch may also replace the superblock.
        let _epoch = self.epoch.lock();
        slotcask_directory::require_feature(&self.env, &self.root, feature)?;
        self.role.features.fetch_or(feature, Ordering::AcqRel);
        Ok(())
    }

    fn fixed_options(&self) -> FixedOptions {
        let small = self.shards[0].log.config().segment_size < 1 << 20;
        FixedOptions {
            huge_pages: self.options.huge_pages,
            torn_page_protection: self.torn_page_protection,
            batch_bytes: self.options.checkpoint_batch,
            ..fixed_defaults(small)
        }
    }

    /// Placement of a new table. A table that is pinned to a nonexistent shard goes to shard 0.
    pub(crate) fn placement(&self, wanted: Placement) -> Placement {
        match wanted {
            Placement::Pinned(shard) if u32::from(shard) >= self.shard_count => {
                Placement::Pinned(0)
            }
            _ => wanted,
        }
    }

    /// Creates a user's table, and waits until it is durable and the followers have it.
    pub(crate) fn create_replicated(
        &self,
        schema: impl FnOnce() -> Result<TableSchema>,
    ) -> Result<NamedTable> {
        self.check_writable("create a table")?;
        let created = self.create(schema()?).map_err(|error| error.refusing("a new table"))?;
        self.await_followers()?;
        Ok(created)
    }

    /// Opens a table with `open`. If it is missing, creates it as [`StoreInner::create_soon`] does, and passes it to `new`.
    pub(crate) fn open_or_create<T>(
        &self,
        open: impl Fn() -> Result<T>,
        schema: impl FnOnce() -> Result<TableSchema>,
        new: impl FnOnce(NamedTable) -> Result<T>,
    ) -> Result<T> {
        match open() {
            Err(Error::NoSuchTable { .. }) => self.check_writable("create a table")?,
            opened => return opened,
        }
        match self.create_soon(schema()?, &mut |_| {}) {
            // Another thread created it first.
            Err(Error::TableExists { .. }) => open(),
            Err(error) => Err(error.refusing("a new table")),
            Ok(created) => new(created),
        }
    }

    /// Creates a table on all its shards. Durable when this returns.
    pub(crate) fn create(&self, schema: TableSchema) -> Result<NamedTable> {
        self.create_with(schema, true, &mut |_| {})
    }

    /// As [`StoreInner::create`], for calls that open a table or create it. In a store with one shard, the table
    /// becomes durable with the next flush, so no later than its first row. `logged` is called with the table's id
    /// before any wait, so the callback's writes become durable together with the table.
    pub(crate) fn create_soon(
        &self,
        schema: TableSchema,
        logged: &mut dyn FnMut(u32),
    ) -> Result<NamedTable> {
        self.create_with(schema, false, logged)
    }

    fn create_with(
        &self,
        schema: TableSchema,
        awaits: bool,
        logged: &mut dyn FnMut(u32),
    ) -> Result<NamedTable> {
        if GuardKind::of_name(&schema.name).is_some() && !slotcask_shard::is_unguarded() {
            let reason = "its name is reserved for the guard of another table".to_owned();
            return Err(Error::Schema { table: schema.name, reason });
        }
        self.create_in(&mut *self.lock_catalogue()?, schema, awaits, logged)
    }

    /// Takes the catalogue lock for a change.
    fn lock_catalogue(&self) -> Result<MutexGuard<'_, Catalogue>> {
        let catalogue = self.catalogue.lock();
        self.check_open()?;
        catalogue.check()?;
        Ok(catalogue)
    }

    fn create_in(
        &self,
        catalogue: &mut Catalogue,
        mut schema: TableSchema,
        awaits: bool,
        logged: &mut dyn FnMut(u32),
    ) -> Result<NamedTable> {
        schema.placement = self.placement(schema.placement);
        self.check_new(&schema)?;
        self.require_for(&schema)?;
        let id = catalogue.table_last + 1;
        let (budget, mut parts) = (SlotBudget::new(&schema), TableParts::default());
        // Create any files first. If this fails, the next opening removes them.
        let mut new = Vec::with_capacity(self.shards.len());
        for shard in &self.shards {
            let table = self.new_on(shard, id, &schema, &budget)?;
            parts.add_new(&table);
            new.push(table);
        }
        // Never reuse the id, even if the change below fails.
        catalogue.table_last = id;
        let action = DdlAction::Create(schema.clone());
        let ddl = Ddl { number: catalogue.ddl_last + 1, table: id, action };
        self.change_with(catalogue, &ddl, new, awaits, logged)?;
        let name = schema.name.clone();
        let table = parts.finish(id, schema, budget);
        let mut names = self.names.write();
        names.insert(name.clone(), table.clone());
        self.set_bars(&names, &name);
        Ok(table)
    }

    /// Checks that a table with this schema can be created. The caller holds the catalogue lock.
    fn check_new(&self, schema: &TableSchema) -> Result<()> {
        let name = &schema.name;
        if self.names.read().contains_key(name) {
            return Err(Error::TableExists { table: name.clone() });
        }
        // Other tables check the size of each record when it is written.
        if schema.kind == TableKind::Fixed {
            let extension = if schema.deadlines { EXTENSION_ROOM } else { 0 };
            let size = record_size(extension, schema.key_len as usize, schema.value_len as usize);
            if size > self.batch_len_max {
                let max = self.batch_len_max;
                let reason = format!(
                    "a record of it takes {size} bytes, and one segment of this store's log holds {max}; create the store with a larger \
                     log, or with fewer shards"
                );
                return Err(Error::Schema { table: name.clone(), reason });
            }
        }
        Ok(())
    }

    /// Drops a table, and its guards with it. With an `id`, only if that table still has the name.
    pub(crate) fn drop_table(&self, name: &str, id: Option<u32>) -> Result<()> {
        let catalogue = &mut *self.lock_catalogue()?;
        self.check_id(name, id)?;
        if self.has_guard(name) {
            self.discard(catalogue, name)
        } else {
            self.drop_in(catalogue, name)
        }
    }

    /// Drops a table, and leaves its guards for the next table of this name.
    pub(crate) fn drop_alone(&self, name: &str) -> Result<()> {
        self.drop_in(&mut *self.lock_catalogue()?, name)
    }

    fn drop_in(&self, catalogue: &mut Catalogue, name: &str) -> Result<()> {
        let id = self.id_of(name)?;
        let ddl = Ddl { number: catalogue.ddl_last + 1, table: id, action: DdlAction::Drop };
        let changed = self.change(catalogue, &ddl, Vec::new());
        if changed.is_ok() || catalogue.interrupted.is_some() {
            // If no shard has logged the drop, the table stays.
            let mut names = self.names.write();
            self.names_taken.fetch_add(1, Ordering::Release);
            if let Some(table) = names.remove(name) {
                table.retire();
            }
            self.set_bars(&names, name);
        }
        changed?;
        for shard in &self.shards {
            if let Err(error) = shard.forget_table(id) {
                tracing::warn!(
                    shard = shard.id(),
                    table = name,
                    %error,
                    "could not delete the files of a dropped table; the next opening does"
                );
            }
        }
        Ok(())
    }

    /// Clears a table. With an `id`, only if that table still has the name.
    pub(crate) fn clear_table(&self, name: &str, id: Option<u32>) -> Result<()> {
        let mut catalogue = self.lock_catalogue()?;
        self.check_id(name, id)?;
        let id = self.id_of(name)?;
        self.names.read().get(name).map_or(Ok(()), |table| table.check_bar())?;
        let ddl = Ddl { number: catalogue.ddl_last + 1, table: id, action: DdlAction::Clear };
        let changed = self.change(&mut catalogue, &ddl, Vec::new());
        if let Some(cause) = &catalogue.interrupted {
            // The table stays in the catalogue, and calls on its handles return the cause.
            if let Some(table) = self.names.read().get(name) {
                table.interrupt(cause);
            }
        }
        changed
    }

    /// Creates the part of a table that lies on a shard.
    pub(crate) fn new_on(
        &self,
        shard: &Shard,
        id: u32,
        schema: &TableSchema,
        budget: &SlotBudget,
    ) -> Result<NewTable> {
        if !is_on_shard(schema, shard.number) {
            return Ok(NewTable::Nothing);
        }
        if schema.kind == TableKind::Large {
            return Ok(NewTable::Large(shard.large.new_part(schema)));
        }
        if schema.kind == TableKind::Cask {
            let ordered = schema.ordered.then_some((self.hash_seed, &shard.shelf.cache));
            slotcask_io::check_memory("a new table", size_of::<Keydir>() as u64)?;
            let keydir = Keydir::new(ordered, self.options.huge_pages);
            return Ok(NewTable::Cask(Arc::new(keydir)));
        }
        let ident = ShardIdent { store: self.id, shard: shard.number };
        let dir = &shard.log.ident().dir;
        let (budget, options) = (budget.clone(), self.fixed_options());
        let table = FixedTable::create(&self.env, dir, ident, id, schema, budget, options)
            .map_err(|error| Error::of_fixed(error, shard.id(), &schema.name))?;
        Ok(NewTable::Fixed(Box::new(table)))
    }

    /// Logs and applies `ddl` on every shard, then waits until it is durable on all shards. `new` has the parts of a
    /// new table by shard.
    fn change(&self, catalogue: &mut Catalogue, ddl: &Ddl, new: Vec<NewTable>) -> Result<()> {
        self.change_with(catalogue, ddl, new, true, &mut |_| {})
    }

    /// Like [`StoreInner::change`]. If `awaits` is false, a store with one shard does not wait for durability. A store
    /// with several shards always waits. Without waves it must, because recovery can complete only the newest change.
    /// For `logged`, see [`StoreInner::create_soon`].
    fn change_with(
        &self,
        catalogue: &mut Catalogue,
        ddl: &Ddl,
        new: Vec<NewTable>,
        awaits: bool,
        logged: &mut dyn FnMut(u32),
    ) -> Result<()> {
        self.begin_epoch()?;
        let (mut new, mut is_logged) = (new, false);
        new.resize_with(self.shards.len(), || NewTable::Nothing);
        let at_once = if self.is_in_waves() { self.shards.len() } else { 1 };
        let mut change = || -> Result<()> {
            let shards = Vec::from_iter(self.shards.iter().map(|shard| &**shard));
            for (shards, new) in shards.chunks(at_once).zip(new.chunks_mut(at_once)) {
                log_ddl(shards, ddl, new)?;
                is_logged = true;
            }
            logged(ddl.table);
            if !awaits && self.shards.len() == 1 {
                return Ok(());
            }
            // The other shards flush while this thread flushes the first one.
            self.shards.iter().skip(at_once).for_each(|shard| shard.flush_soon());
            for shard in &self.shards {
                let last = shard.lock().last_sequence();
                shard.wait_durable(last, None)?;
            }
            Ok(())
        };
        if let Err(error) = change() {
            if is_logged {
                catalogue.interrupted = Some(error.to_string());
                for shard in &self.shards {
                    shard.lock().state().interrupt_table(ddl.table);
                }
                let names = self.names.read();
                let table = names.values().find(|table| table.id == ddl.table);
                table.into_iter().for_each(|table| self.set_bar(table, Bar::Gone));
            }
            return Err(error);
        }
        catalogue.ddl_last = ddl.number;
        Ok(())
    }

    /// Completes a change that an interrupted call logged on some shards only. Returns the shards that lacked it.
    pub(crate) fn complete_ddl(&self) -> Result<Vec<u32>> {
        if self.read_only || mutants::active("forget_ddl_on_shard") {
            return Ok(Vec::new());
        }
        let known: Vec<Option<Ddl>> =
            self.shards.iter().map(|shard| shard.lock().state().catalogue.ddl.clone()).collect();
        let number_of = |ddl: &Option<Ddl>| ddl.as_ref().map_or(0, |ddl| ddl.number);
        let Some(newest) = known.iter().max_by_key(|ddl| number_of(ddl)).cloned().flatten() else {
            return Ok(Vec::new());
        };
        let shards = self.shards.iter().zip(&known);
        let behind = shards.filter(|(_, ddl)| number_of(ddl) < newest.number);
        let mut completed = Vec::new();
        for (shard, _) in behind {
            self.begin_epoch()?;
            let mut new = match &newest.action {
                DdlAction::Create(schema) => {
                    let budget = self.budget_of(newest.table, schema);
                    self.new_on(shard, newest.table, schema, &budget)?
                }
                DdlAction::Drop | DdlAction::Clear | DdlAction::Rename(_) => NewTable::Nothing,
            };
            let sequence = shard.log_ddl(&newest, &mut new)?;
            shard.wait_durable(sequence, None)?;
            if newest.action == DdlAction::Drop {
                shard.forget_table(newest.table)?;
            }
            completed.push(shard.id());
        }
        Ok(completed)
    }

    fn budget_of(&self, table: u32, schema: &TableSchema) -> SlotBudget {
        let names = self.names.read();
        match names.get(&schema.name).filter(|shared| shared.id == table) {
            Some(NamedTable::Fixed(shared)) => shared.budget.clone(),
            _ => SlotBudget::new(schema),
        }
    }

    /// Collects the readers of all tables again after [`StoreInner::complete_ddl`].
    pub(crate) fn refresh_readers(&mut self) {
        for table in self.names.get_mut().values_mut() {
            let mut parts = TableParts::default();
            for shard in &self.shards {
                parts.add_of(shard.lock().state_ref(), table.id);
            }
            let budget = match &*table {
                NamedTable::Fixed(shared) => shared.budget.clone(),
                other => SlotBudget::new(&other.schema),
            };
            *table = parts.finish(table.id, table.schema.clone(), budget);
        }
    }

    /// Refuses a change through a handle whose name has passed to another table. The caller holds the catalogue lock.
    fn check_id(&self, name: &str, id: Option<u32>) -> Result<()> {
        match id {
            Some(id) if self.id_of(name).ok() != Some(id) => {
                Err(Error::TableDropped { table: name.to_owned() })
            }
            _ => Ok(()),
        }
    }

    fn id_of(&self, name: &str) -> Result<u32> {
        let found = self.names.read().get(name).map(|table| table.id);
        found.ok_or_else(|| Error::NoSuchTable { table: name.to_owned() })
    }
}

impl Catalogue {
    fn check(&self) -> Result<()> {
        match &self.interrupted {
            None => Ok(()),
            Some(cause) => Err(Error::CatalogueInterrupted { cause: cause.clone() }),
        }
    }
}
