//! The recorded number types of fixed maps.
//!
//! The records lie in a hidden table and not in `slotcask.types`, where a row marks a table as a `Map`. The key of a
//! record is the id of the store and that of the table. So it survives a rename, and applies to no other table after
//! a reshard has assigned new ids.

use crate::cask::{CaskOptions, CaskTable};
use crate::either::MapTable;
use crate::map::Map;
use crate::options::{Durability, WriteOptions};
use crate::store::{FIXED_TYPES, Store};
use crate::table::Table;
use slotcask_shard::{Error, Result};
use std::collections::BTreeSet;

/// The results of [`number_type`] for the keys and the values.
type Types = (Option<String>, Option<String>);

/// `u8` is missing, because programs view rows of any type as bytes.
const NUMBERS: [&str; 11] =
    ["i8", "u16", "i16", "u32", "i32", "u64", "i64", "u128", "i128", "f32", "f64"];

/// The number that `T` is, or is an array of. Other types have no stable name: a program may rename or move a struct.
/// If a compiler should spell a type in another way, that type is merely not compared.
fn number_type<T>() -> Option<String> {
    match std::any::type_name::<T>().trim_start_matches('[').split(';').next()? {
        "usize" => Some(format!("u{}", usize::BITS)),
        "isize" => Some(format!("i{}", isize::BITS)),
        name => NUMBERS.contains(&name).then(|| name.to_owned()),
    }
}

fn records(table: CaskTable) -> Map<([u8; 16], u32), Types> {
    Map::new(MapTable::Cask(table))
}

impl Store {
    /// Refuses number types that differ from the recorded ones. Only an empty table gets a record: the rows of another
    /// one may have any type, and one wrong start must not lock out the program that wrote them.
    pub(super) fn check_number_types<K, V>(&self, table: &Table) -> Result<()> {
        let (id, wanted) = (table.shared.id, (number_type::<K>(), number_type::<V>()));
        if wanted == (None, None) {
            return Ok(());
        }
        let mut known = self.number_types(id)?;
        if known.is_none() && table.is_empty() && self.inner.check_writable("put").is_ok() {
            // A table must still open on a full disk.
            if let Err(error) = self.record_number_types(id, &wanted) {
                tracing::warn!(%error, table = table.name(), "could not record the types of a fixed map");
            }
            // Another thread may have been first.
            known = self.number_types(id)?;
        }
        let known = known.unwrap_or_default();
        for (what, types) in
            [("keys of", wanted.0.zip(known.0)), ("values of", wanted.1.zip(known.1))]
        {
            if let Some((expected, found)) = types.filter(|(wanted, known)| wanted != known) {
                return Err(Error::SchemaMismatch {
                    table: table.name().to_owned(),
                    what,
                    expected,
                    found,
                });
            }
        }
        Ok(())
    }

    /// True if the record of a follower's table may still come: it follows the table, and precedes the first row.
    pub(super) fn lacks_number_types<K, V>(&self, table: &Table) -> Result<bool> {
        let has_numbers = number_type::<K>().or(number_type::<V>()).is_some();
        Ok(has_numbers && table.is_empty() && self.number_types(table.shared.id)?.is_none())
    }

    /// Copies the records of another store. This store must already have all tables of `source`.
    pub(crate) fn take_number_types_of(&self, source: &Self) -> Result<()> {
        for table in source.tables()? {
            if let Some(types) = source.number_types(table.id)? {
                self.record_number_types(self.named(&table.name)?.id, &types)?;
            }
        }
        Ok(())
    }

    fn number_types(&self, id: u32) -> Result<Option<Types>> {
        match self.open_cask(FIXED_TYPES) {
            Err(Error::NoSuchTable { .. }) => Ok(None),
            table => records(table?).get(&(self.id().0, id)),
        }
    }

    /// The record is durable no later than the table's first row. The call does not wait for followers.
    fn record_number_types(&self, id: u32, types: &Types) -> Result<()> {
        let records = records(self.cask_or_create(FIXED_TYPES, CaskOptions::new().pinned(0))?);
        let options = WriteOptions::new().durability(Durability::Buffered);
        // The records of dropped tables go once they outnumber the tables. Tables that come later have higher ids.
        if records.len() > 2 * self.inner.names.read().len() as u64 {
            let live = BTreeSet::from_iter(self.inner.names.read().values().map(|table| table.id));
            for key in records.keys() {
                let key = key?;
                if key.1 < id && !live.contains(&key.1) {
                    records.remove_with(&key, &options)?;
                }
            }
        }
        records.put_if_absent_with(&(self.id().0, id), types, &options)?;
        if self.inner.keeps_order() { Ok(()) } else { self.accepted(0)?.here().wait() }
    }
}
