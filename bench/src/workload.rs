//! The workload: 16-byte keys that look random, values of one length, visited in a shuffled order.
//!
//! Keys are computed from their number, so that no engine is charged for the memory of a list of keys. Loading uses
//! ascending numbers, which give keys in random order. Reads and updates use a shuffled order: slots are assigned in
//! the order of loading, and visiting them in that order would favour engines that store data in it.

use crate::engine::{Engine, Outcome, Table};
use crate::measure::ns_each;
use crate::values::{is_value_of, with_value};
use std::time::Duration;

/// A key.
pub type Key = [u8; 16];
/// A value of a fixed table.
pub type Value = [u8; 64];

/// Seed of every order and key, unless the command line gives another.
pub const SEED: u64 = 0x5107_ca5c;
/// Keys of a full run.
pub const KEYS: u64 = 2_000_000;

/// One step of SplitMix64 (Steele, Lea, Flood: Fast Splittable Pseudorandom Number Generators, 2014).
#[must_use]
#[inline]
pub const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Fills `bytes` with random ones that depend only on `seed`.
#[inline]
pub fn fill(seed: u64, bytes: &mut [u8]) {
    for (at, chunk) in bytes.chunks_mut(8).enumerate() {
        let word = mix(seed.wrapping_add(at as u64)).to_le_bytes();
        chunk.copy_from_slice(&word[..chunk.len()]);
    }
}

/// Key number `number`. Different numbers give different keys: each half is a bijection of it.
#[must_use]
#[inline]
pub fn key(number: u64) -> Key {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&mix(number).to_le_bytes());
    key[8..].copy_from_slice(&mix(number ^ SEED).to_le_bytes());
    key
}

/// A key that no table holds: the numbers from 2^40 on are never loaded.
#[must_use]
#[inline]
pub fn absent_key(number: u64) -> Key {
    key(number | 1 << 40)
}

/// Value of a key in a fixed table: the key's number, the number of this write, and the last byte of the key's number
/// at the end.
#[must_use]
#[inline]
pub fn value(number: u64, writing: u64) -> Value {
    let mut value = [0x5c; 64];
    value[..8].copy_from_slice(&number.to_le_bytes());
    value[8..16].copy_from_slice(&writing.to_le_bytes());
    value[63] = number as u8;
    value
}

/// Key and value of a fixed table.
#[must_use]
#[inline]
pub fn row(number: u64, writing: u64) -> (Key, Value) {
    (key(number), value(number, writing))
}

/// Length of the values of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// Bytes of a value.
    pub len: usize,
    /// Name of the size in reports.
    pub name: &'static str,
}

/// Maximum bytes of values per key of `--keys`: 1 GiB at 2 million keys.
const VALUE_BYTES_A_KEY: u64 = 512;

impl Size {
    /// The value size of fixed tables.
    pub const FIXED: Self = Self { len: size_of::<Value>(), name: "64 B" };
    /// 100 bytes.
    pub const SMALL: Self = Self { len: 100, name: "100 B" };
    /// 1 KiB.
    pub const MEDIUM: Self = Self { len: 1 << 10, name: "1 KiB" };
    /// 16 KiB.
    pub const LARGE: Self = Self { len: 16 << 10, name: "16 KiB" };
    /// All lengths of cask tables.
    pub const CASK: [Self; 3] = [Self::SMALL, Self::MEDIUM, Self::LARGE];

    /// Number of keys for values of this size: `keys`, or fewer if large values would fill the device.
    #[must_use]
    pub fn keys(self, keys: u64) -> u64 {
        keys.min(keys * VALUE_BYTES_A_KEY / self.len as u64).max(64)
    }

    /// The kind of table that has such values.
    #[must_use]
    pub fn table(self) -> Table {
        if self.len == Self::FIXED.len { Table::Fixed } else { Table::Cask }
    }

    /// Bytes of keys and values of `keys` keys.
    #[must_use]
    pub fn live_bytes(self, keys: u64) -> u64 {
        keys * (self.len + size_of::<Key>()) as u64
    }

    /// Cache size that holds all values of a table twice.
    #[must_use]
    pub fn cache(self, keys: u64) -> u64 {
        // An engine may need up to 256 bytes in addition to each value.
        2 * keys * (self.len as u64 + 256) + (64 << 20)
    }

    /// Puts the value of key number `number`; `writing` is the number of this write.
    #[inline(always)]
    pub fn put<E: Engine>(self, engine: &E, number: u64, writing: u64) -> Outcome<()> {
        with_value(number, writing, self.len, |value| engine.put(&key(number), value))
    }

    /// Puts all keys in the order of their numbers; returns their count.
    pub fn load<E: Engine>(self, engine: &E, keys: u64) -> Outcome<u64> {
        (0..keys).try_for_each(|number| self.put(engine, number, 0))?;
        Ok(keys)
    }

    /// Gets an existing key. Fails if it is missing, or has the value of another key.
    #[inline(always)]
    pub fn get<E: Engine>(self, reader: &E::Reader<'_>, number: u64) -> Outcome<()> {
        check(number, E::get(reader, &key(number), |found| is_value_of(found, number, self.len))?)
    }

    /// Gets existing keys. Returns the nanoseconds per get.
    pub fn gets<E: Engine>(
        self,
        reader: &E::Reader<'_>,
        numbers: &[u32],
        time_max: Duration,
    ) -> Outcome<f64> {
        ns_each(numbers, time_max, |number| self.get::<E>(reader, number))
    }
}

/// Fails unless a get has found the value of this key.
#[inline(always)]
pub fn check(number: u64, found: Option<bool>) -> Outcome<()> {
    match found {
        Some(true) => Ok(()),
        Some(false) => Err(format!("key {number} has another value").into()),
        None => Err(format!("key {number} is missing").into()),
    }
}

/// A random number generator, for loops without a fixed order of all keys.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Creates a generator whose numbers depend only on `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number below `bound`, which must not be 0 nor over 2^32.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(1);
        ((mix(self.0) >> 32) * bound) >> 32
    }
}

/// The key numbers below `count`, which is at most 2^32, in the shuffled order that `seed` gives.
#[must_use]
pub fn shuffled(count: u64, seed: u64) -> Vec<u32> {
    let mut numbers: Vec<u32> = (0..count as u32).collect();
    let mut random = Random::new(mix(seed));
    for last in (1..numbers.len()).rev() {
        numbers.swap(last, random.below(last as u64 + 1) as usize);
    }
    numbers
}

/// Splits `numbers` into `count` parts of nearly the same length.
#[must_use]
pub fn parts(numbers: &[u32], count: usize) -> Vec<&[u32]> {
    let at = |part| numbers.len() * part / count;
    (0..count).map(|part| &numbers[at(part)..at(part + 1)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_visits_each_number_once() {
        let mut numbers = shuffled(1000, 7);
        assert_ne!(numbers[..10], [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
        numbers.sort_unstable();
        assert!(numbers.iter().copied().eq(0..1000));
    }

    #[test]
    fn the_same_seed_gives_the_same_order() {
        assert_eq!(shuffled(100, 1), shuffled(100, 1));
        assert_ne!(shuffled(100, 1), shuffled(100, 2));
    }

    #[test]
    fn absent_keys_are_absent() {
        let keys: std::collections::HashSet<Key> = (0..10_000).map(key).collect();
        assert_eq!(keys.len(), 10_000);
        assert!((0..10_000).all(|number| !keys.contains(&absent_key(number))));
    }
}
