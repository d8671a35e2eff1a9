//! Requests that change tables as a whole: guard, clear, drop and rename. Each runs alone in its batch.

use crate::cluster::leader::batch::Batch;
use crate::cluster::leader::overlay::OWN;
use crate::cluster::wire::request::{Change, Place, Read, Refusal};
use crate::store::{Write, Writes};
use slotcask::backing::{Bar, GuardKind, INDEX_LIST, MIGRATIONS};
use slotcask::{CaskTable, Store};
use slotcask_format::feature::Feature;
use std::collections::BTreeSet;

/// Key of the row in [`OWN`] that has the types of a map.
pub(crate) fn types_key(table: &str) -> Vec<u8> {
    [b"t", table.as_bytes()].concat()
}

/// The types of a map, given its row in [`OWN`].
pub(crate) fn types_of(
    store: &Store,
    table: &str,
    row: Option<Vec<u8>>,
) -> slotcask::Result<Option<String>> {
    if let Some(row) = row {
        return Ok(Some(String::from_utf8_lossy(&row).into_owned()));
    }
    // The map may be older than the cluster.
    match store.map_types(table) {
        Err(slotcask::Error::NoSuchTable { .. }) => Ok(None),
        types => Ok(types?.map(|(key, value)| format!("{key} to {value}"))),
    }
}

/// Name of the guard that stops plain writes to a table.
pub(crate) fn guard_of(table: &CaskTable) -> Option<String> {
    match table.bar() {
        Bar::None | Bar::Gone => None,
        Bar::Indexed(_) => Some(GuardKind::Indexes.name_for(table.name())),
        Bar::Migrated => Some(GuardKind::Migrated.name_for(table.name())),
        Bar::Guard => Some(table.name().to_owned()),
    }
}

/// Finds a table that a command must not change, because it is guarded or is a guard.
pub(crate) fn guarded_in<'a>(store: &Store, command: &'a [u8]) -> Option<&'a str> {
    let mut guarded = None;
    Writes::decode(command).ok()?.writes.into_iter().find_map(|write| match write {
        Write::Table(name) | Write::Ordered(name) => {
            let has_guard = store.open_cask(name).is_ok_and(|table| table.bar() != Bar::None);
            guarded = (has_guard || GuardKind::of_name(name).is_some()).then_some(name);
            None
        }
        Write::Expire { .. } | Write::Digest => None,
        Write::Put { .. } | Write::Delete { .. } | Write::Clear => guarded,
    })
}

/// The names of a table and of all guards that it may have.
pub(crate) fn family(table: &str) -> impl Iterator<Item = String> {
    [table.to_owned()].into_iter().chain(GuardKind::ALL.map(|kind| kind.name_for(table)))
}

impl Batch<'_> {
    pub(super) fn existing(&self, name: &str) -> Result<CaskTable, Refusal> {
        match self.rows.table(name)? {
            Some(table) => Ok(table),
            // Members of earlier releases cannot read the typed refusal, but cannot meet a dropped table either.
            None if self.rows.store.has_guards() => Err(Refusal::NoSuchTable(name.to_owned())),
            None => Err(slotcask::Error::NoSuchTable { table: name.to_owned() }.into()),
        }
    }

    fn required(&self, name: &str) -> Result<CaskTable, Refusal> {
        self.rows.table(name)?.ok_or_else(|| Refusal::NoSuchTable(name.to_owned()))
    }

    /// Makes a transaction run again if its member had not applied the first drop or rename, and so sent no types.
    pub(super) fn check_typed(&self, reads: &[Read], writes: &[Change]) -> Result<(), Refusal> {
        if !self.rows.store.has_guards() {
            return Ok(());
        }
        let typed = reads.iter().filter(|read| read.place == Place::Types);
        let typed: BTreeSet<&str> = typed.map(|read| read.table.as_str()).collect();
        writes
            .iter()
            .all(|write| typed.contains(&*write.table))
            .then_some(())
            .ok_or(Refusal::Conflict)
    }

    pub(super) fn unguard(&mut self, guard: &str) -> Result<(), Refusal> {
        match self.rows.get(guard, INDEX_LIST)? {
            Some(list) if list.is_empty() => self.rename(guard, None),
            _ => Ok(()),
        }
    }

    pub(super) fn guard(&mut self, guard: &str, migration: &str) -> Result<(), Refusal> {
        let (kind, table) =
            GuardKind::of_name(guard).ok_or(Refusal::NoSuchTable(guard.to_owned()))?;
        self.required(table)?;
        let is_late = kind == GuardKind::Migrated
            && self.rows.get(MIGRATIONS, migration.as_bytes())?.is_some();
        if !is_late && self.rows.table(guard)?.is_none() {
            self.tables.require(&Feature::GUARDS);
            self.tables.create_ordered(guard);
        }
        Ok(())
    }

    pub(super) fn clear(&mut self, table: &str) -> Result<(), Refusal> {
        guard_of(&self.required(table)?).map_or(Ok(()), |guard| Err(Refusal::Guarded(guard)))?;
        self.move_leases(&[(table.to_owned(), None)])?;
        self.tables.clear(table);
        Ok(())
    }

    /// Renames a table, or drops it if there is no new name.
    pub(super) fn rename(&mut self, from: &str, to: Option<&str>) -> Result<(), Refusal> {
        self.required(from)?;
        // A change that the store refuses would stop all members.
        to.map_or(Ok(()), |to| self.rows.store.check_rename(from, to))?;
        if to == Some(from) {
            return Ok(());
        }
        let types = self.rows.get(OWN, &types_key(from))?;
        self.rows.set_own(types_key(from), None);
        let moves: Vec<_> = match to {
            None => family(from).map(|name| (name, None)).collect(),
            Some(to) => {
                self.rows.set_own(types_key(to), types);
                let replaced = family(to).map(|name| (name, None));
                replaced.chain(family(from).zip(family(to).map(Some))).collect()
            }
        };
        self.move_leases(&moves)?;
        self.tables.rename(from, to);
        self.tables.mark_as_cleanup();
        Ok(())
    }

    /// Attaches the leased keys of each table under its new name, or detaches them if it has none.
    fn move_leases(&mut self, moves: &[(String, Option<String>)]) -> Result<(), Refusal> {
        let leased = self.rows.leased_in(|table| moves.iter().any(|(from, _)| from == table))?;
        for (from, to) in moves {
            for (_, key, lease) in leased.iter().filter(|(table, ..)| table == from) {
                self.rows.attach(from, key, None)?;
                to.iter().try_for_each(|to| self.rows.attach(to, key, Some(*lease)))?;
                self.check_room()?;
            }
        }
        Ok(())
    }
}
