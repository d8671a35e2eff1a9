//! Changes of a tree. A change descends to a leaf and edits it in place. On the way back, each parent splits, merges or drops the
//! changed child, and updates its count.

use super::{Child, HEIGHT_MAX, Tree, WRONG_COUNT, child_for};
use crate::UNSPLIT_MAX;
use crate::encoding::encode;
use crate::error::{Error, Result};
use crate::node::{self, entries, entries_near};
use crate::parts::Parts;
use std::ops::Range;

/// A node splits above this size in bytes.
const NODE_MAX: usize = 1024;

/// A node that shrinks below this size joins a neighbour, if both fit into one node.
const NODE_MIN: usize = NODE_MAX / 4;

/// A root of this size in bytes is not worth a part.
const SHORT_ROOT: usize = 128;

/// The place of a change.
#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    Key(&'a [u8]),
    Position(usize),
}

impl Target<'_> {
    /// The target within a node that has this number of entries before it.
    pub const fn after(self, before: usize) -> Self {
        match self {
            Self::Position(position) => Self::Position(position.saturating_sub(before)),
            key => key,
        }
    }
}

/// A change, with encoded entries.
#[derive(Debug, Clone, Copy)]
pub enum Edit<'a> {
    /// Replaces the target, or inserts its key.
    Put(&'a [u8]),
    /// Inserts entries before the target.
    Insert(&'a [u8]),
    /// Removes at least one entry from the target on, and at most this number.
    Remove(usize),
}

/// The change of a node, which may now be empty or too large.
struct Changed {
    /// The change of its count.
    added: isize,
    /// The place at which it should split, after an insertion at an end of the tree. Sequential insertions then leave full
    /// nodes behind.
    cut: Option<usize>,
    /// The place of its old bytes, if it has only grown at an end.
    old: Option<Range<usize>>,
}

/// Replaces the bytes at a place of a node, whose count changes by `added`.
fn replace(node: &mut Vec<u8>, place: Range<usize>, new: &[u8], added: isize) -> Changed {
    let (len, replaced) = (node.len(), &node[place.clone()]);
    let begin = match place {
        Range { end, .. } if end == len && new.starts_with(replaced) => Some(0),
        Range { start: 0, end } if new.ends_with(replaced) => Some(new.len() - end),
        _ => None,
    };
    node::replace(node, place, new);
    Changed { added, cut: None, old: begin.map(|begin| begin..begin + len) }
}

impl Tree {
    pub(super) fn edit(
        &mut self,
        parts: &mut Parts,
        target: Target<'_>,
        edit: Edit<'_>,
    ) -> Result<()> {
        let root = (&mut self.root, self.height);
        let Some(changed) = edit_node(parts, root, (target, edit), (true, true))? else {
            return Ok(());
        };
        self.len = self.len.checked_add_signed(changed.added).ok_or(WRONG_COUNT)?;
        if changed.added < 0 {
            self.lower(parts)?;
        }
        self.raise(parts, changed.cut)
    }

    const fn root_max(&self, height: usize) -> usize {
        if height == 0 { self.limits.0 } else { self.limits.1 }
    }

    /// Moves a root that is too large into parts.
    fn raise(&mut self, parts: &mut Parts, mut cut: Option<usize>) -> Result<()> {
        while self.root.len() > self.root_max(self.height)
            && (self.height == 0 || can_split(&self.root, self.height))
        {
            if !parts.may_split() {
                return if self.root.len() > UNSPLIT_MAX { Err(Error::Unsplit) } else { Ok(()) };
            }
            if self.height == HEIGHT_MAX {
                return Err(Error::Full);
            }
            let node = (&self.root[..], self.height);
            self.root = store(parts, node, cut.take(), (&[], None))?;
            self.height += 1;
        }
        Ok(())
    }

    /// Moves the root into parts, unless it is short.
    pub(crate) fn shorten_head(&mut self, parts: &mut Parts) -> Result<()> {
        let limits = std::mem::replace(&mut self.limits, (SHORT_ROOT, SHORT_ROOT));
        let raised = self.raise(parts, None);
        self.limits = limits;
        raised
    }

    /// Replaces the root by its only child, if that is small.
    fn lower(&mut self, parts: &mut Parts) -> Result<()> {
        while self.height > 0 && entries(&self.root).nth(1).is_none() {
            let Some(only) = entries(&self.root).next() else {
                self.height = 0;
                break;
            };
            let number = Child::of(only)?.number;
            let child = parts.get(number)?;
            if child.len() > self.root_max(self.height - 1) / 2 {
                break;
            }
            (self.root, self.height) = (child.into_owned(), self.height - 1);
            parts.remove(number);
        }
        Ok(())
    }
}

/// Changes a node, or returns `None` if it stays the same. The flags tell whether it is the first and the last of its level.
fn edit_node(
    parts: &mut Parts,
    (node, height): (&mut Vec<u8>, usize),
    (target, edit): (Target<'_>, Edit<'_>),
    (is_first, is_last): (bool, bool),
) -> Result<Option<Changed>> {
    if height == 0 {
        return Ok(edit_leaf(node, (target, edit), (is_first, is_last)));
    }
    let (child, before) = match target {
        Target::Key(key) => (child_with(node, key)?, 0),
        Target::Position(_) => child_for(node, target)?,
    };
    let (target, place) = (target.after(before), child.entry.place());
    if let (Target::Position(0), Edit::Remove(count)) = (target, edit)
        && child.count <= count
    {
        return drop_children(parts, (node, height), place.start, count).map(Some);
    }
    let ends = (is_first && place.start == 0, is_last && place.end == node.len());
    let mut new = parts.take(child.number)?;
    let old_len = new.len();
    let edited = edit_node(parts, (&mut new, height - 1), (target, edit), ends);
    let Ok(Some(Changed { added, cut, old })) = edited else {
        parts.restore(child.number, new);
        return edited;
    };
    let Some(count) = child.count.checked_add_signed(added) else { return Err(WRONG_COUNT) };
    if new.is_empty() {
        parts.remove(child.number);
        return Ok(Some(replace(node, place, &[], added)));
    }
    if new.len() > NODE_MAX && can_split(&new, height - 1) {
        let reused = Some((child.number, &new[old.unwrap_or_default()]));
        let children = store(parts, (&new, height - 1), cut, (child.entry.key, reused))?;
        let changed = replace(node, place, &children, added);
        let next = |it: node::Entry<'_>| if ends.1 { it.begin } else { it.end };
        let outer = |_| if ends.1 { entries(node).last() } else { entries(node).next() };
        return Ok(Some(Changed { cut: cut.and_then(outer).map(next), ..changed }));
    }
    if new.len() < NODE_MIN.min(old_len)
        && let Some((place, entry)) = merge(parts, (node, height), Child { count, ..child }, &new)?
    {
        return Ok(Some(replace(node, place, &entry, added)));
    }
    parts.put(child.number, new);
    if added == 0 {
        return Ok(None);
    }
    let buffer = &mut Default::default();
    let value = encode(buffer, [count, child.number as usize]);
    if value.len() == child.entry.value.len() {
        node[place.end - value.len()..place.end].copy_from_slice(value);
        return Ok(Some(Changed { added, cut: None, old: None }));
    }
    let entry = node::entry(child.entry.key, value);
    Ok(Some(replace(node, place, &entry, added)))
}

/// As [`child_for`], without counting the entries before the child.
fn child_with<'a>(node: &'a [u8], key: &[u8]) -> Result<Child<'a>> {
    let found = entries_near(node, key).take_while(|it| it.begin == 0 || it.key <= key).last();
    found.map_or_else(|| Err(WRONG_COUNT), Child::of)
}

fn edit_leaf(
    leaf: &mut Vec<u8>,
    (target, edit): (Target<'_>, Edit<'_>),
    (is_first, is_last): (bool, bool),
) -> Option<Changed> {
    let place = match (target, edit) {
        (Target::Key(key), _) => match entries_near(leaf, key).find(|entry| entry.key >= key) {
            Some(next) if next.key == key => next.place(),
            Some(next) => next.begin..next.begin,
            None => leaf.len()..leaf.len(),
        },
        (Target::Position(at), Edit::Put(_)) => node::place_of(leaf, at..at + 1),
        (Target::Position(at), Edit::Insert(_)) => node::place_of(leaf, at..at),
        (Target::Position(at), Edit::Remove(count)) => node::place_of(leaf, at..at + count),
    };
    let (old, new) = match edit {
        Edit::Put(new) | Edit::Insert(new) => (&leaf[place.clone()], new),
        Edit::Remove(_) => (&leaf[place.clone()], &[][..]),
    };
    let cut = match place {
        Range { start, .. } if is_last && start == leaf.len() => Some(start),
        Range { end: 0, .. } if is_first => Some(new.len()),
        _ => None,
    };
    let added = entries(new).count() as isize - entries(old).count() as isize;
    (old != new).then(|| Changed { cut, ..replace(leaf, place, new, added) })
}

/// Drops whole children from the byte `begin` on, with at most `count` entries.
fn drop_children(
    parts: &mut Parts,
    (node, height): (&mut Vec<u8>, usize),
    begin: usize,
    count: usize,
) -> Result<Changed> {
    let (mut left, mut end) = (count, begin);
    for entry in entries(&node[begin..]) {
        let child = Child::of(entry)?;
        let Some(rest) = left.checked_sub(child.count) else { break };
        drop_subtree(parts, child.number, height - 1)?;
        (left, end) = (rest, begin + entry.end);
    }
    let added = left as isize - count as isize;
    Ok(replace(node, begin..end, &[], added))
}

fn drop_subtree(parts: &mut Parts, number: u32, height: usize) -> Result<()> {
    if height > 0 {
        let node = parts.take(number)?;
        for entry in entries(&node) {
            drop_subtree(parts, Child::of(entry)?.number, height - 1)?;
        }
    }
    parts.remove(number);
    Ok(())
}

/// Joins the new bytes of a child with a neighbour, if they fit into one node. Returns their place in the parent,
/// and its new entry.
fn merge(
    parts: &mut Parts,
    (node, height): (&[u8], usize),
    child: Child<'_>,
    new: &[u8],
) -> Result<Option<(Range<usize>, Vec<u8>)>> {
    let touches = |it: &node::Entry<'_>| it.end == child.entry.begin || it.begin == child.entry.end;
    for neighbour in entries(node).filter(touches) {
        let neighbour = Child::of(neighbour)?;
        let bytes = parts.get(neighbour.number)?;
        if bytes.len() + new.len() > NODE_MAX {
            continue;
        }
        let ((left, left_bytes), (right, right_bytes)) = match neighbour.entry.begin {
            begin if begin < child.entry.begin => ((neighbour, &*bytes), (child, new)),
            _ => ((child, new), (neighbour, &*bytes)),
        };
        let joined = match entries(right_bytes).next().filter(|_| height > 1) {
            // The key of a first child was ignored so far.
            Some(first) => {
                let first_entry = node::entry(right.entry.key, first.value);
                [left_bytes, &first_entry, &right_bytes[first.end..]].concat()
            }
            None => [left_bytes, right_bytes].concat(),
        };
        parts.put(left.number, joined);
        parts.remove(right.number);
        let entry = child_entry(left.entry.key, left.number, left.count + right.count);
        return Ok(Some((left.entry.begin..right.entry.end, entry)));
    }
    Ok(None)
}

/// Returns whether a node has enough entries to split. Inner nodes need four, or long keys would raise the tree at each split.
fn can_split(node: &[u8], height: usize) -> bool {
    entries(node).nth(if height == 0 { 1 } else { 3 }).is_some()
}

/// Stores a node as one or more parts, and returns their entries for the parent. `key` is the key of the first entry, and
/// `reused` the number and old bytes of the part that the node replaces. The bytes are empty unless the node still has them.
fn store(
    parts: &mut Parts,
    (node, height): (&[u8], usize),
    cut: Option<usize>,
    (key, mut reused): (&[u8], Option<(u32, &[u8])>),
) -> Result<Vec<u8>> {
    let mut pieces = Vec::new();
    split((node, height), cut, &mut pieces);
    // A piece with the old bytes keeps its part, so a large neighbour of the change is not written again.
    let unchanged = pieces.iter().position(|piece| reused.is_some_and(|(_, old)| old == *piece));
    let (mut children, mut previous) = (Vec::new(), None::<&[u8]>);
    for (at, piece) in pieces.into_iter().enumerate() {
        let mut part = Vec::with_capacity(piece.len() + size_of::<u64>());
        part.extend_from_slice(piece);
        let number = match reused.take_if(|_| at == unchanged.unwrap_or(0)) {
            Some((number, _)) if unchanged.is_some() => {
                parts.restore(number, part);
                number
            }
            Some((number, _)) => {
                parts.put(number, part);
                number
            }
            None => parts.add(part)?,
        };
        let first = entries(piece).next().ok_or(WRONG_COUNT)?.key;
        let key = match previous {
            None => key,
            Some(previous) if height == 0 => {
                let shared = previous.iter().zip(first).take_while(|(a, b)| a == b).count();
                &first[..first.len().min(shared + 1)]
            }
            Some(_) => first,
        };
        let mut count = 0_usize;
        for entry in entries(piece) {
            count = count.saturating_add(if height == 0 { 1 } else { Child::of(entry)?.count });
            previous = Some(entry.key);
        }
        children.extend(child_entry(key, number, count));
    }
    Ok(children)
}

/// Cuts a node at `cut` or in its middle, until all pieces are small or cannot split.
fn split<'a>((node, height): (&'a [u8], usize), cut: Option<usize>, pieces: &mut Vec<&'a [u8]>) {
    if node.len() <= NODE_MAX || !can_split(node, height) {
        return pieces.push(node);
    }
    let middle = || {
        let begins: Vec<_> = entries(node).map(|entry| entry.begin).collect();
        let least = if height == 0 { 1 } else { 2 };
        let allowed = begins[least..=begins.len() - least].iter().copied();
        allowed.min_by_key(|begin| begin.abs_diff(node.len() / 2)).expect("the node can split")
    };
    let cut = cut.filter(|cut| (1..node.len()).contains(cut)).unwrap_or_else(middle);
    split((&node[..cut], height), None, pieces);
    split((&node[cut..], height), None, pieces);
}

fn child_entry(key: &[u8], number: u32, count: usize) -> Vec<u8> {
    node::entry(key, encode(&mut Default::default(), [count, number as usize]))
}
