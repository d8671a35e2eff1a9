//! Deterministic randomness for simulations.

use super::rng::Rng;
use crate::entropy::Entropy;
use parking_lot::Mutex;

/// A thread-safe source of pseudo-random bytes, determined by its seed.
#[derive(Debug)]
pub struct SimEntropy {
    rng: Mutex<Rng>,
}

impl SimEntropy {
    /// Creates a generator from `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { rng: Mutex::new(Rng::new(seed)) }
    }
}

impl Entropy for SimEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng.lock().fill(bytes);
    }
}
