//! The numbers of the format.

use crate::Kind;
use crc::{CRC_64_REDIS, Crc, Table};

/// The CRC-64 of Redis, with tables that process 16 bytes at a time.
pub static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The newest version that is read: that of Redis 8.10.
pub const REDIS_VERSION_MAX: u16 = 15;
/// The version of Valkey 9.0 and 9.1. Older releases of Valkey write the version of Redis 7.2.
pub const VALKEY_VERSION: u16 = 80;
/// The first version whose files end with a checksum.
pub const CHECKSUM_SINCE: u16 = 5;
/// The first version of Redis that sends payloads with a checksum of zero to its replicas.
pub const UNCHECKED_SINCE: u16 = 15;

/// A version that can be written. Later releases of Redis, and Valkey, read each of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// Redis 5. Streams lose their counters, from which Redis computes the lag of groups.
    V9 = 9,
    /// Redis 7.0. Consumers of streams lose the time of their last successful read.
    V10 = 10,
    /// Redis 7.2.
    V11 = 11,
}

impl Version {
    /// Returns the version with this number, if it can be written.
    #[must_use]
    pub fn of(number: u16) -> Option<Self> {
        [Self::V9, Self::V10, Self::V11].into_iter().find(|version| *version as u16 == number)
    }

    /// The type code under which a value is written.
    pub(crate) const fn code(self, kind: Kind) -> u8 {
        match (kind, self) {
            (Kind::String, _) => STRING,
            (Kind::List, _) => LIST,
            (Kind::Set, _) => SET,
            (Kind::SortedSet, _) => ZSET_BINARY,
            (Kind::Hash, _) => HASH,
            (Kind::Stream, Self::V9) => STREAM_1,
            (Kind::Stream, Self::V10) => STREAM_2,
            (Kind::Stream, Self::V11) => STREAM_3,
        }
    }
}

/// A format for hashes whose fields expire. Neither server reads that of the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// Version 12, for Redis 7.4 and later.
    #[default]
    Redis,
    /// Version 80, for Valkey 9 and later.
    Valkey,
}

impl Dialect {
    /// The number of the version. All other values are written as in [`Version::V11`].
    #[must_use]
    pub const fn number(self) -> u16 {
        match self {
            Self::Redis => 12,
            Self::Valkey => VALKEY_VERSION,
        }
    }

    /// Returns the format with this number.
    #[must_use]
    pub fn of(number: u16) -> Option<Self> {
        [Self::Redis, Self::Valkey].into_iter().find(|dialect| dialect.number() == number)
    }
}

/// The latest expiry time of a field that Redis loads.
pub const REDIS_FIELD_TIME_MAX: u64 = (1 << 48) - 1;

// First bytes of lengths and strings.
pub const LEN_32: u8 = 0x80;
pub const LEN_64: u8 = 0x81;
pub const INT_8: u8 = 0xc0;
pub const INT_16: u8 = 0xc1;
pub const INT_32: u8 = 0xc2;
pub const COMPRESSED: u8 = 0xc3;

// Type codes.
pub const STRING: u8 = 0;
pub const LIST: u8 = 1;
pub const SET: u8 = 2;
pub const ZSET_TEXT: u8 = 3;
pub const HASH: u8 = 4;
pub const ZSET_BINARY: u8 = 5;
pub const MODULE_DRAFT: u8 = 6;
pub const MODULE: u8 = 7;
pub const HASH_ZIPMAP: u8 = 9;
pub const LIST_ZIPLIST: u8 = 10;
pub const SET_INTSET: u8 = 11;
pub const ZSET_ZIPLIST: u8 = 12;
pub const HASH_ZIPLIST: u8 = 13;
pub const LIST_ZIPLISTS: u8 = 14;
pub const STREAM_1: u8 = 15;
pub const HASH_LISTPACK: u8 = 16;
pub const ZSET_LISTPACK: u8 = 17;
pub const LIST_LISTPACKS: u8 = 18;
pub const STREAM_2: u8 = 19;
pub const SET_LISTPACK: u8 = 20;
pub const STREAM_3: u8 = 21;
/// Valkey uses this code for its own layout of expiring fields, and none of the later codes.
pub const HASH_EXPIRING_DRAFT: u8 = 22;
pub const HASH_LISTPACK_EXPIRING_DRAFT: u8 = 23;
pub const HASH_EXPIRING: u8 = 24;
pub const HASH_LISTPACK_EXPIRING: u8 = 25;
pub const STREAM_4: u8 = 26;
pub const STREAM_5: u8 = 27;
pub const ARRAY: u8 = 28;
pub const HASH_NAMES_LISTPACK: u8 = 29;
pub const HASH_TEMPLATE_LISTPACK: u8 = 30;
pub const HASH_NAMES_STRINGS: u8 = 31;
pub const HASH_TEMPLATE_STRINGS: u8 = 32;

// Codes between the keys of a file.
pub const TEMPLATE: u8 = 242;
/// In Redis, a module's data about the next key. In Valkey, an unfinished migration of slots.
pub const KEY_META: u8 = 243;
pub const SLOT_INFO: u8 = 244;
pub const FUNCTION: u8 = 245;
pub const FUNCTION_DRAFT: u8 = 246;
pub const MODULE_AUX: u8 = 247;
pub const IDLE: u8 = 248;
pub const FREQUENCY: u8 = 249;
pub const AUX: u8 = 250;
pub const RESIZE: u8 = 251;
pub const EXPIRES_AT_MS: u8 = 252;
pub const EXPIRES_AT_S: u8 = 253;
pub const SELECT: u8 = 254;
pub const END: u8 = 255;

// Flags of a stream's entry.
pub const ENTRY_DELETED: i64 = 1;
pub const ENTRY_SAME_FIELDS: i64 = 2;
