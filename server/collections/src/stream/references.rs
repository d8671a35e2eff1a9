//! Removals of entries that consider the consumer groups.

use super::{Group, Id, Keep, Stream};
use crate::error::Result;
use std::collections::BTreeSet;
use std::ops::Range;

/// How the removal of an entry treats the groups that still need it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum References {
    /// The entry stays pending.
    #[default]
    Keep,
    /// The entry is no longer pending in any group.
    Delete,
    /// The entry is removed only if all groups have read and acknowledged it.
    Respect,
}

/// The entries that [`Stream::trim_with`] removes.
#[derive(Debug, Default)]
struct Choice {
    /// Number of the chosen entries at the start of the stream.
    first: usize,
    /// The chosen entries after the first one that stays.
    later: Vec<Id>,
    /// The chosen entries that are pending in any group.
    pending: Vec<Id>,
}

impl Stream {
    /// As [`Stream::delete`], but returns `None` if one of the `groups` keeps the entry.
    pub fn delete_with(
        &mut self,
        id: Id,
        references: References,
        groups: &[Group],
    ) -> Result<Option<bool>> {
        for group in groups {
            match references {
                References::Respect if id > group.last_id || self.pending(group, id)?.is_some() => {
                    return Ok(None);
                }
                References::Delete => _ = self.remove_pending(group, id)?,
                _ => {}
            }
        }
        self.delete(id).map(Some)
    }

    /// Estimates the number of entries that [`Stream::trim_with`] visits.
    pub fn trim_work(&self, keep: Keep, references: References) -> Result<usize> {
        Ok(self.excess(keep)?.min(self.removable(references, &self.groups()?)?))
    }

    /// As [`Stream::trim`], but ends before a block that could raise the number of removed entries above `count_max`.
    pub fn trim_with(
        &mut self,
        keep: Keep,
        references: References,
        count_max: usize,
    ) -> Result<usize> {
        let groups = if references == References::Keep { Vec::new() } else { self.groups()? };
        let choice = self.choose(keep, (references, &groups), count_max)?;
        for group in &groups {
            choice.pending.iter().try_for_each(|id| self.remove_pending(group, *id).map(drop))?;
        }
        choice.later.iter().try_for_each(|id| self.remove(*id).map(drop))?;
        Ok(self.remove_first(choice.first)? + choice.later.len())
    }

    /// The position from which all entries stay, because a group has not read them.
    fn removable(&self, references: References, groups: &[Group]) -> Result<usize> {
        match groups.iter().map(|group| group.last_id).min() {
            Some(read) if references == References::Respect => {
                Ok(self.positions(Id::MIN..=read)?.end)
            }
            _ => Ok(self.len()),
        }
    }

    /// As in Redis, newer entries go in place of those that must stay, up to the end of the first block that has more
    /// entries than remain to be removed.
    fn choose(
        &self,
        keep: Keep,
        (references, groups): (References, &[Group]),
        count_max: usize,
    ) -> Result<Choice> {
        let (excess, mut end) = (self.excess(keep)?, self.removable(references, groups)?);
        if matches!(keep, Keep::From(_)) {
            end = end.min(excess);
        }
        let (mut choice, mut start) = (Choice::default(), 0);
        self.blocks.visit_lens(&self.parts, |len| {
            let count = choice.first + choice.later.len();
            if count == excess || start >= end || len > count_max - count {
                return Ok(false);
            }
            let wanted =
                if references == References::Respect { len } else { len.min(excess - count) };
            let (ids, pending) = self.ids_and_pending(start..end.min(start + wanted), groups)?;
            let may_go =
                |(_, id): &(usize, Id)| references != References::Respect || !pending.contains(id);
            for (position, id) in (start..).zip(ids).filter(may_go).take(excess - count) {
                choice.pending.extend(pending.get(&id));
                if position == choice.first { choice.first += 1 } else { choice.later.push(id) }
            }
            start += len;
            Ok(len <= excess - count)
        })?;
        Ok(choice)
    }

    /// Returns the ids at some positions, and the ids in their range that are pending in any group.
    fn ids_and_pending(
        &self,
        positions: Range<usize>,
        groups: &[Group],
    ) -> Result<(Vec<Id>, BTreeSet<Id>)> {
        let (mut ids, mut pending) = (Vec::new(), BTreeSet::new());
        self.visit(positions, false, |id, _| {
            ids.push(id);
            true
        })?;
        if let (Some(first), Some(last)) = (ids.first(), ids.last()) {
            for group in groups {
                self.visit_pending((group, None), *first..=*last, false, |it| {
                    pending.insert(it.id);
                    true
                })?;
            }
        }
        Ok((ids, pending))
    }
}
