//! The hash slots that this server's group owns, as the table of the feature `hash_slots` has them.
//!
//! | key | value |
//! | --- | --- |
//! | `state` | the [`State`] |
//! | `version` | its version (`u64`), so that a command reads only this row while the state stays |
//!
//! Without the table, a server with `--redis-cluster` owns all hash slots.

use crate::keyspace::Keyspace;
use crate::keyspace::tables::get_with;
use parking_lot::Mutex;
use slotcask::{CaskTable, Error};
use slotcask_format::feature::Feature;
use slotcask_groups::{
    Access, Context, Doubt, HashSlots, Refusal, Standing, State, Use, hash_slot,
};
use slotcask_raft::Cluster;
use slotcask_raft::cluster::watch::{Event, EventKind};
use slotcask_raft::store::WriteSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

const TABLE: &str = Feature::HASH_SLOTS.table.unwrap();
const STATE: &[u8] = b"state";
const VERSION: &[u8] = b"version";

/// While writers are slowed, they run for this part of each period.
const OPEN_MS: u64 = 16;

/// Reads the stored state, and keeps the latest.
#[derive(Debug)]
pub struct Ownership {
    /// The server has `--redis-cluster`.
    is_wanted: bool,
    is_member: bool,
    /// The id of the server's Raft cluster, or 0.
    pub cluster: u128,
    /// The state before the first stored one.
    first: Arc<State>,
    latest: Mutex<Arc<State>>,
    table: OnceLock<CaskTable>,
    /// On a leader whose move falls behind: the period in which the writers to its hash slots run once. Otherwise 0.
    pub slowed_ms: AtomicU64,
    pub doubt: Mutex<Doubt>,
    /// The first version of the state that this member trusts. A command may still run on the snapshot of an earlier one.
    trusted_from: AtomicU64,
    began: Instant,
    /// On a server without the protocol: [`State::foreign`] of the group from which its store was copied.
    pub foreign: HashSlots,
}

impl Default for Ownership {
    fn default() -> Self {
        Self::with(false, None, false)
    }
}

impl Ownership {
    fn with(is_wanted: bool, cluster: Option<u128>, is_restored: bool) -> Self {
        let (is_member, cluster) = (cluster.is_some(), cluster.unwrap_or(0));
        let first = Arc::new(State::first((!is_restored).then_some(cluster)));
        let (latest, table, slowed_ms) = (Arc::clone(&first).into(), OnceLock::new(), 0.into());
        let (doubt, trusted_from, foreign) = Default::default();
        let began = Instant::now();
        Self {
            is_wanted,
            is_member,
            cluster,
            first,
            latest,
            table,
            slowed_ms,
            doubt,
            trusted_from,
            began,
            foreign,
        }
    }

    /// The ownership of a server, which may be a member of a cluster.
    pub fn new(is_wanted: bool, cluster: Option<&Cluster>) -> std::io::Result<Self> {
        let asked = cluster.filter(|_| is_wanted).map(Cluster::is_restored).transpose();
        let is_restored = asked.map_err(std::io::Error::other)? == Some(true);
        Ok(Self::with(is_wanted, cluster.and_then(Cluster::id), is_restored))
    }

    /// The latest state that any thread has read. Takes no lock of the store.
    pub fn latest(&self) -> Arc<State> {
        Arc::clone(&self.latest.lock())
    }

    /// Returns whether this member must not serve by `state`.
    pub fn doubts(&self, state: &State) -> bool {
        state.version < self.trusted_from.load(Ordering::Relaxed)
    }

    /// The reason of that doubt for clients and operators. A restored group has a stronger one.
    pub fn reason_of_doubt(&self, state: &State) -> Option<Refusal> {
        let counts = self.doubts(state) && state.standing(self.cluster) != Standing::Restored;
        counts.then(|| self.doubt.lock().reason(state))
    }

    /// The time for the [`Doubt`].
    pub fn age_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// As [`State::access`].
    pub fn access(&self, state: &State, hash_slot: u16, wanted: Use) -> Access {
        state.access(self.cluster, hash_slot, wanted)
    }

    /// Returns whether clients may see a key.
    pub fn shows(&self, state: &State, key: &[u8]) -> bool {
        self.access(state, hash_slot::of(key), Use::Read) == Access::Here
    }

    /// Returns whether a write to a hash slot must wait at this time, so that its move catches up.
    pub fn slows(&self, state: &State, hash_slot: u16, now_ms: impl FnOnce() -> u64) -> bool {
        let period_ms = self.slowed_ms.load(Ordering::Relaxed);
        period_ms > 0
            && state.outgoing.as_ref().is_some_and(|it| it.hash_slots.contains(hash_slot))
            && now_ms() % period_ms >= OPEN_MS
    }
}

/// Adds a state to the writes of an entry.
pub fn put(writes: &mut WriteSet, state: &State) {
    writes.require_hash_slots();
    writes.put(TABLE, STATE, &state.encode(), None);
    writes.put(TABLE, VERSION, &state.version.to_le_bytes(), None);
}

/// The state that an event of the Raft log stores, if any.
pub fn stored_by(event: &Event) -> Option<State> {
    let EventKind::Put { key, value, .. } = &event.kind else { return None };
    (**key == *STATE && event.table() == Some(TABLE)).then(|| State::decode(value).ok())?
}

impl Keyspace {
    /// Returns whether the server speaks the protocol of Redis Cluster. A member of a group does so without the option too.
    #[inline]
    pub fn has_hash_slots(&self) -> bool {
        self.ownership.is_wanted || self.ownership.is_member && self.has_stored_ownership()
    }

    /// Returns whether the store has, or is about to get, a state.
    #[inline]
    pub(crate) fn has_stored_ownership(&self) -> bool {
        self.store.requires(&Feature::HASH_SLOTS)
    }

    /// Reads the state when the server starts. A member of a group begins with `doubt`.
    pub(crate) fn load_ownership(&mut self, doubt: &Doubt) -> Result<(), Error> {
        let state = self.current_ownership()?;
        if !self.has_hash_slots() {
            self.ownership.foreign = state.foreign();
        } else if self.ownership.is_member {
            let ownership = &mut self.ownership;
            (ownership.doubt, ownership.trusted_from) = (doubt.clone().into(), u64::MAX.into());
            self.confirm(Some(doubt))?;
        }
        Ok(())
    }

    /// Trusts the current state if `doubt` is over. `None` means that the leader has no doubt.
    pub(crate) fn confirm(&self, doubt: Option<&Doubt>) -> Result<(), Error> {
        // The keys come first: a move brings keys only after a state.
        let (is_empty, ownership) = (self.used_databases().is_empty(), &self.ownership);
        let (cluster, now_ms) = (ownership.cluster, ownership.age_ms());
        let facts = Context { cluster, now_ms, is_empty, ..Context::default() };
        let state = self.current_ownership()?;
        if doubt.is_none_or(|doubt| doubt.is_over(&state, &facts)) {
            ownership.trusted_from.store(state.version, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The numbers of the databases that have keys.
    pub(crate) fn used_databases(&self) -> Vec<u8> {
        // `is_empty` would read the disk.
        self.databases().filter(|(_, table)| matches!(table.len(), 1..)).map(|it| it.0).collect()
    }

    /// The current state.
    pub(crate) fn current_ownership(&self) -> Result<Arc<State>, Error> {
        self.ownership_in(|table, key| get_with(table, key, <[u8]>::to_vec))
    }

    /// The current state, or the latest one if this thread cannot read it.
    pub(crate) fn recent_ownership(&self) -> Arc<State> {
        self.current_ownership().unwrap_or_else(|_| self.ownership.latest())
    }

    /// The state in the rows that `get` reads.
    pub(crate) fn ownership_in(
        &self,
        get: impl Fn(&CaskTable, &[u8]) -> Result<Option<Vec<u8>>, Error>,
    ) -> Result<Arc<State>, Error> {
        let (ownership, first) = (&self.ownership, || Ok(Arc::clone(&self.ownership.first)));
        let table = match ownership.table.get() {
            Some(table) => table,
            None if !self.has_stored_ownership() => return first(),
            None => match self.store.open_cask(TABLE) {
                Err(Error::NoSuchTable { .. }) => return first(),
                opened => opened.map(|table| ownership.table.get_or_init(|| table))?,
            },
        };
        let (Some(version), latest) = (get(table, VERSION)?, ownership.latest()) else {
            return first();
        };
        if version == latest.version.to_le_bytes() {
            return Ok(latest);
        }
        let state = State::decode(&get(table, STATE)?.unwrap_or_default()).map_err(|reason| {
            let reason = format!(
                "the state of the group cannot be read ({reason}): use the release that wrote it"
            );
            Error::Options { option: "--redis-cluster", reason }
        })?;
        let (state, mut latest) = (Arc::new(state), ownership.latest.lock());
        if state.version > latest.version {
            latest.clone_from(&state);
        }
        Ok(state)
    }
}
