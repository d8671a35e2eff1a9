//! A key's hash and the location of its record in 16 bytes, for the lists of expiring records.

use crate::hash::{KeyHash, STRIPE_BITS};
use crate::location::Location;

/// Bits that identify a location: all except the size code and the highest two bits of the
/// generation.
const PLACE_BITS: u32 = u64::BITS - STRIPE_BITS;

/// A key's hash, and the location of its record when the entry was created. If the keydir still
/// points to that location, the record is unchanged and need not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPlace {
    /// The stripe of the hash, and some bits of the location.
    rest: u64,
    stored: u64,
}

impl KeyPlace {
    /// Combines a key's hash with the location of its record.
    #[must_use]
    #[inline]
    pub const fn new(hash: KeyHash, at: Location) -> Self {
        Self { rest: (hash.stripe as u64) << PLACE_BITS | bits_of(at), stored: hash.stored }
    }

    /// The hash of the key.
    #[must_use]
    #[inline]
    pub const fn hash(self) -> KeyHash {
        KeyHash { stripe: (self.rest >> PLACE_BITS) as u16, stored: self.stored }
    }

    /// A hash of the location, with this number of bits.
    #[must_use]
    #[inline]
    pub const fn fingerprint(self, bits: u32) -> u64 {
        self.rest.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - bits)
    }

    /// Returns whether the entry was created for location `at`.
    #[must_use]
    #[inline]
    pub const fn is_at(self, at: Location) -> bool {
        self.rest << STRIPE_BITS >> STRIPE_BITS == bits_of(at)
    }
}

const fn bits_of(at: Location) -> u64 {
    at.bits() >> 8 << STRIPE_BITS >> STRIPE_BITS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::location::GENERATION_MAX;

    #[test]
    fn a_key_is_found_at_its_place_and_at_no_other() {
        let at = |generation, offset| Location::new(generation, offset, 64).unwrap();
        for stripe in [0, 1, 1023] {
            let hash = KeyHash { stripe, stored: u64::MAX - 7 };
            for (generation, offset) in [(1, 4096), (77, 8), (GENERATION_MAX, (1 << 30) - 8)] {
                let place = KeyPlace::new(hash, at(generation, offset));
                assert_eq!(place.hash(), hash);
                assert!(place.is_at(at(generation, offset)));
                assert!(!place.is_at(at(generation, offset ^ 8)));
                assert!(!place.is_at(at(generation ^ 1, offset)));
            }
        }
        assert_eq!(size_of::<KeyPlace>(), 16);
    }
}
