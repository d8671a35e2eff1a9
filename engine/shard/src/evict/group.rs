//! Eviction among the tables of a [`CacheGroup`]. Each table proposes victims, and the lowest of all go.

use super::{AT_ONCE, Beyond, COMPARED, Fill, Random, SPARE_PART, Victim};
use crate::apply::WriteBlocked;
use crate::shard::Shard;
use slotcask_cask::{CacheGroup, Eviction, GroupMembers, Keydir};
use std::sync::Arc;

/// Minimum number of victims that each table proposes.
const PROPOSED_MIN: u64 = 8;

/// A table with rows that the policy may evict.
struct Member {
    table: u32,
    keydir: Arc<Keydir>,
    /// Upper bound on the number of these rows.
    len: u64,
}

impl Shard {
    /// Adds a cask table to a group.
    pub fn join_cache_group(&self, table: u32, group: &Arc<CacheGroup>) {
        let mut members = group.members();
        let Some(keydir) = self.lock().state_ref().casks.get(&table).cloned() else { return };
        keydir.join(group);
        members.tables.insert(table);
        self.lock().state().due.note_over(table);
        self.recount(group, &members, Eviction::default());
    }

    /// Returns whether a table of the group has a row that `eviction` does not spare.
    pub fn has_victims(&self, group: &CacheGroup, eviction: Eviction) -> bool {
        let (members, ..) = self.recount(group, &group.members(), eviction);
        // Only this policy misses no row with a time to live, and needs no sample.
        let soonest = |it: &Member| {
            self.choose_rows((it.table, &it.keydir), Eviction::VolatileTtl, (1, 1), &mut Random(0))
        };
        members.iter().any(|it| !eviction.is_volatile() || !soonest(it).is_empty())
    }

    /// Evicts up to about `excess` bytes from the group with the coldest row, even if that group is within its own limit.
    /// `groups` are those of a table on its shards. Returns whether a row was evicted.
    pub fn evict_coldest<'a>(
        groups: impl Iterator<Item = (&'a Self, &'a CacheGroup)>,
        (table, eviction): (u32, Eviction),
        excess: u64,
    ) -> bool {
        let (mut ranked, mut rows_of_all) = (Vec::new(), 0);
        for (shard, group) in groups {
            let (members, rows, _) = shard.recount(group, &group.members(), eviction);
            let victims = shard.propose(&members, eviction, PROPOSED_MIN as usize);
            ranked.extend(victims.first().map(|(victim, _)| (victim.rank, shard, rows)));
            rows_of_all += rows;
        }
        // The clocks of equally busy shards run alike, so their ranks are comparable.
        ranked.sort_by_key(|(rank, ..)| *rank);
        ranked.into_iter().any(|(_, shard, rows)| {
            let evicted = || shard.lock().state_ref().counters.evicted;
            let (before, beyond) = (evicted(), Beyond { excess, rows: rows_of_all - rows });
            shard.evict(table, beyond).is_ok() && evicted() > before
        })
    }

    /// Corrects the size of the group. Returns the tables that may have victims, and the rows and bytes of all tables.
    fn recount(
        &self,
        group: &CacheGroup,
        all: &GroupMembers,
        eviction: Eviction,
    ) -> (Vec<Member>, u64, u64) {
        let (mut members, mut rows, mut size) = (Vec::with_capacity(all.tables.len()), 0, 0);
        let guard = self.lock();
        let state = guard.state_ref();
        for (&table, keydir) in all.tables.iter().filter_map(|it| Some((it, state.casks.get(it)?)))
        {
            (rows, size) = (rows + keydir.len(), size + keydir.size());
            let expiring = || state.expiry.tables.get(&table).map_or(0, |it| it.len() as u64);
            let len =
                if eviction.is_volatile() { expiring().min(keydir.len()) } else { keydir.len() };
            members.extend((len > 0).then(|| Member { table, keydir: Arc::clone(keydir), len }));
        }
        group.recount(size);
        (members, rows, size)
    }

    /// Evicts some rows if the group exceeds its limit.
    pub(super) fn evict_in_group(
        &self,
        group: &CacheGroup,
        eviction: Eviction,
        beyond: Beyond,
    ) -> Result<Fill, WriteBlocked> {
        let all = group.members();
        let (members, mut rows, size) = self.recount(group, &all, eviction);
        let excess = group.excess().max(beyond.excess);
        if excess == 0 {
            return Ok(Fill::Within);
        }
        let mut wanted = excess.max(group.size_max() / SPARE_PART);
        let average = ((size + group.attached()) / rows.max(1)).max(1);
        let count = wanted.div_ceil(average).clamp(PROPOSED_MIN, AT_ONCE as u64) as usize;
        let mut chosen = vec![Vec::new(); members.len()];
        for (victim, member) in self.propose(&members, eviction, count) {
            let attached = members[member].keydir.attached(victim.hash);
            // As in a single table, the last row stays, because it was just written. Attached bytes could grow forever.
            if wanted == 0 || rows + beyond.rows <= 1 && attached.is_none() {
                break;
            }
            wanted = wanted.saturating_sub(victim.at.size_max() as u64 + attached.unwrap_or(0));
            rows = rows.saturating_sub(1);
            chosen[member].push(victim);
        }
        if chosen.iter().all(Vec::is_empty) {
            return Ok(Fill::Stuck);
        }
        for (Member { table, keydir, .. }, victims) in
            members.iter().zip(chosen).filter(|it| !it.1.is_empty())
        {
            self.remove_victims((*table, keydir), &victims)?;
        }
        self.recount(group, &all, eviction);
        Ok(if group.excess() > 0 { Fill::Over } else { Fill::Within })
    }

    /// Returns up to `count` victims in order, each with the index of its table.
    fn propose(
        &self,
        members: &[Member],
        eviction: Eviction,
        count: usize,
    ) -> Vec<(Victim, usize)> {
        let all: u64 = members.iter().map(|it| it.len).sum();
        let random = &mut Random(members.iter().map(|it| it.keydir.changes()).sum());
        let (mut proposed, mut lasts) = (Vec::new(), Vec::new());
        for (index, Member { table, keydir, len }) in members.iter().enumerate() {
            let compared = (COMPARED as u64 * len).div_ceil(all) as usize;
            let mut victims =
                self.choose_rows((*table, keydir), eviction, (count, compared), random);
            if matches!(eviction, Eviction::Random | Eviction::VolatileRandom) {
                // Ranks like the lowest of `len` random numbers give all rows of the group the same chance.
                let mut rank = 0.0;
                for victim in &mut victims {
                    rank -= ((random.next() | 1) as f64 / u64::MAX as f64).ln() / *len as f64;
                    victim.rank = f64::to_bits(rank);
                }
            }
            lasts.extend(victims.last().copied());
            proposed.extend(victims.into_iter().map(|victim| (victim, index)));
        }
        // After the last victim of a table, its next row might be the lowest of all.
        let end = lasts.into_iter().min();
        proposed.retain(|(victim, _)| Some(*victim) <= end);
        proposed.sort_unstable();
        proposed.truncate(count);
        proposed
    }
}
