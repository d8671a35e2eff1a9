//! `maxmemory` and `maxmemory-policy`: the size limit of the served keys, and the eviction policy.
//!
//! Each table evicts keys by itself, when it exceeds its share of the limit. Parts are never evicted: they count towards the
//! shares, and the sweeper deletes them after their heads. Commands that need memory are refused under `noeviction`, or when the policy finds
//! no key to evict.

use crate::keyspace::Keyspace;
use parking_lot::Mutex;
use slotcask::{CaskTable, Eviction, Expiry};
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

/// The policy that evicts no keys.
const NO_EVICTION: &str = "noeviction";

/// Size of a row without key and value.
const ROW_MIN: u64 = 40;

/// Maximum number of times that [`MaxMemory::settle`] asks a table to evict. Each time removes up to 256 keys.
const EVICTIONS_MAX: usize = 4096;

/// A database may exceed the free room by this part of the limit. All then shrink, so an idle one yields to a growing one.
const SLACK_PART: u64 = 64;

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
    /// Number of times that the tables have got their limits.
    divisions: AtomicU64,
}

impl MaxMemory {
    /// Begins with the settings of the command line.
    pub fn new(size: u64, policy: Policy) -> Self {
        Self { size: size.into(), policy: policy.into(), divisions: 0.into() }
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
    pub fn set_size(&self, size: u64, keyspace: &Keyspace) {
        self.size.store(size, Ordering::Relaxed);
        self.apply(keyspace, false);
    }

    /// Changes the policy. If `maxmemory` is not set, a table that was created as a cache keeps its own maximum size.
    pub fn set_policy(&self, policy: Policy, keyspace: &Keyspace) {
        *self.policy.lock() = policy;
        self.apply(keyspace, true);
    }

    /// Gives each table its share of `maxmemory`, if that is set.
    pub fn divide(&self, keyspace: &Keyspace) {
        if self.size() > 0 {
            self.apply(keyspace, false);
        }
    }

    /// Evicts keys until each table is within its share, or has none to evict. Returns the number of the current shares.
    ///
    /// Divide again only after the parts of these keys are deleted. They would count as live, and cost further keys.
    pub fn settle(&self, keyspace: &Keyspace) -> u64 {
        let division = self.division();
        for (_, table) in keyspace.databases().filter(|_| self.size() > 0) {
            let is_over = || table.limits().size_max.is_some_and(|max| table.size() > max);
            (0..EVICTIONS_MAX).all(|_| is_over() && table.make_room());
        }
        division
    }

    /// The number of the current shares.
    pub fn division(&self) -> u64 {
        self.divisions.load(Ordering::Relaxed)
    }

    /// Sets the limits of the tables. Each may fill the free room, or must shrink in proportion to the excess. Without
    /// `maxmemory`, they lose their limits unless `keeps_own` is set.
    fn apply(&self, keyspace: &Keyspace, keeps_own: bool) {
        let policy = self.policy.lock();
        self.divisions.fetch_add(1, Ordering::Relaxed);
        let (Policy(eviction), max) = (*policy, self.size());
        let sizes: Vec<_> = keyspace.databases().map(|(_, table)| (table, table.size())).collect();
        let all = sizes.iter().map(|(_, size)| size).sum::<u64>() + keyspace.size_of_parts();
        let is_shared = sizes.iter().filter(|(_, size)| *size > 0).count() > 1;
        let slack = if is_shared { max / SLACK_PART } else { 0 };
        for (table, size) in sizes {
            let share = match max.checked_sub(all) {
                Some(free) => (size + free).saturating_add(slack),
                None if size == 0 => max,
                None => (u128::from(size) * u128::from(max) / u128::from(all)) as u64,
            };
            let mut limits = table.limits();
            limits.size_max = match max {
                0 => limits.size_max.filter(|_| keeps_own),
                _ => eviction.and(Some(share.max(1))),
            };
            limits.eviction = eviction.unwrap_or_default();
            if limits != table.limits() {
                table.set_limits(limits);
            }
        }
    }

    /// Returns whether `more` bytes would stay within the limit.
    pub fn has_room_for(&self, keyspace: &Keyspace, more: usize) -> bool {
        self.size() == 0 || keyspace.size() + more as u64 <= self.size()
    }

    /// Returns whether the keys exceed the limit and none may be evicted.
    pub fn is_exceeded(&self, keyspace: &Keyspace) -> bool {
        let max = self.size();
        if max == 0 || keyspace.size().max(ROW_MIN) <= max {
            return false;
        }
        let mut used = keyspace.databases().filter(|(_, table)| !table.is_empty()).peekable();
        match (used.peek().is_some(), self.policy().0) {
            // Without keys, all parts wait for the sweeper. A limit below the smallest row leaves no room even then.
            (false, policy) => policy.is_none() && max < ROW_MIN,
            (true, None) => true,
            (true, Some(eviction)) => {
                !used.any(|(_, table)| has_victims(table, eviction) && table.make_room())
            }
        }
    }

    /// Returns a database whose only key must go: the keys have parts and exceed the limit, and no other key can be evicted.
    /// A table never evicts its last key by itself.
    pub fn last_victim<'a>(&self, keyspace: &'a Keyspace) -> Option<(u8, &'a CaskTable)> {
        let is_over = (1..keyspace.size()).contains(&self.size()) && keyspace.size_of_parts() > 0;
        let eviction = self.policy().0.filter(|_| is_over)?;
        let victims = || {
            keyspace
                .databases()
                .filter(|(_, table)| !table.is_empty() && has_victims(table, eviction))
        };
        let (db, table) = victims().next()?;
        // A second key may have expired meanwhile, so ask again once the table is known to have one.
        let is_last = victims().all(|(_, table)| table.len() == 1) && table.len() == 1;
        (is_last && has_victims(table, eviction)).then_some((db, table))
    }
}

/// Returns false if a policy spares all keys of a table. With several keys, it may return true wrongly.
fn has_victims(table: &CaskTable, eviction: Eviction) -> bool {
    // The count includes the times of values that were replaced or deleted.
    let last_expires = || {
        let expiry = table.random_key().ok().flatten().and_then(|key| table.expiry(key).ok()?);
        expiry.is_some_and(|expiry| expiry != Expiry::Never)
    };
    !eviction.is_volatile() || table.expiring_len() > 0 && (table.len() > 1 || last_expires())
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
