//! One flush: a block-aligned, padded run of records that is written once and then synced.
//!
//! Invariants:
//!  - A flush lies within one segment and is never overwritten.
//!  - `checksum` covers the header, and `body_checksum` every byte after it, including padding.
//!    Stale sectors of an earlier flush therefore cannot pass as the body of a new header.
//!  - `durable_sequence` is the watermark: the last sequence known to be durable when the flush was
//!    written.
//!  - A flush of a wave ends with the wave's position: the last sequence of every shard in that wave or an earlier one.

use crate::block::{BLOCK_SIZE, round_up};
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::record::RecordHeader;
use crate::superblock::SHARD_COUNT_MAX;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a flush header.
pub const FLUSH_MAGIC: u32 = u32::from_le_bytes(*b"SCFL");
/// Maximum size in bytes of a flush of independent records.
pub const FLUSH_SIZE_MAX: usize = 4 << 20;
/// Maximum size in bytes of a flush that holds a single atomic batch or record.
pub const BATCH_LEN_MAX: usize = 32 << 20;

/// Flag of the first flush after an opening. That flush rewrites the accepted records above the
/// watermark.
pub const FLUSH_RESTART: u16 = 1;
/// Flag of an empty flush, whose watermark proves that the previous flush is durable.
pub const FLUSH_IDLE: u16 = 2;
/// Flag of the empty flush that a clean close may write. With waves, it repeats the position of the last durable wave.
pub const FLUSH_CLOSE: u16 = 4;
/// Flag of a flush that a merge has written. Its records are copies, and their sequences have gaps.
pub const FLUSH_MERGED: u16 = 8;
const FLAGS_KNOWN: u16 = FLUSH_RESTART | FLUSH_IDLE | FLUSH_CLOSE | FLUSH_MERGED;

layout! {
    /// Header of a flush, at a block boundary.
    FlushHeader = 96 {
        checksum: U64 = "XXH3-64 of bytes 8 to 96; seed: store, shard, generation, offset",
        body_checksum: U64 = "XXH3-64 of everything behind the header up to the padded end; same seed",
        magic: U32 = "`SCFL`",
        version: U16 = "format version",
        flags: U16 = "1 restart, 2 idle, 4 close, 8 merged",
        generation: U64 = "generation of the segment",
        offset: U64 = "offset of this header in the segment, bytes",
        first_sequence: U64 = "sequence of the first record, or of the next one when there is none",
        count: U32 = "records",
        length: U32 = "bytes of records, without padding",
        epoch: U32 = "epoch of the writer",
        wave_shards: U32 = "shards in the position of the wave, which follows the records as one u64 for each; 0 outside of waves",
        durable_sequence: U64 = "watermark: highest sequence known to be durable",
        manifest_sequence: U64 = "highest manifest record known to be durable",
        previous: U64 = "checksum of the flush header before this one",
        time_floor_ms: U64 = "time of the writer, by which values vanish: milliseconds since 1970, never going back",
    }
}

/// Bytes of the position of a wave in a store with this many shards.
#[must_use]
pub const fn position_len(shards: usize) -> usize {
    shards * size_of::<u64>()
}

/// Seed of the flushes of one segment.
#[must_use]
pub fn flush_seed(store: StoreId, shard: u8, generation: u64) -> Seed {
    Seed::store(store).narrow(FLUSH_MAGIC, u64::from(shard)).narrow(FLUSH_MAGIC, generation)
}

impl FlushHeader {
    /// Bytes that the flush takes on disk, padding included.
    #[must_use]
    pub fn size(&self) -> usize {
        round_up(Self::SIZE + self.length.get() as usize + self.position_len())
    }

    /// Bytes of the wave's position, which follows the records.
    #[must_use]
    pub fn position_len(&self) -> usize {
        position_len(self.wave_shards.get() as usize)
    }

    /// The position of the flush's wave; `None` outside of waves. `body` is everything after the header.
    #[must_use]
    pub fn position(&self, body: &[u8]) -> Option<Vec<u64>> {
        let bytes = body.get(self.length.get() as usize..)?.get(..self.position_len())?;
        let position = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        (!bytes.is_empty()).then(|| position.collect())
    }

    /// Returns the sequence after the last record. Saturates at `u64::MAX`, which happens only for
    /// headers that [`FlushHeader::invalid`] rejects.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.first_sequence.get().saturating_add(u64::from(self.count.get()))
    }

    /// Computes and sets both checksums. `body` is everything after the header, including padding.
    pub fn seal(&mut self, segment_seed: Seed, body: &[u8]) {
        let seed = segment_seed.at(self.offset.get());
        self.body_checksum = U64::new(seed.checksum(body));
        self.checksum = U64::new(seed.checksum(&self.as_bytes()[8..]));
    }

    /// Validates this header for `offset` of a segment with the given seed, generation and size.
    /// Returns the first violated rule, if any.
    #[must_use]
    pub fn invalid(
        &self,
        segment_seed: Seed,
        generation: u64,
        offset: u64,
        segment_size: u64,
    ) -> Option<Reason> {
        self.check(segment_seed, generation, offset, segment_size).err()
    }

    fn check(&self, seed: Seed, generation: u64, offset: u64, end_max: u64) -> Result<(), Reason> {
        check::magic(FLUSH_MAGIC, self.magic.get())?;
        check::checksum("flush header", seed.at(offset), self.as_bytes())?;
        check::version(self.version.get())?;
        if self.flags.get() & !FLAGS_KNOWN != 0 {
            return Err(Reason::Unknown {
                what: "flush flags",
                found: u64::from(self.flags.get()),
            });
        }
        let may_name_wave = self.count.get() > 0 || self.flags.get() == FLUSH_CLOSE;
        let max = if may_name_wave { SHARD_COUNT_MAX } else { 0 };
        check::at_most("shards of a wave", self.wave_shards.get(), max)?;
        check::equal("segment generation", generation, self.generation.get())?;
        check::equal("flush offset", offset, self.offset.get())?;
        check::at_most("flush offset", offset, offset / BLOCK_SIZE as u64 * BLOCK_SIZE as u64)?;
        check::at_most("flush end", offset.saturating_add(self.size() as u64), end_max)?;
        // Reject a record count that could not fit in the flush.
        let (count, length) = (self.count.get(), self.length.get());
        check::at_most("flush records", count, length / RecordHeader::SIZE as u32)?;
        if count == 0 {
            check::equal("flush length", 0, length)?;
        }
        let first = self.first_sequence.get();
        if first == 0 || first.checked_add(u64::from(count)).is_none() {
            return Err(Reason::range("first sequence", first, u64::MAX));
        }
        check::at_most("watermark", self.durable_sequence.get(), first - 1)
    }

    /// Returns whether `body` matches the body checksum. `body` is everything after the header,
    /// including padding.
    #[must_use]
    pub fn body_is_valid(&self, segment_seed: Seed, body: &[u8]) -> bool {
        segment_seed.at(self.offset.get()).checksum(body) == self.body_checksum.get()
    }
}
