//! The tables of a keyspace, and the map from databases to tables.
//!
//! | table | content |
//! | --- | --- |
//! | `NAME`, `NAME.db1` to `NAME.db15` | the keys of a database |
//! | `NAME.parts` | the parts of large values. It exists before any of the other new tables or types is written |
//! | `NAME.meta` | an owner row for each large value, the map of databases after a `SWAPDB`, notes of keyspace events, receipts of blocking pops, and the sweeper's bookmark |
//!
//! All but the first are created at their first write.

use crate::keyspace::Keyspace;
use crate::lanes::may_block;
use crate::settings::DATABASES;
use slotcask::{CaskOptions, CaskTable, Compression, Error, KeyPages, Placement};
use slotcask_format::feature::Feature;
use std::sync::atomic::{AtomicU64, Ordering};

/// Key of the row with the [`Mapping`].
pub const MAPPING_KEY: &[u8] = b"databases";

/// Returns whether this is the key of a copy of the [`Mapping`]: a number (`u16`) that places it on a shard, and
/// [`MAPPING_KEY`]. A watch has no order between shards, so each shard's log tells when its keys change their databases.
pub fn is_copy_of_mapping(key: &[u8]) -> bool {
    key.get(size_of::<u16>()..) == Some(MAPPING_KEY)
}

/// Key of the row with the sweeper's bookmark.
pub const BOOKMARK_KEY: &[u8] = b"swept";

/// One of the tables of a keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u8);

impl Slot {
    /// The table of database 0, until a `SWAPDB`.
    pub const FIRST: Self = Self(0);
    /// The table of parts.
    pub const PARTS: Self = Self(DATABASES);
    /// The table of owner rows.
    pub const META: Self = Self(DATABASES + 1);
    /// Number of tables.
    pub const COUNT: usize = DATABASES as usize + 2;

    /// The table of keys with this number.
    pub const fn of_keys(number: u8) -> Self {
        Self(number % DATABASES)
    }

    /// All tables of keys.
    pub fn all_of_keys() -> impl Iterator<Item = Self> {
        (0..DATABASES).map(Self)
    }

    /// The number of the table.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// The name of the table, if the first one is called `first`.
    pub fn name(self, first: &str) -> String {
        match self {
            Self::FIRST => first.to_owned(),
            Self::PARTS => format!("{first}.parts"),
            Self::META => format!("{first}.meta"),
            Self(number) => format!("{first}.db{number}"),
        }
    }
}

/// A set of tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Slots(u32);

impl Slots {
    pub const fn add(&mut self, slot: Slot) {
        self.0 |= 1 << slot.0;
    }

    pub const fn has(self, slot: Slot) -> bool {
        self.0 >> slot.0 & 1 == 1
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn iter(self) -> impl Iterator<Item = Slot> {
        (0..(u32::BITS - self.0.leading_zeros()) as u8).map(Slot).filter(move |it| self.has(*it))
    }
}

/// The table of each database, in 4 bits each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mapping(pub u64);

impl Mapping {
    /// The map before the first `SWAPDB`.
    pub const INITIAL: Self = Self(0xfedc_ba98_7654_3210);

    /// Decodes the row. A missing or malformed row stands for the initial map.
    pub fn decode(row: Option<&[u8]>) -> Self {
        let stored = row.and_then(|row| row.try_into().ok()).map(u64::from_le_bytes).map(Self);
        let has = |it: &Self, slot| (0..DATABASES).any(|db| it.slot(db) == slot);
        stored.filter(|it| Slot::all_of_keys().all(|slot| has(it, slot))).unwrap_or(Self::INITIAL)
    }

    /// The table of a database.
    pub const fn slot(self, db: u8) -> Slot {
        Slot::of_keys((self.0 >> (db % DATABASES * 4)) as u8)
    }

    /// The database of a table of keys.
    pub fn db(self, slot: Slot) -> u8 {
        (0..DATABASES).find(|db| self.slot(*db) == slot).unwrap_or(0)
    }

    /// Exchanges the tables of two databases.
    pub const fn swapped(self, one: u8, other: u8) -> Self {
        let difference = (self.slot(one).0 ^ self.slot(other).0) as u64;
        Self(self.0 ^ difference << (one * 4) ^ difference << (other * 4))
    }
}

/// An open table.
#[derive(Debug)]
pub struct Table {
    /// The rows.
    pub cask: CaskTable,
    /// Access to the keys in pages, for `SCAN`.
    pub pages: KeyPages,
    /// [`Keyspace::flush_mark`] during the last commit that has cleared the table.
    pub(super) last_flush: AtomicU64,
}

impl Table {
    pub(super) fn new(cask: CaskTable) -> Self {
        Self { pages: cask.key_pages(), cask, last_flush: AtomicU64::new(0) }
    }

    /// Calls `f` with the value of a key. Returns [`Error::WouldBlock`] if the value is not in memory and this thread must not
    /// wait for the disk. Nothing is written before the commit, so the command can run again on another thread.
    #[inline]
    pub fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, Error> {
        get_with(&self.cask, key, f)
    }

    /// Returns [`Error::WouldBlock`] if the version or the expiry time of a key needs a read of the disk,
    /// and this thread must not wait for it.
    pub fn check_cached(&self, key: &[u8]) -> Result<(), Error> {
        if may_block() { Ok(()) } else { self.cask.excerpt(key, 0..0, false, |_| ()).map(drop) }
    }
}

/// As [`Table::get_with`].
#[inline]
pub fn get_with<T>(
    cask: &CaskTable,
    key: &[u8],
    f: impl FnOnce(&[u8]) -> T,
) -> Result<Option<T>, Error> {
    if may_block() {
        return cask.get_with(key, f);
    }
    cask.get_cached_with(key, f)?.ok_or(Error::WouldBlock)
}

impl Keyspace {
    /// Returns a table if it exists.
    #[inline]
    pub(crate) fn find(&self, slot: Slot) -> Result<Option<&Table>, Error> {
        match self.tables[usize::from(slot.0)].get() {
            Some(table) => Ok(Some(table)),
            // Only this server creates tables, and it has opened the older ones.
            None if self.is_sole_writer => Ok(None),
            None => self.open(slot),
        }
    }

    fn open(&self, slot: Slot) -> Result<Option<&Table>, Error> {
        if self.foreign.is_some() {
            return Ok(None);
        }
        let at = usize::from(slot.0);
        match self.store.open_cask(&self.names[at]) {
            Ok(cask) => Ok(Some(self.tables[at].get_or_init(|| Table::new(cask)))),
            Err(Error::NoSuchTable { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The name of a table, which need not exist.
    pub(crate) fn name(&self, slot: Slot) -> &str {
        &self.names[usize::from(slot.0)]
    }

    /// The table with this name, if it belongs to the keyspace.
    pub(crate) fn slot_named(&self, name: &str) -> Option<Slot> {
        let at = self.names.iter().position(|known| known == name)?;
        (at == 0 || self.foreign.is_none()).then_some(Slot(at as u8))
    }

    /// Declares that only this server writes the store, so that it need not look for new tables or a new map.
    pub(crate) fn become_sole_writer(&mut self) -> Result<(), Error> {
        for slot in Slot::all_of_keys().chain([Slot::PARTS, Slot::META]) {
            self.find(slot)?;
        }
        // `slotcask load` may have brought the table of parts.
        if self.find(Slot::PARTS)?.is_some() {
            self.require(&Feature::REDIS_TYPES)?;
        }
        self.note_mapping(self.mapping()?);
        self.is_sole_writer = true;
        Ok(())
    }

    /// Creates a table like the first one, unless it exists. In a cluster, the other members create it at its first write.
    pub(crate) fn create(&self, slot: Slot) -> Result<&Table, Error> {
        let (first, at) = (self.table().info(), usize::from(slot.0));
        let mut options = CaskOptions::new();
        if let Placement::Pinned(shard) = first.placement {
            options = options.pinned(shard);
        }
        if first.compression.is_some() {
            options = options.compression(Compression::Lz4);
        }
        if slot == Slot::PARTS && self.is_sole_writer {
            self.require(&Feature::REDIS_TYPES)?;
        }
        let cask = match self.is_sole_writer {
            true => self.store.cask_or_create(&self.names[at], options)?,
            false => self.store.cask(&self.names[at])?,
        };
        if slot < Slot::PARTS && self.table().cache_groups().next().is_some() {
            cask.set_limits(cask.limits().eviction(self.table().limits().eviction));
            cask.join_cache_groups(self.table());
        }
        let table = self.tables[at].get_or_init(|| Table::new(cask));
        self.owners.ring();
        Ok(table)
    }

    /// The current map of databases.
    #[inline]
    pub(crate) fn mapping(&self) -> Result<Mapping, Error> {
        if self.is_sole_writer {
            return Ok(Mapping(self.mapping.load(Ordering::Acquire)));
        }
        let row = self.find(Slot::META)?.map(|meta| meta.cask.get(MAPPING_KEY)).transpose()?;
        Ok(Mapping::decode(row.flatten().as_deref()))
    }

    /// The keys of the copies of the map. A store without waves has none, because they would span its shards.
    pub(super) fn copies_of_mapping(&self) -> impl Iterator<Item = Vec<u8>> {
        let keys = || (0..=u16::MAX).map(|number| [&number.to_le_bytes(), MAPPING_KEY].concat());
        let shards = self.shards().filter(|_| self.only_shard.is_none() && self.may_span());
        shards.filter_map(move |shard| keys().find(|key| self.shard_of(key) == shard))
    }

    /// Notes a committed map. The caller excludes other writers.
    pub(super) fn note_mapping(&self, mapping: Mapping) {
        self.mapping.store(mapping.0, Ordering::Release);
    }

    /// The existing tables of keys, with their databases.
    pub fn databases(&self) -> impl Iterator<Item = (u8, &CaskTable)> {
        let mapping = self.mapping().unwrap_or(Mapping::INITIAL);
        (0..DATABASES).filter_map(move |db| Some((db, &self.find(mapping.slot(db)).ok()??.cask)))
    }

    /// Bytes of all keys and values, which `maxmemory` limits.
    pub fn size(&self) -> u64 {
        let tables = Slot::all_of_keys().filter_map(|slot| self.find(slot).ok()?);
        tables.map(|table| table.cask.size()).sum::<u64>() + self.size_of_parts()
    }

    /// As [`Keyspace::size`], without the parts that wait for the sweeper.
    pub(crate) fn live_size(&self) -> u64 {
        self.size().saturating_sub(self.owners.garbage().min(self.size_of_parts()))
    }

    pub(super) fn size_of_parts(&self) -> u64 {
        self.find(Slot::PARTS).ok().flatten().map_or(0, |parts| parts.cask.size())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_exchanges_two_tables_and_a_row_must_name_each_table() {
        let swapped = Mapping::INITIAL.swapped(0, 9).swapped(9, 15).swapped(3, 3);
        assert_eq!([0, 3, 9, 15].map(|db| swapped.slot(db).number()), [9, 3, 15, 0]);
        assert_eq!(swapped.db(Slot::FIRST), 15);
        assert_eq!(Mapping::decode(Some(&swapped.0.to_le_bytes())), swapped);
        assert_eq!(Mapping::decode(Some(&[0; 8])), Mapping::INITIAL);
    }
}
