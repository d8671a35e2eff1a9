//! Sources of random bytes.

use std::fmt::Debug;

/// The source of random ids and secrets.
pub trait Entropy: Send + Sync + Debug {
    /// Fills `bytes` with random bytes.
    fn fill(&self, bytes: &mut [u8]);
}

/// The kernel's random numbers.
#[derive(Debug, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        crate::system::fill_random(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some systems return at most 256 bytes per call.
    #[test]
    fn a_long_buffer_is_filled_to_its_end() {
        let mut bytes = [0; 1008];
        OsEntropy.fill(&mut bytes);
        let pieces: std::collections::BTreeSet<_> = bytes.chunks(16).collect();
        assert_eq!(pieces.len(), bytes.len() / 16);
        assert!(!pieces.contains(&[0; 16][..]));
    }
}
