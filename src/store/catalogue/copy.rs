//! Changes of the catalogue on copies. Each shard applies them at its own pace, except for a follower's clears.
//!
//! During a backup or a first copy, the shards may be many changes apart: one shard may still fill a table that another
//! has dropped and created again under the same name. So records find their tables by id, and names serve only readers.
//!
//! Invariants
//!  - Each shard creates tables in ascending order of their ids. A shard whose highest id is at least that of a table
//!    which it lacks has dropped or skipped that table, and never gets it.
//!  - A table keeps its id while any shard has it or may still create it.
//!  - A name belongs to the table with the highest id, unless a shard has dropped that table. In a store that may have
//!    renamed tables, the shard with the newest change determines the names instead.

use crate::store::StoreInner;
use crate::store::catalogue::Catalogue;
use crate::store::names::{NamedTable, Names, TableParts};
use slotcask_format::guards::is_discarded;
use slotcask_format::mutants;
use slotcask_format::record::Record;
use slotcask_format::schema::{Ddl, DdlAction, TableSchema};
use slotcask_format::superblock::FEATURE_GUARDS;
use slotcask_shard::{Error, NewTable, Result, TableHead, is_on_shard};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// Returns whether a planted bug makes copies depend on barriers between their shards, which they do not have.
pub(crate) fn finds_tables_by_name() -> bool {
    mutants::active("copy_finds_tables_by_name") || mutants::active("restore_without_barriers")
}

impl StoreInner {
    /// Returns the table with this id, if the shard holds a part of it.
    pub(crate) fn table_on(&self, shard: usize, id: u32) -> Option<NamedTable> {
        if finds_tables_by_name() {
            return self.names.read().values().find(|table| table.id == id).cloned();
        }
        let table = self.role.tables.read().get(&id).cloned()?;
        let at = &self.shards[shard];
        let has_it = at.lock().state_ref().catalogue.tables.contains_key(&id);
        (has_it && is_on_shard(&table.schema, at.number)).then_some(table)
    }

    /// The error for an invalid record that another copy has sent to a shard.
    pub(crate) fn bad_record(&self, shard: usize, reason: impl std::fmt::Display) -> Error {
        let dir = &self.shards[shard].log.ident().dir;
        Error::corrupt(dir, 0, format!("a record of another copy: {reason}"))
    }

    /// Applies a change of the catalogue to one shard of a copy. A new table can be opened as soon as one shard has
    /// created it. Handles to a table fail as soon as one shard has dropped it.
    pub(crate) fn apply_ddl(&self, shard: usize, record: &Record<'_>) -> Result<()> {
        let at = &self.shards[shard];
        let ddl = Ddl::decode(record.value).map_err(|reason| self.bad_record(shard, reason))?;
        let id = ddl.table;
        let mut catalogue = self.catalogue.lock();
        catalogue.ddl_last = catalogue.ddl_last.max(ddl.number);
        catalogue.table_last = catalogue.table_last.max(id);
        let (mut new, mut keeps_names) = (NewTable::Nothing, false);
        match &ddl.action {
            DdlAction::Create(schema) => {
                // Neither the name nor the id has another meaning on any shard.
                let is_known = self.role.tables.read().contains_key(&id);
                keeps_names =
                    self.names.read().get(&schema.name).map(|it| it.id) == is_known.then_some(id);
                self.require_for(schema)?;
                self.prepare_table(&mut catalogue, id, schema)?;
                let part = catalogue.coming.remove(&(shard, id));
                new = part.ok_or_else(|| {
                    self.bad_record(shard, format!("table {id} is created twice"))
                })?;
            }
            DdlAction::Drop => self.hide_table(id),
            DdlAction::Clear | DdlAction::Rename(_) => {}
        }
        {
            let mut guard = at.lock();
            if guard.epoch() < record.epoch {
                guard.set_epoch(record.epoch);
            }
        }
        let logged = at.log_ddl(&ddl, &mut new);
        if logged.is_err() && matches!(ddl.action, DdlAction::Create(_)) {
            // The table already has readers of this part, so keep it for the next attempt.
            catalogue.coming.insert((shard, id), new);
        }
        let sequence = logged?;
        // An image omits the tables that were dropped before it began.
        let skipped = catalogue.coming.range((shard, 0)..=(shard, id));
        let mut gone: Vec<u32> = skipped.map(|((_, id), _)| *id).collect();
        gone.extend((ddl.action == DdlAction::Drop).then_some(id));
        for id in &gone {
            catalogue.coming.remove(&(shard, *id));
            self.retire_table(&catalogue, *id);
        }
        // This visits all tables.
        if !keeps_names || !gone.is_empty() {
            self.follow_names();
        }
        drop(catalogue);
        if !gone.is_empty() {
            self.role.forget_dropped();
            at.wait_durable(sequence, None)?;
        }
        gone.into_iter().try_for_each(|id| at.forget_table(id))
    }

    /// If the records of a follower's shard begin with a clear that all shards have `reached`, applies it to all, so that
    /// neither readers nor crashes see a part of it. Another shard may have done that. Returns the remaining records.
    #[cfg(feature = "replication")]
    pub(crate) fn clear_at_once<'a>(
        &self,
        shard: usize,
        records: &'a [u8],
        reached: u64,
    ) -> Result<&'a [u8]> {
        use slotcask_format::record::take_apart;
        let first =
            take_apart(records).ok().filter(|(it, _)| it.kind.is_ddl() && self.is_in_waves());
        let Some((record, size)) = first else { return Ok(records) };
        let ddl = Ddl::decode(record.value).map_err(|reason| self.bad_record(shard, reason))?;
        if ddl.action != DdlAction::Clear || ddl.number != reached {
            return Ok(records);
        }
        let mut catalogue = self.catalogue.lock();
        let shards = Vec::from_iter(self.shards.iter().map(|shard| &**shard));
        let numbers =
            Vec::from_iter(shards.iter().map(|it| it.lock().state_ref().catalogue.number()));
        let last = shards[shard].lock().last_sequence();
        if (numbers[shard], last) == (ddl.number, record.sequence) {
            return Ok(&records[size..]);
        }
        // The shards of a fresh copy may be further apart.
        if last + 1 != record.sequence || numbers.iter().any(|number| number + 1 != ddl.number) {
            return Ok(records);
        }
        for mut guard in shards.iter().map(|shard| shard.lock()) {
            if guard.epoch() < record.epoch {
                guard.set_epoch(record.epoch);
            }
        }
        let mut new = Vec::from_iter(shards.iter().map(|_| NewTable::Nothing));
        slotcask_shard::log_ddl(&shards, &ddl, &mut new)?;
        catalogue.ddl_last = catalogue.ddl_last.max(ddl.number);
        Ok(&records[size..])
    }

    /// Registers the tables that any shard of a newly opened copy has.
    pub(crate) fn prepare_found_tables(&self) -> Result<()> {
        let mut found = BTreeMap::new();
        for shard in &self.shards {
            for (id, entry) in &shard.lock().state_ref().catalogue.tables {
                found.entry(*id).or_insert_with(|| entry.schema.clone());
            }
        }
        let mut catalogue = self.catalogue.lock();
        found
            .iter()
            .try_for_each(|(id, schema)| self.prepare_table(&mut catalogue, *id, schema))?;
        self.follow_names();
        Ok(())
    }

    /// Takes the names of the tables from the shard with the newest change, if tables may have been renamed. The caller
    /// holds the catalogue lock.
    fn follow_names(&self) {
        let newest = self.shards.iter().max_by_key(|it| it.lock().state_ref().catalogue.number());
        let Some(shard) = newest.filter(|_| self.role.has(FEATURE_GUARDS)) else { return };
        let wanted: Vec<(u32, String)> = {
            let guard = shard.lock();
            let tables = guard.state_ref().catalogue.tables.iter();
            tables.map(|(id, entry)| (*id, entry.schema.name.clone())).collect()
        };
        let (mut tables, mut names) = (self.role.tables.write(), Names::new());
        for (id, name) in wanted {
            let Some(table) = tables.get_mut(&id) else { continue };
            if table.schema.name != name || table.is_retired(Ordering::Acquire) {
                *table = table.renamed(&name);
            }
            names.insert(name, table.clone());
        }
        drop(tables);
        let mut current = self.names.write();
        for (name, old) in std::mem::replace(&mut *current, names) {
            if !current.get(&name).is_some_and(|new| std::ptr::eq::<TableHead>(&**new, &*old)) {
                self.names_taken.fetch_add(1, Ordering::Release);
                old.retire();
            }
        }
    }

    /// Registers a table, and prepares its parts for the shards that will create it. No-op for a registered table.
    fn prepare_table(
        &self,
        catalogue: &mut Catalogue,
        id: u32,
        schema: &TableSchema,
    ) -> Result<()> {
        if let Some(table) = self.role.tables.read().get(&id).cloned() {
            if finds_tables_by_name() {
                self.names.write().insert(schema.name.clone(), table);
            }
            return Ok(());
        }
        let (budget, mut parts) = (self.budget_of(id, schema), TableParts::default());
        let (mut coming, mut is_dropped) = (Vec::new(), false);
        for (at, shard) in self.shards.iter().enumerate() {
            {
                let guard = shard.lock();
                let state = guard.state_ref();
                if state.catalogue.table_last >= id {
                    is_dropped |= !state.catalogue.tables.contains_key(&id);
                    parts.add_of(state, id);
                    continue;
                }
            }
            let new = self.new_on(shard, id, schema, &budget)?;
            parts.add_new(&new);
            coming.push(((at, id), new));
        }
        catalogue.coming.extend(coming);
        let table = parts.finish(id, schema.clone(), budget);
        self.role.tables.write().insert(id, table.clone());
        let mut names = self.names.write();
        if is_dropped || names.get(&schema.name).is_some_and(|named| named.id > id) {
            drop(names);
            self.hide_table(id);
        } else if let Some(older) = names.insert(schema.name.clone(), table) {
            older.retire();
        }
        Ok(())
    }

    /// Takes a dropped table away from readers.
    fn hide_table(&self, id: u32) {
        let Some(table) = self.role.tables.read().get(&id).cloned() else { return };
        table.retire();
        let mut names = self.names.write();
        if names.get(&table.schema.name).is_some_and(|named| named.id == id) {
            names.remove(&table.schema.name);
            let is_visible = !is_discarded(&table.schema.name);
            self.names_taken.fetch_add(is_visible.into(), Ordering::Release);
        }
    }

    /// Hides a table that a shard has dropped or skipped, and forgets it if that was the last shard.
    fn retire_table(&self, catalogue: &Catalogue, id: u32) {
        self.hide_table(id);
        let is_needed = self.shards.iter().enumerate().any(|(at, shard)| {
            catalogue.coming.contains_key(&(at, id))
                || shard.lock().state_ref().catalogue.tables.contains_key(&id)
        });
        if !is_needed {
            self.role.tables.write().remove(&id);
        }
    }
}
