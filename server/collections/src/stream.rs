//! Streams: entries in the order of their ids, and consumer groups with their pending entries.
//!
//! | module | content |
//! | --- | --- |
//! | `entries` | a tree by id, and the newest entries in the head |
//! | `blocks` | the units of approximate trimming |
//! | `groups` | a tree of groups by name, and one tree with the consumers and pending entries of all groups |
//! | `references` | removals that consider the groups |
//!
//! To copy a stream, read [`Stream::visit`], [`Stream::progress`], [`Stream::groups`], [`Stream::consumers`] and
//! [`Stream::visit_pending`]. Then call [`Stream::append`], [`Stream::set_progress`], [`Stream::create_group`],
//! [`Stream::create_consumer`] and [`Stream::put_pending`], in this order.

mod blocks;
mod entries;
mod groups;
mod id;
mod references;

pub use blocks::BlockLimits;
pub use entries::Words;
pub use groups::{Consumer, Group, Pending};
pub use id::Id;
pub use references::References;

use crate::collection::{Collection, Kind};
use crate::encoding::{Input, put_bytes, put_number};
use crate::error::{Result, require};
use crate::parts::{Census, Parts};
use crate::tree::Tree;
use blocks::Blocks;
use entries::Entries;
use std::ops::{Range, RangeInclusive};

/// Limits for the roots of the two trees of groups.
const GROUPS_ROOT_MAX: (usize, usize) = (256, 128);
const MEMBERS_ROOT_MAX: (usize, usize) = (512, 256);

/// The history of a stream, which outlives its entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// New ids must be higher. No entry has a higher one.
    pub last_id: Id,
    /// The highest id that [`Stream::delete`] has deleted.
    pub max_deleted_id: Id,
    /// Number of entries that were ever added.
    pub entries_added: u64,
}

/// The entries that trimming keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// This number of the newest entries.
    Newest(usize),
    /// The entries from this id on.
    From(Id),
}

/// A stream. It exists even without entries.
#[derive(Debug)]
pub struct Stream {
    parts: Parts,
    progress: Progress,
    /// The id of the first entry; [`Id::MIN`] if there is none.
    first_id: Id,
    entries: Entries,
    blocks: Blocks,
    groups: Tree,
    members: Tree,
    /// Groups and consumers get numbers, which are never used again.
    last_number: u64,
}

impl Stream {
    /// Number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The history.
    #[must_use]
    pub const fn progress(&self) -> Progress {
        self.progress
    }

    /// Replaces the history. Returns false, and changes nothing, if an entry has an id above the new last one.
    pub fn set_progress(&mut self, progress: Progress) -> Result<bool> {
        let is_valid = self.is_empty() || self.id_at(self.len() - 1)? <= progress.last_id;
        if is_valid {
            self.progress = progress;
        }
        Ok(is_valid)
    }

    /// The id of the first entry; [`Id::MIN`] if there is none.
    #[must_use]
    pub const fn first_id(&self) -> Id {
        self.first_id
    }

    /// Number of the blocks that approximate trimming removes as a whole.
    #[must_use]
    pub fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// The positions of the entries with these ids.
    pub fn positions(&self, ids: RangeInclusive<Id>) -> Result<Range<usize>> {
        let below = |id: Option<Id>| match id {
            Some(id) if id <= self.first_id => Ok(0),
            Some(id) if id <= self.progress.last_id => self.entries.rank(&self.parts, id),
            _ => Ok(self.len()),
        };
        let end = below(ids.end().next())?;
        Ok(below(Some(*ids.start()))?.min(end)..end)
    }

    /// Calls `f` with the id and the fields and values at each of the positions, until it returns false.
    pub fn visit(
        &self,
        positions: Range<usize>,
        is_reversed: bool,
        mut f: impl FnMut(Id, Words<'_>) -> bool,
    ) -> Result<()> {
        self.entries.visit(&self.parts, positions, is_reversed, &mut f)
    }

    /// Calls `f` with the fields and values of an entry, if it exists.
    pub fn get<T>(&self, id: Id, f: impl FnOnce(Words<'_>) -> T) -> Result<Option<T>> {
        Ok(self.entries.get(&self.parts, id)?.map(|entry| f(Words::of(&entry))))
    }

    /// Adds an entry with alternating fields and values. Returns false, and changes nothing, unless `id` is above the
    /// last id and there is at least one field with its value.
    pub fn append<'a>(
        &mut self,
        id: Id,
        words: impl IntoIterator<Item = &'a [u8]>,
        limits: BlockLimits,
    ) -> Result<bool> {
        let mut entry = Vec::new();
        words.into_iter().for_each(|word| put_bytes(&mut entry, word));
        if id <= self.progress.last_id || !Words::of(&entry).are_pairs() {
            return Ok(false);
        }
        if self.is_empty() {
            self.first_id = id;
        }
        self.blocks.append(&mut self.parts, id, Words::of(&entry), limits)?;
        self.entries.append(&mut self.parts, id, &entry)?;
        self.progress.last_id = id;
        self.progress.entries_added = self.progress.entries_added.wrapping_add(1);
        Ok(true)
    }

    /// Deletes an entry. Returns whether it existed.
    pub fn delete(&mut self, id: Id) -> Result<bool> {
        let has_existed = self.remove(id)?;
        if has_existed {
            self.progress.max_deleted_id = self.progress.max_deleted_id.max(id);
        }
        Ok(has_existed)
    }

    /// As [`Stream::delete`], but leaves the history unchanged, as trimming does.
    fn remove(&mut self, id: Id) -> Result<bool> {
        if !self.entries.remove(&mut self.parts, id)? {
            return Ok(false);
        }
        self.blocks.delete(&mut self.parts, id)?;
        if id == self.first_id {
            self.first_id = self.id_at(0)?;
        }
        Ok(true)
    }

    /// Number of all other entries than `keep`.
    fn excess(&self, keep: Keep) -> Result<usize> {
        match keep {
            Keep::Newest(len) => Ok(self.len().saturating_sub(len)),
            Keep::From(id) => Ok(self.positions(id..=Id::MAX)?.start),
        }
    }

    /// Removes all other entries than `keep`, and returns their number.
    pub fn trim(&mut self, keep: Keep) -> Result<usize> {
        self.remove_first(self.excess(keep)?)
    }

    /// As [`Stream::trim`], but removes only whole blocks, with at most `count_max` entries.
    pub fn trim_blocks(&mut self, keep: Keep, count_max: usize) -> Result<usize> {
        let (count_max, below) = match keep {
            Keep::Newest(len) => (count_max.min(self.len().saturating_sub(len)), None),
            Keep::From(id) if id <= self.first_id => (0, None),
            Keep::From(id) => (count_max, Some(id)),
        };
        self.remove_first(self.blocks.whole(&self.parts, count_max, below)?)
    }

    fn remove_first(&mut self, count: usize) -> Result<usize> {
        if count > 0 {
            self.entries.remove_first(&mut self.parts, count)?;
            self.blocks.remove_first(&mut self.parts, count)?;
            self.first_id = self.id_at(0)?;
        }
        Ok(count)
    }

    /// The id at a position; [`Id::MIN`] if there is no entry.
    fn id_at(&self, position: usize) -> Result<Id> {
        let mut found = Id::MIN;
        self.visit(position..position + 1, false, |id, _| {
            found = id;
            false
        })?;
        Ok(found)
    }

    /// Moves a group past the next entry, which has this id. [`Stream::save_group`] stores the change.
    pub fn advance(&self, group: &mut Group, id: Id) {
        let follows = group.last_id >= self.first_id && !self.has_gaps_from(group.last_id);
        group.entries_read = match group.entries_read {
            Some(read) if follows => Some(read.wrapping_add(1)),
            read if self.progress.entries_added == 0 => read,
            _ => self.added_through(id),
        };
        group.last_id = id;
    }

    /// Number of entries that a group has not read, if the counters give it. As in Redis, they may not after a deletion.
    #[must_use]
    pub fn lag(&self, group: &Group) -> Option<i64> {
        let read = match group.entries_read {
            _ if self.progress.entries_added == 0 || self.is_empty() => return Some(0),
            _ if group.last_id < self.first_id && !self.has_gaps_from(Id::MIN) => {
                return Some(self.len() as i64);
            }
            Some(read) if !self.has_gaps_from(group.last_id) => read,
            _ => self.added_through(group.last_id)?,
        };
        Some(self.progress.entries_added.wrapping_sub(read) as i64)
    }

    /// Returns whether an entry may have been deleted between `id` and the end.
    fn has_gaps_from(&self, id: Id) -> bool {
        !self.is_empty() && self.progress.max_deleted_id >= id.max(self.first_id)
    }

    /// Number of entries that were ever added up to `id`, if the counters give it. The stream must have entries.
    fn added_through(&self, id: Id) -> Option<u64> {
        let Progress { last_id, entries_added, .. } = self.progress;
        if id == last_id {
            return Some(entries_added);
        }
        let is_known = id < last_id && id <= self.first_id && !self.has_gaps_from(Id::MIN);
        let removed = entries_added.wrapping_sub(self.len() as u64);
        is_known.then(|| removed.wrapping_add((id == self.first_id).into()))
    }
}

impl Collection for Stream {
    const KIND: Kind = Kind::Stream;

    fn empty(parts: Parts) -> Self {
        Self {
            parts,
            progress: Progress::default(),
            first_id: Id::MIN,
            entries: Entries::new(),
            blocks: Blocks::new(),
            groups: Tree::new(GROUPS_ROOT_MAX),
            members: Tree::new(MEMBERS_ROOT_MAX),
            last_number: 0,
        }
    }

    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self> {
        let (last_id, max_deleted_id) = (Id::decode(input)?, Id::decode(input)?);
        Ok(Self {
            parts,
            first_id: Id::decode(input)?,
            progress: Progress { last_id, max_deleted_id, entries_added: input.number()? },
            last_number: input.count()? as u64,
            entries: Entries::decode(input)?,
            blocks: Blocks::decode(input)?,
            groups: Tree::decode(input, GROUPS_ROOT_MAX)?,
            members: Tree::decode(input, MEMBERS_ROOT_MAX)?,
        })
    }

    fn encode(&self, head: &mut Vec<u8>) {
        for id in [self.progress.last_id, self.progress.max_deleted_id, self.first_id] {
            id.encode(head);
        }
        put_number(head, self.progress.entries_added);
        put_number(head, self.last_number);
        self.entries.encode(head);
        self.blocks.encode(head);
        self.groups.encode(head);
        self.members.encode(head);
    }

    fn parts(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn is_gone(&self) -> bool {
        false
    }

    fn check_elements(&self, census: &mut Census) -> Result<()> {
        self.entries.check(&self.parts, census)?;
        let ends = (self.id_at(0)?, self.id_at(self.len().saturating_sub(1))?);
        let are_right = ends.0 == self.first_id && ends.1 <= self.progress.last_id;
        require(are_right, "the first or last id of a stream is wrong")?;
        self.blocks.check(&self.parts, &self.entries, census)?;
        self.check_groups(census)
    }
}

/// As [`Tree::visit`], with a function that may fail.
fn try_visit(
    (tree, parts): (&Tree, &Parts),
    positions: Range<usize>,
    is_reversed: bool,
    mut f: impl FnMut(&[u8], &[u8]) -> Result<bool>,
) -> Result<bool> {
    let mut last = Ok(true);
    tree.visit(parts, positions, is_reversed, &mut |key, value| {
        last = f(key, value);
        matches!(last, Ok(true))
    })?;
    last
}
