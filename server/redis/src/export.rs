//! Writes all keys as a dump of Redis (RDB), from one snapshot.

use crate::error::CommandError;
use crate::keyspace::Keyspace;
use crate::keyspace::dates::Lead;
use crate::keyspace::owners::part_key;
use crate::keyspace::tables::{MAPPING_KEY, Mapping, Slot};
use crate::keyspace::timers::{Timer, is_timer_key};
use crate::selection::Selection;
use crate::settings::DATABASES;
use crate::types::items::{Any, Opener};
use crate::types::value::lifetime;
use slotcask::{CaskTable, Error, TableView};
use slotcask_collections::{self as collections, Collection, Source};
use slotcask_groups::{HashSlots, hash_slot};
use slotcask_rdb::{Dialect, Key, Version, Writer};
use std::io::{self, Write};
use std::rc::Rc;

/// All keys at one moment.
#[derive(Debug)]
pub struct Export {
    databases: Vec<(u8, TableView<CaskTable>)>,
    parts: Parts,
    /// The table with the timer rows, if there may be any, and the map for their tables.
    timers: Option<(TableView<CaskTable>, Mapping)>,
    /// The hash slots whose keys belong to other groups.
    foreign: HashSlots,
    dialect: Dialect,
    now_ms: u64,
    lead: Lead,
}

/// The table of parts in the snapshot.
#[derive(Debug)]
struct Parts(Option<TableView<CaskTable>>);

impl Source for Parts {
    fn read(&self, id: u64, number: u32) -> collections::Result<Option<Vec<u8>>> {
        let part = self.0.as_ref().map_or(Ok(None), |table| table.get(part_key(id, number)));
        part.map_err(|error| collections::Error::Source(error.into()))
    }

    fn may_split(&self) -> bool {
        false
    }

    /// Only new collections need a secret.
    fn secret(&self) -> u64 {
        0
    }
}

impl Opener for Rc<Parts> {
    fn open<C: Collection>(&self, head: &[u8]) -> Result<C, CommandError> {
        Ok(C::open(self.clone(), head)?)
    }
}

impl Export {
    /// Takes the snapshot.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn begin(keyspace: &Keyspace) -> Result<Self, Error> {
        let count = || {
            let mut slots = Slot::all_of_keys().chain([Slot::PARTS, Slot::META]);
            slots.try_fold(0, |sum, slot| {
                keyspace.find(slot).map(|it| sum + usize::from(it.is_some()))
            })
        };
        // A snapshot does not cover later tables. Tables are only added, so the loop ends.
        loop {
            let (before, store) = (count()?, keyspace.store());
            let snapshot = store.in_one_step(|| store.snapshot())?;
            let table = |slot| keyspace.find(slot).map(|it| it.map(|it| it.cask.at(&snapshot)));
            let (meta, parts) = (table(Slot::META)?, Parts(table(Slot::PARTS)?));
            let tables: Vec<_> = Slot::all_of_keys().map(table).collect::<Result<_, _>>()?;
            if count()? == before {
                let row = meta.as_ref().map(|meta| meta.get(MAPPING_KEY)).transpose()?.flatten();
                let mapping = Mapping::decode(row.as_deref());
                let numbered =
                    (0..DATABASES).map(|number| mapping.db(Slot::of_keys(number))).zip(tables);
                let databases = numbered.filter_map(|(db, table)| Some((db, table?))).collect();
                let timers =
                    meta.filter(|_| keyspace.may_have_timed_hashes()).map(|it| (it, mapping));
                let now_ms =
                    keyspace.feature.cluster.as_ref().map_or(snapshot.now_ms(), |it| it.time_ms());
                let state = keyspace.ownership_in(|table, key| table.at(&snapshot).get(key))?;
                let foreign = match keyspace.has_hash_slots() {
                    true => state.known.map.select(|owner| owner.group != state.id),
                    false => state.foreign(),
                };
                return Ok(Self {
                    databases,
                    parts,
                    timers,
                    foreign,
                    dialect: Dialect::Redis,
                    now_ms,
                    lead: keyspace.lead(),
                });
            }
        }
    }

    /// Chooses the format that replaces [`Version::V11`] if a hash has fields that expire. Older versions refuse these.
    #[must_use]
    pub fn dialect(self, dialect: Dialect) -> Self {
        Self { dialect, ..self }
    }

    /// Leaves out the keys of other hash slots.
    #[must_use]
    pub fn only(self, hash_slots: Option<HashSlots>) -> Self {
        let all = HashSlots::new([(0, hash_slot::COUNT - 1)]).zip(hash_slots);
        let others = all.map(|(all, own)| all.without(&own)).unwrap_or_default();
        Self { foreign: self.foreign.union(&others), ..self }
    }

    /// Returns whether a chosen key has fields with expiry times.
    fn has_times(&self, selection: &Selection) -> Result<bool, Error> {
        let Some((meta, mapping)) = &self.timers else { return Ok(false) };
        let mut rows = meta.iter();
        while let Some(row) = rows.next_record()? {
            if is_timer_key(row.key())
                && let Some(Timer { slot, key }) = Timer::from_row(row.value())
                && let Some((db, table)) = self.databases.iter().find(|it| it.0 == mapping.db(slot))
                && selection.has((*db).into(), &key)
                && table
                    .get(&key)?
                    .as_deref()
                    .and_then(lifetime)
                    .is_some_and(|it| !it.is_over(self.now_ms))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes the dump. Memory holds one string or consumer group at a time.
    ///
    /// # Errors
    /// Errors of `target`. Errors of the store, and unreadable values, have the kind `Other`.
    pub fn write(self, target: &mut dyn Write, version: Version) -> io::Result<()> {
        self.write_some(target, version, &Selection::default(), |_, _| {})
    }

    /// As [`Export::write`], with only the chosen keys. Names alone need no scan. `seen` gets the name and the bytes of
    /// each row of keys that is read.
    ///
    /// # Errors
    /// As [`Export::write`].
    pub fn write_some(
        self,
        target: &mut dyn Write,
        version: Version,
        selection: &Selection,
        mut seen: impl FnMut(&[u8], usize),
    ) -> io::Result<()> {
        let mut writer =
            match version == Version::V11 && self.has_times(selection).map_err(io::Error::other)? {
                true => Writer::timed(target, self.dialect),
                false => Writer::new(target, version),
            };
        let parts = Rc::new(self.parts);
        for (database, table) in self.databases {
            let database = u64::from(database);
            if !selection.has_database(database) {
                continue;
            }
            let mut write = |name: &[u8], stored: &[u8], deadline_ms: Option<u64>| {
                seen(name, name.len() + stored.len());
                let lifetime = lifetime(stored);
                if !selection.has(database, name)
                    || !self.foreign.is_empty() && self.foreign.has_key(name)
                    || lifetime.is_some_and(|it| it.is_over(self.now_ms))
                {
                    return Ok(());
                }
                let unreadable = |error: CommandError| {
                    let name = name[..name.len().min(100)].escape_ascii();
                    io::Error::other(format!("key \"{name}\" of database {database}: {error}"))
                };
                let mut value = Any::open(&parts, stored).map_err(unreadable)?;
                if let Any::Hash(hash) = &mut value {
                    hash.set_time(self.now_ms).map_err(|error| unreadable(error.into()))?;
                }
                let ((kind, len), name) = (value.shape(), name.to_vec());
                let expires_at_ms =
                    deadline_ms.map(|at| self.lead.to_date(at).try_into().unwrap_or(i64::MAX));
                writer.timed_key(
                    &Key { database, name, kind, expires_at_ms },
                    len as u64,
                    lifetime.is_some(),
                )?;
                let mut written = Ok(());
                let visited = value.visit(|item, expires_at_ms| {
                    written =
                        self.lead.convert(Lead::to_date, (item, expires_at_ms), |item, at| {
                            writer.timed_item(item, at)
                        });
                    written.is_ok()
                });
                written.and(visited.map_err(unreadable))
            };
            if selection.names.is_empty() || !selection.patterns.is_empty() {
                let mut records = table.iter();
                while let Some(record) = records.next_record().map_err(io::Error::other)? {
                    write(record.key(), record.value(), record.deadline_ms())?;
                }
                continue;
            }
            for name in &selection.names {
                let row = table.excerpt(name, 0..usize::MAX, true, |row| {
                    (row.bytes.to_vec(), row.head.deadline_ms())
                });
                if let Some((stored, deadline_ms)) = row.map_err(io::Error::other)? {
                    write(name, &stored, deadline_ms)?;
                }
            }
        }
        writer.finish().map(drop)
    }
}
