//! Nodes: the bytes of a bucket or of a tree's node. A node is a sequence of entries. Each entry has the length of its
//! key, the length of its value, the key and the value.

use crate::encoding::{encode, put_number, split_number};
use std::ops::Range;

/// Maximum bytes of unused memory in a changed node.
const SPARE_MAX: usize = 4096;

/// An entry, and its place in its node.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub begin: usize,
    pub end: usize,
}

impl Entry<'_> {
    pub const fn place(&self) -> Range<usize> {
        self.begin..self.end
    }

    /// Compares the last bytes first, because the keys of a collection often differ only at their ends.
    #[inline]
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.key.len() == key.len() && self.key.last() == key.last() && self.key == key
    }
}

/// Iterates over the entries of a node. It ends at an incomplete one.
#[inline]
pub fn entries(node: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    entries_from(node, 0)
}

/// As [`entries`] for sorted keys, but skips some that are below `key`. It never skips the last of these.
#[inline]
#[expect(clippy::big_endian_bytes, reason = "keys are compared as bytes")]
pub fn entries_near<'a>(node: &'a [u8], key: &[u8]) -> impl Iterator<Item = Entry<'a>> + use<'a> {
    let prefix = key.first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
    let (mut last, mut unread) = (node, node);
    // The 8 bytes may reach beyond a short key. If they differ only there, that key is a prefix of `key`, and so below it.
    while let Some(&[key_len, value_len, ref first @ ..]) = unread.first_chunk::<10>()
        && key_len | value_len < 0x80
        && u64::from_be_bytes(*first) < prefix
        && let Some(rest) = unread.get(2 + usize::from(key_len) + usize::from(value_len)..)
    {
        (last, unread) = (unread, rest);
    }
    entries_from(node, node.len() - last.len())
}

#[inline]
fn entries_from(node: &[u8], begin: usize) -> impl Iterator<Item = Entry<'_>> {
    let mut unread = &node[begin..];
    std::iter::from_fn(move || {
        let (key_len, (value_len, rest)) = match *unread {
            [key @ ..0x80, value @ ..0x80, ref rest @ ..] => (key.into(), (value.into(), rest)),
            _ => split_number(unread).and_then(|(key, rest)| Some((key, split_number(rest)?)))?,
        };
        let (key, rest) = rest.split_at_checked(key_len as usize)?;
        let (value, rest) = rest.split_at_checked(value_len as usize)?;
        let begin = node.len() - unread.len();
        unread = rest;
        Some(Entry { key, value, begin, end: node.len() - rest.len() })
    })
}

/// Number of entries. Runs of short entries of one size, which lists often have, need no decoding.
pub fn count(mut node: &[u8]) -> usize {
    let mut count = 0;
    while let Some(&lengths @ [key @ ..0x80, value @ ..0x80]) = node.first_chunk()
        && let len = 2 + usize::from(key) + usize::from(value)
        && len <= node.len()
    {
        while node.len() >= len && node.first_chunk() == Some(&lengths) {
            (node, count) = (&node[len..], count + 1);
        }
    }
    count + entries(node).count()
}

/// Copies a node with room for a short entry, so that a change need not move it.
pub fn with_room(node: &[u8]) -> Vec<u8> {
    let mut copy = Vec::with_capacity(node.len() + node.len().min(64));
    copy.extend_from_slice(node);
    copy
}

/// Returns whether the node ends with a complete entry, or is empty.
pub fn is_whole(node: &[u8]) -> bool {
    entries(node).last().map_or(0, |last| last.end) == node.len()
}

/// Appends an entry.
pub fn push(node: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    put_number(node, key.len() as u64);
    put_number(node, value.len() as u64);
    node.extend_from_slice(key);
    node.extend_from_slice(value);
}

/// Encodes one entry.
pub fn entry(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut node = Vec::with_capacity(key.len() + value.len() + 8);
    push(&mut node, key, value);
    node
}

/// Changes the length of a place in a node, and returns it for new bytes. A node that grows gets room for its stamp.
fn resize(node: &mut Vec<u8>, place: Range<usize>, len: usize) -> &mut [u8] {
    let (old_len, new_len) = (node.len(), node.len() - place.len() + len);
    if new_len > old_len {
        if new_len + size_of::<u64>() > node.capacity() {
            // Doubling would waste half of the memory of a large change.
            node.reserve_exact(new_len - old_len + size_of::<u64>() + old_len.min(128));
        }
        node.resize(new_len, 0);
    }
    if new_len != old_len {
        node.copy_within(place.end..old_len, place.start + len);
        node.truncate(new_len);
        node.shrink_to(new_len + SPARE_MAX);
    }
    &mut node[place.start..][..len]
}

/// Replaces the bytes at a place.
pub fn replace(node: &mut Vec<u8>, place: Range<usize>, bytes: &[u8]) {
    resize(node, place, bytes.len()).copy_from_slice(bytes);
}

/// Replaces the bytes at a place by an entry without a key.
pub fn replace_by_item(node: &mut Vec<u8>, place: Range<usize>, item: &[u8]) {
    let buffer = &mut Default::default();
    let lengths = encode(buffer, [0, item.len()]);
    let entry = resize(node, place, lengths.len() + item.len());
    entry[..lengths.len()].copy_from_slice(lengths);
    entry[lengths.len()..].copy_from_slice(item);
}

/// The bytes of the entries at these positions. Positions beyond the last entry stand for the end of the node.
pub fn place_of(node: &[u8], positions: Range<usize>) -> Range<usize> {
    let mut begins = entries(node).map(|entry| entry.begin);
    let begin = begins.nth(positions.start).unwrap_or(node.len());
    match positions.len() {
        0 => begin..begin,
        len => begin..begins.nth(len - 1).unwrap_or(node.len()),
    }
}
