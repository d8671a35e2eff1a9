//! The filter of a layer file: a Bloom filter whose bits for one key lie in one line of 64 bytes
//! (Putze, Sanders and Singler: Cache-, Hash- and Space-Efficient Bloom Filters, 2007).

use crate::reason::Reason;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const LINE: usize = 64;

/// The hash of a key for filters. Its seed makes it independent of the key's shard.
#[must_use]
#[inline]
pub fn filter_hash(key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, super::LAYER_MAGIC.into())
}

/// The line of a key, and its bit in each 8 bytes of that line.
#[inline(always)]
fn bits(hash: u64, lines: usize) -> (usize, [u64; 8]) {
    let mixed = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    (
        (((hash >> 32) * lines as u64) >> 32) as usize,
        std::array::from_fn(|word| 1 << (mixed >> (6 * word) & 63)),
    )
}

/// A set of keys that may claim to have others, too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter(Box<[u8]>);

impl Filter {
    /// Builds the filter of the keys with these hashes.
    #[must_use]
    pub fn build(hashes: &[u64], bits_per_key: usize) -> Self {
        let len = (hashes.len() * bits_per_key).div_ceil(8 * LINE).max(1) * LINE;
        let mut bytes = vec![0; len];
        let (lines, _) = bytes.as_chunks_mut::<LINE>();
        for hash in hashes {
            let (line, bits) = bits(*hash, lines.len());
            for (word, bit) in lines[line].as_chunks_mut().0.iter_mut().zip(bits) {
                *word = (u64::from_le_bytes(*word) | bit).to_le_bytes();
            }
        }
        Self(bytes.into())
    }

    /// Reads the body of a block.
    ///
    /// # Errors
    /// Fails if the body is empty, or not whole lines.
    pub fn decode(body: &[u8]) -> Result<Self, Reason> {
        if body.is_empty() || !body.len().is_multiple_of(LINE) {
            return Err(Reason::Unknown { what: "length of a filter", found: body.len() as u64 });
        }
        Ok(Self(body.into()))
    }

    /// The body of its block.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.0
    }

    /// The bytes that hold the bits of the key with this hash.
    #[must_use]
    #[inline]
    pub fn line_of(&self, hash: u64) -> &[u8; LINE] {
        let (lines, _) = self.0.as_chunks::<LINE>();
        &lines[bits(hash, lines.len()).0]
    }

    /// Returns false only if the set lacks the key with this hash.
    #[must_use]
    #[inline]
    pub fn may_have(&self, hash: u64) -> bool {
        let (lines, _) = self.0.as_chunks::<LINE>();
        let (line, bits) = bits(hash, lines.len());
        lines[line]
            .as_chunks()
            .0
            .iter()
            .zip(bits)
            .all(|(word, bit)| u64::from_le_bytes(*word) & bit != 0)
    }
}
