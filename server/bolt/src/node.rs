//! Leaves and branches. Each has a header, a table of elements, and then their keys and values in the same order.

use crate::{Error, Result, number};
use std::ops::Range;

/// The number of the page (8 bytes), its kind (2), its elements (2), and the further pages that it occupies (4).
pub(crate) const HEADER_LEN: usize = 16;
/// In a leaf: flags, and the offset and lengths of key and value (4 bytes each). In a branch: the offset and length
/// of the key (4 each), and the child's page (8). Offsets count from the element.
pub(crate) const ELEMENT_LEN: usize = 16;
pub(crate) const BRANCH: u64 = 1;
pub(crate) const LEAF: u64 = 2;
/// The flag of an element whose value is a bucket.
pub(crate) const BUCKET: u64 = 1;

#[derive(Debug)]
pub(crate) struct Element {
    pub key: Range<usize>,
    pub value: Range<usize>,
    pub is_bucket: bool,
    pub child: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Node {
    pub page: u64,
    pub is_leaf: bool,
    pub bytes: Vec<u8>,
    /// Their keys and values lie within `bytes`, and do not overlap.
    pub elements: Vec<Element>,
}

impl Node {
    pub fn parse(page: u64, bytes: Vec<u8>) -> Result<Self> {
        let damaged = |reason| Err(Error::Damaged { page, reason });
        let Some(header) = bytes.get(..HEADER_LEN) else { return damaged("it has no header") };
        let (kind, count) = (number::<2>(header, 8), number::<2>(header, 10) as usize);
        if kind != LEAF && (kind != BRANCH || count == 0) {
            return damaged("it is neither a leaf nor a branch");
        }
        let (is_leaf, mut end) = (kind == LEAF, (HEADER_LEN + count * ELEMENT_LEN) as u64);
        if end > bytes.len() as u64 {
            return damaged("it has too many elements");
        }
        let mut elements = Vec::with_capacity(count);
        for at in (HEADER_LEN..).step_by(ELEMENT_LEN).take(count) {
            let word = |index: usize| number::<4>(&bytes, at + 4 * index);
            let [flags, offset, key_len, value_len] =
                if is_leaf { [0, 1, 2, 3].map(word) } else { [0, word(0), word(1), 0] };
            let key = at as u64 + offset;
            if key != end || key_len == 0 || key + key_len + value_len > bytes.len() as u64 {
                return damaged("an element is out of place");
            }
            end = key + key_len + value_len;
            let (value, child) = ((key + key_len) as usize, number::<8>(&bytes, at + 8));
            let is_bucket = flags & BUCKET != 0;
            let (key, value) = (key as usize..value, value..end as usize);
            elements.push(Element { key, value, is_bucket, child });
        }
        Ok(Self { page, is_leaf, bytes, elements })
    }

    /// Parses the leaf of a small bucket, which is a value in `page`.
    pub fn inline(page: u64, bytes: Vec<u8>) -> Result<Self> {
        let node = Self::parse(page, bytes)?;
        let end = node.elements.last().map_or(HEADER_LEN, |last| last.value.end);
        if node.is_leaf && end == node.bytes.len() {
            Ok(node)
        } else {
            Err(Error::Damaged { page, reason: "a bucket is malformed" })
        }
    }
}
