//! `maxmemory` and `maxmemory-policy`: the size limit of the served keys, and the eviction policy.
//!
//! The table evicts keys by itself. Commands that need memory are refused under `noeviction`, or when the policy finds
//! no key to evict.

use parking_lot::Mutex;
use slotcask::{CaskTable, Eviction};
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

/// The policy that evicts no keys.
const NO_EVICTION: &str = "noeviction";

/// Size of a row without key and value.
const ROW_MIN: u64 = 40;

/// Units of Redis.
const UNITS: [(&str, u64); 8] = [
    ("", 1),
    ("b", 1),
    ("k", 1000),
    ("kb", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1 << 30),
];

/// A value of `maxmemory-policy`. `None` is `noeviction`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Policy(pub Option<Eviction>);

impl FromStr for Policy {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let name = name.to_ascii_lowercase();
        match Eviction::named(&name) {
            None if name != NO_EVICTION => Err(
                "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, volatile-ttl, \
                 allkeys-lru, allkeys-lfu, allkeys-random, noeviction"
                    .to_owned(),
            ),
            eviction => Ok(Self(eviction)),
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.map_or(NO_EVICTION, Eviction::name))
    }
}

/// Parses a size in the units of Redis, where `m` is a million bytes and `mb` 2^20.
pub fn parse_redis_size(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let digits = lower.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = lower.split_at(digits);
    let (_, size) = UNITS.iter().find(|(name, _)| *name == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*size)
}

/// The settings, which persist over changes of the server's role.
#[derive(Debug)]
pub struct MaxMemory {
    /// Maximum size of the keys; 0 for no limit.
    size: AtomicU64,
    policy: Mutex<Policy>,
}

impl MaxMemory {
    /// Begins with the settings of the command line.
    pub fn new(size: u64, policy: Policy) -> Self {
        Self { size: size.into(), policy: policy.into() }
    }

    /// Maximum size of the keys; 0 for no limit.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// The policy.
    pub fn policy(&self) -> Policy {
        *self.policy.lock()
    }

    /// Changes the maximum size of the keys.
    pub fn set_size(&self, size: u64, table: &CaskTable) {
        self.size.store(size, Ordering::Relaxed);
        self.apply(table, None);
    }

    /// Changes the policy. If `maxmemory` is not set, a table that was created as a cache keeps its own maximum size.
    pub fn set_policy(&self, policy: Policy, table: &CaskTable) {
        *self.policy.lock() = policy;
        self.apply(table, table.limits().size_max);
    }

    /// Applies the settings to the table of a new role. A table that was created as a cache keeps its own limits unless
    /// `maxmemory` is set.
    pub fn begin(&self, table: &CaskTable) {
        if self.size() > 0 {
            self.apply(table, None);
        }
    }

    /// Sets the table's limits. `own` is the maximum size to use if `maxmemory` is not set.
    fn apply(&self, table: &CaskTable, own: Option<u64>) {
        let (Policy(eviction), before) = (self.policy(), table.limits());
        let mut limits = before;
        limits.size_max = match self.size() {
            0 => own,
            size => eviction.and(Some(size)),
        };
        limits.eviction = eviction.unwrap_or_default();
        if limits != before {
            table.set_limits(limits);
        }
    }

    /// Returns whether the keys exceed the limit and none may be evicted.
    pub fn is_exceeded(&self, table: &CaskTable) -> bool {
        let max = self.size();
        // A limit below the smallest row leaves no room in an empty table either.
        max > 0
            && table.size().max(ROW_MIN) > max
            && (self.policy().0.is_none() || !table.make_room())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_units_of_redis() {
        for (text, size) in [("0", 0), ("100", 100), ("1k", 1000), ("1Kb", 1024), ("2mb", 2 << 20)]
        {
            assert_eq!(parse_redis_size(text), Some(size), "{text}");
        }
        for text in ["", "mb", "-1", "1tb", "1 mb", "99999999999gb"] {
            assert_eq!(parse_redis_size(text), None, "{text}");
        }
    }

    #[test]
    fn policies_are_shown_as_they_are_set() {
        for name in ["noeviction", "allkeys-lru", "volatile-ttl"] {
            assert_eq!(name.parse::<Policy>().unwrap().to_string(), name);
        }
        assert!("lru".parse::<Policy>().is_err());
    }
}
