//! A row, and its encoding in a page.
//!
//! ```text
//! u16 key length | [u64 expiry time] | key | [u16 value length | u64 sequence | value]
//! ```
//!
//! The flags in the row's entry indicate which optional parts are present. A long key is stored
//! outside the page, and the length field then holds its number.

/// Flags in the upper bits of an entry's offset.
pub(super) const HAS_VALUE: u16 = 1 << 15;
pub(super) const EXPIRES: u16 = 1 << 14;
pub(super) const IS_LONG: u16 = 1 << 13;
pub(super) const OFFSET: u16 = IS_LONG - 1;

/// Size of an entry: four bytes of the key, and the offset of the row with its flags.
pub(super) const ENTRY: usize = 6;
/// Maximum length of a key in a page. Longer keys are stored outside the page.
const KEY_MAX: usize = 1024;
/// Maximum combined length of a key and its cached value. Four such rows fit in a page.
const PAIR_MAX: usize = 1880;
/// Size of the length and the sequence that precede a value.
const VALUE_HEAD: usize = 10;

/// A row of an ordered cask table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Expiry time in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// The cached value. `None` if the value must be read from its record.
    pub value: Option<Value<'a>>,
}

/// A value in a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Value<'a> {
    /// Sequence of the record that wrote the value.
    pub sequence: u64,
    /// The uncompressed value.
    pub bytes: &'a [u8],
}

impl<'a> Row<'a> {
    /// True if a page can hold a value of this length beside its key.
    #[must_use]
    #[inline]
    pub const fn fits(key_len: usize, value_len: usize) -> bool {
        key_len + value_len <= PAIR_MAX
    }

    /// Bytes of the value and its sequence in a page.
    #[inline]
    pub(super) fn value_size(&self) -> usize {
        self.value.map_or(0, |value| VALUE_HEAD + value.bytes.len())
    }

    /// Bytes of the key outside the page.
    #[inline]
    pub(super) const fn long_size(&self) -> usize {
        if self.key.len() > KEY_MAX { self.key.len() } else { 0 }
    }

    /// Bytes in a page, with the entry.
    #[inline]
    pub(super) fn size(&self) -> usize {
        let expiry = if self.expires_ms.is_some() { 8 } else { 0 };
        ENTRY + 2 + expiry + self.key.len() - self.long_size() + self.value_size()
    }

    /// Encodes the row at the start of `bytes`, and returns its flags. `long` is the number of a long key.
    #[inline]
    pub(super) fn write(&self, long: Option<u16>, mut bytes: &mut [u8]) -> u16 {
        let mut append = |part: &[u8]| {
            let (here, rest) = std::mem::take(&mut bytes).split_at_mut(part.len());
            here.copy_from_slice(part);
            bytes = rest;
        };
        let mut flags = 0;
        append(&long.unwrap_or(self.key.len() as u16).to_le_bytes());
        if let Some(expires_ms) = self.expires_ms {
            append(&expires_ms.to_le_bytes());
            flags |= EXPIRES;
        }
        match long {
            Some(_) => flags |= IS_LONG,
            None => append(self.key),
        }
        if let Some(value) = self.value {
            append(&(value.bytes.len() as u16).to_le_bytes());
            append(&value.sequence.to_le_bytes());
            append(value.bytes);
            flags |= HAS_VALUE;
        }
        flags
    }

    /// Decodes the row at the start of `bytes`. `long` returns a long key by its number.
    #[inline(always)]
    pub(super) fn read(flags: u16, mut bytes: &'a [u8], long: impl Fn(usize) -> &'a [u8]) -> Self {
        let len = usize::from(u16::from_le_bytes(take(&mut bytes)));
        let expires_ms = (flags & EXPIRES != 0).then(|| u64::from_le_bytes(take(&mut bytes)));
        let (key, mut bytes) =
            if flags & IS_LONG == 0 { bytes.split_at(len) } else { (long(len), bytes) };
        let value = (flags & HAS_VALUE != 0).then(|| {
            let len = usize::from(u16::from_le_bytes(take(&mut bytes)));
            let sequence = u64::from_le_bytes(take(&mut bytes));
            Value { sequence, bytes: &bytes[..len] }
        });
        Self { key, expires_ms, value }
    }
}

#[inline(always)]
pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let (first, rest) = bytes.split_first_chunk().expect("a row is read as it was written");
    *bytes = rest;
    *first
}
