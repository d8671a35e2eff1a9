//! The rows in a block of a sorted file.
//!
//! ```text
//! tag | shared | [key length | value length] | [sequence] | [epoch] | [block] | [length | extension] | key | value
//! ```
//!
//! The tag is one byte, and all numbers are LEB128. `shared` bytes of the key equal those of the key before, and are
//! left out. Lengths, sequence and epoch are stored only if they differ from those of the row before; before the first
//! row they are 0. A key list has no values, and names each block of rows with its first key.

use super::{BLOCK_ROWS_MAX, BlockKind, ROW_BLOCK_ALIGN, ROW_SIZE_MAX, ROWS_END_MAX};
use super::{RowBlock, block_of, position_of};
use crate::bytes::{Reader, push_varint};
use crate::reason::Reason;
use crate::record::{EXTENSION_LEN_MAX, FLAG_LZ4, Record, RecordKind, SLOT_NONE, record_size};

/// Bits of a tag. The kind is 1 for a put, 2 for a delete and 3 for an expiry.
const KIND: u8 = 3;
const HAS_EXTENSION: u8 = 4;
const IS_COMPRESSED: u8 = 8;
const HAS_LENGTHS: u8 = 16;
const HAS_SEQUENCE: u8 = 32;
const HAS_EPOCH: u8 = 64;
const HAS_BLOCK: u8 = 128;

/// Most bytes of all keys of a block, with their shared parts.
const KEYS_LEN_MAX: usize = BLOCK_ROWS_MAX * ROW_SIZE_MAX;

/// The fields that a row inherits from the row before it.
#[derive(Debug, Clone, Copy, Default)]
struct Inherited {
    key_len: usize,
    value_len: usize,
    sequence: u64,
    epoch: u32,
}

/// Encodes the rows of one block.
#[derive(Debug, Default)]
pub struct RowWriter {
    body: Vec<u8>,
    count: usize,
    table: u32,
    key: Vec<u8>,
    keys_len: usize,
    last: Inherited,
}

impl RowWriter {
    /// Adds a put, delete or expiry to a block with values.
    ///
    /// # Panics
    /// Panics for another kind of record, or one above [`ROW_SIZE_MAX`].
    #[inline]
    pub fn push(&mut self, record: &Record<'_>) {
        self.push_head(record, None);
        self.body.extend_from_slice(record.value);
    }

    /// Adds the key of the row at `position` to a block of the key list. Rows must follow each other as in their file.
    ///
    /// # Panics
    /// Same as [`RowWriter::push`].
    #[inline]
    pub fn push_key(&mut self, record: &Record<'_>, position: u64) {
        let is_named = self.count == 0 || block_of(position).1 == 0;
        self.push_head(record, is_named.then_some(position / 8));
    }

    #[inline]
    fn push_head(&mut self, record: &Record<'_>, position: Option<u64>) {
        assert!(record.size() <= ROW_SIZE_MAX);
        let Record { sequence, epoch, key, extension, .. } = *record;
        let next = Inherited { key_len: key.len(), value_len: record.value.len(), sequence, epoch };
        let (last, out) = (std::mem::replace(&mut self.last, next), &mut self.body);
        let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        let kind = match record.kind {
            RecordKind::Put => 1,
            RecordKind::Delete => 2,
            RecordKind::Expire => 3,
            kind => panic!("a sorted file holds no record of kind {kind:?}"),
        };
        let tag = kind
            | bit(!extension.is_empty(), HAS_EXTENSION)
            | bit(record.flags & FLAG_LZ4 != 0, IS_COMPRESSED)
            | bit((next.key_len, next.value_len) != (last.key_len, last.value_len), HAS_LENGTHS)
            | bit(sequence != last.sequence, HAS_SEQUENCE)
            | bit(epoch != last.epoch, HAS_EPOCH)
            | bit(position.is_some(), HAS_BLOCK);
        let shared = key.iter().zip(&self.key).take_while(|(new, old)| new == old).count();
        out.push(tag);
        push_varint(out, shared as u64);
        if tag & HAS_LENGTHS != 0 {
            push_varint(out, next.key_len as u64);
            push_varint(out, next.value_len as u64);
        }
        if tag & HAS_SEQUENCE != 0 {
            // Zigzag encoding: small differences of either sign become small numbers.
            let change = sequence.wrapping_sub(last.sequence) as i64;
            push_varint(out, (change << 1 ^ change >> 63) as u64);
        }
        if tag & HAS_EPOCH != 0 {
            push_varint(out, u64::from(epoch));
        }
        position.into_iter().for_each(|position| push_varint(out, position));
        if tag & HAS_EXTENSION != 0 {
            push_varint(out, extension.len() as u64);
            out.extend_from_slice(extension);
        }
        out.extend_from_slice(&key[shared..]);
        self.key.truncate(shared);
        self.key.extend_from_slice(&key[shared..]);
        (self.count, self.table) = (self.count + 1, record.table);
        self.keys_len += key.len();
    }

    /// True if a block of this kind can take `record` and stay at about `len` bytes. An empty block takes any row.
    #[must_use]
    #[inline]
    pub fn takes(&self, kind: BlockKind, record: &Record<'_>, len: usize) -> bool {
        let (value_len, count_max) = match kind {
            BlockKind::Rows => (record.value.len(), BLOCK_ROWS_MAX),
            BlockKind::Keys => (0, usize::from(u16::MAX)),
        };
        let head_max = ROW_BLOCK_ALIGN / 2 + record.extension.len() + record.key.len();
        self.count == 0
            || self.table == record.table
                && self.count < count_max
                && self.keys_len + record.key.len() <= KEYS_LEN_MAX
                && self.body.len() + head_max + value_len <= len
    }

    /// The block so far, uncompressed.
    #[must_use]
    #[inline]
    pub fn block(&self, kind: BlockKind) -> RowBlock<'_> {
        let (table, count) = (self.table, self.count);
        RowBlock { kind, table, count, is_compressed: false, body: &self.body }
    }

    /// Begins the next block.
    pub fn clear(&mut self) {
        self.body.clear();
        self.key.clear();
        (self.count, self.keys_len, self.last) = (0, 0, Inherited::default());
    }
}

/// A decoded row. Its extension and value are parts of the block's body.
#[derive(Debug, Clone, Copy)]
struct Row {
    sequence: u64,
    position: u32,
    epoch: u32,
    key_at: u32,
    extension_at: u32,
    value_at: u32,
    key_len: u16,
    extension_len: u16,
    value_len: u16,
    tag: u8,
}

/// The decoded rows of one block. Reusable.
#[derive(Debug, Default)]
pub struct Rows {
    rows: Vec<Row>,
    keys: Vec<u8>,
    table: u32,
    has_values: bool,
}

impl Rows {
    /// Decodes the uncompressed block at the file offset `offset`.
    ///
    /// # Errors
    /// Fails if the body does not consist of as many valid rows as the block has. No rows are left then.
    pub fn decode(&mut self, block: &RowBlock<'_>, offset: u64) -> Result<(), Reason> {
        self.rows.clear();
        self.keys.clear();
        (self.table, self.has_values) = (block.table, block.kind == BlockKind::Rows);
        self.decode_rows(block, offset).inspect_err(|_| self.rows.clear())
    }

    fn decode_rows(&mut self, block: &RowBlock<'_>, offset: u64) -> Result<(), Reason> {
        let (mut reader, mut last) = (Reader::new(block.body), Inherited::default());
        let at = |reader: &Reader<'_>| (block.body.len() - reader.remaining()) as u32;
        let mut next = self.has_values.then(|| position_of(offset.min(ROWS_END_MAX), 0));
        for _ in 0..block.count {
            let tag = reader.u8()?;
            let before = self.keys.len() - last.key_len;
            let shared = read_up_to(&mut reader, "shared bytes of a key", last.key_len)?;
            if tag & HAS_LENGTHS != 0 {
                last.key_len = read_up_to(&mut reader, "key length", ROW_SIZE_MAX)?;
                last.value_len = read_up_to(&mut reader, "value length", ROW_SIZE_MAX)?;
            }
            if tag & HAS_SEQUENCE != 0 {
                let change = read_number(&mut reader)?;
                last.sequence =
                    last.sequence.wrapping_add(change >> 1 ^ (change & 1).wrapping_neg());
            }
            if tag & HAS_EPOCH != 0 {
                last.epoch = read_up_to(&mut reader, "epoch", u32::MAX as usize)? as u32;
            }
            if tag & HAS_BLOCK != 0 {
                next = Some(read_up_to(&mut reader, "position", u32::MAX as usize)? as u64 * 8);
            }
            let extension_len = match tag & HAS_EXTENSION {
                0 => 0,
                _ => read_up_to(&mut reader, "extension length", EXTENSION_LEN_MAX)?,
            };
            let Inherited { key_len, value_len, sequence, epoch } = last;
            let is_valid = match tag & KIND {
                0 => false,
                1 => true,
                _ => value_len == 0 && tag & IS_COMPRESSED == 0,
            } && !(self.has_values && tag & HAS_BLOCK != 0)
                && sequence != 0
                && shared <= key_len
                && record_size(extension_len, key_len, value_len) <= ROW_SIZE_MAX
                && self.keys.len() + key_len <= KEYS_LEN_MAX;
            let Some(position) = next.filter(|at| is_valid && *at < position_of(ROWS_END_MAX, 0))
            else {
                return Err(Reason::Unknown { what: "row", found: u64::from(tag) });
            };
            let (key_at, extension_at) = (self.keys.len() as u32, at(&reader));
            reader.raw(extension_len)?;
            self.keys.extend_from_within(before..before + shared);
            self.keys.extend_from_slice(reader.raw(key_len - shared)?);
            let value_at = at(&reader);
            reader.raw(if self.has_values { value_len } else { 0 })?;
            self.rows.push(Row {
                sequence,
                position: position as u32,
                epoch,
                key_at,
                extension_at,
                value_at,
                key_len: key_len as u16,
                extension_len: extension_len as u16,
                value_len: value_len as u16,
                tag,
            });
            next = Some(position + 8);
        }
        reader.finish()
    }

    /// Number of rows.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// True before a block was decoded, and after a failure.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The record of a row; `body` is that of the decoded block. In a key list, the value is empty.
    ///
    /// # Panics
    /// Panics if there is no such row.
    #[must_use]
    #[inline(always)]
    pub fn record<'a>(&'a self, body: &'a [u8], index: usize) -> Record<'a> {
        let row = &self.rows[index];
        let part = |bytes: &'a [u8], at: u32, len: u16| &bytes[at as usize..][..usize::from(len)];
        Record {
            sequence: row.sequence,
            epoch: row.epoch,
            table: self.table,
            slot: SLOT_NONE,
            kind: match row.tag & KIND {
                1 => RecordKind::Put,
                2 => RecordKind::Delete,
                _ => RecordKind::Expire,
            },
            flags: if row.tag & IS_COMPRESSED == 0 { 0 } else { FLAG_LZ4 },
            extension: part(body, row.extension_at, row.extension_len),
            key: part(&self.keys, row.key_at, row.key_len),
            value: if self.has_values { part(body, row.value_at, row.value_len) } else { &[] },
        }
    }

    /// The [position](position_of) of a row in its file, and the size of its record with the value.
    ///
    /// # Panics
    /// Panics if there is no such row.
    #[must_use]
    #[inline]
    pub fn place(&self, index: usize) -> (u64, usize) {
        let Row { position, extension_len, key_len, value_len, .. } = self.rows[index];
        (position.into(), record_size(extension_len.into(), key_len.into(), value_len.into()))
    }
}

#[inline(always)]
fn read_number(reader: &mut Reader<'_>) -> Result<u64, Reason> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = reader.u8()?;
        // The tenth byte holds only the highest bit.
        if shift == u64::BITS - 1 && byte > 1 {
            break;
        }
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(Reason::Range { what: "bits of a number", found: 65, max: 64 })
}

#[inline(always)]
fn read_up_to(reader: &mut Reader<'_>, what: &'static str, max: usize) -> Result<usize, Reason> {
    match read_number(reader)? {
        found if found > max as u64 => Err(Reason::Range { what, found, max: max as u64 }),
        found => Ok(found as usize),
    }
}
