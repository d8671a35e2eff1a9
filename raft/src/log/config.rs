//! Configuration of a Raft log.

use crate::error::{Error, Result};
use slotcask_format::BLOCK_SIZE;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_format::superblock::{SEGMENT_COUNT_MIN, SEGMENT_SIZE_MAX, SEGMENT_SIZE_MIN};
use slotcask_io::Env;
use slotcask_log::LogConfig;
use std::time::Duration;

/// Bytes that may accumulate for the next flush while the current one is being written. A large value saves syncs when
/// thousands of entries are in flight.
const GATHER_SIZE: u64 = 2 << 20;

/// Configuration of a [`crate::RaftLog`]. Begin with `default()`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RaftLogConfig {
    /// Size of a segment in bytes, a multiple of 4096. An existing log keeps its size. Default: 32 MiB.
    pub segment_size: u64,
    /// Maximum size of the log in bytes. A full log refuses appends with [`Error::Full`] until a group purges entries.
    /// Default: 4 GiB.
    pub size_max: u64,
    /// Maximum number of payloads in memory. Default: 100,000.
    pub cache_items_max: usize,
    /// Maximum bytes of payloads in memory. Default: 64 MiB.
    pub cache_size_max: usize,
    /// Maximum delay before writes are flushed without a request. After the same idle time, an empty flush is appended,
    /// so that recovery can tell corruption of the last flush from a torn write. Default: 20 ms.
    pub flush_interval: Duration,
    /// Start threads that flush, prepare segments and free space. Without them, the application calls
    /// [`crate::RaftLog::poll`]. Default: true.
    pub background: bool,
    /// Keys that encrypt the log's files. Default: none.
    #[cfg(feature = "encryption")]
    pub encryption: Option<slotcask::EncryptionKeys>,
}

impl Default for RaftLogConfig {
    fn default() -> Self {
        Self {
            segment_size: 32 << 20,
            size_max: 4 << 30,
            cache_items_max: 100_000,
            cache_size_max: 64 << 20,
            flush_interval: Duration::from_millis(20),
            background: true,
            #[cfg(feature = "encryption")]
            encryption: None,
        }
    }
}

impl RaftLogConfig {
    /// Encrypts the log's files, as [`slotcask::Options::encryption`] does for a store. Needs the cargo feature
    /// `encryption`.
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn encryption(mut self, keys: slotcask::EncryptionKeys) -> Self {
        self.encryption = Some(keys);
        self
    }

    /// Adds the keys of this configuration to `env`, unless it encrypts already.
    pub(crate) fn encrypting(&self, env: Env) -> Env {
        #[cfg(feature = "encryption")]
        if let Some(keys) = &self.encryption {
            return keys.wrap(env);
        }
        env
    }

    /// Sets [`RaftLogConfig::segment_size`].
    #[must_use]
    pub const fn segment_size(mut self, bytes: u64) -> Self {
        self.segment_size = bytes;
        self
    }

    /// Sets [`RaftLogConfig::size_max`].
    #[must_use]
    pub const fn size_max(mut self, bytes: u64) -> Self {
        self.size_max = bytes;
        self
    }

    /// Sets [`RaftLogConfig::cache_items_max`] and [`RaftLogConfig::cache_size_max`].
    #[must_use]
    pub const fn cache(mut self, items: usize, bytes: usize) -> Self {
        (self.cache_items_max, self.cache_size_max) = (items, bytes);
        self
    }

    /// Sets [`RaftLogConfig::flush_interval`].
    #[must_use]
    pub const fn flush_interval(mut self, interval: Duration) -> Self {
        self.flush_interval = interval;
        self
    }

    /// Sets [`RaftLogConfig::background`].
    #[must_use]
    pub const fn background(mut self, background: bool) -> Self {
        self.background = background;
        self
    }

    /// Configuration of the underlying log.
    pub(crate) fn of_log(&self, segment_size: u64) -> Result<LogConfig> {
        let bad = |what, found, rule| Err(Error::Config { what, found, rule });
        if !segment_size.is_multiple_of(BLOCK_SIZE as u64)
            || !(SEGMENT_SIZE_MIN..=SEGMENT_SIZE_MAX).contains(&segment_size)
        {
            return bad(
                "segment_size",
                segment_size,
                "whole blocks of 4096 bytes, from 16 KiB to 1 GiB",
            );
        }
        let count = self.size_max / segment_size;
        if count < u64::from(SEGMENT_COUNT_MIN) {
            return bad("size_max", self.size_max, "room for at least 4 segments");
        }
        let log = LogConfig::new(segment_size, u32::try_from(count).unwrap_or(u32::MAX));
        let gather_size = (segment_size - SEGMENT_DATA_OFFSET).min(GATHER_SIZE) as usize;
        Ok(LogConfig { gather_size, ..log })
    }
}
