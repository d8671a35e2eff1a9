//! Writes all keys as a dump of Redis (RDB), from one snapshot.

use crate::error::CommandError;
use crate::keyspace::Keyspace;
use crate::keyspace::owners::part_key;
use crate::keyspace::tables::{DATABASES, MAPPING_KEY, Mapping, Slot};
use crate::selection::Selection;
use crate::types::items::{Any, Opener};
use slotcask::{CaskTable, Error, TableView};
use slotcask_collections::{self as collections, Collection, Source};
use slotcask_rdb::{Key, Version, Writer};
use std::io::{self, Write};
use std::rc::Rc;

/// All keys at one moment.
#[derive(Debug)]
pub struct Export {
    databases: Vec<(u8, TableView<CaskTable>)>,
    parts: Parts,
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
            let (before, snapshot) = (count()?, keyspace.store().snapshot()?);
            let table = |slot| keyspace.find(slot).map(|it| it.map(|it| it.cask.at(&snapshot)));
            let (meta, parts) = (table(Slot::META)?, Parts(table(Slot::PARTS)?));
            let tables: Vec<_> = Slot::all_of_keys().map(table).collect::<Result<_, _>>()?;
            if count()? == before {
                let row = meta.map(|meta| meta.get(MAPPING_KEY)).transpose()?.flatten();
                let mapping = Mapping::decode(row.as_deref());
                let numbered =
                    (0..DATABASES).map(|number| mapping.db(Slot::of_keys(number))).zip(tables);
                let databases = numbered.filter_map(|(db, table)| Some((db, table?))).collect();
                return Ok(Self { databases, parts });
            }
        }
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
        let (mut writer, parts) = (Writer::new(target, version), Rc::new(self.parts));
        for (database, table) in self.databases {
            let database = u64::from(database);
            if !selection.has_database(database) {
                continue;
            }
            let mut write = |name: &[u8], stored: &[u8], deadline_ms: Option<u64>| {
                seen(name, name.len() + stored.len());
                if !selection.has(database, name) {
                    return Ok(());
                }
                let unreadable = |error: CommandError| {
                    let name = name[..name.len().min(100)].escape_ascii();
                    io::Error::other(format!("key \"{name}\" of database {database}: {error}"))
                };
                let value = Any::open(&parts, stored).map_err(unreadable)?;
                let ((kind, len), name) = (value.shape(), name.to_vec());
                let expires_at_ms = deadline_ms.map(|at| at.try_into().unwrap_or(i64::MAX));
                writer.key(&Key { database, name, kind, expires_at_ms }, len as u64)?;
                let mut written = Ok(());
                let visited = value.visit(|item| {
                    written = writer.item(item);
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
