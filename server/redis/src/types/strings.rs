//! Reads and writes of strings. Reading a key that holds a list fails with `WRONGTYPE`.

use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::view::View;
use crate::types::value::{Value, encode_string};
use slotcask::Error;

#[inline]
fn string_of(stored: &[u8]) -> Result<&[u8], CommandError> {
    match Value::decode(stored) {
        Value::String(string) => Ok(string),
        Value::List(_) => Err(CommandError::WrongType),
        Value::Unreadable(reason) => Err(CommandError::Unreadable(reason)),
    }
}

impl View<'_> {
    /// Calls `f` with the string of a key.
    ///
    /// # Errors
    /// [`CommandError::WrongType`], [`CommandError::Unreadable`], and errors of the table.
    pub fn get_with<T>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, CommandError> {
        self.stored_with(key, |stored| string_of(stored).map(f))?.transpose()
    }

    /// Returns the string of a key.
    ///
    /// # Errors
    /// As [`View::get_with`].
    pub fn value(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, CommandError> {
        let Some(mut stored) = self.stored(key)? else { return Ok(None) };
        stored.drain(..stored.len() - string_of(&stored)?.len());
        Ok(Some(stored))
    }

    /// Encodes a string and stores it with [`View::put_stored`].
    ///
    /// # Errors
    /// Errors of the table.
    pub fn put(&mut self, key: &[u8], string: &[u8], until: Until) -> Result<(), Error> {
        self.put_stored(key, &encode_string(string), until)
    }

    /// Encodes a string and stores it with [`View::replace_stored`].
    ///
    /// # Errors
    /// Errors of the table.
    pub fn replace(&mut self, key: &[u8], string: &[u8]) -> Result<(), Error> {
        self.replace_stored(key, &encode_string(string))
    }
}
