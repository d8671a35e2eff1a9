//! Values of any length, and the choice of keys to visit: uniform, or skewed towards popular keys.

use crate::workload::{Random, Size, mix, shuffled, value};
use std::cell::RefCell;
use std::sync::OnceLock;

/// Size of the random pool from which values are cut. It exceeds the window of block compressors, so no engine can
/// store less.
const POOL_LEN: usize = 1 << 20;
/// Maximum length of a value.
pub const VALUE_LEN_MAX: usize = 256 << 10;

fn pool() -> &'static [u8] {
    static POOL: OnceLock<Vec<u8>> = OnceLock::new();
    POOL.get_or_init(|| {
        let words = (0..((POOL_LEN + VALUE_LEN_MAX) / 8) as u64).map(mix);
        words.flat_map(u64::to_le_bytes).collect()
    })
}

/// Passes a value of `len` bytes (17 to 256 KiB) to `f`. It begins with the numbers of the key and of this write, ends
/// with the last byte of the key's number, and is random in between, except in fixed tables. Creating it costs one copy
/// for each engine.
///
/// # Panics
/// When the length is out of bounds, or `f` calls this function.
#[inline]
pub fn with_value<T>(number: u64, writing: u64, len: usize, f: impl FnOnce(&[u8]) -> T) -> T {
    thread_local! {
        static VALUE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    if len == Size::FIXED.len {
        return f(&value(number, writing));
    }
    assert!((17..=VALUE_LEN_MAX).contains(&len), "values have 17 bytes to 256 KiB");
    let from = (mix(number ^ writing << 40) as usize) % POOL_LEN;
    VALUE.with_borrow_mut(|bytes| {
        bytes.clear();
        bytes.extend_from_slice(&pool()[from..from + len]);
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        bytes[8..16].copy_from_slice(&writing.to_le_bytes());
        bytes[len - 1] = number as u8;
        f(bytes)
    })
}

/// Checks whether a value belongs to a key. Compares both ends.
#[must_use]
#[inline]
pub fn is_value_of(found: &[u8], number: u64, len: usize) -> bool {
    found.len() == len && found[..8] == number.to_le_bytes() && found[len - 1] == number as u8
}

/// Reads every byte of a value, as a program would, and returns the value. Otherwise an engine that lends its pages
/// would not load most of them.
#[inline]
pub fn read_all(value: &[u8]) -> &[u8] {
    let (words, rest) = value.as_chunks::<8>();
    let sum = words.iter().fold(0, |sum, word| sum ^ u64::from_le_bytes(*word));
    std::hint::black_box(rest.iter().fold(sum, |sum, &byte| sum ^ u64::from(byte)));
    value
}

/// The distribution of the visited keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Spread {
    /// All keys equally often.
    Uniform,
    /// By Zipf's law with exponent 0.99. The popular keys are scattered over all numbers.
    Zipf,
}

impl Spread {
    /// Both distributions.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Zipf];

    /// The name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Zipf => "zipf",
        }
    }

    /// Returns the key numbers to visit: for `Uniform` each key once in shuffled order, for `Zipf` as many random
    /// draws.
    #[must_use]
    pub fn visits(self, keys: u64, seed: u64) -> Vec<u32> {
        match self {
            Self::Uniform => shuffled(keys, seed),
            Self::Zipf => {
                let (zipf, mut random) = (Zipf::new(keys), Random::new(mix(seed)));
                (0..keys).map(|_| zipf.draw(&mut random) as u32).collect()
            }
        }
    }
}

/// Random numbers by Zipf's law (Gray et al.: Quickly Generating Billion-Record Synthetic Databases, 1994), scattered
/// as in YCSB.
#[derive(Debug, Clone, Copy)]
pub struct Zipf {
    count: u64,
    zeta: f64,
    eta: f64,
}

/// The exponent that YCSB uses.
const THETA: f64 = 0.99;

impl Zipf {
    /// Creates a generator for numbers below `count`, which is at most 2^32. Takes time proportional to `count`.
    #[must_use]
    pub fn new(count: u64) -> Self {
        let zeta_of = |n: u64| (1..=n).map(|rank| (rank as f64).powf(-THETA)).sum::<f64>();
        let (zeta, zeta_2) = (zeta_of(count), zeta_of(2));
        let eta = (1.0 - (2.0 / count as f64).powf(1.0 - THETA)) / (1.0 - zeta_2 / zeta);
        Self { count, zeta, eta }
    }

    /// The next number.
    #[inline]
    pub fn draw(&self, random: &mut Random) -> u64 {
        let u = random.below(1 << 32) as f64 / (1_u64 << 32) as f64;
        let uz = u * self.zeta;
        let rank = if uz < 1.0 {
            0
        } else if uz < 1.0 + 0.5_f64.powf(THETA) {
            1
        } else {
            (self.count as f64 * (self.eta * u - self.eta + 1.0).powf(1.0 / (1.0 - THETA))) as u64
        };
        mix(rank) % self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_told_apart() {
        for len in [17, 64, 100, VALUE_LEN_MAX] {
            assert!(with_value(7, 1, len, |value| is_value_of(value, 7, len)));
            assert!(!with_value(8, 1, len, |value| is_value_of(value, 7, len)));
        }
        let one = with_value(7, 1, 100, <[u8]>::to_vec);
        assert_ne!(one, with_value(7, 2, 100, <[u8]>::to_vec));
    }

    #[test]
    fn a_hundredth_of_the_keys_gets_most_of_the_visits() {
        let visits = Spread::Zipf.visits(100_000, 1);
        let mut counts = vec![0_u32; 100_000];
        for visit in visits {
            counts[visit as usize] += 1;
        }
        counts.sort_unstable();
        let popular: u32 = counts[99_000..].iter().sum();
        assert!((50_000..80_000).contains(&popular), "{popular}");
    }
}
