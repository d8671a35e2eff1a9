//! Rows that are computed from their rank in key order, so that no phase stores keys.

use crate::engine::Outcome;
use crate::workload::mix;
use serde::{Deserialize, Serialize};

/// The rows of a table. Keys are spread evenly over all possible keys, and values are incompressible.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Workload {
    /// Number of rows.
    pub rows: u64,
    /// Bytes of a key, at least 8.
    pub key_len: usize,
    /// Bytes of a value, at least 8.
    pub value_len: usize,
    /// Seed of keys, values and orders.
    pub seed: u64,
    /// Number of 8-byte key prefixes that belong to each rank.
    stride: u64,
}

impl Workload {
    /// Describes a table of at least one row.
    #[must_use]
    pub fn new(rows: u64, key_len: usize, value_len: usize, seed: u64) -> Self {
        Self { rows, key_len, value_len, seed, stride: u64::MAX / rows }
    }

    /// Bytes of all keys and values.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.rows * (self.key_len + self.value_len) as u64
    }

    /// The first 8 bytes of a key, and the state from which the rest of the row follows.
    #[inline]
    #[expect(clippy::big_endian_bytes, reason = "keys must sort like their ranks")]
    fn head(&self, rank: u64) -> ([u8; 8], u64) {
        let state = mix(rank ^ self.seed);
        let offset = ((u128::from(state) * u128::from(self.stride)) >> 64) as u64;
        ((rank * self.stride + offset).to_be_bytes(), state)
    }

    /// A generator of rows.
    #[must_use]
    pub fn generator(&self) -> Generator {
        let words = (self.key_len + self.value_len).div_ceil(8);
        let pad = (1..words).map(|word| mix(!self.seed ^ word as u64)).collect();
        Generator { workload: *self, pad, buffer: vec![0; words * 8] }
    }

    /// Whether a row has the key prefix and the lengths of that rank. Cheap enough for a scan.
    #[inline]
    #[must_use]
    pub fn is_at(&self, rank: u64, key: &[u8], value: &[u8]) -> bool {
        rank < self.rows
            && (key.len(), value.len()) == (self.key_len, self.value_len)
            && key[..8] == self.head(rank).0
    }

    /// The rank at `position` of a random order of all ranks. `position` must be below `rows`.
    #[inline]
    #[must_use]
    pub fn shuffled(&self, position: u64) -> u64 {
        // Each step is a bijection of the numbers of `bits` bits. Repeating them until the result is a rank gives a
        // bijection of the ranks.
        let bits = self.rows.next_power_of_two().trailing_zeros().max(2);
        let (mask, mut rank) = ((1 << bits) - 1, position);
        loop {
            for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb, 0x9e37_79b9_7f4a_7c15] {
                rank = rank.wrapping_add(self.seed).wrapping_mul(factor) & mask;
                rank ^= rank >> (bits / 2);
            }
            if rank < self.rows {
                return rank;
            }
        }
    }

    /// Passes all rows to `each`, in key order.
    pub fn each_sorted(&self, mut each: impl FnMut(&[u8], &[u8]) -> Outcome<()>) -> Outcome<()> {
        let mut generator = self.generator();
        (0..self.rows).try_for_each(|rank| {
            let (key, value) = generator.row(rank);
            each(key, value)
        })
    }
}

/// Computes rows in a buffer of its own.
#[derive(Debug)]
pub struct Generator {
    workload: Workload,
    /// A random word for each word of a row after the first. XOR with the row's state hides it from compressors.
    pad: Vec<u64>,
    buffer: Vec<u8>,
}

impl Generator {
    /// Key and value of a rank.
    #[inline]
    pub fn row(&mut self, rank: u64) -> (&[u8], &[u8]) {
        let (prefix, state) = self.workload.head(rank);
        self.buffer[..8].copy_from_slice(&prefix);
        for (word, pad) in self.buffer[8..].as_chunks_mut::<8>().0.iter_mut().zip(&self.pad) {
            word.copy_from_slice(&(pad ^ state).to_le_bytes());
        }
        let (key, rest) = self.buffer.split_at(self.workload.key_len);
        (key, &rest[..self.workload.value_len])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_ascend_and_are_recognised_at_their_rank_only() {
        for (key_len, value_len) in [(8, 16), (16, 100), (11, 9)] {
            let workload = Workload::new(1000, key_len, value_len, 7);
            let (mut generator, mut previous) = (workload.generator(), Vec::new());
            for rank in 0..1000 {
                let (key, value) = generator.row(rank);
                assert!(key > previous.as_slice());
                assert!(workload.is_at(rank, key, value) && !workload.is_at(rank + 1, key, value));
                previous = key.to_vec();
            }
        }
    }

    #[test]
    fn the_random_order_has_each_rank_once() {
        for rows in [1, 2, 3, 1000, 1024, 1025] {
            let workload = Workload::new(rows, 8, 8, 7);
            let mut ranks: Vec<u64> = (0..rows).map(|at| workload.shuffled(at)).collect();
            let rises = ranks.windows(2).filter(|pair| pair[0] < pair[1]).count();
            assert!(rows < 1000 || (450..570).contains(&rises), "{rises} of {rows}");
            ranks.sort_unstable();
            assert!(ranks.into_iter().eq(0..rows));
        }
    }
}
