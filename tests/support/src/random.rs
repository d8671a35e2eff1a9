//! Seeds, and random numbers that stay the same for each seed.

/// SplitMix64 (Steele, Lea, Flood 2014). Pinned seeds and the searches for planted bugs rely on its exact numbers. Other
/// tests can use `fastrand`.
#[derive(Debug, Clone)]
pub struct Random(pub u64);

impl Random {
    /// Returns the next number.
    pub fn word(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// Returns a number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.word() % bound.max(1)
    }
}

/// Returns the number in an environment variable, if it is set. Panics if it holds other text.
pub fn number_in(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect(variable))
}

/// Runs `live` with the seeds from 1 to `count`. With `SLOTCASK_SEED`, runs that seed alone, or `SLOTCASK_SEEDS` seeds
/// from it on. The first failure panics.
pub fn with_seeds(count: u64, live: impl Fn(u64)) {
    let seeds = match number_in("SLOTCASK_SEED") {
        Some(seed) => seed..seed + seed_count(1),
        None => 1..count + 1,
    };
    for seed in seeds {
        println!("SLOTCASK_SEED={seed}");
        crate::planted::begin_case();
        live(seed);
    }
}

/// Number of seeds to try: `SLOTCASK_SEEDS`, or `default`.
pub fn seed_count(default: u64) -> u64 {
    number_in("SLOTCASK_SEEDS").unwrap_or(default)
}
