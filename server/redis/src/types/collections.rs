//! Reads and writes of collections by their keys. A collection that becomes empty is deleted.

use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::view::View;
use crate::types::value::{Items, ListWrite, Value, encode_list};
use slotcask_collections::{Collection, Error, Hash, List, Set, SortedSet, Stream};

/// A type of collection.
pub trait Type: Collection {
    /// The letter of its events in `notify-keyspace-events`.
    const CLASS: u8;

    /// Opens a short list.
    fn of_items(_: &View<'_>, _: Items<'_>) -> Result<Self, CommandError> {
        Err(CommandError::WrongType)
    }

    /// The bytes of a short list, which the command `event` has written.
    fn as_items(&self, _event: &str) -> Result<Option<Vec<u8>>, Error> {
        Ok(None)
    }
}

impl Type for Hash {
    const CLASS: u8 = b'h';
}

impl Type for Set {
    const CLASS: u8 = b's';
}

impl Type for SortedSet {
    const CLASS: u8 = b'z';
}

impl Type for Stream {
    const CLASS: u8 = b't';
}

impl Type for List {
    const CLASS: u8 = b'l';

    fn of_items(view: &View<'_>, items: Items<'_>) -> Result<Self, CommandError> {
        Ok(Self::of_items(view.source_for_new(), items))
    }

    fn as_items(&self, event: &str) -> Result<Option<Vec<u8>>, Error> {
        let encode = |items| encode_list(ListWrite::named(event), items).ok_or(Error::Unsplit);
        self.small_items().map(encode).transpose()
    }
}

impl View<'_> {
    /// Opens the collection of a key. Its changes take effect with [`View::save`].
    ///
    /// # Errors
    /// [`CommandError::WrongType`], [`CommandError::Unreadable`], and errors of the table.
    pub fn open<C: Type>(&mut self, key: &[u8]) -> Result<Option<C>, CommandError> {
        self.stored(key)?.map(|stored| self.open_stored(&stored)).transpose()
    }

    /// As [`View::open`], for the result of [`View::stored`].
    pub fn open_stored<C: Type>(&self, stored: &[u8]) -> Result<C, CommandError> {
        match Value::decode(stored) {
            Value::Head(kind, head) if kind == C::KIND => self.open_head(head),
            Value::List(items) => C::of_items(self, items),
            Value::Head(..) | Value::String(_) => Err(CommandError::WrongType),
            Value::Unreadable(reason) => Err(CommandError::Unreadable(reason)),
        }
    }

    /// As [`View::open`], but a missing key has an empty collection.
    pub fn open_or_new<C: Type>(&mut self, key: &[u8]) -> Result<C, CommandError> {
        Ok(self.open(key)?.unwrap_or_else(|| self.new_collection()))
    }

    /// Creates an empty collection.
    pub fn new_collection<C: Type>(&self) -> C {
        C::new(self.source_for_new())
    }

    /// Writes a changed collection, keeps its expiry time, and records the keyspace event, unless that is empty.
    pub fn save<C: Type>(
        &mut self,
        key: &[u8],
        collection: C,
        event: &'static str,
    ) -> Result<(), CommandError> {
        if !event.is_empty() {
            self.notify(C::CLASS, event, key);
        }
        self.write(key, collection, None, event)
    }

    /// Replaces whatever a key has by a new collection, and wakes the clients that wait for the key. Records the keyspace
    /// event, unless that or the collection is empty.
    pub fn store<C: Type>(
        &mut self,
        key: &[u8],
        collection: C,
        (until, event): (Until, &'static str),
    ) -> Result<(), CommandError> {
        if !collection.is_gone() {
            self.wake(key)?;
            if !event.is_empty() {
                self.notify(C::CLASS, event, key);
            }
        }
        self.write(key, collection, Some(until), event)
    }

    fn write<C: Type>(
        &mut self,
        key: &[u8],
        collection: C,
        until: Option<Until>,
        event: &str,
    ) -> Result<(), CommandError> {
        if collection.is_gone() {
            return self.discard(key).map(drop);
        }
        let Some(stored) = collection.as_items(event)? else {
            return self.put_collection(key, collection, until);
        };
        self.put_or_replace(key, &stored, until)
    }
}
