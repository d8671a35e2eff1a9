//! The server's type marks, for the verbs that read and write rows.
//!
//! The server recognises a list by the first bytes of its value (`serve/value.rs`). The verbs therefore escape a value
//! that begins with these bytes, and remove the escape when they print it. They print a list as it is stored, and
//! `export` announces such a row, so that `load` stores it unchanged.

use crate::opening::AnyTable;
use crate::types::MapTypes;
use slotcask_redis::{Value as StoredValue, encode_string};
use std::borrow::Cow;

/// The line of TSV or CSV before a row whose value must be stored unchanged. It contains no delimiter.
pub const STORED_NOTICE: &[u8] = b"# stored: the next value has a type mark";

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

    /// Returns the user's value of stored bytes; `None` if they have another type than a string.
    pub fn unescape(self, stored: &[u8]) -> Option<&[u8]> {
        match self.0.then(|| StoredValue::decode(stored)) {
            None => Some(stored),
            Some(StoredValue::String(string)) => Some(string),
            Some(_) => None,
        }
    }
}
