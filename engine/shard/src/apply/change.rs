//! A change of one key.

use slotcask_format::mutants;
use slotcask_format::record::{
    EVICTED, FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, FLAG_LZ4, RecordKind,
    deadline_extension, record_size,
};
use slotcask_log::Urgency;
use slotcask_ordered::{Row, Value};

/// A put, delete or expiry of one key.
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    pub(super) kind: RecordKind,
    pub(super) key: &'a [u8],
    /// The value as the caller passed it.
    pub(super) value: &'a [u8],
    /// The value as the log stores it, perhaps compressed.
    pub(super) stored: &'a [u8],
    pub(super) expires_ms: Option<u64>,
    /// Whether this removal is an eviction from a cache table.
    pub(super) is_evicted: bool,
    /// Flags of the record.
    pub(super) flags: u8,
    /// Size of the record in bytes.
    pub(super) size: usize,
}

impl<'a> Change<'a> {
    /// Creates a put that expires at `expires_ms` (milliseconds since 1970). `packed` is the
    /// compressed value, if compression made it shorter.
    #[inline]
    #[must_use]
    pub fn put(
        key: &'a [u8],
        value: &'a [u8],
        packed: Option<&'a [u8]>,
        expires_ms: Option<u64>,
    ) -> Self {
        let hides = expires_ms.is_some() && mutants::active("compression_not_flagged");
        let flags = if packed.is_some() && !hides { FLAG_LZ4 } else { 0 };
        let stored = packed.unwrap_or(value);
        let extension_len = if expires_ms.is_some() { deadline_extension(0).len() } else { 0 };
        let size = record_size(extension_len, key.len(), stored.len());
        let (kind, is_evicted) = (RecordKind::Put, false);
        Self { kind, key, value, stored, expires_ms, is_evicted, flags, size }
    }

    /// Creates a removal. `kind` is [`RecordKind::Delete`] or [`RecordKind::Expire`].
    #[inline]
    #[must_use]
    pub const fn remove(key: &'a [u8], kind: RecordKind) -> Self {
        let (size, is_evicted) = (record_size(0, key.len(), 0), false);
        Self { kind, key, value: &[], stored: &[], expires_ms: None, is_evicted, flags: 0, size }
    }

    /// Creates a removal that watchers see as an eviction.
    #[must_use]
    pub const fn evict(key: &'a [u8]) -> Self {
        let size = record_size(EVICTED.len(), key.len(), 0);
        Self { is_evicted: true, size, ..Self::remove(key, RecordKind::Delete) }
    }

    /// Size of the record in bytes.
    #[inline]
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Removals free space, so they may use the reserved last segment.
    #[inline]
    pub(super) const fn urgency(&self) -> Urgency {
        if matches!(self.kind, RecordKind::Put) { Urgency::Normal } else { Urgency::Reserve }
    }

    /// Prefetches a key and the short value that follows it in memory.
    #[inline]
    pub(super) fn prefetch(&self) {
        let lines = [self.key.first(), self.value.get(48), self.value.get(112), self.value.last()];
        lines.into_iter().flatten().for_each(slotcask_io::prefetch);
    }

    /// The row of a put with this sequence, for the page of an ordered table.
    #[inline]
    pub(super) const fn row(&self, sequence: u64) -> Row<'a> {
        let value = Some(Value { sequence, bytes: self.value });
        Row { key: self.key, expires_ms: self.expires_ms, value }
    }

    /// The flags of the change at index `number` in a batch of `count` changes.
    #[inline]
    pub(super) const fn batch_flags(number: usize, count: usize) -> u8 {
        let first = if number == 0 { FLAG_BATCH_FIRST } else { 0 };
        let last = if number + 1 == count { FLAG_BATCH_LAST } else { 0 };
        if count > 1 { FLAG_BATCH | first | last } else { 0 }
    }
}
