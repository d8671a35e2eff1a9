//! A single record in memory.

use crate::compression::decompress;
use slotcask_format::Reason;
use slotcask_format::record::{
    FLAG_LZ4, Record, RecordHeader, RecordKind, SLOT_NONE, deadline_extension, deadline_of,
};
use slotcask_ordered::Row;
use std::fmt;
use std::sync::Arc;
use zerocopy::{FromBytes, FromZeros, IntoBytes};

/// The key, value and metadata of a put. Stores the encoded record with its uncompressed value in one allocation. Cheap
/// to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct CachedRecord {
    image: Arc<[u8]>,
}

/// A borrowed [`CachedRecord`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RecordImage<'a>(&'a [u8]);

impl CachedRecord {
    /// Copies a record that was decoded from the start of `bytes`, and decompresses its value.
    ///
    /// # Errors
    /// Fails if the extension is invalid or the value cannot be decompressed.
    ///
    /// # Panics
    /// Panics if `bytes` are shorter than the record.
    pub fn of(record: &Record<'_>, bytes: &[u8]) -> Result<Self, Reason> {
        deadline_of(record.extension)?;
        let value_at = RecordHeader::SIZE + record.extension.len() + record.key.len();
        if record.flags & FLAG_LZ4 == 0 {
            return Ok(Self { image: bytes[..value_at + record.value.len()].into() });
        }
        let mut image = bytes[..value_at].to_vec();
        decompress(record.value, &mut image)?;
        let value_len = (image.len() - value_at) as u32;
        if let Ok((header, _)) = RecordHeader::mut_from_prefix(&mut image) {
            header.value_len.set(value_len);
            header.flags &= !FLAG_LZ4;
        }
        Ok(Self { image: image.into() })
    }

    /// Like [`CachedRecord::of`], for a record that has no encoded form: a row of a sorted file.
    ///
    /// # Errors
    /// Same as [`CachedRecord::of`].
    pub fn of_parts(record: &Record<'_>) -> Result<Self, Reason> {
        let mut bytes = vec![0; RecordImage::len_of(record)];
        RecordImage::write_stored(record, &mut bytes);
        Self::of(record, &bytes)
    }

    /// Copies a borrowed record.
    #[must_use]
    pub fn of_image(image: RecordImage<'_>) -> Self {
        Self { image: image.0.into() }
    }

    /// Copies a row of an ordered table; `None` if its page lacks the value.
    #[must_use]
    pub fn of_row(table: u32, row: &Row<'_>) -> Option<Self> {
        let (key, sequence, value) = (row.key, row.value?.sequence, row.value?.bytes);
        let extension = row.expires_ms.map(deadline_extension);
        let extension = extension.as_ref().map_or(&[][..], |bytes| &bytes[..]);
        let (epoch, slot, kind, flags) = (0, SLOT_NONE, RecordKind::Put, 0);
        let record = Record { sequence, epoch, table, slot, kind, flags, extension, key, value };
        let mut image: Arc<[u8]> = std::iter::repeat_n(0, RecordImage::len_of(&record)).collect();
        RecordImage::write(&record, Arc::get_mut(&mut image)?);
        Some(Self { image })
    }

    /// Borrows the record.
    #[must_use]
    #[inline]
    pub fn image(&self) -> RecordImage<'_> {
        RecordImage(&self.image)
    }

    /// Returns the table id.
    #[must_use]
    #[inline]
    pub fn table(&self) -> u32 {
        self.image().table()
    }

    /// Returns the key.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.image().key()
    }

    /// Returns the uncompressed value.
    #[must_use]
    #[inline]
    pub fn value(&self) -> &[u8] {
        self.image().value()
    }

    /// Sequence of the record.
    #[must_use]
    #[inline]
    pub fn sequence(&self) -> u64 {
        self.image().sequence()
    }

    /// Expiry time in milliseconds since 1970.
    #[must_use]
    #[inline]
    pub fn deadline_ms(&self) -> Option<u64> {
        self.image().deadline_ms()
    }
}

impl<'a> RecordImage<'a> {
    /// Wraps bytes that were written with [`RecordImage::bytes`] or [`RecordImage::write`].
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Borrows the encoded put at the start of `bytes`, ignoring any bytes after it. Returns `None`
    /// if its value is compressed.
    #[must_use]
    #[inline]
    pub fn of_log(bytes: &'a [u8]) -> Option<Self> {
        let (header, _) = RecordHeader::ref_from_prefix(bytes).ok()?;
        if header.flags & FLAG_LZ4 != 0 {
            return None;
        }
        let value_len = header.value_len.get() as usize;
        bytes.get(..Self(bytes).value_at() + value_len).map(Self)
    }

    /// The encoded record.
    #[inline]
    pub(crate) fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Copies the bytes before the value, for a record whose value has `value_len` bytes.
    pub(crate) fn without_value(self, value_len: usize) -> Vec<u8> {
        let mut image = self.0[..self.value_at()].to_vec();
        if let Ok((header, _)) = RecordHeader::mut_from_prefix(&mut image) {
            header.value_len.set(value_len as u32);
        }
        image
    }

    /// Encoded size of a record.
    pub(crate) fn len_of(record: &Record<'_>) -> usize {
        RecordHeader::SIZE + record.extension.len() + record.key.len() + record.value.len()
    }

    /// Encodes a record with its uncompressed value. `image` must have exactly the encoded size.
    pub(crate) fn write(record: &Record<'_>, image: &mut [u8]) {
        let header = RecordHeader {
            sequence: record.sequence.into(),
            epoch: record.epoch.into(),
            table: record.table.into(),
            slot: record.slot.into(),
            value_len: (record.value.len() as u32).into(),
            key_len: (record.key.len() as u16).into(),
            extension_len: (record.extension.len() as u16).into(),
            kind: record.kind as u8,
            ..RecordHeader::new_zeroed()
        };
        let mut rest = image;
        for part in [header.as_bytes(), record.extension, record.key, record.value] {
            let (here, behind) = rest.split_at_mut(part.len());
            here.copy_from_slice(part);
            rest = behind;
        }
    }

    /// Encodes a record as it is stored, but without checksums, for [`slotcask_format::record::take_apart`].
    ///
    /// # Panics
    /// Panics if `out` is too short.
    #[inline]
    pub fn write_stored(record: &Record<'_>, out: &mut [u8]) {
        Self::write(record, out);
        out[std::mem::offset_of!(RecordHeader, flags)] = record.flags;
    }

    #[inline]
    fn header(self) -> &'a RecordHeader {
        let (header, _) =
            RecordHeader::ref_from_prefix(self.0).expect("an image begins with a header");
        header
    }

    #[inline]
    fn key_at(self) -> usize {
        RecordHeader::SIZE + usize::from(self.header().extension_len.get())
    }

    #[inline]
    fn value_at(self) -> usize {
        self.key_at() + usize::from(self.header().key_len.get())
    }

    /// Returns the table id.
    #[must_use]
    #[inline]
    pub fn table(self) -> u32 {
        self.header().table.get()
    }

    /// Sequence of the record.
    #[must_use]
    #[inline]
    pub fn sequence(self) -> u64 {
        self.header().sequence.get()
    }

    /// Returns the key.
    #[must_use]
    #[inline]
    pub fn key(self) -> &'a [u8] {
        &self.0[self.key_at()..self.value_at()]
    }

    /// Returns the uncompressed value.
    #[must_use]
    #[inline]
    pub fn value(self) -> &'a [u8] {
        &self.0[self.value_at()..]
    }

    /// Expiry time in milliseconds since 1970.
    #[must_use]
    #[inline]
    pub fn deadline_ms(self) -> Option<u64> {
        if self.header().extension_len.get() == 0 {
            return None;
        }
        deadline_of(&self.0[RecordHeader::SIZE..self.key_at()]).ok().flatten()
    }
}

impl fmt::Debug for RecordImage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        CachedRecord::of_image(*self).fmt(f)
    }
}

impl fmt::Debug for CachedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CachedRecord")
            .field("table", &self.table())
            .field("sequence", &self.sequence())
            .field("key", &self.key())
            .field("value_len", &self.value().len())
            .finish_non_exhaustive()
    }
}
