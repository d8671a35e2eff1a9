//! The rows in a block of a layer file. Numbers are varints (LEB128), except for the expiry time.
//!
//! | field | content |
//! | --- | --- |
//! | head | 2 times the bytes shared with the previous key, plus 1 if the row has the shape of the previous one |
//! | shape | only if it differs: the length of the key; then 4 times the length of the value, plus 2 for an expiry time, or 1 for a delete |
//! | key | the bytes that are not shared |
//! | expiry time | a u64, if the shape says so |
//! | value | its bytes |

use super::LARGE_KEY_LEN_MAX;
use crate::bytes::push_varint;
use crate::reason::Reason;
use std::cmp::Ordering;
use std::ops::Range;

/// Maximum number of rows in a block.
pub const LAYER_BLOCK_ROWS_MAX: usize = 4096;

const DELETE: usize = 1;
const EXPIRES: usize = 2;

/// A put or a delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value; `None` for a delete.
    pub value: Option<&'a [u8]>,
    /// Expiry time in milliseconds since 1970; 0 for none.
    pub expires_ms: u64,
}

impl<'a> Row<'a> {
    /// A delete.
    #[must_use]
    pub const fn delete(key: &'a [u8]) -> Self {
        Self { key, value: None, expires_ms: 0 }
    }

    /// The expiry time, if the row has one.
    #[must_use]
    #[inline]
    pub const fn expiry(&self) -> Option<u64> {
        if self.expires_ms == 0 { None } else { Some(self.expires_ms) }
    }

    /// The value, unless the row is a delete or has expired at `now_ms`.
    #[must_use]
    #[inline]
    pub fn live(&self, now_ms: u64) -> Option<&'a [u8]> {
        self.value.filter(|_| self.expires_ms == 0 || self.expires_ms > now_ms)
    }

    #[inline]
    fn shape(&self) -> (usize, usize) {
        let expires = if self.expires_ms == 0 { 0 } else { EXPIRES };
        (self.key.len(), self.value.map_or(DELETE, |value| value.len() << 2 | expires))
    }
}

/// Number of leading bytes that two keys share.
#[must_use]
#[inline]
pub fn shared_len(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let mut at = 0;
    for (one, other) in words {
        let differing = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        if differing != 0 {
            return at + differing.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at + one[at..].iter().zip(&other[at..]).take_while(|(one, other)| one == other).count()
}

/// Collects the rows of a block. Their keys must ascend.
#[derive(Debug, Default)]
pub struct RowWriter {
    body: Vec<u8>,
    count: usize,
    /// It stays when the block is cleared.
    last_key: Vec<u8>,
    shape: (usize, usize),
}

impl RowWriter {
    /// Adds a row, unless the block has rows and would exceed `len_max` bytes or its number of
    /// rows.
    #[inline]
    pub fn push(&mut self, row: &Row<'_>, len_max: usize) -> bool {
        let (shape, before, is_first) = (row.shape(), self.body.len(), self.count == 0);
        let shared = if is_first { 0 } else { shared_len(&self.last_key, row.key) };
        let is_alike = !is_first && shape == self.shape;
        push_varint(&mut self.body, (shared << 1 | usize::from(is_alike)) as u64);
        if !is_alike {
            push_varint(&mut self.body, shape.0 as u64);
            push_varint(&mut self.body, shape.1 as u64);
        }
        let expiry_len = if shape.1 & EXPIRES == 0 { 0 } else { 8 };
        let len = self.body.len() + row.key.len() - shared + expiry_len + (shape.1 >> 2);
        if !is_first && (len > len_max || self.count == LAYER_BLOCK_ROWS_MAX) {
            self.body.truncate(before);
            return false;
        }
        self.body.extend_from_slice(&row.key[shared..]);
        if expiry_len > 0 {
            self.body.extend_from_slice(&row.expires_ms.to_le_bytes());
        }
        self.body.extend_from_slice(row.value.unwrap_or_default());
        self.last_key.clear();
        self.last_key.extend_from_slice(row.key);
        (self.shape, self.count) = (shape, self.count + 1);
        true
    }

    /// The encoded rows.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The key of the last row that was added, also to an earlier block.
    #[must_use]
    pub fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Begins the next block.
    pub fn clear(&mut self) {
        self.body.clear();
        self.count = 0;
    }
}

/// A row as its block stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRow<'a> {
    /// Number of leading bytes of the key that the previous row has.
    pub shared: usize,
    /// The rest of the key.
    pub suffix: &'a [u8],
    /// Where the value lies in the body; `None` for a delete.
    pub value: Option<Range<usize>>,
    /// Expiry time in milliseconds since 1970; 0 for none.
    pub expires_ms: u64,
}

/// Reads the rows of a block. It does not compare their keys.
#[derive(Debug)]
pub struct RowReader<'a> {
    body: &'a [u8],
    at: usize,
    count: usize,
    shape: (usize, usize),
}

impl<'a> RowReader<'a> {
    /// A reader of the body of a block.
    #[must_use]
    pub const fn new(body: &'a [u8]) -> Self {
        Self { body, at: 0, count: 0, shape: (0, 0) }
    }

    #[inline(always)]
    fn varint(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let byte = *self.body.get(self.at)?;
            self.at += 1;
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    #[inline(always)]
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let bytes = self.body.get(self.at..self.at + len)?;
        self.at += len;
        Some(bytes)
    }

    #[inline(always)]
    fn row(&mut self) -> Option<StoredRow<'a>> {
        let (head, len_before) = (self.varint()?, self.shape.0);
        if head & 1 == 0 {
            self.shape = (self.varint()?, self.varint()?);
            let is_odd_delete = self.shape.1 & DELETE != 0 && self.shape.1 != DELETE;
            if self.shape.0 > LARGE_KEY_LEN_MAX || is_odd_delete {
                return None;
            }
        } else if self.count == 0 {
            return None;
        }
        let (shared, (key_len, tag)) = (head >> 1, self.shape);
        self.count += 1;
        if shared > len_before || self.count > LAYER_BLOCK_ROWS_MAX {
            return None;
        }
        let suffix = self.take(key_len.checked_sub(shared)?)?;
        let expires_ms = match tag & EXPIRES {
            0 => 0,
            _ => u64::from_le_bytes(self.take(8)?.try_into().ok()?),
        };
        let start = self.at;
        self.take(tag >> 2)?;
        Some(StoredRow {
            shared,
            suffix,
            value: (tag != DELETE).then_some(start..self.at),
            expires_ms,
        })
    }

    /// Returns the next row, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the bytes are no row.
    #[inline(always)]
    pub fn next_row(&mut self) -> Result<Option<StoredRow<'a>>, Reason> {
        if self.at == self.body.len() {
            return Ok(None);
        }
        let found = self.at as u64;
        self.row().map(Some).ok_or(Reason::Unknown { what: "form of the row at byte", found })
    }
}

/// Searches the body of a block for a key, without putting any key together.
///
/// # Errors
/// Fails if the bytes before that row are no rows.
pub fn find<'a>(body: &'a [u8], key: &'a [u8]) -> Result<Option<Row<'a>>, Reason> {
    // The previous key lies before `key`, and shares `matched` bytes with it.
    let (mut rows, mut matched) = (RowReader::new(body), 0);
    while let Some(row) = rows.next_row()? {
        match row.shared.cmp(&matched) {
            Ordering::Greater => continue,
            Ordering::Less => break,
            Ordering::Equal => {}
        }
        let rest = &key[matched..];
        let same = shared_len(row.suffix, rest);
        match row.suffix.get(same).cmp(&rest.get(same)) {
            Ordering::Less => matched += same,
            Ordering::Greater => break,
            Ordering::Equal => {
                let value = row.value.map(|value| &body[value]);
                return Ok(Some(Row { key, value, expires_ms: row.expires_ms }));
            }
        }
    }
    Ok(None)
}
