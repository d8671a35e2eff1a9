//! The payloads of `DUMP` and `RESTORE`.
//!
//! | bytes | content |
//! | --- | --- |
//! | 1 | type code |
//! | .. | the value, as in a file |
//! | 2 | version of the format |
//! | 8 | CRC-64 of everything before |

use crate::codes::{CHECKSUM, REDIS_VERSION_MAX, UNCHECKED_SINCE, VALKEY_VERSION};
use crate::encode::{self, Body};
use crate::input::Input;
use crate::{Cause, Dialect, Error, Item, Kind, StreamState, Version, decode};

/// A payload whose version, checksum and type are acceptable.
#[derive(Debug, Clone, Copy)]
pub struct Payload<'a> {
    kind: Kind,
    is_valkey: bool,
    code: u8,
    value: &'a [u8],
}

impl<'a> Payload<'a> {
    /// Checks the footer and the type.
    ///
    /// # Errors
    /// [`Cause::Truncated`], [`Cause::Version`] or [`Cause::Checksum`] for the footer; others for the type.
    pub fn new(bytes: &'a [u8]) -> Result<Self, Error> {
        let fail = |cause| Error { cause, offset: bytes.len() as u64, key: None };
        let truncated = || fail(Cause::Truncated);
        let (checked, checksum) = bytes.split_last_chunk().ok_or_else(truncated)?;
        let (content, version) = checked.split_last_chunk().ok_or_else(truncated)?;
        let (expected, found) = (u64::from_le_bytes(*checksum), CHECKSUM.checksum(checked));
        let version = u16::from_le_bytes(*version);
        let is_unchecked = expected == 0 && (UNCHECKED_SINCE..VALKEY_VERSION).contains(&version);
        if expected != found && !is_unchecked {
            return Err(fail(Cause::Checksum { expected, found }));
        }
        match version {
            version @ (1..=REDIS_VERSION_MAX | VALKEY_VERSION) => {
                Self::without_footer(content, version == VALKEY_VERSION)
            }
            version => Err(fail(Cause::Version(version))),
        }
    }

    /// As [`Payload::new`], for a type code and a value alone.
    ///
    /// # Errors
    /// If the type is not supported.
    pub fn without_footer(content: &'a [u8], is_valkey: bool) -> Result<Self, Error> {
        let mut input = Input::new(content, 0);
        input.is_valkey = is_valkey;
        let code = input.byte()?;
        Ok(Self { kind: decode::kind(&mut input, code)?, is_valkey, code, value: &content[1..] })
    }

    /// The type of the value.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        self.kind
    }

    /// Passes the items to `each`. A string or block may have up to `string_len_max` bytes after decompression.
    ///
    /// # Errors
    /// If the value is damaged or not supported, and the first error of `each`.
    pub fn items<E: From<Error>>(
        &self,
        string_len_max: usize,
        mut each: impl FnMut(Item<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.decode(string_len_max, false, &mut |item, _| each(item))
    }

    /// As [`Payload::items`], but accepts fields that expire.
    ///
    /// # Errors
    /// As [`Payload::items`].
    pub fn timed_items<E: From<Error>>(
        &self,
        string_len_max: usize,
        mut each: impl FnMut(Item<'_>, Option<u64>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.decode(string_len_max, true, &mut each)
    }

    fn decode<E: From<Error>>(
        &self,
        string_len_max: usize,
        has_times: bool,
        sink: decode::TimedSink<'_, E>,
    ) -> Result<(), E> {
        let mut input = Input::new(self.value, string_len_max);
        (input.is_valkey, input.offset) = (self.is_valkey, 1);
        decode::value(&mut input, self.code, has_times, sink)?;
        Ok(input.end()?)
    }
}

/// Encodes a payload from items whose number is not known in advance.
#[derive(Debug)]
pub struct PayloadWriter {
    kind: Kind,
    body: Body,
    state: Option<StreamState>,
    groups: u64,
    group_bytes: Vec<u8>,
}

impl PayloadWriter {
    /// Begins a value.
    #[must_use]
    pub fn new(kind: Kind, version: Version) -> Self {
        Self { kind, body: Body::new(version), state: None, groups: 0, group_bytes: Vec::new() }
    }

    /// Adds an item of the value's type.
    pub fn push(&mut self, item: Item<'_>) {
        match item {
            Item::State(state) => self.state = Some(state),
            Item::Group(group) => {
                encode::group(&mut self.group_bytes, group, self.body.version);
                self.groups += 1;
            }
            item => self.body.push(item, None),
        }
    }

    /// As [`PayloadWriter::push`]. The first field with a time gives the payload the version of [`Dialect::Redis`].
    pub fn push_timed(&mut self, item: Item<'_>, expires_at_ms: Option<u64>) {
        if expires_at_ms.is_none() || self.kind != Kind::Hash {
            return self.push(item);
        }
        if self.body.dialect.replace(Dialect::Redis).is_none() {
            let earlier = std::mem::take(&mut self.body.bytes);
            let mut input = Input::new(&earlier[..], usize::MAX);
            self.body.len = 0;
            while let (Ok(field), Ok(value)) = (input.string(), input.string()) {
                self.body.push(Item::Field(&field, &value), None);
            }
        }
        self.body.push(item, expires_at_ms);
    }

    /// Approximate bytes of the payload so far.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.body.size() + self.group_bytes.len()
    }

    /// Returns the payload. A stream without an [`Item::State`] gets the counters of its entries.
    ///
    /// # Panics
    /// If 100 consecutive entries of a stream exceed 4 GiB. Callers limit [`PayloadWriter::size`].
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        if self.kind == Kind::Stream {
            let (last_id, entries_added) = (self.body.last_id, self.body.len);
            let counted = StreamState { last_id, entries_added, ..StreamState::default() };
            let state = StreamState { groups: self.groups, ..self.state.unwrap_or(counted) };
            self.body.push(Item::State(state), None);
        }
        assert!(!self.body.has_overflowed, "a node of a stream exceeds 4 GiB");
        let mut bytes = Vec::with_capacity(self.size() + 20);
        bytes.push(self.body.code(self.kind));
        self.body.count(&mut bytes, self.kind, self.body.len);
        bytes.extend_from_slice(&self.body.bytes);
        bytes.extend_from_slice(&self.group_bytes);
        bytes.extend(
            self.body.dialect.map_or(self.body.version as u16, Dialect::number).to_le_bytes(),
        );
        bytes.extend(CHECKSUM.checksum(&bytes).to_le_bytes());
        bytes
    }
}
