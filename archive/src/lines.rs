//! Looks at one line: its chunks, its end and its bases.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::names::{self, ChunkName, GROUP, LINES, LineId};
use crate::objects::{Base, ChunkHead, Line};

/// Maximum number of unconfirmed chunks. A chunk therefore proves that all chunks further behind it were confirmed.
pub(crate) const WINDOW: u64 = 8;

/// A chunk, and its stored bytes.
pub(crate) type Chunk = (ChunkName, u64);

/// The end of a line's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct End {
    /// Number of the first chunk that does not count.
    pub next: u64,
    /// The chunk before it; `None` if the line has no chunk, or has lost that one.
    pub last: Option<ChunkName>,
}

impl Bucket {
    /// All lines, oldest first.
    pub(crate) fn line_ids(&self) -> Result<Vec<LineId>> {
        self.lines_in(LINES)
    }

    /// The lines that have an entry in `dir`, oldest first.
    pub(crate) fn lines_in(&self, dir: &str) -> Result<Vec<LineId>> {
        self.list_of(dir, |name| name.parse().ok())
    }

    pub(crate) fn line(&self, id: LineId) -> Result<Line> {
        let line = self.read(&id.object(), Line::decode)?;
        match line.parent {
            Some(parent) if parent >= id => Err(self.damaged(&id.object(), "its parent is newer")),
            _ => Ok(line),
        }
    }

    pub(crate) fn groups(&self, line: LineId) -> Result<Vec<u64>> {
        self.list_of(&line.log(), names::number)
    }

    /// The chunks of a group, in order.
    pub(crate) fn chunks_in(&self, line: LineId, group: u64) -> Result<Vec<Chunk>> {
        let entries = self.list(&line.group(group))?;
        let chunks =
            entries.iter().filter_map(|it| Some((ChunkName::parse(line, &it.name)?, it.size?)));
        let mut chunks: Vec<Chunk> =
            chunks.filter(|(name, _)| name.number / GROUP == group).collect();
        chunks.sort_unstable_by_key(|(name, _)| (name.number, name.time_ms));
        Ok(chunks)
    }

    pub(crate) fn head_of(&self, chunk: ChunkName) -> Result<ChunkHead> {
        self.read(&chunk.object(), |bytes| Ok(ChunkHead::decode(bytes)?.0))
    }

    /// Finds the end of the line whose first chunk has the number `first`. Chunks after one that was never confirmed do
    /// not count. A chunk that was confirmed and is gone does not end the line: a restore that needs it fails.
    pub(crate) fn end_of(&self, line: LineId, first: u64) -> Result<End> {
        let mut tail: Vec<ChunkName> = Vec::new();
        for group in self.groups(line)?.into_iter().rev() {
            tail.splice(0..0, self.chunks_in(line, group)?.into_iter().map(|(name, _)| name));
            if tail.len() as u64 > WINDOW {
                break;
            }
        }
        let Some(newest) = tail.last().copied().filter(|newest| newest.number >= first) else {
            return Ok(End { next: first, last: None });
        };
        let find = |number: u64| tail.iter().rfind(|it| it.number == number).copied();
        let hole_from = |from: u64| (from..=newest.number).find(|number| find(*number).is_none());
        let proven = (newest.number + 1).saturating_sub(WINDOW).max(first);
        let mut hole = hole_from(proven);
        if hole.is_some() && !slotcask_format::mutants::active("hole_is_the_end") {
            hole = match self.head_of(newest) {
                Ok(head) => hole_from(head.confirmed.max(proven)),
                Err(error) if error.is_loss() => None,
                Err(error) => return Err(error),
            };
        }
        let next = hole.unwrap_or(newest.number + 1);
        Ok(End { next, last: next.checked_sub(1).filter(|last| *last >= first).and_then(find) })
    }

    /// Returns whether all parts of a base exist, and none is empty.
    pub(crate) fn has_parts(&self, line: LineId, number: u64, base: &Base) -> Result<bool> {
        let mut parts = self.listing_twice().list(&line.base(number))?;
        parts.retain(|it| names::part(&it.name).is_some() && it.size > Some(0));
        Ok(parts.len() as u64 >= base.parts.iter().sum())
    }

    /// Returns the complete bases of a line by their numbers, oldest first, or the errors of their `done` objects.
    pub(crate) fn bases_of(&self, line: LineId) -> Result<Vec<(u64, Result<Base>)>> {
        let (numbers, mut bases) = (self.list_of(&line.bases(), names::number)?, Vec::new());
        self.read_each(
            &numbers,
            |number| (line.done(*number), 0),
            |number, name, content| {
                let decode =
                    |it: Vec<u8>| Base::decode(&it).map_err(|reason| self.damaged(name, reason));
                match content.and_then(decode) {
                    Err(Error::Missing { .. }) => {}
                    base => bases.push((*number, base)),
                }
                Ok(())
            },
        )?;
        Ok(bases)
    }
}
