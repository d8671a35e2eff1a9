//! Finds the inputs of a merge that it need not read, because it would copy nothing from them.
//!
//! A merge copies live records, and the tombstones that hide a put in another file. Such a put is dead. So a file is
//! unneeded if it has no live record, and no file outside the merge has a dead put of a table that its tombstones name.

use crate::shard::Shard;
use crate::state::ShardState;
use slotcask_cask::{Input, Other};
use slotcask_format::mutants;
use std::collections::BTreeMap;

/// Files of at most this part of a segment in all are merged, if they make a checkpoint read dead segments.
const HINDERING_PART: u64 = 8;
/// Debug builds compare the statistics with the keydirs up to this number of keys.
const CHECKED_KEYS_MAX: u64 = 1000;

impl Shard {
    /// Removes the unneeded files from `inputs`. `others` must contain all other data files. Returns those of them whose
    /// dead puts have prevented this, if they are small.
    pub(super) fn omit_dead(&self, inputs: &mut Vec<Input>, others: &[Other]) -> Vec<u64> {
        let guard = self.lock();
        let usage = &guard.state_ref().usage;
        let is_dead = |input: &Input| usage.of(input.generation).live_records == 0;
        if !inputs.iter().any(is_dead) {
            return Vec::new();
        }
        debug_assert!(counts_live_records(guard.state_ref()));
        let has_dead_puts = |other: &&Other| {
            let used = usage.of(other.state.generation);
            used.records - used.tombstones > used.live_records
                && !mutants::active("dead_file_forgets_tombstones")
        };
        let with_dead = Vec::from_iter(others.iter().filter(has_dead_puts));
        let (mut hindering, mut dropped) = (BTreeMap::new(), 0);
        inputs.retain(|input| {
            if !is_dead(input) {
                return true;
            }
            let hidden = with_dead.iter().filter(|other| usage.may_hide(input.generation, other));
            let hidden = Vec::from_iter(hidden.map(|it| (it.state.generation, it.state.end)));
            hindering.extend(hidden.iter().copied());
            dropped += u64::from(hidden.is_empty()) * usage.removed_keys(input.generation);
            !hidden.is_empty()
        });
        drop(guard);
        self.figures.lock().tombstones_dropped += dropped;
        let size_max = self.log.config().segment_size / HINDERING_PART;
        let is_small = hindering.values().sum::<u64>() <= size_max;
        hindering.into_keys().filter(|_| is_small).collect()
    }
}

/// True if the statistics of all files agree with the keydirs. Checks only small shards, such as those of simulations,
/// because it visits every key.
fn counts_live_records(state: &ShardState) -> bool {
    if state.casks.values().map(|keydir| keydir.len()).sum::<u64>() > CHECKED_KEYS_MAX {
        return true;
    }
    let (mut live, mut places) = (BTreeMap::new(), Vec::new());
    for keydir in state.casks.values().filter(|keydir| !keydir.is_empty()) {
        keydir.stripes().for_each(|stripe| keydir.places_of(stripe, &mut places));
        places.drain(..).for_each(|(at, _)| *live.entry(at.generation()).or_insert(0) += 1);
    }
    let counted = state.usage.all().map(|(generation, file)| (generation, file.live_records));
    counted.filter(|(_, count)| *count > 0).eq(live)
}
