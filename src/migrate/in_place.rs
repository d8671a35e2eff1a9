//! Migrations whose new map takes the name of the old one.
//!
//! The new map is filled under an interim name, and renamed once the migration is complete.

use super::read::{self, Row};
use super::resume::{Compared, Comparison};
use super::run::{Stored, left_out_key, left_out_of, whole_key};
use super::{Own, StoreMap, begun, has_rows, is_frozen, maps_hash, maps_key, misspelt, refusal};
use crate::backing::{Backing, GuardKind, ROWS_MAX, SOON};
use crate::either::{AnyTable, MapTable};
use crate::map::Map;
use crate::reentry::{Closure, ReentryGuard};
use crate::store::{MERGED, Store, promoted};
use slotcask_format::schema::{Placement, TABLE_NAME_LEN_MAX, TableKind};
use slotcask_shard::{Error, Result};
use slotcask_typed::{AsKey, AsValue, Key, ReadRows, Value};
use std::sync::atomic::Ordering::Relaxed;

/// Prefix of the interim name. The name of the migration follows.
pub(super) const INTERIM: &str = "slotcask.migrating/";
/// Prefix of the name under which an old map stays if its rows were merged. Its name and that of the migration follow.
const KEPT: &str = "slotcask.kept/";

impl Store {
    /// Replaces the map `map` by one of another kind, place or type, unless a migration with this name has done so. Returns
    /// whether this call has replaced it. Call it at each start, before you open the map.
    ///
    /// `open_old` and `open_new` open a map under the name that they get. The rows are copied as by [`Store::migrate_rows`].
    /// Then the new map takes the name `map` at once, and **the old rows are dropped**, with their indexes. If two rows have
    /// got one key, or a limit has evicted one, the old map stays instead, frozen, as `slotcask.kept/MAP/NAME`.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// store.map::<u64, String>("events")?.put(&1, "login")?;
    /// store.migrate_in_place(
    ///     "003-large",
    ///     "events",
    ///     |name| store.map::<u64, String>(name),
    ///     |name| store.large_map::<u64, String>(name),
    ///     |id, event| Some((id, event)),
    /// )?;
    /// assert_eq!(store.large_map::<u64, String>("events")?.get(&1)?.unwrap(), "login");
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::migrate_rows`] and [`Store::rename_table`]; errors of the functions that open the maps;
    /// [`Error::Options`] if one of them uses another name. After an error of a row or of `f`, the next call starts over. After
    /// a crash, it resumes if `f` converts the copied rows as before. It starts over if the new map has another type or
    /// kind, has a limit, or lies on several shards without waves.
    pub fn migrate_in_place<O: StoreMap, N: StoreMap>(
        &self,
        name: &str,
        map: &str,
        open_old: impl FnOnce(&str) -> Result<O>,
        open_new: impl FnOnce(&str) -> Result<N>,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> Option<Own<N>>,
    ) -> Result<bool> {
        self.try_migrate_in_place(name, map, open_old, open_new, |key, value| Ok(f(key, value)))
    }

    /// As [`Store::migrate_in_place`], for a function that can fail.
    ///
    /// # Errors
    /// The first error of `f`, which stops the migration; errors of [`Store::migrate_in_place`], converted.
    pub fn try_migrate_in_place<O: StoreMap, N: StoreMap, E: From<Error>>(
        &self,
        name: &str,
        map: &str,
        open_old: impl FnOnce(&str) -> Result<O>,
        open_new: impl FnOnce(&str) -> Result<N>,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> std::result::Result<Option<Own<N>>, E>,
    ) -> std::result::Result<bool, E> {
        promoted!(self.inner, store => store.try_migrate_in_place(name, map, open_old, open_new, f));
        let (interim, turn) = ([INTERIM, name].concat(), self.turn_of(name));
        let _turn = self.take_turn(&turn)?;
        if self.is_listed(name)? {
            self.check_map(name, map)?;
        }
        let cursor = self.cursor_of(name, map)?;
        if cursor.is_none() {
            self.check_copies_are_not_the_last(name, map)?;
        }
        let is_frozen = cursor.is_some_and(|(target, ..)| target == interim);
        // A cache may have evicted rows that no call has noticed.
        let is_cache = self.open_cask(&interim).is_ok_and(|it| it.is_cache());
        match self.has_table(&interim)? {
            true if (!is_frozen || is_cache) && self.has_table(map)? => {
                self.discard_cancelled(name, &interim)?
            }
            false if is_frozen && !self.is_copy() && self.is_listed(name)? => {
                return Err(refusal(format!(
                    "{interim:?} was dropped before its rename, so {map:?} has its old rows; run the migration under another name"
                )).into());
            }
            _ => {}
        }
        if !self.is_listed(name)? {
            if !self.has_table(map)?
                && self.tables()?.iter().any(|it| it.len > 0 && !it.name.starts_with("slotcask."))
            {
                tracing::warn!(
                    migration = name,
                    map,
                    "the map of a migration is missing, though others have rows; check its name"
                );
            }
            let old = opened(map, open_old)?;
            if self.has_table(&interim)?
                && !(self.can_resume::<N>(&interim)?
                    && self.has_same_copies::<O, N, E>(name, &old, &mut f)?)
            {
                self.discard_cancelled(name, &interim)?;
            }
            self.discard_stale(name, map)?;
            let new = opened(&interim, open_new)?;
            self.inner.check_rename(&interim, map)?;
            self.try_migrate_rows(name, &old, &new, f)?;
        }
        let is_due = self.has_table(&interim)?;
        if is_due {
            self.rename_keeping(&interim, map, self.kept_name(name, map)?.as_deref())?;
        }
        Ok(self.confirmed(is_due)?)
    }

    /// Refuses the name of a complete migration that has run on a misspelt map. That map was empty, and is still the same
    /// table under the same name, with no rows and no migration into another map.
    fn check_map(&self, name: &str, map: &str) -> Result<()> {
        let Some(maps) = self.migrations()?.0.get(&maps_key(name))? else { return Ok(()) };
        let tables = self.tables()?;
        match tables.iter().find(|it| maps == maps_hash(&it.name, &it.id.to_string())) {
            Some(it) if it.len == 0 && has_rows(&tables, map) && !is_frozen(&tables, &it.name) => {
                Err(misspelt(name, &it.name))
            }
            _ => Ok(()),
        }
    }

    /// Refuses to discard the copies of a migration whose old map is no longer frozen, if they are all that is left.
    fn check_copies_are_not_the_last(&self, name: &str, map: &str) -> Result<()> {
        let interim = [INTERIM, name].concat();
        // A complete copy just takes the free name.
        if !self.has_table(&interim)? || self.is_listed(name)? && !self.has_table(map)? {
            return Ok(());
        }
        let tables = self.tables()?;
        if has_rows(&tables, map) || !has_rows(&tables, &interim) {
            return Ok(());
        }
        Err(refusal(format!(
            "{name:?} is unfinished, and its old map {map:?} was dropped, renamed or emptied; put that map back, or use another name to go on without its rows. {interim:?} has the rows that were copied"
        )))
    }

    /// Returns whether the interim map has the copied rows of `old`, as `f` converts them now.
    fn has_same_copies<O: StoreMap, N: StoreMap, E>(
        &self,
        name: &str,
        old: &O,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> std::result::Result<Option<Own<N>>, E>,
    ) -> Result<bool> {
        let old = old.source();
        let Some((interim, _, end)) = self.cursor_of(name, old.name())? else { return Ok(false) };
        if !read::is_valid(old, &end) {
            return Ok(false);
        }
        let guard = self.open_cask(&GuardKind::Migrated.name_for(old.name()))?;
        let (new, turn) = (AnyTable::new(&self.inner, self.named(&interim)?), self.turn_of(name));
        // Without waves, such a run has copies beyond its cursor, which no comparison covers.
        let is_spread = new.head().schema.placement == Placement::Hashed && self.shard_count() > 1;
        if is_spread && !guard.contains(whole_key(name))? {
            return Ok(false);
        }
        let mut convert = |Row { key, value, .. }: &Row| {
            let _mark = ReentryGuard::set(Closure::Transaction);
            turn.1.fetch_add(1, Relaxed);
            let row = f(O::Key::of_bytes(key).ok()?, O::Value::of_value(value).ok()?).ok()?;
            let Some((key, value)) = row else { return Some(None) };
            Some(Some((
                AsKey::<N::Key>::to_bytes(&key),
                AsValue::<N::Value>::to_value(&value).ok()?,
            )))
        };
        let mut is_copied = |row: &Row| {
            // The run itself reports a row that fails.
            let Some(copy) = convert(row) else { return Ok(Some(false)) };
            let Some((key, value)) = copy else { return Ok(None) };
            let is_equal = match &new {
                AnyTable::Large(new) => new.get(&key)?.map(|it| *it == *value),
                new => ReadRows::get_with(&new.clone().into_map()?, &key, |it| it == value)?,
            };
            // The row may have expired between the two reads.
            is_equal.map_or_else(|| old.has(&row.key).map(|has| !has), Ok).map(Some)
        };
        let mut comparison =
            Comparison::new(end, left_out_of(guard.get(left_out_key(name))?.as_deref()));
        loop {
            match comparison.step((old, None), ROWS_MAX, &mut is_copied)? {
                Compared::SoFar(next) => comparison = next,
                compared => return Ok(matches!(compared, Compared::Alike)),
            }
        }
    }

    /// The name under which `map` must stay, if a migration has merged some of its rows.
    fn kept_name(&self, name: &str, map: &str) -> Result<Option<String>> {
        let guard = GuardKind::Migrated.name_for(map);
        let has_merged = self.has_table(&guard)? && self.open_cask(&guard)?.contains(MERGED)?;
        let mut kept = format!("{KEPT}{map}/{name}");
        while GuardKind::Migrated.name_for(&kept).len() > TABLE_NAME_LEN_MAX {
            kept.pop();
        }
        Ok(has_merged.then_some(kept))
    }

    /// Drops the unfinished copies of `map` that other migrations have made. Then records the maps, so that a later
    /// migration finds the copies of this one.
    fn discard_stale(&self, name: &str, map: &str) -> Result<()> {
        let list = self.migrations()?.0;
        for interim in self.tables()?.into_iter().map(|table| table.name) {
            let Some(owner) = interim.strip_prefix(INTERIM) else { continue };
            let is_stale =
                owner != name && list.get(&maps_key(owner))? == Some(maps_hash(map, &interim));
            if is_stale && !self.is_listed(owner)? {
                self.discard_cancelled(owner, &interim)?;
            }
        }
        list.put_with(&maps_key(name), &maps_hash(map, &[INTERIM, name].concat()), &SOON)
    }

    /// Returns whether a run into a map of the type `N` can continue with the rows in `interim`.
    fn can_resume<N: StoreMap>(&self, interim: &str) -> Result<bool> {
        let schema = &self.named(interim)?.schema;
        let lens = Some((schema.key_len as usize, schema.value_len as usize));
        let has_types = match self.map_types(interim)? {
            Some(types) => types == (N::Key::type_name(), N::Value::value_name()),
            None => schema.kind != TableKind::Fixed || lens == N::Key::LEN.zip(N::Value::VALUE_LEN),
        };
        let has_kind = (schema.kind == TableKind::Large) == N::Table::IS_LARGE;
        Ok(has_types && has_kind)
    }

    /// The progress of the migration `name` since `map` was frozen.
    fn cursor_of(&self, name: &str, map: &str) -> Result<Option<Stored>> {
        let guard = match self.open_cask(&GuardKind::Migrated.name_for(map)) {
            Err(Error::NoSuchTable { .. }) => return Ok(None),
            guard => Map::<String, Stored>::new(MapTable::Cask(guard?)),
        };
        guard.get(name)
    }

    /// Returns whether a migration in place has yet to rename its map.
    pub(super) fn has_interim(&self, name: &str) -> Result<bool> {
        self.has_table(&[INTERIM, name].concat())
    }

    /// Refuses the name of an unfinished migration in place, unless its interim map is the `target`. That migration would
    /// count as complete, and replace the old map by a part of its rows.
    pub(super) fn check_name_is_free(&self, name: &str, target: Option<&str>) -> Result<()> {
        if target.and_then(|it| it.strip_prefix(INTERIM)) == Some(name)
            || !self.has_interim(name)?
        {
            return Ok(());
        }
        Err(refusal(format!(
            "{name:?} is an unfinished migration in place; give each migration its own name"
        )))
    }

    /// Drops the copies of a migration. Those of a map that is not frozen must go, because it may have changed since.
    fn discard_cancelled(&self, name: &str, interim: &str) -> Result<()> {
        let list = self.migrations()?.0;
        self.transact_with(&SOON, |transaction| {
            transaction.delete(&list, name)?;
            transaction.delete(&list, &maps_key(name))?;
            transaction.delete(&list, &begun(name))
        })?;
        // Without the interim map, the name would mean that the rename is done.
        self.inner.barrier()?;
        self.drop_table(interim)
    }

    fn has_table(&self, name: &str) -> Result<bool> {
        match self.named(name) {
            Err(Error::NoSuchTable { .. }) => Ok(false),
            found => found.map(|_| true),
        }
    }
}

fn opened<M: StoreMap>(name: &str, open: impl FnOnce(&str) -> Result<M>) -> Result<M> {
    let map = open(name)?;
    match map.source().name() {
        found if found == name => Ok(map),
        found => Err(refusal(format!(
            "a function has opened the map {found:?} instead of {name:?}; open the name that the function gets"
        ))),
    }
}
