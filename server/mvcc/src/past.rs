//! Finds the change of each key that was current at a revision.

use crate::error::{Error, Result};
use crate::rows::{Entry, Record};
use crate::span::Span;
use crate::tables::Table;
use crate::view::View;
use bytes::Bytes;

/// Maximum number of keys whose earlier changes are looked up together.
const GROUP_MAX: usize = 1024;

/// The fields of an [`Entry`] that a reader needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    /// Only the position. The other fields may be wrong, which can save reading the record.
    Position,
    /// All fields.
    Entry,
}

type Found<'a> = &'a mut dyn FnMut(&[u8], Entry) -> Result<bool>;

impl View<'_> {
    /// Visits the keys that existed at `revision`, in order, until `visit` returns false.
    pub(crate) fn each(
        &self,
        span: &Span,
        revision: i64,
        detail: Detail,
        visit: Found<'_>,
    ) -> Result<()> {
        self.reads(revision);
        // Groups grow from one key on, because `visit` may stop early.
        let (mut group, mut group_len) = (Vec::new(), 1);
        self.each_latest(span, &mut |key, entry| {
            if group.is_empty() && entry.position.revision <= revision {
                return if entry.version > 0 { visit(key, entry) } else { Ok(true) };
            }
            group.push((Bytes::copy_from_slice(key), entry));
            if group.len() < group_len {
                return Ok(true);
            }
            group_len = GROUP_MAX.min(2 * group_len);
            self.visit_as_of(std::mem::take(&mut group), revision, detail, visit)
        })?;
        self.visit_as_of(group, revision, detail, visit).map(drop)
    }

    /// Visits the last change of each key, which may be a delete, until `visit` returns false.
    pub(crate) fn each_latest(&self, span: &Span, visit: Found<'_>) -> Result<()> {
        match span {
            Span::Key(key) => self.latest(key)?.map_or(Ok(()), |entry| visit(key, entry).map(drop)),
            Span::Range(from, to) => {
                self.scan(Table::Latest, from, to.as_deref(), &mut |key, row| {
                    visit(key, Entry::decode(row)?)
                })
            }
        }
    }

    /// Walks back from the last changes of keys to the puts that were current at `revision`, and visits those. Each
    /// step reads the records of all keys together. Returns false if `visit` did.
    fn visit_as_of(
        &self,
        mut keys: Vec<(Bytes, Entry)>,
        revision: i64,
        detail: Detail,
        visit: Found<'_>,
    ) -> Result<bool> {
        let mut unread = Vec::new();
        for (at, (key, entry)) in keys.iter_mut().enumerate() {
            if entry.position.revision > revision {
                self.each_link(key, revision + 1, &mut |_, replaced| {
                    *entry = replaced;
                    false
                })?;
            }
            if entry.position.revision > revision {
                unread.push((entry.position, at));
            }
        }
        while !unread.is_empty() {
            self.each_record(std::mem::take(&mut unread), &mut |position, at, record| {
                let (Record { previous, kv }, entry) = (record, &mut keys[at].1);
                let is_last_step = previous.revision <= revision;
                if position.revision <= revision {
                    *entry = Entry::of(position, &kv);
                } else if is_last_step && kv.version == 1 {
                    // The change before a creation is a delete, which a compaction may have removed.
                    *entry = Entry::default();
                } else if is_last_step && detail == Detail::Position {
                    *entry = Entry { position: previous, version: 1, ..Entry::default() };
                } else if previous < position {
                    unread.push((previous, at));
                } else {
                    return Err(Error::Damaged("a revision"));
                }
                Ok(())
            })?;
        }
        for (key, entry) in keys {
            if entry.version > 0 && !visit(&key, entry)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
