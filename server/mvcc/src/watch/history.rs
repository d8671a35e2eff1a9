//! Reads events from the table of revisions.

use crate::error::Result;
use crate::rows::{Position, Record};
use crate::tables::{Table, Tables};
use crate::view::View;
use crate::wire::Event;
use bytes::Bytes;
use prost::Message;
use std::sync::Arc;

/// Memory overhead of a change in bytes, excluding its key and its event.
const CHANGE_REST: usize = 160;

/// A put or a delete.
#[derive(Debug)]
pub struct Change {
    /// Revision of the change.
    pub revision: i64,
    /// The changed key.
    pub key: Bytes,
    /// [`Event::PUT`] or [`Event::DELETE`].
    pub kind: i32,
    /// The encoded [`Event`], without the previous value.
    pub event: Bytes,
    /// Position of the put that this change replaced.
    pub(crate) replaced: Option<Position>,
}

/// All changes of a revision.
#[derive(Debug)]
pub struct Revision {
    /// Number of the revision.
    pub number: i64,
    /// The changes, in the order of the transaction.
    pub changes: Vec<Arc<Change>>,
    /// Approximate bytes of memory.
    pub size: usize,
}

impl Change {
    /// Returns the encoded event with the key's previous value. `row` is the row at [`Change::replaced`], unless a
    /// compaction has removed it.
    pub(crate) fn with_previous(
        &self,
        tables: &dyn Tables,
        mut row: Option<Bytes>,
    ) -> Result<Bytes> {
        let mut position = self.replaced.unwrap_or_default();
        while let Some(Record { previous, kv }) = row.take().map(Record::decode).transpose()? {
            if position.revision < self.revision && kv.version > 0 {
                let previous = Event { prev_kv: Some(kv), ..Event::default() };
                // Concatenated protobuf messages decode as one message with the fields of both.
                return Ok([&self.event[..], &previous.encode_to_vec()].concat().into());
            }
            // A transaction has changed the key twice.
            if position.revision == self.revision && previous < position {
                position = previous;
                row = tables.get(Table::Revisions, &position.encode())?;
            }
        }
        Ok(self.event.clone())
    }
}

/// Groups changes, which arrive in order, by their revisions.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    revisions: Vec<Revision>,
    pub size: usize,
}

impl Gathered {
    /// Number of the last revision.
    pub fn last(&self) -> Option<i64> {
        self.revisions.last().map(|last| last.number)
    }

    /// Makes `number` the last revision, and returns it.
    pub fn reach(&mut self, number: i64) -> &mut Revision {
        if self.last() != Some(number) {
            self.revisions.push(Revision { number, changes: Vec::new(), size: 0 });
        }
        self.revisions.last_mut().expect("the revision was added")
    }

    pub fn add(&mut self, revision: i64, Record { previous, kv }: Record) {
        let kind = if kv.version == 0 { Event::DELETE } else { Event::PUT };
        let replaced = (kv.version != 1 && previous.revision > 0).then_some(previous);
        let key = Bytes::copy_from_slice(&kv.key);
        let event = Bytes::from(Event { kind, kv: Some(kv), prev_kv: None }.encode_to_vec());
        let size = CHANGE_REST + key.len() + event.len();
        self.size += size;
        let last = self.reach(revision);
        last.changes.push(Arc::new(Change { revision, key, kind, event, replaced }));
        last.size += size;
    }

    pub fn finish(self) -> Vec<Arc<Revision>> {
        self.revisions.into_iter().map(Arc::new).collect()
    }
}

impl View<'_> {
    /// Reads whole revisions starting at `from`. Stops at the current revision or after `size_max` bytes. Check the
    /// result with [`View::verify`].
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn history(&self, from: i64, size_max: usize) -> Result<Vec<Arc<Revision>>> {
        self.reads(from.max(0));
        let mut gathered = Gathered::default();
        let [from, end] = [from.max(0), self.revision() + 1].map(Position::first_of);
        self.scan(Table::Revisions, &from.encode(), Some(&end.encode()), &mut |key, row| {
            let revision = Position::decode(key)?.revision;
            if gathered.size >= size_max && gathered.last() != Some(revision) {
                return Ok(false);
            }
            gathered.add(revision, Record::decode(Bytes::copy_from_slice(row))?);
            Ok(true)
        })?;
        Ok(gathered.finish())
    }
}
