//! Compaction. It takes effect for readers at once; later ticks remove the rows in batches.
//!
//! A change at or below the compacted revision makes the previous change of its key unreachable. Deletes below that
//! revision are removed too. The events of the compacted revision itself stay, because a watch may begin there.

use crate::error::{Error, Result};
use crate::links::link_of;
use crate::rows::{Position, Record};
use crate::tables::Table;
use crate::view::View;
use bytes::Bytes;

/// Bytes written to remove one change, excluding its key.
const SWEEP_REST: usize = 256;

impl View<'_> {
    pub(crate) fn compact(&mut self, revision: i64) -> Result<()> {
        if revision <= self.state.compacted {
            return Err(Error::Compacted);
        }
        if revision > self.state.revision {
            return Err(Error::FutureRevision);
        }
        self.state.compacted = revision;
        Ok(())
    }

    /// Removes some compacted rows, or announces the next sweep by raising `removable`. Each batch performs at most one
    /// such step, so that readers see the announcement before any row disappears.
    pub(crate) fn sweep(&mut self) -> Result<()> {
        let upto = self.state.removable;
        if self.state.sweep.is_empty() {
            if upto < self.state.compacted {
                self.state.sweep = Position::first_of(upto).key();
                self.state.removable = self.state.compacted;
            }
            return Ok(());
        }
        let (mut removed, mut next, mut size) = (Vec::new(), Bytes::new(), 0);
        let end = Position::first_of(upto + 1).encode();
        self.scan(Table::Revisions, &self.state.sweep, Some(&end), &mut |key, row| {
            let position = Position::decode(key)?;
            if size >= self.batch_size() / 4 {
                next = position.key();
                return Ok(false);
            }
            let Record { previous, kv } = Record::decode(Bytes::copy_from_slice(row))?;
            // Long values take time to read.
            size += SWEEP_REST + kv.key.len() + kv.value.len() / 16;
            if let Some(link) = link_of(position, &kv) {
                size += SWEEP_REST;
                removed.push((Table::Meta, link));
            }
            if (1..upto).contains(&previous.revision) {
                removed.push((Table::Revisions, previous.key()));
            }
            if kv.version == 0 && position.revision < upto {
                removed.push((Table::Revisions, position.key()));
                if self.latest(&kv.key)?.is_some_and(|latest| latest.position == position) {
                    removed.push((Table::Latest, kv.key));
                }
            }
            Ok(true)
        })?;
        removed.into_iter().for_each(|(table, key)| self.writes.push(table, key, None));
        self.state.sweep = next;
        Ok(())
    }
}
