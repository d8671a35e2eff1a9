//! Reads the keys of a file.

use crate::codes::*;
use crate::input::Input;
use crate::{Cause, Error, Item, Kind, decode, skip, template};
use std::io::Read;

/// Limits for the auxiliary fields that are kept.
const FIELDS_MAX: usize = 64;
const FIELD_LEN_MAX: usize = 256;

/// A key of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// Number of its database.
    pub database: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// The type of its value.
    pub kind: Kind,
    /// Its expiry time in milliseconds since 1970, which may have passed.
    pub expires_at_ms: Option<i64>,
}

/// The parts of a file that are neither keys nor values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Skipped {
    /// Number of libraries of functions.
    pub functions: u64,
    /// Names of the first modules that have stored data outside of keys.
    pub modules: Vec<String>,
    /// Number of streams that had recent ids of idempotent producers.
    pub streams_with_producers: u64,
    /// Names and values of the first short auxiliary fields, such as `redis-ver`.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Skipped {
    /// Returns an auxiliary field, if it is text.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&str> {
        let (_, value) = self.fields.iter().find(|(found, _)| found == name.as_bytes())?;
        str::from_utf8(value).ok()
    }
}

/// Reads a file from start to end. The checksum is at the end, so no key is verified before [`Reader::next_key`] has
/// returned `None`. After an error, only [`Reader::skip_unsupported`] may be used.
pub struct Reader<R> {
    input: Input<R>,
    version: u16,
    database: u64,
    /// The type code of the value that comes next.
    unread: Option<u8>,
    skipped: Skipped,
}

impl<R: Read> Reader<R> {
    /// Reads the signature. `source` should be buffered. A string or block may have up to `string_len_max` bytes after
    /// decompression.
    ///
    /// # Errors
    /// If the input is no dump, or its version is unknown.
    pub fn new(source: R, string_len_max: usize) -> Result<Self, Error> {
        let mut input = Input::new(source, string_len_max);
        let name: [u8; 5] = input.array().map_err(|error| match error.cause {
            Cause::Truncated => Error { cause: Cause::NotRdb, ..error },
            _ => error,
        })?;
        if ![b"REDIS", b"VALKE"].contains(&&name) {
            return Err(input.fail(Cause::NotRdb));
        }
        input.is_valkey = &name == b"VALKE";
        let rest: [u8; 4] = input.array()?;
        let digits = if input.is_valkey { rest.strip_prefix(b"Y") } else { Some(&rest[..]) };
        let Some(digits) = digits.filter(|digits| digits.iter().all(u8::is_ascii_digit)) else {
            return Err(input.fail(Cause::NotRdb));
        };
        let version = digits.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0'));
        match (input.is_valkey, version) {
            (false, 1..=REDIS_VERSION_MAX) | (true, VALKEY_VERSION) => {}
            _ => return Err(input.fail(Cause::Version(version))),
        }
        Ok(Self { input, version, database: 0, unread: None, skipped: Skipped::default() })
    }

    /// Bytes that were read.
    pub const fn offset(&self) -> u64 {
        self.input.offset
    }

    /// Ends the reading, and returns the parts that were skipped.
    pub fn into_skipped(self) -> Skipped {
        Skipped { streams_with_producers: self.input.streams_with_producers, ..self.skipped }
    }

    /// Returns the next key, or `None` after the checksum. Skips the previous value if it was not read.
    ///
    /// # Errors
    /// If the file is damaged, or the key's type is not supported.
    pub fn next_key(&mut self) -> Result<Option<Key>, Error> {
        self.timed_items(|_, _| Ok::<(), Error>(()))?;
        self.input.key = None;
        let mut expires_at_ms = None;
        loop {
            let input = &mut self.input;
            match input.byte()? {
                END => return self.end().map(|()| None),
                SELECT => self.database = input.number()?,
                EXPIRES_AT_MS => expires_at_ms = Some(input.time()?),
                EXPIRES_AT_S => {
                    expires_at_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000);
                }
                FREQUENCY => _ = input.byte()?,
                IDLE => _ = input.number()?,
                RESIZE => _ = (input.number()?, input.number()?),
                SLOT_INFO => _ = (input.number()?, input.number()?, input.number()?),
                AUX => {
                    let (name, value) = (input.string()?, input.string()?);
                    let fields = &mut self.skipped.fields;
                    if fields.len() < FIELDS_MAX && name.len() + value.len() <= FIELD_LEN_MAX {
                        fields.push((name, value));
                    }
                }
                FUNCTION => {
                    input.string()?;
                    self.skipped.functions += 1;
                }
                TEMPLATE if !input.is_valkey => template::define(input)?,
                MODULE_AUX => self.skip_module_data()?,
                code @ (FUNCTION_DRAFT | KEY_META) => {
                    let what = match (code, input.is_valkey) {
                        (FUNCTION_DRAFT, _) => "functions of release candidates of Redis 7.0",
                        (_, true) => "unfinished migrations of slots",
                        (_, false) => "keys with metadata of modules",
                    };
                    return Err(input.fail(Cause::Unsupported(what)));
                }
                code => {
                    let (database, name) = (self.database, input.string()?);
                    input.key = Some((database, name.clone()));
                    self.unread = Some(code);
                    let kind = decode::kind(input, code)?;
                    return Ok(Some(Key { database, name, kind, expires_at_ms }));
                }
            }
        }
    }

    /// Passes the items of the last key's value to `each`. Old releases have written collections without any item.
    ///
    /// # Errors
    /// If the value is damaged or not supported, and the first error of `each`.
    pub fn items<E: From<Error>>(
        &mut self,
        mut each: impl FnMut(Item<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.unread.take().map_or(Ok(()), |code| {
            decode::value(&mut self.input, code, false, &mut |item, _| each(item))
        })
    }

    /// As [`Reader::items`], but accepts fields that expire.
    ///
    /// # Errors
    /// As [`Reader::items`].
    pub fn timed_items<E: From<Error>>(
        &mut self,
        mut each: impl FnMut(Item<'_>, Option<u64>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.unread
            .take()
            .map_or(Ok(()), |code| decode::value(&mut self.input, code, true, &mut each))
    }

    /// Skips the array or the module's value for which [`Reader::next_key`] has returned `error`, so that the reader can
    /// continue. Returns false for any other error.
    ///
    /// # Errors
    /// If the value is damaged.
    pub fn skip_unsupported(&mut self, error: &Error) -> Result<bool, Error> {
        match (self.unread.take(), &error.cause) {
            (Some(MODULE), Cause::Module(_)) => skip::module_data(&mut self.input).map(|()| true),
            (Some(ARRAY), Cause::Unsupported(_)) => skip::array(&mut self.input).map(|()| true),
            _ => Ok(false),
        }
    }

    fn skip_module_data(&mut self) -> Result<(), Error> {
        let (input, modules) = (&mut self.input, &mut self.skipped.modules);
        let name = input.module_name()?;
        if modules.len() < FIELDS_MAX && !modules.contains(&name) {
            modules.push(name);
        }
        skip::module_data(input)
    }

    fn end(&mut self) -> Result<(), Error> {
        if self.version >= CHECKSUM_SINCE {
            let (found, expected) =
                (self.input.checksum(), u64::from_le_bytes(self.input.array()?));
            // Redis writes zero with `rdbchecksum no`.
            if expected != 0 && expected != found {
                return Err(self.input.fail(Cause::Checksum { expected, found }));
            }
        }
        self.input.end()
    }
}
