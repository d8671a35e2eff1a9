//! Removes rows of cask tables that serve as caches: see [`CacheLimits`](slotcask_cask::CacheLimits).
//!
//! A writer that pushes a table over a limit evicts rows after releasing the shard lock. The writer evicts a few more
//! rows than necessary, so that most writers need not evict. It stops after [`ROUNDS`] times [`AT_ONCE`] rows and
//! leaves the rest to the shard's thread. Victims are chosen from a random sample, so the cost does not depend on the
//! table's size. Evictions are logged like expiries: many keys in one record, without reading the rows. Followers only
//! apply these records and never evict on their own.

use crate::apply::{WaitPolicy, WriteBlocked};
use crate::error::Result;
use crate::expiry::{EXPIRE_AT_ONCE, RemovalCause};
use crate::shard::Shard;
use slotcask_cask::{Eviction, KeyHash, KeyPlace, Keydir, Location};
use std::cmp::Reverse;
use std::sync::atomic::Ordering;

/// Maximum number of rows to evict with one record.
const AT_ONCE: usize = 32;
/// Maximum number of eviction records that one writer logs.
const ROUNDS: usize = 8;
/// One eviction removes at least 1/`SPARE_PART` of the table, but at most [`AT_ONCE`] rows.
const SPARE_PART: u64 = 64;
/// Number of rows sampled for each evicted row.
const COMPARED: usize = 8;
/// Minimum sample size when only rows with a time to live may be evicted. Many sampled entries may
/// be stale.
const EXPIRING_MIN: usize = 256;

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

impl Shard {
    /// Evicts rows from a table that exceeds its limits. Returns false if no row may be evicted.
    /// `policy` is the wait policy of the write that exceeded the limits.
    pub fn make_room(&self, table: u32, policy: WaitPolicy) -> bool {
        for _ in 0..ROUNDS {
            let made = self.lock().made();
            match self.evict(table) {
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
        self.evict_soon();
        true
    }

    /// Wakes the thread of the shard to evict rows.
    pub fn evict_soon(&self) {
        self.expire_more.store(true, Ordering::Relaxed);
        if self.options.background {
            self.bell.ring();
        }
    }

    /// Evicts rows from all tables that exceed their limits.
    pub(crate) fn evict_due(&self) -> Result<()> {
        let due: Vec<u32> = {
            let guard = self.lock();
            let casks = guard.state_ref().casks.iter().filter(|(_, keydir)| keydir.excess() > 0);
            casks.map(|(table, _)| *table).collect()
        };
        for table in due {
            let mut fill = Fill::Over;
            for _ in 0..EXPIRE_AT_ONCE / AT_ONCE {
                fill = match self.evict(table) {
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
                self.evict_soon();
            }
        }
        Ok(())
    }

    /// Evicts some rows of a table if it exceeds its limits.
    fn evict(&self, table: u32) -> std::result::Result<Fill, WriteBlocked> {
        let keydir = {
            let guard = self.lock();
            let state = guard.state_ref();
            let may_write =
                state.epoch_open && !state.closed && !self.follows.load(Ordering::Relaxed);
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
            return Ok(Fill::Within);
        }
        let count = excess.max(keydir.len() / SPARE_PART).min(AT_ONCE as u64) as usize;
        let chosen = self.choose_rows(table, &keydir, eviction, count);
        if chosen.is_empty() {
            return Ok(Fill::Stuck);
        }
        let removed = self.remove_unread(table, &keydir, &chosen, RemovalCause::Evicted)?;
        self.lock().state().counters.evicted += removed as u64;
        Ok(if keydir.excess() > 0 { Fill::Over } else { Fill::Within })
    }

    /// Selects up to `count` rows to evict.
    fn choose_rows(
        &self,
        table: u32,
        keydir: &Keydir,
        eviction: Eviction,
        count: usize,
    ) -> Vec<KeyPlace> {
        let mut random = Random(keydir.changes());
        let compared = if eviction.compares_use() { COMPARED } else { 1 };
        let mut found: Vec<(KeyHash, Location)> = Vec::with_capacity(count * compared);
        if eviction.is_volatile() {
            let at = |place: &KeyPlace| keydir.get(place.hash()).filter(|at| place.is_at(*at));
            let mut guard = self.lock();
            let listed =
                guard.state().expiry.tables.get_mut(&table).map(|deadlines| match eviction {
                    Eviction::VolatileTtl => deadlines.soonest(count, |place| at(place).is_some()),
                    _ => {
                        let drawn = (count * compared).max(EXPIRING_MIN);
                        let mut live = deadlines.sample(drawn, || random.next());
                        live.retain(|place| at(place).is_some());
                        // Most sampled entries were stale. Scan in expiry order instead, which
                        // removes stale entries and misses no live row.
                        if live.len() < drawn / COMPARED {
                            live.extend(deadlines.soonest(drawn, |place| at(place).is_some()));
                        }
                        live
                    }
                });
            drop(guard);
            let listed = listed.into_iter().flatten();
            found.extend(listed.filter_map(|place| Some((place.hash(), at(&place)?))));
        } else {
            (0..count).for_each(|_| keydir.sample(random.next(), compared, &mut found));
        }
        // Among equally idle rows, the one written first is evicted first.
        let mut rank = |(hash, at): (KeyHash, Location)| match eviction.compares_use() {
            true => (Reverse(keydir.idleness(hash)), at, hash),
            false => (Reverse(random.next() as u16), at, hash),
        };
        let mut ranked: Vec<_> = found.into_iter().map(&mut rank).collect();
        ranked.sort_unstable();
        ranked.dedup();
        ranked.truncate(count);
        ranked.into_iter().map(|(_, at, hash)| KeyPlace::new(hash, at)).collect()
    }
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
