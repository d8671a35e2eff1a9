//! Changes of a tree. A change descends to a leaf and rewrites it. On the way back, each parent splits, merges or drops the
//! changed child, and updates its count.

use super::{Child, HEIGHT_MAX, Tree, WRONG_COUNT, child_for};
use crate::UNSPLIT_MAX;
use crate::encoding::put_number;
use crate::error::{Error, Result};
use crate::node::{self, entries, replaced};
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

/// A changed node, which may be empty or too large.
struct Changed {
    node: Vec<u8>,
    /// The change of its count.
    added: isize,
    /// The place at which it should split, after an insertion at an end of the tree. Sequential insertions then leave full
    /// nodes behind.
    cut: Option<usize>,
}

impl Tree {
    pub(super) fn edit(
        &mut self,
        parts: &mut Parts,
        target: Target<'_>,
        edit: Edit<'_>,
    ) -> Result<()> {
        let root = (&self.root[..], self.height);
        let Some(changed) = edit_node(parts, root, (target, edit), (true, true))? else {
            return Ok(());
        };
        self.len = self.len.checked_add_signed(changed.added).ok_or(WRONG_COUNT)?;
        self.root = changed.node;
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

/// Changes a node, and returns it unless it stays the same. The flags tell whether it is the first and the last of its level.
fn edit_node(
    parts: &mut Parts,
    (node, height): (&[u8], usize),
    (target, edit): (Target<'_>, Edit<'_>),
    (is_first, is_last): (bool, bool),
) -> Result<Option<Changed>> {
    if height == 0 {
        return Ok(edit_leaf(node, (target, edit), (is_first, is_last)));
    }
    let (child, before) = child_for(node, target)?;
    let target = target.after(before);
    if let (Target::Position(0), Edit::Remove(count)) = (target, edit)
        && child.count <= count
    {
        return drop_children(parts, (node, height), child.entry.begin, count).map(Some);
    }
    let ends = (is_first && child.entry.begin == 0, is_last && child.entry.end == node.len());
    let old = parts.get(child.number)?.into_owned();
    let Some(Changed { node: new, added, cut }) =
        edit_node(parts, (&old, height - 1), (target, edit), ends)?
    else {
        return Ok(None);
    };
    let count = child.count.checked_add_signed(added).ok_or(WRONG_COUNT)?;
    let place = child.entry.place();
    let changed = |node| Ok(Some(Changed { node, added, cut: None }));
    if new.is_empty() {
        parts.remove(child.number);
        return changed(replaced(node, place, &[]));
    }
    if new.len() > NODE_MAX && can_split(&new, height - 1) {
        let reused = Some((child.number, &old[..]));
        let children = store(parts, (&new, height - 1), cut, (child.entry.key, reused))?;
        let node = replaced(node, place, &children);
        let next = |it: node::Entry<'_>| if ends.1 { it.begin } else { it.end };
        let outer = if ends.1 { entries(&node).last() } else { entries(&node).next() };
        let cut = cut.and(outer).map(next);
        return Ok(Some(Changed { node, added, cut }));
    }
    if new.len() < NODE_MIN.min(old.len())
        && let Some(node) = merge(parts, (node, height), Child { count, ..child }, &new)?
    {
        return changed(node);
    }
    parts.put(child.number, new);
    if added == 0 {
        return Ok(None);
    }
    changed(replaced(node, place, &child_entry(child.entry.key, child.number, count)))
}

fn edit_leaf(
    leaf: &[u8],
    (target, edit): (Target<'_>, Edit<'_>),
    (is_first, is_last): (bool, bool),
) -> Option<Changed> {
    let place = match (target, edit) {
        (Target::Key(key), _) => match entries(leaf).find(|entry| entry.key >= key) {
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
    (old != new).then(|| Changed { node: replaced(leaf, place, new), added, cut })
}

/// Drops whole children from the byte `begin` on, with at most `count` entries.
fn drop_children(
    parts: &mut Parts,
    (node, height): (&[u8], usize),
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
    Ok(Changed { node: replaced(node, begin..end, &[]), added, cut: None })
}

fn drop_subtree(parts: &mut Parts, number: u32, height: usize) -> Result<()> {
    if height > 0 {
        let node = parts.get(number)?.into_owned();
        for entry in entries(&node) {
            drop_subtree(parts, Child::of(entry)?.number, height - 1)?;
        }
    }
    parts.remove(number);
    Ok(())
}

/// Joins the new bytes of a child with a neighbour, if they fit into one node. Returns the new parent.
fn merge(
    parts: &mut Parts,
    (node, height): (&[u8], usize),
    child: Child<'_>,
    new: &[u8],
) -> Result<Option<Vec<u8>>> {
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
        return Ok(Some(replaced(node, left.entry.begin..right.entry.end, &entry)));
    }
    Ok(None)
}

/// Returns whether a node has enough entries to split. Inner nodes need four, or long keys would raise the tree at each split.
fn can_split(node: &[u8], height: usize) -> bool {
    entries(node).nth(if height == 0 { 1 } else { 3 }).is_some()
}

/// Stores a node as one or more parts, and returns their entries for the parent. `key` is the key of the first entry, and
/// `reused` the number and old bytes of the part that the node replaces.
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
        let number = match reused.take_if(|_| at == unchanged.unwrap_or(0)) {
            Some((number, _)) if unchanged.is_some() => number,
            Some((number, _)) => {
                parts.put(number, piece.to_vec());
                number
            }
            None => parts.add(piece.to_vec())?,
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
    let mut value = Vec::with_capacity(16);
    put_number(&mut value, count as u64);
    put_number(&mut value, number.into());
    node::entry(key, &value)
}
