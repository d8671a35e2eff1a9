//! Writes the keys of a file.

use crate::codes::{CHECKSUM, END, EXPIRES_AT_MS, SELECT};
use crate::encode::{self, Body};
use crate::{Dialect, Item, Key, Kind, Version};
use crc::{Digest, Table};
use std::io::{Error, ErrorKind, Result, Write};

/// Bytes that are collected for one write.
const BUFFER_LEN: usize = 256 << 10;

/// Writes a file, with its own buffer. The file is valid only after [`Writer::finish`].
pub struct Writer<W> {
    target: W,
    digest: Digest<'static, u64, Table<16>>,
    database: Option<u64>,
    /// Set if the file may have fields with times.
    dialect: Option<Dialect>,
    /// The current value. Its bytes follow those of earlier keys that are not written yet.
    body: Body,
    /// Number of items that the current value must have.
    len: u64,
}

impl<W: Write> Writer<W> {
    /// Begins a file.
    pub fn new(target: W, version: Version) -> Self {
        let mut body = Body::new(version);
        body.bytes = format!("REDIS{:04}", version as u16).into_bytes();
        Self { target, digest: CHECKSUM.digest(), database: None, dialect: None, body, len: 0 }
    }

    /// Begins a file whose hashes may have fields that expire.
    pub fn timed(target: W, dialect: Dialect) -> Self {
        let mut writer = Self { dialect: Some(dialect), ..Self::new(target, Version::V11) };
        writer.body.bytes = match dialect {
            Dialect::Redis => format!("REDIS{:04}", dialect.number()).into_bytes(),
            Dialect::Valkey => format!("VALKEY{:03}", dialect.number()).into_bytes(),
        };
        writer
    }

    /// Begins a key whose value has `len` elements, members, fields or entries. A string has the length 1.
    ///
    /// # Errors
    /// If the previous value had another number of items than announced.
    pub fn key(&mut self, key: &Key, len: u64) -> Result<()> {
        self.timed_key(key, len, false)
    }

    /// As [`Writer::key`]. With `has_times`, the fields of a hash may have expiry times.
    ///
    /// # Errors
    /// As [`Writer::key`].
    pub fn timed_key(&mut self, key: &Key, len: u64, has_times: bool) -> Result<()> {
        self.check_value()?;
        let mut bytes = std::mem::take(&mut self.body.bytes);
        if self.database.replace(key.database) != Some(key.database) {
            bytes.push(SELECT);
            encode::number(&mut bytes, key.database);
        }
        if let Some(expires_at_ms) = key.expires_at_ms {
            bytes.push(EXPIRES_AT_MS);
            bytes.extend(expires_at_ms.to_le_bytes());
        }
        (self.body, self.len) = (Body::new(self.body.version), len);
        self.body.dialect = self.dialect.filter(|_| has_times && key.kind == Kind::Hash);
        bytes.push(self.body.code(key.kind));
        encode::string(&mut bytes, &key.name);
        self.body.count(&mut bytes, key.kind, len);
        self.body.bytes = bytes;
        Ok(())
    }

    /// Adds the next item of the current key, in the order that [`Kind`] describes.
    ///
    /// # Errors
    /// Errors of the target.
    pub fn item(&mut self, item: Item<'_>) -> Result<()> {
        self.timed_item(item, None)
    }

    /// As [`Writer::item`].
    ///
    /// # Errors
    /// Also if there is a time, and the file or the key was begun without times.
    pub fn timed_item(&mut self, item: Item<'_>, expires_at_ms: Option<u64>) -> Result<()> {
        if expires_at_ms.is_some() && self.body.dialect.is_none() {
            let reason = "a hash has fields that expire, which need RDB version 12 (Redis 7.4) or 80 (Valkey 9)";
            return Err(Error::new(ErrorKind::InvalidData, reason));
        }
        self.body.push(item, expires_at_ms);
        if self.body.bytes.len() >= BUFFER_LEN { self.write() } else { Ok(()) }
    }

    /// Writes the end and the checksum, and returns the target.
    ///
    /// # Errors
    /// As [`Writer::key`] and [`Writer::item`].
    pub fn finish(mut self) -> Result<W> {
        self.check_value()?;
        self.body.bytes.push(END);
        self.write()?;
        self.target.write_all(&self.digest.finalize().to_le_bytes())?;
        self.target.flush().map(|()| self.target)
    }

    fn write(&mut self) -> Result<()> {
        self.digest.update(&self.body.bytes);
        self.target.write_all(&self.body.bytes)?;
        self.body.bytes.clear();
        Ok(())
    }

    fn check_value(&self) -> Result<()> {
        let (expected, found) = (self.len, self.body.len);
        let reason = match self.body.has_overflowed {
            true => "100 consecutive entries of a stream exceed 4 GiB".to_owned(),
            false if expected != found => format!("a value of length {expected} has {found} items"),
            false => return Ok(()),
        };
        Err(Error::new(ErrorKind::InvalidData, reason))
    }
}
