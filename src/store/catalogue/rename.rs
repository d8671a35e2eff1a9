//! Renames of tables.
//!
//! One change of the catalogue gives new names to a table and its guards, and hidden names to the tables that they replace.
//! Those are dropped afterwards; if a crash prevents that, the next opening drops them. A renamed table keeps its id and
//! its rows, but its handles end.

use crate::store::catalogue::{Catalogue, is_hidden};
use crate::store::names::NamedTable;
use crate::store::{MIGRATIONS, StoreInner, TYPES};
use slotcask_format::guards::LOADING;
use slotcask_format::guards::{GuardKind, discarded_name, is_discarded};
use slotcask_format::schema::{Ddl, DdlAction, TABLE_NAME_LEN_MAX};
use slotcask_shard::{Bar, Error, Result};
use std::sync::atomic::Ordering;

/// The names of a table and of all guards that it may have.
fn family(name: &str) -> impl Iterator<Item = String> {
    [name.to_owned()].into_iter().chain(GuardKind::ALL.map(|kind| kind.name_for(name)))
}

/// Returns whether a table of a closed store is left from a rename or a bulk load.
pub(crate) fn is_left_over(table: &NamedTable) -> bool {
    let name = &table.schema.name;
    is_discarded(name) || name.starts_with(LOADING) && matches!(table, NamedTable::Large(_))
}

/// Returns whether a name belongs to slotcask.
fn is_own(name: &str) -> bool {
    is_hidden(name) || GuardKind::of_name(name).is_some() || [TYPES, MIGRATIONS].contains(&name)
}

impl StoreInner {
    /// Refuses a rename that no store could make.
    pub(crate) fn check_rename(&self, from: &str, to: &str) -> Result<()> {
        self.id_of(from)?;
        let names = self.names.read();
        let mut moved = family(from).zip(family(to)).filter(|(old, _)| names.contains_key(old));

        let reason = if let Some(name) = [from, to].into_iter().find(|name| is_own(name)) {
            format!("a rename cannot use the name {name:?}, which belongs to slotcask")
        } else if to.is_empty() || moved.any(|(_, new)| new.len() > TABLE_NAME_LEN_MAX) {
            format!("a name has 1 to {TABLE_NAME_LEN_MAX} bytes, with the prefix of its guard")
        } else {
            return Ok(());
        };
        Err(Error::Schema { table: to.to_owned(), reason })
    }

    /// Renames the table `from`, which must have the id `id`, and replaces any table `to`. That table takes the name
    /// `kept`, or is dropped.
    pub(crate) fn rename_table(
        &self,
        (from, id): (&str, u32),
        to: &str,
        kept: Option<&str>,
    ) -> Result<()> {
        let catalogue = &mut *self.lock_catalogue()?;
        self.check_rename(from, to)?;
        self.check_id(from, Some(id))?;
        if from == to {
            return Ok(());
        }
        kept.map_or(Ok(()), |kept| self.check_free(kept))?;
        self.sync_for_rename()?;
        let mut moves = self.found(family(from).zip(family(to)));
        moves.extend(match kept {
            Some(kept) => self.found(family(to).zip(family(kept))),
            None => self.discards(to),
        });
        self.move_all(catalogue, moves)
    }

    /// Recovery completes a rename that one shard has logged, so the rows on the others must be durable first.
    fn sync_for_rename(&self) -> Result<()> {
        for shard in self.shards.iter().filter(|_| !self.keeps_order()) {
            let last = shard.lock().last_sequence();
            shard.wait_durable(last, None)?;
        }
        Ok(())
    }

    /// Refuses a name that is taken, or is slotcask's own.
    pub(crate) fn check_free(&self, name: &str) -> Result<()> {
        if is_own(name) {
            return Err(Error::Schema {
                table: name.to_owned(),
                reason: "its name belongs to slotcask".to_owned(),
            });
        }
        match self.names.read().contains_key(name) {
            true => Err(Error::TableExists { table: name.to_owned() }),
            false => Ok(()),
        }
    }

    /// Gives the hidden table of a bulk load its name, unless another table has that.
    pub(crate) fn name_loaded(&self, hidden: &str, name: &str) -> Result<NamedTable> {
        let catalogue = &mut *self.lock_catalogue()?;
        self.check_free(name)?;
        self.id_of(hidden)?;
        self.sync_for_rename()?;
        self.move_all(catalogue, self.found([(hidden.to_owned(), name.to_owned())].into_iter()))?;
        self.names
            .read()
            .get(name)
            .cloned()
            .ok_or_else(|| Error::NoSuchTable { table: name.to_owned() })
    }

    /// Drops a table and its guards at once.
    pub(super) fn discard(&self, catalogue: &mut Catalogue, name: &str) -> Result<()> {
        self.move_all(catalogue, self.discards(name))
    }

    /// Pairs the tables that exist with their new names.
    fn found(&self, moves: impl Iterator<Item = (String, String)>) -> Vec<(NamedTable, String)> {
        let names = self.names.read();
        moves.filter_map(|(old, new)| Some((names.get(&old)?.clone(), new))).collect()
    }

    fn discards(&self, name: &str) -> Vec<(NamedTable, String)> {
        let mut moves = self.found(family(name).map(|old| (old, String::new())));
        moves.iter_mut().for_each(|(table, new)| *new = discarded_name(table.id));
        moves
    }

    fn move_all(&self, catalogue: &mut Catalogue, moves: Vec<(NamedTable, String)>) -> Result<()> {
        self.require_guards(catalogue)?;
        let action =
            DdlAction::Rename(moves.iter().map(|(it, new)| (it.id, new.clone())).collect());
        let ddl = Ddl { number: catalogue.ddl_last + 1, table: moves[0].0.id, action };
        let changed = self.change(catalogue, &ddl, Vec::new());
        if changed.is_err() && catalogue.interrupted.is_none() {
            return changed;
        }
        let mut names = self.names.write();
        self.names_taken.fetch_add(1, Ordering::Release);
        for (table, _) in &moves {
            match &catalogue.interrupted {
                Some(cause) => table.interrupt(cause),
                None => table.retire(),
            }
            self.set_bar(table, Bar::Gone);
        }
        changed?;
        moves.iter().for_each(|(table, _)| drop(names.remove(&table.schema.name)));
        names.extend(moves.iter().map(|(table, new)| (new.clone(), table.renamed(new))));
        moves.iter().for_each(|(_, new)| self.set_bars(&names, new));
        drop(names);
        self.drop_all(catalogue, |table| is_discarded(&table.schema.name));
        Ok(())
    }

    /// Drops the tables that a rename had replaced before the last opening ended, and those of unfinished
    /// bulk loads.
    pub(crate) fn drop_discarded(&self) {
        self.drop_all(&mut self.catalogue.lock(), is_left_over);
    }

    fn drop_all(&self, catalogue: &mut Catalogue, which: fn(&NamedTable) -> bool) {
        let names: Vec<String> = self
            .names
            .read()
            .values()
            .filter(|it| which(it))
            .map(|it| it.schema.name.clone())
            .collect();
        if let Err(error) = names.iter().try_for_each(|name| self.drop_in(catalogue, name)) {
            tracing::warn!(%error, "could not drop a replaced table; the next opening does");
        }
    }
}
