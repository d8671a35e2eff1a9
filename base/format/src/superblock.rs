//! The superblock of a store, in the file `store`. Creating a store ends by renaming this file into place. The file
//! holds two copies, in blocks 0 and 1.

use crate::block::BLOCK_SIZE;
use crate::check;
use crate::checksum::Seed;
use crate::feature::Feature;
use crate::layout::layout;
use crate::reason::Reason;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a store.
pub const STORE_MAGIC: u32 = u32::from_le_bytes(*b"SCAS");
/// Required features that this build knows.
pub const FEATURES_REQUIRED: u64 = Feature::mask(Feature::ALL);
/// Required features that are set when a store is created, or when an older store is opened for
/// writing.
pub const FEATURES_NEW: u64 = FEATURE_SIZED_SEGMENTS | FEATURE_SMALL_TABLES | FEATURE_SORTED_FILES;
/// Slot pages are written twice: to the double-write area and in place.
pub const FEATURE_TORN_PAGE_PROTECTION: u64 = Feature::TORN_PAGE_PROTECTION.bit;
/// The store is a copy that follows a leader; only the follower writes to it.
pub const FEATURE_COPY: u64 = Feature::COPY.bit;
/// Segment files have individual lengths instead of one fixed size.
pub const FEATURE_SIZED_SEGMENTS: u64 = Feature::SIZED_SEGMENTS.bit;
/// Fixed tables may have their slots in the manifest instead of files.
pub const FEATURE_SMALL_TABLES: u64 = Feature::SMALL_TABLES.bit;
/// Ordered cask tables may have their rows in sorted files.
pub const FEATURE_SORTED_FILES: u64 = Feature::SORTED_FILES.bit;
/// The served keys may have types and databases that earlier builds would misread.
pub const FEATURE_REDIS_TYPES: u64 = Feature::REDIS_TYPES.bit;
/// Name of an empty, hidden cask table. A store sets [`FEATURE_REDIS_TYPES`] before it logs the
/// creation of this table, so the feature reaches every copy that the table reaches.
pub const REDIS_TYPES_TABLE: &str = Feature::REDIS_TYPES.table.unwrap();
/// Tables may have [write guards](crate::guards), and may have been renamed.
pub const FEATURE_GUARDS: u64 = Feature::GUARDS.bit;
/// The store has users of the Redis server, whose permissions earlier builds would ignore.
pub const FEATURE_REDIS_USERS: u64 = Feature::REDIS_USERS.bit;
/// Name of the hidden cask table with these users. It stands for [`FEATURE_REDIS_USERS`], as
/// [`REDIS_TYPES_TABLE`] does for its feature.
pub const REDIS_USERS_TABLE: &str = Feature::REDIS_USERS.table.unwrap();
/// Required feature: the store has, or has had, a large table.
pub const FEATURE_LARGE_TABLES: u64 = Feature::LARGE_TABLES.bit;
/// Optional feature: the store was restored from a backup or a copy, and has begun no epoch since.
pub const OPTIONAL_RESTORED: u64 = 1;
/// Maximum number of shards in a store.
pub const SHARD_COUNT_MAX: u32 = 255;
/// Maximum length in bits of the key prefix that selects a shard (see
/// [`crate::checksum::route_hash_prefix`]).
pub const SHARD_PREFIX_BITS_MAX: u32 = 64;
/// Smallest segment, in bytes.
pub const SEGMENT_SIZE_MIN: u64 = 16 << 10;
/// Largest segment, in bytes.
pub const SEGMENT_SIZE_MAX: u64 = 1 << 30;
/// Minimum number of segments in a shard's log.
pub const SEGMENT_COUNT_MIN: u32 = 4;
/// Size of the superblock file in bytes.
pub const SUPERBLOCK_FILE_SIZE: usize = 2 * BLOCK_SIZE;

layout! {
    /// The superblock.
    Superblock = 160 {
        checksum: U64 = "XXH3-64 of bytes 8 to 160; seed: magic",
        magic: U32 = "`SCAS`",
        version: U16 = "format version",
        reserved: U16 = "zero",
        features_required: U64 = "a build that does not know one of these refuses the store",
        features_optional: U64 = "a build that does not know one of these ignores it",
        store: [u8; 16] = "store id",
        node: [u8; 16] = "node id: this copy of the store",
        secret: [u8; 32] = "seed of in-memory hashes",
        shard_count: U32 = "shards",
        shard_prefix_bits: U32 = "bits of a key that choose its shard; 0 for the whole key",
        segment_size: U64 = "bytes of a log segment",
        segment_count: U32 = "most segments of a shard's log",
        reserved2: U32 = "zero",
        lock_identity: U64 = "inode of the lock file: tells a copied directory",
        created_ms: U64 = "creation, milliseconds since 1970",
        tail: [u8; 24] = "zero",
    }
}

impl Superblock {
    /// Sets the magic number, the version and the checksum.
    pub fn seal(&mut self) {
        self.magic = U32::new(STORE_MAGIC);
        self.version = U16::new(crate::FORMAT_VERSION);
        self.checksum = U64::new(Seed::header(STORE_MAGIC).checksum(&self.as_bytes()[8..]));
    }

    /// Encodes the file, with both copies of the superblock.
    #[must_use]
    pub fn encode_file(&self) -> Vec<u8> {
        let mut bytes = vec![0; SUPERBLOCK_FILE_SIZE];
        bytes[..Self::SIZE].copy_from_slice(self.as_bytes());
        bytes[BLOCK_SIZE..BLOCK_SIZE + Self::SIZE].copy_from_slice(self.as_bytes());
        bytes
    }

    /// Decodes the file. Returns the superblock and, if one of its two copies is damaged, the
    /// reason.
    ///
    /// # Errors
    /// Fails if neither copy is valid, if the two valid copies differ, or if either copy comes from a newer build.
    pub fn decode_file(bytes: &[u8]) -> Result<(Self, Option<Reason>), Reason> {
        let second = bytes.get(BLOCK_SIZE..).unwrap_or_default();
        let newer =
            |reason: &Reason| matches!(reason, Reason::Version { .. } | Reason::Unknown { .. });
        match (Self::decode(bytes), Self::decode(second)) {
            // A copy written by a newer build is not damage, so report it even if the other copy is
            // valid.
            (Err(reason), _) | (_, Err(reason)) if newer(&reason) => Err(reason),
            (Ok(first), Ok(second)) if first == second => Ok((first, None)),
            (Ok(_), Ok(_)) => Err(Reason::Checksum { what: "pair of superblocks" }),
            (Ok(first), Err(reason)) => Ok((first, Some(reason))),
            (Err(reason), Ok(second)) => Ok((second, Some(reason))),
            (Err(reason), Err(_)) => Err(reason),
        }
    }

    /// Reads one copy.
    ///
    /// # Errors
    /// Fails if `bytes` does not start with a valid superblock.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let (block, _) = check::front::<Self>(bytes)?;
        block.check().map(|()| block)
    }

    /// Validates the superblock, including its version and required features. Returns the first
    /// violated rule, if any.
    #[must_use]
    pub fn invalid(&self) -> Option<Reason> {
        self.check().err()
    }

    fn check(&self) -> Result<(), Reason> {
        check::magic(STORE_MAGIC, self.magic.get())?;
        check::checksum("superblock", Seed::header(STORE_MAGIC), self.as_bytes())?;
        check::version(self.version.get())?;
        let unknown = self.features_required.get() & !FEATURES_REQUIRED;
        if unknown != 0 {
            return Err(Reason::Unknown { what: "required features", found: unknown });
        }
        let shards = self.shard_count.get();
        if shards == 0 || shards > SHARD_COUNT_MAX {
            return Err(Reason::range("shards", shards, SHARD_COUNT_MAX));
        }
        check::at_most("shard prefix bits", self.shard_prefix_bits.get(), SHARD_PREFIX_BITS_MAX)?;
        let size = self.segment_size.get();
        if !size.is_multiple_of(BLOCK_SIZE as u64)
            || !(SEGMENT_SIZE_MIN..=SEGMENT_SIZE_MAX).contains(&size)
        {
            return Err(Reason::range("segment size", size, SEGMENT_SIZE_MAX));
        }
        if self.segment_count.get() < SEGMENT_COUNT_MIN {
            return Err(Reason::range("segment count", self.segment_count.get(), u32::MAX));
        }
        if self.reserved.get() != 0 || self.reserved2.get() != 0 || self.tail != [0; 24] {
            return Err(Reason::Reserved { what: "superblock" });
        }
        Ok(())
    }
}
