//! Reads and writes of strings. Reading a key that holds a collection fails with `WRONGTYPE`.
//!
//! `SET` stores a string as one value. A long one gets parts when a command changes a piece of it, or its expiry time. Later
//! changes then write only what they change.

use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::view::{LongValue, View};
use crate::lanes::may_block;
use crate::types::value::{ListWrite, Value, encode_string};
use slotcask_collections::{Collection, Kind, LongString};
use std::borrow::Cow;
use std::ops::Range;

/// Maximum bytes of a string that a change rewrites entirely.
const SHORT_MAX: usize = 16 << 10;

/// A command that reads more bytes of a long string moves to a thread that may block.
const QUICK_MAX: usize = 4 << 20;

/// A string, of which commands read and change pieces.
#[derive(Debug)]
pub enum Text {
    Short(Vec<u8>),
    /// Its first change turns it into one of the others.
    Unread(Box<LongValue>),
    Long(Box<LongString>),
}

impl Default for Text {
    fn default() -> Self {
        Self::Short(Vec::new())
    }
}

impl Text {
    /// Number of bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Short(bytes) => bytes.len(),
            Self::Unread(value) => value.len(),
            Self::Long(string) => string.len(),
        }
    }

    /// Returns the bytes of a range, which is cut at the end of the string.
    pub fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, CommandError> {
        let range = range.start.min(self.len())..range.end.min(self.len());
        match self {
            Self::Short(bytes) => Ok(bytes.get(range).unwrap_or_default().into()),
            _ if range.len() > QUICK_MAX && !may_block() => Err(slotcask::Error::WouldBlock.into()),
            Self::Unread(value) => Ok(value.read(range)?.into()),
            Self::Long(string) => {
                check_memory(range.len())?;
                Ok(string.read(range)?.into())
            }
        }
    }

    /// Overwrites bytes, after padding the string with zeros up to `offset`.
    pub fn write(
        &mut self,
        view: &View<'_>,
        offset: usize,
        new: &[u8],
    ) -> Result<(), CommandError> {
        let end = offset.saturating_add(new.len());
        if end > LongString::LEN_MAX {
            return Err(CommandError::text(
                "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
            ));
        }
        match self {
            Self::Unread(value) if new.is_empty() && end <= value.len() => {}
            Self::Unread(_) => {
                *self = Self::Short(self.read(0..usize::MAX)?.into_owned());
                self.write(view, offset, new)?;
            }
            Self::Long(string) => string.write(offset, new)?,
            Self::Short(bytes) if bytes.len().max(end) > SHORT_MAX && view.may_split() => {
                let mut string = LongString::new(view.source_for_new());
                string.write(0, bytes)?;
                string.write(offset, new)?;
                *self = Self::Long(string.into());
            }
            Self::Short(bytes) => {
                view.check_value_len(end)?;
                check_memory(end.saturating_sub(bytes.len()))?;
                bytes.resize(bytes.len().max(end), 0);
                bytes[offset..end].copy_from_slice(new);
            }
        }
        Ok(())
    }
}

/// Fails if a limit on the server's memory leaves no room for a long string, and for its copies.
fn check_memory(len: usize) -> Result<(), slotcask::Error> {
    if len > 1 << 20 {
        slotcask_io::check_memory("a long string", 4 * len as u64)?;
    }
    Ok(())
}

impl View<'_> {
    /// Calls `f` with the string of a key.
    ///
    /// # Errors
    /// [`CommandError::WrongType`], [`CommandError::Unreadable`], and errors of the table.
    #[inline]
    pub fn get_with<T>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, CommandError> {
        let found = self.stored_with(key, |stored| match Value::decode(stored) {
            Value::String(string) => Ok(f(string)),
            _ => Err((stored.to_vec(), f)),
        })?;
        let whole = |(stored, f): (_, _)| Ok(call(f, &self.text_of(stored)?.read(0..usize::MAX)?));
        found.map(|found| found.or_else(whole)).transpose()
    }

    /// Returns the string of a key.
    ///
    /// # Errors
    /// As [`View::get_with`].
    pub fn value(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, CommandError> {
        Ok(match self.stored(key)?.map(|stored| self.text_of(stored)).transpose()? {
            Some(Text::Short(bytes)) => Some(bytes),
            Some(long) => Some(long.read(0..usize::MAX)?.into_owned()),
            None => None,
        })
    }

    /// Opens the string of a key, without reading all of a long one.
    ///
    /// # Errors
    /// As [`View::get_with`].
    pub fn text(&mut self, key: &[u8]) -> Result<Option<Text>, CommandError> {
        if let Some(value) = self.long_value(key)? {
            return Ok(Some(Text::Unread(value.into())));
        }
        self.stored(key)?.map(|stored| self.text_of(stored)).transpose()
    }

    /// As [`View::text`], for the result of [`View::stored`].
    pub fn text_of(&self, mut stored: Vec<u8>) -> Result<Text, CommandError> {
        match Value::decode(&stored) {
            Value::String(string) => {
                stored.drain(..stored.len() - string.len());
                Ok(Text::Short(stored))
            }
            Value::Head(Kind::LongString, head) => Ok(Text::Long(Box::new(self.open_head(head)?))),
            Value::Head(..) | Value::List(_) => Err(CommandError::WrongType),
            Value::Unreadable(reason) => Err(CommandError::Unreadable(reason)),
        }
    }

    /// Writes a changed string, keeps its expiry time, and records the keyspace event.
    pub fn save_text(
        &mut self,
        key: &[u8],
        text: Text,
        event: &'static str,
    ) -> Result<(), CommandError> {
        match text {
            Text::Short(bytes) => {
                self.notify(b'$', event, key);
                self.replace(key, &bytes)
            }
            Text::Unread(_) => {
                let mut text = Text::Short(text.read(0..usize::MAX)?.into_owned());
                text.write(self, 0, &[])?;
                self.save_text(key, text, event)
            }
            Text::Long(string) => {
                self.notify(b'$', event, key);
                self.put_collection(key, *string, None)
            }
        }
    }

    /// Encodes a string and stores it with [`View::put_stored`].
    pub fn put(&mut self, key: &[u8], string: &[u8], until: Until) -> Result<(), CommandError> {
        self.put_stored(key, &encode_string(string), until)
    }

    /// As [`View::put`], but a string that does not fit into one value gets parts.
    pub fn put_any(&mut self, key: &[u8], string: &[u8], until: Until) -> Result<(), CommandError> {
        if string.len() <= self.whole_max() {
            return self.put(key, string, until);
        }
        let mut text = Text::default();
        text.write(self, 0, string)?;
        match text {
            Text::Long(string) => self.put_collection(key, *string, Some(until)),
            short => self.put(key, &short.read(0..usize::MAX)?, until),
        }
    }

    /// Encodes a string and stores it with [`View::replace_stored`].
    pub fn replace(&mut self, key: &[u8], string: &[u8]) -> Result<(), CommandError> {
        self.replace_stored(key, &encode_string(string))
    }

    /// Deletes a key, and records the keyspace event if it existed. Returns whether it did.
    #[inline]
    pub fn discard(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        let existed = self.delete(key)?;
        if existed {
            self.notify(b'g', "del", key);
        }
        Ok(existed)
    }

    /// Changes the expiry time of a key that has a value, and records the keyspace event. If the new time has passed, the key
    /// is deleted.
    pub fn expire(&mut self, key: &[u8], until: Until) -> Result<(), CommandError> {
        let (command, event) = match until {
            Until::Forever => (ListWrite::Persist, "persist"),
            Until::At(at) if self.has_passed(at)? => {
                return self.discard(key).map(drop);
            }
            _ => (ListWrite::Expire, "expire"),
        };
        let Some(mut stored) = self.stored(key)? else { return Ok(()) };
        self.notify(b'g', event, key);
        match Value::decode(&stored) {
            Value::String(string) if string.len() > self.whole_max() => {
                self.put_any(key, string, until)
            }
            Value::String(string) if string.len() > SHORT_MAX && self.may_split() => {
                let string = LongString::of_whole(self.source_for_new(), string.to_vec())?;
                self.put_collection(key, string, Some(until))
            }
            _ => {
                command.note(&mut stored);
                self.put_stored(key, &stored, until)
            }
        }
    }
}

fn call<T>(f: impl FnOnce(&[u8]) -> T, bytes: &[u8]) -> T {
    f(bytes)
}
