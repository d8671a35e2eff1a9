//! Opens typed maps.
//!
//! The cask table `slotcask.types` has a row for each map: the id of its table and the names of its types. If a table
//! of the same name is created later, it has another id, so the old row does not apply to it. A renamed table has a
//! row under its id as well, which its new name cannot displace. A non-empty fixed table
//! without a row in `slotcask.types` is not a map, because its numbers may be little-endian.

mod backend;
mod byte_table;
mod changes;
mod large;
mod load;
mod of_bytes;
mod scan;
mod view;
mod whole;
mod writes;

use byte_table::range;
pub use changes::{Changes, MapWatcher};
pub use large::{LargeChanges, LargeMap, LargeMapView};
use scan::Scan;
pub use view::{MapTableView, MapView};

use crate::cask::CaskOptions;
use crate::cask::check_compression;
use crate::either::AnyTable;
use crate::either::MapTable;
use crate::options::{Durability, TableOptions, WriteOptions};
use crate::store::{NamedTable, Store, TYPES, promoted};
use crate::table::Table;
use slotcask_format::schema::{Placement, TableSchema};
use slotcask_shard::{Bar, Error, Result};
use slotcask_typed::{Key, Value};
use std::borrow::Borrow;
use std::time::Duration;

/// An ordered map whose keys and values are Rust types; see [`Store::map`].
///
/// ```
/// # let directory = tempfile::tempdir().unwrap();
/// # let store = slotcask::Store::open(directory.path().join("s"))?;
/// let stock = store.map::<String, u32>("stock")?;
/// stock.put("desk", &1)?;
/// stock.put("lamp", &2)?;
/// assert_eq!(stock.get("lamp")?, Some(2));
///
/// for pair in stock.range("a".."e") {
///     assert_eq!(pair?, ("desk".to_owned(), 1));
/// }
///
/// stock.expire_in("desk", std::time::Duration::from_secs(3600))?; // time to live
/// assert_eq!(stock.remove("lamp")?, Some(2));
/// # Ok::<(), slotcask::Error>(())
/// ```
///
/// The signatures below use this crate's [`Error`], [`WriteOptions`], [`Batch`](crate::Batch),
/// [`Expiry`](crate::Expiry) and [`Ticket`](crate::Ticket). `Count` is `u64`. `Item` is the type of the values: `V`
/// itself, or `T` for `Plain<T>` and `Serde<T>`.
pub type Map<K, V> = slotcask_typed::Map<K, V, MapTable>;

type Types = (u32, String, String);

/// Maximum length of a row, key and value together, for which a map uses a fixed table. Such a row takes about as much
/// memory as the key of a cask table.
const FIXED_ROW_MAX: usize = 64;

/// The key in [`TYPES`] for a table that may have been renamed. It is longer than any name.
fn key_by_id(table: u32) -> String {
    format!("{table:\0>256}")
}

/// The recorded types of a table.
fn recorded(types: &Map<String, Types>, table: &AnyTable) -> Result<Option<Types>> {
    // An earlier table of this name had another id.
    match types.get(table.name())?.filter(|known| known.0 == table.id()) {
        None if types.table().inner().to_store().has_guards() => types.get(&key_by_id(table.id())),
        known => Ok(known),
    }
}

/// Lengths of the keys and values of a table.
fn lens_of(table: &Table) -> (usize, usize) {
    (table.shared.layout.key_len, table.shared.layout.value_len)
}

/// Returns an error if `wanted` names a shard and the table is not pinned to that shard.
fn check_placement(table: &AnyTable, wanted: Placement) -> Result<()> {
    let found = table.head().schema.placement;
    if wanted == Placement::Hashed || wanted == found {
        return Ok(());
    }
    let text = |placement| match placement {
        Placement::Pinned(shard) => format!("shard {shard}"),
        Placement::Hashed => "all shards".to_owned(),
    };
    Err(Error::SchemaMismatch {
        table: table.name().to_owned(),
        what: "its keys on",
        expected: text(wanted),
        found: text(found),
    })
}

impl Store {
    /// Opens the ordered map `name` with keys `K` and values `V`, or creates it. The names of both types are recorded,
    /// and compared at later openings.
    ///
    /// A new map is durable no later than its first durable row. The key and value types determine the kind of table.
    /// If keys and values have a fixed length and take at most 64 bytes together, like `u64` and tuples of numbers, the
    /// map uses a fixed table, held in memory. Otherwise it uses a cask table.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let hits = store.map::<(String, u64), u32>("hits")?; // by page, then by day
    /// hits.put(&("home", 20_441), &7)?;
    /// hits.modify(&("home", 20_441), 0, |count| *count += 1)?;
    /// for pair in hits.prefix(&("home",)) {
    ///     let ((page, day), count) = pair?;
    ///     assert_eq!((page.as_str(), day, count), ("home", 20_441, 8));
    /// }
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::SchemaMismatch`] when the map has other types (the error names them), or when `name` is a fixed table
    /// that was not created as a map; [`Error::NotOrdered`] when the table is not ordered; and the errors of
    /// [`Store::open_table`] and [`Store::create_table`].
    pub fn map<K: Key, V: Value>(&self, name: &str) -> Result<Map<K, V>> {
        let lens = K::LEN.zip(V::VALUE_LEN);
        match lens.filter(|(key, value)| *key > 0 && key + value <= FIXED_ROW_MAX) {
            None => self.map_with(name, CaskOptions::new()),
            Some((key_len, value_len)) => {
                let options = TableOptions::fixed(key_len, value_len).ordered(true).deadlines(true);
                let schema = || options.schema(name, self.inner.shard_count);
                self.open_map(name, Placement::Hashed, schema)
            }
        }
    }

    /// As [`Store::map`], but a new map is always a cask table with these options. The table is always ordered. Cache
    /// limits also apply to an existing map, until the store is closed.
    ///
    /// # Errors
    /// As [`Store::map`]; [`Error::SchemaMismatch`] also when `options` pin the map to a shard, and the existing map is
    /// not pinned to that shard; [`Error::TableKind`] for cache limits if the existing map lies in a fixed table.
    pub fn map_with<K: Key, V: Value>(
        &self,
        name: &str,
        options: impl Borrow<CaskOptions>,
    ) -> Result<Map<K, V>> {
        let options = options.borrow().clone().ordered(true);
        let map = self.open_map(name, options.placement(), || options.schema(name))?;
        if let Some(limits) = options.limits() {
            let table = self.open_cask(name)?;
            if matches!(table.bar(), Bar::Indexed(_)) {
                return Err(table.shared.refusal());
            }
            table.set_limits(limits);
        }
        Ok(map)
    }

    /// As [`Store::map`], but a new map is a cask table on shard 0, so that its writes need one lock and one sync.
    pub(crate) fn pinned_map<K: Key, V: Value>(&self, name: &str) -> Result<Map<K, V>> {
        self.open_map(name, Placement::Hashed, || {
            CaskOptions::new().ordered(true).pinned(0).schema(name)
        })
    }

    /// Returns the names of the key and value types of the map `name`, or `None` if the table was not created as a map.
    ///
    /// # Errors
    /// As [`Store::open_table`].
    pub fn map_types(&self, name: &str) -> Result<Option<(String, String)>> {
        self.types_of(&self.any_table(name)?)
    }

    fn types_of(&self, table: &AnyTable) -> Result<Option<(String, String)>> {
        let Ok(types) = self.open_cask(TYPES) else { return Ok(None) };
        let known = recorded(&Map::new(MapTable::Cask(types)), table)?;
        Ok(known.map(|(_, key, value)| (key, value)))
    }

    /// Prepares a rename: durably records the types of a map under the id of its table. Returns that id.
    pub(crate) fn keep_types_by_id(&self, name: &str) -> Result<u32> {
        let table = self.any_table(name)?;
        self.types_of(&table)?
            .map_or(Ok(()), |types| self.record_types_by_id(table.id(), types))?;
        Ok(table.id())
    }

    /// Durably records the types of a map that will get another name.
    pub(crate) fn record_types_by_id(&self, id: u32, (key, value): (String, String)) -> Result<()> {
        promoted!(self.inner, store => store.record_types_by_id(id, (key, value)));
        let types: Map<String, Types> = Map::new(MapTable::Cask(self.cask(TYPES)?));
        // The absence of followers must not fail the call before the rename.
        types.write(&key_by_id(id), &(id, key, value))?.here().wait()
    }

    /// Copies the recorded types of another store's maps. This store must already have all tables of `source`.
    pub(crate) fn take_types_of(&self, source: &Self) -> Result<()> {
        for table in source.tables()? {
            if let Some(types) = source.map_types(&table.name)? {
                self.set_map_types(&table.name, types)?;
            }
        }
        Ok(())
    }

    /// Records the types that [`Store::map_types`] returns, for tools that copy a map's table.
    #[doc(hidden)]
    pub fn set_map_types(&self, name: &str, (key, value): (String, String)) -> Result<()> {
        let id = self.any_table(name)?.id();
        let types: Map<String, Types> = Map::new(MapTable::Cask(self.cask(TYPES)?));
        types.put(name, &(id, key, value))
    }

    fn open_map<K: Key, V: Value>(
        &self,
        name: &str,
        placement: Placement,
        schema: impl FnOnce() -> Result<TableSchema>,
    ) -> Result<Map<K, V>> {
        promoted!(self.inner, store => store.open_map(name, placement, schema));
        self.await_table(name)?;
        let open = || self.any_table(name)?.into_map().map(AnyTable::from);
        self.open_typed::<K, V>(open, placement, schema)?.into_map().map(Map::new)
    }

    /// Opens the table of a map with `open`, or creates it, and checks its types.
    pub(crate) fn open_typed<K: Key, V: Value>(
        &self,
        open: impl Fn() -> Result<AnyTable>,
        placement: Placement,
        schema: impl FnOnce() -> Result<TableSchema>,
    ) -> Result<AnyTable> {
        let types = || (K::type_name(), V::value_name());
        let table = match open() {
            Err(Error::NoSuchTable { .. }) => match self.create_map(schema, types()) {
                // Another thread created it first.
                Err(Error::TableExists { .. }) => open(),
                result => result,
            },
            result => result,
        }?;
        if !table.head().schema.ordered {
            return Err(self.inner.options.not_ordered(table.name()));
        }
        // Check this first, so that no types are recorded for a refused map.
        check_placement(&table, self.inner.placement(placement))?;
        self.check_types(&table, K::LEN.zip(V::VALUE_LEN), types())?;
        self.inner.gate().inspect(|gate| gate.expect(table.head(), Self::has_types::<K, V>));
        Ok(table)
    }

    /// Checks the types of a table that takes the place of a proxy's map. Returns whether they are recorded.
    fn has_types<K: Key, V: Value>(&self, table: NamedTable) -> Result<bool> {
        check_compression(&table.schema)?;
        let table = AnyTable::new(&self.inner, table);
        if self.types_of(&table)?.is_none() {
            return Ok(false);
        }
        self.check_types(&table, None, (K::type_name(), V::value_name())).map(|()| true)
    }

    /// Creates the table of a map, and records its types. Both become durable together, and before any row.
    fn create_map(
        &self,
        schema: impl FnOnce() -> Result<TableSchema>,
        (key, value): (String, String),
    ) -> Result<AnyTable> {
        self.inner.check_writable("create a table")?;
        let schema = schema()?;
        let types: Map<String, Types> = Map::new(MapTable::Cask(self.cask(TYPES)?));
        let options = WriteOptions::new().durability(Durability::Buffered);
        let (name, mut recorded) = (schema.name.clone(), Ok(()));
        let created = self.inner.create_soon(schema, &mut |id| {
            recorded = types.put_with(&name, &(id, key.clone(), value.clone()), &options);
        });
        let created = created.map_err(|error| error.refusing("a new table"))?;
        recorded?;
        Ok(AnyTable::new(&self.inner, created))
    }

    fn any_table(&self, name: &str) -> Result<AnyTable> {
        let table = self.named(name)?;
        check_compression(&table.schema)?;
        Ok(AnyTable::new(&self.inner, table))
    }

    fn check_types(
        &self,
        table: &AnyTable,
        lens: Option<(usize, usize)>,
        (key, value): (String, String),
    ) -> Result<()> {
        let name = table.name();
        let wanted = (table.id(), key, value);
        let mismatch = |found: String| {
            let expected = format!("{} to {}", wanted.1, wanted.2);
            Err(Error::SchemaMismatch {
                table: name.to_owned(),
                what: "a map from",
                expected,
                found,
            })
        };
        // A fixed table that was not created as a map may sort its keys differently.
        let unrecorded = || match table {
            AnyTable::Fixed(fixed) if !fixed.is_empty() || lens != Some(lens_of(fixed)) => {
                mismatch("bytes to bytes (a fixed table)".to_owned())
            }
            _ => Ok(()),
        };
        // Nothing can be recorded in a copy or a read-only store.
        let types: Map<String, Types> = match self.cask(TYPES) {
            Err(Error::ReadOnly { .. } | Error::NotLeader { .. } | Error::ClusterMember { .. }) => {
                return unrecorded();
            }
            types => Map::new(MapTable::Cask(types?)),
        };
        // A follower gets a new table before its types. Only a fixed table must have them.
        let is_fixed = matches!(table, AnyTable::Fixed(_));
        let limit = if is_fixed { Duration::MAX } else { Duration::from_secs(1) };
        self.await_leader(limit, || matches!(recorded(&types, table), Ok(None)));
        let is_of_table = |known: &Types| known.0 == wanted.0;
        let mut known = recorded(&types, table)?;
        if known.is_none() {
            unrecorded()?;
            let record = |old: Option<Types>| old.filter(is_of_table).or(Some(wanted.clone()));
            known = match types.update(name, record) {
                Err(
                    Error::ReadOnly { .. } | Error::NotLeader { .. } | Error::ClusterMember { .. },
                ) => return Ok(()),
                known => known?,
            };
        }
        match known.filter(|known| *known != wanted) {
            None => Ok(()),
            Some((_, key, value)) => mismatch(format!("{key} to {value}")),
        }
    }

    /// Returns an error if the table was created as a map. For callers that interpret rows by their memory layout,
    /// which differs from a map's encoding.
    pub(crate) fn check_no_map(&self, table: &MapTable) -> Result<()> {
        match self.types_of(&table.clone().into())? {
            None => Ok(()),
            Some((key, value)) => Err(Error::SchemaMismatch {
                table: table.name().to_owned(),
                what: "Store::map, from",
                expected: "plain bytes".to_owned(),
                found: format!("{key} to {value}"),
            }),
        }
    }
}
