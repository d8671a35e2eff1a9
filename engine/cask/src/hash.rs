//! Hashes of keys.

use slotcask_format::Reason;
use slotcask_format::range_delete::{KeyMark, RangeDelete, Removed};
use slotcask_format::record::Record;
use std::hash::{BuildHasherDefault, Hasher};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Number of stripes in a keydir. The first bits of a hash choose one.
pub(crate) const STRIPES: usize = 1 << STRIPE_BITS;
pub(crate) const STRIPE_BITS: u32 = 10;
const _: () = assert!(STRIPES == slotcask_format::hint::HINT_STRIPES as usize);

/// 74 bits of a key's hash, by which a keydir distinguishes keys. The seed is a secret of the store, so an attacker
/// cannot choose colliding keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash {
    /// The highest 10 bits.
    pub stripe: u16,
    /// The lowest 64 bits.
    pub stored: u64,
}

impl KeyHash {
    /// The hash of `key`.
    #[must_use]
    #[inline]
    pub fn of(seed: u64, key: &[u8]) -> Self {
        let hash = xxh3_128_with_seed(key, seed);
        Self { stripe: (hash >> (u128::BITS - STRIPE_BITS)) as u16, stored: hash as u64 }
    }

    /// The hashes of the keys that a range delete removed. `None` if the record names slots of a fixed table instead.
    ///
    /// # Errors
    /// Fails if the record's value is not a valid range delete.
    pub fn removed_by<'a>(
        record: &Record<'a>,
    ) -> Result<Option<impl ExactSizeIterator<Item = Self> + use<'a>>, Reason> {
        Ok(match RangeDelete::decode(record.value)?.removed {
            Removed::Keys(marks) => Some(marks.iter().map(|mark| Self::of_mark(*mark))),
            Removed::Slots(_) | Removed::Older => None,
        })
    }

    /// Converts from the encoding in range deletes.
    #[must_use]
    pub fn of_mark(mark: KeyMark) -> Self {
        Self { stripe: mark.stripe.get(), stored: mark.stored.get() }
    }

    /// Converts to the encoding in range deletes.
    #[must_use]
    pub fn mark(self) -> KeyMark {
        KeyMark { stripe: self.stripe.into(), stored: self.stored.into() }
    }
}

/// Hasher for maps whose keys already contain a hash. That hash uses the store's secret seed, so it
/// is not hashed again.
pub type ByHash = BuildHasherDefault<Hashed>;

/// A hasher that returns the last 64 bits written to it.
#[derive(Debug, Default)]
pub struct Hashed(u64);

impl Hasher for Hashed {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.0 = self.0.rotate_left(8) ^ u64::from(*byte));
    }

    #[inline]
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
