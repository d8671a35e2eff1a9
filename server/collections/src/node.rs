//! Nodes: the bytes of a bucket or of a tree's node. A node is a sequence of entries. Each entry has the length of its
//! key, the length of its value, the key and the value.

use crate::encoding::{put_number, split_number};
use std::ops::Range;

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
}

/// Iterates over the entries of a node. It ends at an incomplete one.
#[inline]
pub fn entries(node: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut unread = node;
    std::iter::from_fn(move || {
        let (key_len, rest) = split_number(unread)?;
        let (value_len, rest) = split_number(rest)?;
        let (key, rest) = rest.split_at_checked(key_len as usize)?;
        let (value, rest) = rest.split_at_checked(value_len as usize)?;
        let begin = node.len() - unread.len();
        unread = rest;
        Some(Entry { key, value, begin, end: node.len() - rest.len() })
    })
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

/// Returns a copy of a node with other bytes at a place. The copy has room for its stamp.
pub fn replaced(node: &[u8], place: Range<usize>, bytes: &[u8]) -> Vec<u8> {
    let mut new = Vec::with_capacity(node.len() - place.len() + bytes.len() + size_of::<u64>());
    new.extend_from_slice(&node[..place.start]);
    new.extend_from_slice(bytes);
    new.extend_from_slice(&node[place.end..]);
    new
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
