//! Removes rows of cask tables that serve as caches: see [`CacheLimits`](slotcask_cask::CacheLimits).
//!
//! A writer that pushes a table over a limit evicts rows after releasing the shard lock. The writer evicts a few more
//! rows than necessary, so that most writers need not evict. It stops after [`ROUNDS`] times [`AT_ONCE`] rows and
//! leaves the rest to the shard's thread. Victims are chosen from a random sample, so the cost does not depend on the
//! table's size. Evictions are logged like expiries: many keys in one record, without reading the rows. Followers only
//! apply these records and never evict on their own.

mod group;

use crate::apply::{WaitPolicy, WriteBlocked};
use crate::error::Result;
use crate::expiry::{EXPIRE_AT_ONCE, RemovalCause};
use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_cask::{Eviction, KeyHash, KeyPlace, Keydir, Location};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum number of rows to evict with one record.
const AT_ONCE: usize = 32;
/// Maximum number of eviction records that one writer logs.
const ROUNDS: usize = 8;
/// One eviction removes at least 1/`SPARE_PART` of the table, but at most [`AT_ONCE`] rows.
const SPARE_PART: u64 = 64;
/// Number of rows sampled for each evicted row.
const COMPARED: usize = 8;

/// State of a table after some rows were evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fill {
    /// The table is within its limits.
    Within,
    /// The table exceeds its limits, and more rows can be evicted.
    Over,
    /// The table exceeds its limits, but has no evictable row: the policy evicts only rows with a time to live.
    Stuck,
}

/// The other shards, if an eviction also makes room for them.
#[derive(Debug, Default, Clone, Copy)]
struct Beyond {
    /// Bytes to evict even within the group's own limit.
    excess: u64,
    /// Rows in the groups of the other shards.
    rows: u64,
}

/// A row that may be evicted. The lowest goes first: among equal ranks, the row that was written first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Victim {
    rank: u64,
    at: Location,
    hash: KeyHash,
}

impl Shard {
    /// Evicts rows from a table that exceeds its limits. Returns false if no row may be evicted.
    /// `policy` is the wait policy of the write that exceeded the limits.
    pub fn make_room(&self, table: u32, policy: WaitPolicy) -> bool {
        for _ in 0..ROUNDS {
            let made = self.lock().made();
            match self.evict(table, Beyond::default()) {
                Ok(Fill::Over) => {}
                Ok(fill) => return fill == Fill::Within,
                Err(blocked) => {
                    // This write has already been accepted, so the error is left for the next
                    // write.
                    if self.wait(blocked, made, policy).is_err() {
                        break;
                    }
                }
            }
        }
        self.lock().state().due.note_over(table);
        self.expire_soon();
        true
    }

    /// Wakes the thread of the shard to evict rows, after the limits of a table have changed.
    pub fn evict_soon(&self) {
        self.limits_changed.store(true, Ordering::Release);
        self.expire_soon();
    }

    /// Evicts rows from all tables that exceed their limits.
    pub(crate) fn evict_due(&self) -> Result<()> {
        let due: Vec<u32> = {
            let mut guard = self.lock();
            let ShardState { casks, due, epoch_open, .. } = guard.state();
            let is_due = |keydir: &Arc<Keydir>| keydir.is_over() || keydir.group().is_some();
            if *epoch_open && self.limits_changed.swap(false, Ordering::Acquire) {
                due.over.extend(casks.iter().filter(|(_, it)| is_due(it)).map(|(table, _)| *table));
            }
            due.over.retain(|table| casks.get(table).is_some_and(is_due));
            due.over.iter().copied().filter(|table| casks[table].is_over()).collect()
        };
        for table in due {
            let mut fill = Fill::Over;
            for _ in 0..EXPIRE_AT_ONCE / AT_ONCE {
                fill = match self.evict(table, Beyond::default()) {
                    Ok(fill) => fill,
                    Err(WriteBlocked::Error(error)) => return Err(error),
                    // There is no room in the log. The next round tries again.
                    Err(_) => Fill::Within,
                };
                if fill != Fill::Over {
                    break;
                }
            }
            if fill == Fill::Over {
                self.expire_soon();
            }
        }
        Ok(())
    }

    /// Evicts some rows of a table if it exceeds its limits.
    fn evict(&self, table: u32, beyond: Beyond) -> std::result::Result<Fill, WriteBlocked> {
        let keydir = {
            let guard = self.lock();
            let state = guard.state_ref();
            let may_write = state.epoch_open && !state.closed && !self.role.follows();
            // Each member of a cluster would evict other rows.
            state.casks.get(&table).filter(|_| may_write && self.timer.driven.is_none()).cloned()
        };
        let Some((keydir, eviction)) = keydir.and_then(|keydir| {
            let eviction = keydir.eviction()?;
            Some((keydir, eviction))
        }) else {
            return Ok(Fill::Within);
        };
        let excess = keydir.excess();
        if excess == 0 {
            return keydir
                .group()
                .map_or(Ok(Fill::Within), |it| self.evict_in_group(it, eviction, beyond));
        }
        let count = excess.max(keydir.len() / SPARE_PART).min(AT_ONCE as u64) as usize;
        let random = &mut Random(keydir.changes());
        let chosen = self.choose_rows((table, &keydir), eviction, (count, COMPARED), random);
        // Another thread may have evicted this excess meanwhile.
        if keydir.excess() > 0 {
            if chosen.is_empty() {
                return Ok(Fill::Stuck);
            }
            self.remove_victims((table, &keydir), &chosen)?;
        }
        Ok(if keydir.is_over() { Fill::Over } else { Fill::Within })
    }

    fn remove_victims(
        &self,
        (table, keydir): (u32, &Arc<Keydir>),
        victims: &[Victim],
    ) -> std::result::Result<(), WriteBlocked> {
        let places: Vec<_> = victims.iter().map(|it| KeyPlace::new(it.hash, it.at)).collect();
        let removed = self.remove_unread(table, keydir, &places, RemovalCause::Evicted)?;
        self.lock().state().counters.evicted += removed as u64;
        Ok(())
    }

    /// Selects up to `count` rows to evict, in order. Compares up to `compared` rows for each.
    fn choose_rows(
        &self,
        (table, keydir): (u32, &Keydir),
        eviction: Eviction,
        (count, compared): (usize, usize),
        random: &mut Random,
    ) -> Vec<Victim> {
        let mut found: Vec<(KeyHash, Location)> = Vec::with_capacity(count * compared);
        if eviction.is_volatile() {
            let at = |place: &KeyPlace| keydir.get(place.hash()).filter(|at| place.is_at(*at));
            let mut guard = self.lock();
            let Some(deadlines) = guard.state().expiry.tables.get_mut(&table) else {
                return Vec::new();
            };
            if eviction == Eviction::VolatileTtl {
                let soonest = deadlines.soonest(count, |place| at(place).is_some());
                drop(guard);
                let victim = |(rank, place): (u64, KeyPlace)| {
                    Some(Victim { rank, at: at(&place)?, hash: place.hash() })
                };
                return first(soonest.into_iter().filter_map(victim).collect(), count);
            }
            // Many sampled entries may be stale, so the sample does not shrink with `count`.
            let drawn = AT_ONCE * compared;
            let mut live = deadlines.sample(drawn, || random.next());
            live.retain(|place| at(place).is_some());
            // Most sampled entries were stale. Scan in expiry order instead, which
            // removes stale entries and misses no live row.
            if live.len() < drawn / COMPARED {
                let soonest = deadlines.soonest(drawn, |place| at(place).is_some());
                live.extend(soonest.into_iter().map(|(_, place)| place));
            }
            drop(guard);
            found.extend(live.iter().filter_map(|place| Some((place.hash(), at(place)?))));
        } else {
            let compared = if eviction.compares_use() { compared } else { 1 };
            (0..count).for_each(|_| keydir.sample(random.next(), compared, &mut found));
        }
        let salt = random.next();
        let rank = |hash: KeyHash| match eviction.compares_use() {
            true => u64::from(u16::MAX - keydir.idleness(hash)),
            false => Random(salt ^ hash.stored).next(),
        };
        first(
            found.into_iter().map(|(hash, at)| Victim { rank: rank(hash), at, hash }).collect(),
            count,
        )
    }
}

/// Returns the `count` lowest victims, each once.
fn first(mut victims: Vec<Victim>, count: usize) -> Vec<Victim> {
    victims.sort_unstable();
    victims.dedup();
    victims.truncate(count);
    victims
}

/// SplitMix64 (Steele, Lea, Flood 2014). A predictable generator is enough, because it samples keys
/// by their secret hash.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }
}
