//! Reads events from the table of revisions.

use crate::error::Result;
use crate::rows::{Entry, Position, Record, State};
use crate::span::Span;
use crate::tables::{Table, Tables};
use crate::view::View;
use crate::wire::Event;
use bytes::Bytes;
use prost::Message;
use std::sync::Arc;

/// Memory overhead of a change in bytes, excluding its key and its event.
const CHANGE_REST: usize = 160;
/// Maximum number of rows that [`View::next_change`] reads.
const SEARCH_ROWS: usize = 1000;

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
    replaced: Option<Position>,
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
    /// Returns the encoded event with the key's previous value, unless a compaction has removed that value.
    pub(crate) fn with_previous(&self, tables: &dyn Tables) -> Result<Bytes> {
        let mut position = self.replaced;
        while let Some(at) = position
            && let Some(row) = tables.get(Table::Revisions, &at.encode())?
        {
            let Record { previous, kv } = Record::decode(row)?;
            if at.revision < self.revision && kv.version > 0 {
                let previous = Event { prev_kv: Some(kv), ..Event::default() };
                // Concatenated protobuf messages decode as one message with the fields of both.
                return Ok([&self.event[..], &previous.encode_to_vec()].concat().into());
            }
            // A transaction has changed the key twice.
            position = (at.revision == self.revision).then_some(previous);
        }
        Ok(self.event.clone())
    }
}

impl View<'_> {
    /// Returns the first revision at or after `from` that changed a key of `spans`, or the next revision if there is
    /// none. Watchers of rarely changed keys can skip the history before that revision. Returns `from` if the search
    /// would read more than a thousand rows.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn next_change<'s>(&self, spans: impl Iterator<Item = &'s Span>, from: i64) -> Result<i64> {
        let mut lasts = Vec::new();
        for span in spans {
            match span {
                Span::Key(key) => lasts.push(self.latest(key)?.map(|entry| entry.position)),
                Span::Range(start, end) => {
                    self.scan(Table::Latest, start, end.as_deref(), &mut |_, row| {
                        lasts.push(Some(Entry::decode(row)?.position));
                        Ok(lasts.len() <= SEARCH_ROWS)
                    })?;
                }
            }
            if lasts.len() > SEARCH_ROWS {
                return Ok(from);
            }
        }
        let (mut next, mut rows) = (self.revision() + 1, lasts.len());
        for mut position in lasts.into_iter().flatten() {
            while position.revision >= from {
                (next, rows) = (next.min(position.revision), rows + 1);
                if rows > SEARCH_ROWS || next == from {
                    return Ok(from);
                }
                position = self.record(position)?.previous;
            }
        }
        // A compaction up to `from` may have removed the last trace of a key that was deleted at `from`.
        Ok(if State::read(self.base)?.removable >= from { from } else { next })
    }

    /// Reads whole revisions starting at `from`. Stops at the current revision or after `size_max` bytes. Check the
    /// result with [`View::verify`].
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn history(&self, from: i64, size_max: usize) -> Result<Vec<Arc<Revision>>> {
        self.reads(from.max(0));
        let (mut revisions, mut size) = (Vec::<Revision>::new(), 0);
        let [from, end] = [from.max(0), self.revision() + 1].map(Position::first_of);
        self.scan(Table::Revisions, &from.encode(), Some(&end.encode()), &mut |key, row| {
            let revision = Position::decode(key)?.revision;
            if revisions.last().is_none_or(|last| last.number != revision) {
                if size >= size_max {
                    return Ok(false);
                }
                revisions.push(Revision { number: revision, changes: Vec::new(), size: 0 });
            }
            let Record { previous, kv } = Record::decode(Bytes::copy_from_slice(row))?;
            let kind = if kv.version == 0 { Event::DELETE } else { Event::PUT };
            let replaced = (kv.version != 1 && previous.revision > 0).then_some(previous);
            let key = Bytes::copy_from_slice(&kv.key);
            let event = Bytes::from(Event { kind, kv: Some(kv), prev_kv: None }.encode_to_vec());
            let (last, len) = (revisions.len() - 1, CHANGE_REST + key.len() + event.len());
            revisions[last].changes.push(Arc::new(Change { revision, key, kind, event, replaced }));
            revisions[last].size += len;
            size += len;
            Ok(true)
        })?;
        Ok(revisions.into_iter().map(Arc::new).collect())
    }
}
