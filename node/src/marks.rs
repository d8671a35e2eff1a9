//! The server's type marks, for the verbs that read and write rows.
//!
//! The server recognises a list by the first bytes of its value (`types/value.rs`). The verbs therefore escape a value
//! that begins with these bytes, and remove the escape when they print it. They print a list as it is stored, and
//! `export` announces such a row, so that `load` stores it unchanged. The head of a collection never leaves its table.

use crate::errors::{Exit, Failure};
use crate::opening::{AnyTable, StoredRow};
use crate::text::{Style, shown};
use crate::types::MapTypes;
use slotcask::Store;
use slotcask_redis::offline::{Family, Plain, type_of_head};
use slotcask_redis::{Value as StoredValue, encode_string};
use std::borrow::Cow;

/// The line of TSV or CSV before a row whose value must be stored unchanged. It contains no delimiter.
pub const STORED_NOTICE: &[u8] = b"# stored: the next value has a type mark";

/// Advice for collections, which are no rows.
pub const COLLECTIONS: &str =
    "Redis clients read it; `slotcask redis export` and `slotcask backup` copy keys of all types";

/// Whether the values of a table may have type marks. Only cask tables of bytes do.
#[derive(Debug, Clone, Copy, Default)]
pub struct Marks(bool);

impl Marks {
    /// The marks of a table with these types.
    pub const fn of(table: &AnyTable, types: &MapTypes) -> Self {
        Self(matches!(table, AnyTable::Cask(_)) && !types.is_map())
    }

    /// Returns the bytes to store for a user's value.
    pub fn escape(self, value: Vec<u8>) -> Vec<u8> {
        match self.0.then(|| encode_string(&value)) {
            Some(Cow::Owned(escaped)) => escaped,
            _ => value,
        }
    }

    /// Returns the name of the type if stored bytes are the head of a collection or long string.
    pub fn head(self, stored: &[u8]) -> Option<&'static str> {
        type_of_head(stored).filter(|_| self.0)
    }

    /// Returns the user's value of stored bytes; `None` if they have another type than a string.
    pub fn unescape(self, stored: &[u8]) -> Option<&[u8]> {
        match self.0.then(|| StoredValue::decode(stored)) {
            None => Some(stored),
            Some(StoredValue::String(string)) => Some(string),
            Some(_) => None,
        }
    }
}

/// Assembles the values of a table from their parts.
#[derive(Debug)]
pub struct Heads(Marks, Option<Family>);

impl Heads {
    /// Finds the parts of a table.
    pub fn of(store: &Store, table: &AnyTable) -> Result<Self, Failure> {
        let name = table.info().name;
        Ok(Self(Marks::of(table, &MapTypes::of(store, &name)), Family::of(store, &name)?))
    }

    /// The marks of the table.
    pub const fn marks(&self) -> Marks {
        self.0
    }

    /// Returns a value without its parts, or the name of its type.
    pub fn plain(&self, key: &[u8], stored: Vec<u8>) -> Result<Plain, Failure> {
        if self.0.head(&stored).is_none() {
            return Ok(Plain::Row(stored));
        }
        Plain::of(self.1.as_ref(), stored).map_err(|error| {
            let what = format!("key {}: {error}", Style::Escaped.text(key));
            Failure::new(Exit::Corrupt, what, "`slotcask check DIR` lists all damage")
        })
    }

    /// Returns a value without its parts. Refuses a collection that no row can hold.
    pub fn value(&self, key: &[u8], stored: Vec<u8>) -> Result<Vec<u8>, Failure> {
        match self.plain(key, stored)? {
            Plain::Row(value) => Ok(value),
            Plain::Collection(kind) => {
                let what = format!(
                    "key {} holds a {kind}, which is not one row",
                    Style::Escaped.text(key)
                );
                Err(Failure::usage(what, COLLECTIONS))
            }
        }
    }

    /// Refuses a table of the server unless plain rows of it can hold all keys of all databases.
    pub fn check_whole(&self, table: &AnyTable) -> Result<(), Failure> {
        let (Some(family), name) = (&self.1, table.info().name) else { return Ok(()) };
        if !family.has_only(&name) {
            let what = format!(
                "the table {} is only a part of the server's databases",
                Style::Escaped.text(name.as_bytes())
            );
            return Err(Failure::usage(what, COLLECTIONS));
        }
        table.rows().try_for_each(|row| self.row(row?).map(drop))
    }

    /// As [`Heads::value`], for a row.
    pub fn row(&self, row: StoredRow) -> Result<StoredRow, Failure> {
        Ok(StoredRow { value: self.value(&row.key, row.value)?, ..row })
    }
}

/// Refuses a change to the server's tables of parts and owner rows.
pub fn check_change(store: &Store, table: &str) -> Result<(), Failure> {
    let Some(family) = Family::of(store, table)?.filter(|it| it.needs(table)) else {
        return Ok(());
    };
    Err(Failure::usage(
        format!(
            "the table {} belongs to the collections of table {}",
            shown(table),
            shown(&family.first)
        ),
        "change their keys instead; it can be dropped after the tables of all databases",
    ))
}
