//! `maxmemory` and `maxmemory-policy`: the size limit of the served keys, and the eviction policy.
//!
//! The tables of all databases form one cache group, in which puts evict the coldest keys. Parts are attached bytes of
//! their heads: the sweeper reports their sizes, and they stop counting when their head goes. Commands that need memory are
//! refused under `noeviction`, or when the policy finds no key to evict.
//!
//! Each shard has its own group, with an equal share of the limit and of the parts. A put evicts keys of its own shard. The
//! sweeper compares the keys of all shards.

use crate::keyspace::Keyspace;
use crate::settings::Policy;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Size of a row without key and value.
const ROW_MIN: u64 = 40;

/// Maximum number of times that [`MaxMemory::settle`] asks the group to evict. Each time removes up to 256 keys.
const EVICTIONS_MAX: usize = 4096;

/// Under a volatile policy, writers wait for the sweeper while the keys exceed the limit by more than this part of it.
const SLACK_PART: u64 = 16;

/// A limit below this size probably lacks its unit.
const PLAUSIBLE_MIN: u64 = 1_000_000;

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

/// Parses a size in the units of Redis, where `m` is a million bytes and `mb` 2^20.
pub fn parse_redis_size(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let digits = lower.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = lower.split_at(digits);
    let (_, size) = UNITS.iter().find(|(name, _)| *name == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*size)
}

fn warn_if_tiny(size: u64) {
    if (1..PLAUSIBLE_MIN).contains(&size) {
        tracing::warn!(
            "maxmemory is only {size} bytes, above which the server evicts keys or refuses writes: if you meant more, add a unit, as in 512mb"
        );
    }
}

/// The size of the keys, compared with the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// Writes may go on.
    Enough,
    /// Eviction is far behind the writers.
    Behind,
    /// The keys exceed the limit, and none may be evicted.
    None,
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
        warn_if_tiny(size);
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
    pub fn set_size(&self, size: u64, keyspace: &Keyspace) {
        warn_if_tiny(size);
        self.size.store(size, Ordering::Relaxed);
        self.apply(keyspace, false);
        keyspace.owners.ring();
    }

    /// Changes the policy. If `maxmemory` is not set, a table that was created as a cache keeps its own maximum size.
    pub fn set_policy(&self, policy: Policy, keyspace: &Keyspace) {
        *self.policy.lock() = policy;
        self.apply(keyspace, true);
        keyspace.owners.ring();
    }

    /// Puts all tables under `maxmemory`, if that is set.
    pub fn cover(&self, keyspace: &Keyspace) {
        if self.size() > 0 {
            self.apply(keyspace, false);
        }
    }

    /// Counts the parts against the limit, and evicts keys until it holds.
    pub fn settle(&self, keyspace: &Keyspace) {
        let table = keyspace.table();
        let Some(share) = table.cache_groups().next().map(|group| group.size_max()) else { return };
        let (groups, parts) = (table.cache_groups().count() as u64, keyspace.size_of_parts());
        if groups > 1 {
            // The count below has only parts for which this has made room. Otherwise a put on each shard would evict for the
            // same excess.
            let excess = || keyspace.live_size().saturating_sub(share.saturating_mul(groups));
            (0..EVICTIONS_MAX)
                .all(|_| excess() > 0 && table.evict_coldest(excess().div_ceil(groups)));
        }
        // Under the lock of the list, no key can lose its parts between the count and its use.
        let count = || {
            let attached = parts.saturating_sub(keyspace.owners.garbage()) / groups;
            table.cache_groups().for_each(|group| group.set_attached(attached));
        };
        keyspace.owners.with(|_| count()).unwrap_or_else(count);
        if groups == 1 {
            let is_over = || table.cache_groups().any(|group| group.excess() > 0);
            (0..EVICTIONS_MAX).all(|_| is_over() && table.make_room());
        }
    }

    /// Sets the policy and the shared limit. Without `maxmemory`, tables lose their own limits unless `keeps_own` is set.
    fn apply(&self, keyspace: &Keyspace, keeps_own: bool) {
        let policy = self.policy.lock();
        let (Policy(eviction), max, first) = (*policy, self.size(), keyspace.table());
        let evicts = max > 0 && eviction.is_some();
        let set_max = |max| first.cache_groups().for_each(|group| group.set_size_max(max));
        if !evicts {
            set_max(u64::MAX);
        }
        for table in [first].into_iter().chain(keyspace.databases().map(|(_, table)| table)) {
            let mut limits = table.limits();
            limits.size_max = limits.size_max.filter(|_| max == 0 && keeps_own);
            limits.eviction = eviction.unwrap_or_default();
            if limits != table.limits() {
                table.set_limits(limits);
            }
            if evicts {
                table.join_cache_groups(first);
            }
        }
        if evicts {
            set_max(max / first.cache_groups().count().max(1) as u64);
        }
    }

    /// Returns whether `more` bytes would stay within the limit.
    pub fn has_room_for(&self, keyspace: &Keyspace, more: usize) -> bool {
        self.size() == 0 || keyspace.size() + more as u64 <= self.size()
    }

    /// Returns whether the keys exceed the limit, and none may be evicted.
    pub fn refuses_writes(&self, keyspace: &Keyspace) -> bool {
        matches!(self.room(keyspace), Room::None)
    }

    /// Compares the keys with the limit, before a write.
    pub fn room(&self, keyspace: &Keyspace) -> Room {
        let max = self.size();
        if max == 0 {
            return Room::Enough;
        }
        let mut groups = keyspace.table().cache_groups().peekable();
        if groups.peek().is_some() {
            // A removal has released only the last estimate of its parts.
            let parts = keyspace.size_of_parts().saturating_sub(keyspace.owners.garbage());
            let attached = parts / keyspace.shards().len() as u64;
            groups.for_each(|group| group.cap_attached(attached));
        }
        let size = keyspace.live_size().max(ROW_MIN);
        if size <= max {
            return Room::Enough;
        }
        let evicts = match self.policy().0 {
            // Every key may go, so the excess does not last.
            Some(eviction) if !eviction.is_volatile() => return Room::Enough,
            eviction => eviction.is_some(),
        };
        if keyspace.databases().all(|(_, table)| table.is_empty()) {
            // Without keys, all parts wait for the sweeper. A limit below the smallest row leaves no room even then.
            return if !evicts && max < ROW_MIN { Room::None } else { Room::Enough };
        }
        match size - max {
            _ if !evicts || !keyspace.table().has_victims() => Room::None,
            excess if excess > max / SLACK_PART => Room::Behind,
            _ => Room::Enough,
        }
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
