//! Reads numbers and strings, and keeps the offset and the checksum.

use crate::codes::{CHECKSUM, COMPRESSED, INT_8, INT_16, INT_32, LEN_32, LEN_64};
use crate::template::Templates;
use crate::{Cause, Error};
use crc::{Digest, Table};
use std::io::{ErrorKind, Read};

/// Most bytes by which a buffer grows ahead of the input.
const STEP: usize = 64 << 10;

/// The bytes of a file or payload.
pub struct Input<R> {
    source: R,
    digest: Digest<'static, u64, Table<16>>,
    string_len_max: usize,
    pub offset: u64,
    /// The database and the key that errors name.
    pub key: Option<(u64, Vec<u8>)>,
    /// Type codes have the meaning that Valkey 9 gives them.
    pub is_valkey: bool,
    /// Number of streams whose ids of idempotent producers were dropped.
    pub streams_with_producers: u64,
    /// The templates of hashes that were read.
    pub templates: Templates,
}

impl<R: Read> Input<R> {
    pub fn new(source: R, string_len_max: usize) -> Self {
        Self {
            source,
            digest: CHECKSUM.digest(),
            string_len_max,
            offset: 0,
            key: None,
            is_valkey: false,
            streams_with_producers: 0,
            templates: Templates::default(),
        }
    }

    pub fn fail(&self, cause: Cause) -> Error {
        Error { cause, offset: self.offset, key: self.key.clone() }
    }

    pub fn damaged(&self, what: &'static str) -> Error {
        self.fail(Cause::Damaged(what))
    }

    /// Converts the result of a parser for the structure `what`.
    pub fn valid<T>(&self, what: &'static str, parsed: Option<T>) -> Result<T, Error> {
        parsed.ok_or_else(|| self.damaged(what))
    }

    /// The checksum of the bytes that were read.
    pub fn checksum(&self) -> u64 {
        self.digest.clone().finalize()
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), Error> {
        self.source.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.fail(Cause::Truncated),
            _ => self.fail(Cause::Io(error)),
        })?;
        self.digest.update(buffer);
        self.offset += buffer.len() as u64;
        Ok(())
    }

    /// Checks that the input has ended.
    pub fn end(&mut self) -> Result<(), Error> {
        match self.byte() {
            Ok(_) => Err(self.fail(Cause::Trailing)),
            Err(Error { cause: Cause::Truncated, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    pub fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a time in milliseconds.
    pub fn time(&mut self) -> Result<i64, Error> {
        self.array().map(i64::from_le_bytes)
    }

    /// Reads a number in the encoding of lengths.
    pub fn number(&mut self) -> Result<u64, Error> {
        let first = self.byte()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Result<u64, Error> {
        match first {
            ..0x40 => Ok(first.into()),
            0x40..0x80 => Ok(u16::from_be_bytes([first & 0x3f, self.byte()?]).into()),
            LEN_32 => Ok(u32::from_be_bytes(self.array()?).into()),
            LEN_64 => Ok(u64::from_be_bytes(self.array()?)),
            _ => Err(self.damaged("length")),
        }
    }

    pub fn within_limit(&self, len: u64) -> Result<usize, Error> {
        let max = self.string_len_max;
        let fitting = usize::try_from(len).ok().filter(|len| *len <= max);
        fitting.ok_or_else(|| self.fail(Cause::TooLong { len, max }))
    }

    /// Reads `len` plain bytes.
    pub fn bytes(&mut self, len: u64) -> Result<Vec<u8>, Error> {
        let (len, mut bytes) = (self.within_limit(len)?, Vec::new());
        while bytes.len() < len {
            let filled = bytes.len();
            bytes.resize(len.min(filled + STEP), 0);
            self.fill(&mut bytes[filled..])?;
        }
        Ok(bytes)
    }

    /// Reads a string in any of its encodings.
    pub fn string(&mut self) -> Result<Vec<u8>, Error> {
        match self.byte()? {
            INT_8 => Ok(i8::from_le_bytes(self.array()?).to_string().into_bytes()),
            INT_16 => Ok(i16::from_le_bytes(self.array()?).to_string().into_bytes()),
            INT_32 => Ok(i32::from_le_bytes(self.array()?).to_string().into_bytes()),
            COMPRESSED => {
                let (packed_len, len) = (self.number()?, self.number()?);
                let len = self.within_limit(len)?;
                let packed = self.bytes(packed_len)?;
                self.valid("compressed string", decompress(&packed, len))
            }
            first => {
                let len = self.number_from(first)?;
                self.bytes(len)
            }
        }
    }

    /// Reads the id of a module's type, and returns the name that it encodes: nine characters of six bits each.
    pub fn module_name(&mut self) -> Result<String, Error> {
        const CHARACTERS: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let id = self.number()?;
        Ok((0..9).map(|at| char::from(CHARACTERS[(id >> (58 - 6 * at)) as usize & 63])).collect())
    }
}

/// Decompresses LZF: runs of plain bytes, and references to earlier ones. The result must have `len` bytes.
fn decompress(mut bytes: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    while let Some(control) = bytes.split_off_first() {
        let control = usize::from(*control);
        if control < 0x20 {
            value.extend_from_slice(bytes.split_off(..=control)?);
        } else {
            let mut count = (control >> 5) + 2;
            if count == 9 {
                count += usize::from(*bytes.split_off_first()?);
            }
            let back = (control & 0x1f) << 8 | usize::from(*bytes.split_off_first()?);
            let (begin, end) = (value.len().checked_sub(back + 1)?, value.len() + count);
            // A reference may overlap the bytes that it appends, and then repeats a pattern.
            while value.len() < end {
                value.extend_from_within(begin..value.len().min(begin + end - value.len()));
            }
        }
        if value.len() > len {
            return None;
        }
    }
    (value.len() == len).then_some(value)
}
