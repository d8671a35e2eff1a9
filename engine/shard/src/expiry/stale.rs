//! Removes stale keys from the pages of ordered cask tables. A key becomes stale when it is removed by its hash only.
//!
//! A pass over the pages begins as soon as a table has stale keys, and proceeds in steps. It skips the pages without
//! expired rows, unless rows were evicted. The pause after a pass grows with the work that found no stale key, so passes
//! take about 1 % of a core at most, besides the removals themselves.

use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_cask::Keydir;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Number of rows and pages to read under one lock of a tree, and in one round of upkeep.
const WORK_PER_STEP: usize = 1024;
const WORK_PER_ROUND: usize = 16 * WORK_PER_STEP;
/// Work that a removed key pays for.
const WORK_PER_KEY: u64 = 16;
/// Pause for each other row or page that a pass has read, in microseconds.
const PAUSE_US: u64 = 5;
/// Minimum pause after a pass that found no stale key.
const PAUSE_IN_VAIN: Duration = Duration::from_secs(1);
/// Number of keys to remove while holding the shard lock.
const KEYS_PER_HOLD: usize = 128;

/// The passes over the pages of each table.
pub type Passes = BTreeMap<u32, Pass>;

/// The running or last pass over the pages of a table.
#[derive(Debug, Default)]
pub struct Pass {
    /// The key to continue from; `None` if the pass has ended.
    from: Option<Vec<u8>>,
    /// The pass reads all rows. A follower needs this if its clock is behind the leader's.
    is_thorough: bool,
    work: u64,
    removed: u64,
    /// No pass begins before this time of the monotonic clock, unless a quarter of the rows is stale.
    pause_end: Duration,
}

impl Shard {
    /// Advances the passes. `more_expire` tells that the next round removes more rows. Returns whether a pass has
    /// removed keys or is still running. The caller holds the upkeep lock.
    pub(super) fn remove_stale_keys(&self, passes: &mut Passes, more_expire: bool) -> bool {
        let tables: Vec<(u32, Arc<Keydir>)> = {
            let mut guard = self.lock();
            let ShardState { casks, due, .. } = guard.state();
            let has_stale =
                |keydir: &Arc<Keydir>| keydir.ordered().is_some_and(|rows| rows.stale() > 0);
            due.stale.retain(|table| casks.get(table).is_some_and(has_stale));
            if passes.len() > 2 * casks.len() {
                passes.retain(|table, _| casks.contains_key(table));
            }
            due.stale.iter().map(|table| (*table, casks[table].clone())).collect()
        };
        let mut done = false;
        for (table, keydir) in tables {
            let Some(rows) = keydir.ordered() else { continue };
            let pass = passes.entry(table).or_default();
            if pass.from.is_none() {
                let waits = more_expire || self.env.clock.monotonic() < pass.pause_end;
                if waits && !rows.is_untidy() {
                    continue;
                }
                let is_thorough = pass.work > 0 && pass.removed == 0;
                *pass = Pass { from: Some(Vec::new()), is_thorough, ..Pass::default() };
            }
            let before = pass.removed;
            self.advance(pass, (table, &keydir));
            done |= pass.removed > before;
            if pass.from.is_some() {
                self.expire_soon();
                done = true;
            }
        }
        done
    }

    fn advance(&self, pass: &mut Pass, (table, keydir): (u32, &Keydir)) {
        let Some(rows) = keydir.ordered() else { return };
        let now_ms = if pass.is_thorough { u64::MAX } else { self.timer.now_ms(&self.env) };
        for _ in 0..WORK_PER_ROUND / WORK_PER_STEP {
            let Some(from) = pass.from.take() else { break };
            // Searched without the shard lock, so that writers wait only for the removals.
            let mut left = WORK_PER_STEP;
            let (stale, next) = rows.find_stale(&from, now_ms, &mut left);
            for first in (0..stale.len()).step_by(KEYS_PER_HOLD) {
                let mut guard = self.lock();
                for at in first..stale.len().min(first + KEYS_PER_HOLD) {
                    guard.remove_stale((table, keydir), stale.get(at));
                }
            }
            pass.work += (WORK_PER_STEP - left) as u64;
            pass.removed += stale.len() as u64;
            pass.from = next.filter(|_| rows.stale() > 0);
        }
        let pause = pass.work.saturating_sub(WORK_PER_KEY * pass.removed) * PAUSE_US;
        let least = if pass.removed == 0 { PAUSE_IN_VAIN } else { Duration::ZERO };
        pass.pause_end = self.env.clock.monotonic() + Duration::from_micros(pause).max(least);
    }
}
