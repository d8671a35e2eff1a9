//! Keeps the history that followers and watchers lack, also while they are away or the store is closed.
//!
//! Each manifest record lists the readers with their positions. The history reaches back to the oldest reader that is
//! within two limits, and a reader whose next record has left the history is forgotten.
//!
//! | limit | reason |
//! | --- | --- |
//! | the size of the store's rows, but at least four logs | beyond it, a new copy costs less than the missed records |
//! | the free space that the history leaves | other data needs the disk more |
//!
//! The shards of a store share both limits, because one shard's writes may fill the history and a copy takes all shards.

use crate::error::Result;
use crate::history::{self, Limit};
use crate::segments::Maintenance;
use crate::shard::ShardLog;
use parking_lot::Mutex;
use slotcask_format::file_name::ShardFile;
use slotcask_format::kept::{ReaderId, Retention};
use slotcask_format::manifest::ManifestState;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// The default limit is at least this many logs, so that a small store outlasts a burst.
const LOGS_MIN: u64 = 4;
/// Maximum readers in a manifest record, and the number from which only followers are added.
const READERS_MAX: usize = 256;
const WATCHED_MAX: usize = 64;
/// Stands for the node id of a copy that is being made. The copy gets its own when it is opened.
const COPY: [u8; 16] = [0xff; 16];
/// How long a shard without disk space waits for the manifest of another one.
const PEER_WAIT: Duration = Duration::from_secs(2);

/// A shard of the same store.
pub trait HistoryPeer: Send + Sync {
    /// Returns about how many bytes a copy of the shard takes.
    fn copy_bytes(&self) -> u64;
    /// Returns [`ShardLog::history_bytes`].
    fn history_bytes(&self) -> u64;
    /// Calls [`ShardLog::give_history_to_peer`].
    fn give_history_to_peer(&self) -> bool;
}

/// The readers of a log, and the other shards.
#[derive(Debug, Default)]
pub(crate) struct Retained {
    /// Goes into the next manifest record. Its holder takes no other lock.
    now: Mutex<Retention>,
    /// Bytes of the files that are only history, as of the last manifest record.
    bytes: AtomicU64,
    /// The manifest lacks a follower or the leader, so a crash would forget it. An outdated position only keeps too much.
    is_unsaved: AtomicBool,
    /// All shards of the store, with this one.
    peers: OnceLock<Arc<[Weak<dyn HistoryPeer>]>>,
}

impl Retained {
    pub(crate) fn new(retention: Retention) -> Self {
        Self { now: Mutex::new(retention), ..Self::default() }
    }

    pub(crate) fn has_readers(&self) -> bool {
        !self.now.lock().readers.is_empty()
    }

    fn peers(&self) -> impl Iterator<Item = Arc<dyn HistoryPeer>> {
        self.peers.get().into_iter().flat_map(|peers| peers.iter().filter_map(Weak::upgrade))
    }
}

/// The first sequence from `reach` on that a reader lacks; `u64::MAX` if there is none.
pub(crate) fn oldest_reader(retention: &Retention, reach: u64) -> u64 {
    retention.readers.values().copied().filter(|from| *from >= reach).min().unwrap_or(u64::MAX)
}

impl<S> ShardLog<S> {
    /// Names all shards of the store.
    pub fn set_history_peers(&self, peers: Arc<[Weak<dyn HistoryPeer>]>) {
        _ = self.retained.peers.set(peers);
        self.count_history(&mut self.lock_maintenance());
    }

    /// Returns the bytes of the files that are only history.
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.retained.bytes.load(Relaxed)
    }

    /// True once a follower has acknowledged records, also in an earlier opening.
    #[must_use]
    pub fn has_led(&self) -> bool {
        self.retained.now.lock().has_led
    }

    /// True if the history keeps the records that followers lack.
    #[must_use]
    pub fn keeps_for_followers(&self) -> bool {
        let now = self.retained.now.lock();
        now.has_led && now.limit != Some(0)
    }

    /// True if a known follower lacks durable records.
    #[must_use]
    pub fn is_lacked(&self) -> bool {
        let now = self.retained.now.lock();
        now.readers.iter().any(|(id, from)| id.0 != [0; 16] && *from <= self.durable())
    }

    /// Records that a follower lacks the records from sequence `from` on.
    pub fn note_follower(&self, follower: ReaderId, from: u64) {
        if let Some(known) = self.retained.now.lock().readers.get_mut(&follower) {
            *known = from;
            return;
        }
        if self.add_reader(follower, from, READERS_MAX) {
            let mut now = self.retained.now.lock();
            now.has_led = true;
            if follower.0 != COPY {
                // A new follower is the former leader, or an opened copy. If it is another copy than the latest one
                // before its position, the earlier entry stays, and serves both.
                let copies = now.readers.iter().filter(|(id, at)| id.0 == COPY && **at <= from);
                let copy = copies.max_by_key(|(_, at)| **at).map(|(id, _)| *id);
                let former = Some((follower.0, 0)).filter(|id| *id != follower);
                let former = former.and_then(|id| now.readers.remove(&id));
                if let (None, Some(id)) = (former, copy) {
                    now.readers.remove(&id);
                }
            }
            self.retained.is_unsaved.store(true, Relaxed);
        }
    }

    /// Records that a follower makes a new copy, which lacks the records from sequence `from` on.
    pub fn note_copy(&self, follower: ReaderId, from: u64) {
        self.retained.now.lock().readers.retain(|id, _| {
            // Zeros are the node id of watchers, and of followers without a copy.
            id.0 == [0; 16] || ![follower, (follower.0, 0)].contains(id)
        });
        self.note_follower((COPY, follower.1), from);
    }

    /// Records that the watchers of a table lack the records from sequence `from` on. With `is_all`, none needs older
    /// ones. Only a store that has led keeps history for watchers.
    pub fn note_watchers(&self, table: u32, from: u64, is_all: bool) {
        let id = ([0; 16], u64::from(table));
        if let Some(known) = self.retained.now.lock().readers.get_mut(&id) {
            *known = if is_all { from } else { from.min(*known) };
            return;
        }
        if self.has_led() {
            self.add_reader(id, from, WATCHED_MAX);
        }
    }

    /// Records the node id of the shard's leader.
    pub fn note_leader(&self, node: [u8; 16]) {
        let before = std::mem::replace(&mut self.retained.now.lock().leader, node);
        self.retained.is_unsaved.fetch_or(before != node, Relaxed);
    }

    /// Returns the node id of the leader that the shard has followed last, unless it was promoted since.
    #[must_use]
    pub fn leader(&self) -> Option<[u8; 16]> {
        Some(self.retained.now.lock().leader).filter(|node| *node != [0; 16])
    }

    /// After a promotion, keeps the log for the former leader. Until that returns, this serves its other followers too.
    pub fn expect_former_leader(&self) {
        let node = std::mem::take(&mut self.retained.now.lock().leader);
        if node != [0; 16] {
            self.add_reader((node, 0), self.oldest(), READERS_MAX);
        }
    }

    fn add_reader(&self, id: ReaderId, from: u64, max: usize) -> bool {
        let is_kept = from >= self.oldest();
        let mut now = self.retained.now.lock();
        let is_added = is_kept && now.limit != Some(0) && now.readers.len() < max;
        now.readers.extend(is_added.then_some((id, from)));
        is_added
    }

    /// Records new followers and leaders, and removes the history that neither a setting, a guard nor a reader needs. A shard without
    /// writes takes no checkpoint, which would do both.
    ///
    /// # Errors
    /// Same as [`ShardLog::commit_state`].
    pub fn tend_history(&self) -> Result<()> {
        let is_unsaved = self.retained.is_unsaved.swap(false, Relaxed);
        if !is_unsaved && (self.history_bytes() == 0 || !self.has_led()) {
            return Ok(());
        }
        let mut maintenance = self.lock_maintenance();
        self.check_poison()?;
        let mut state = maintenance.state.clone();
        self.trim(&mut maintenance, &mut state);
        let free = history::released(&maintenance.state, &[], &state);
        if is_unsaved || !free.is_empty() {
            self.finish_commit(&mut maintenance, state)?;
            // Delete the files: a quiet shard needs no spares.
            maintenance.shared.extend(&free);
            self.give_free(&mut maintenance, &free);
            maintenance.shared.retain(|generation| !free.contains(generation));
        }
        Ok(())
    }

    /// Trims the history of `state`.
    pub(crate) fn trim(&self, maintenance: &mut Maintenance, state: &mut ManifestState) {
        let retention = self.retained.now.lock().clone();
        let segments = self.config.history_segments(retention.size);
        let guarded = self.keeps.oldest();
        // Remove unneeded segments first, so that readers that keep up cause no system calls.
        history::trim(state, Limit { segments, kept: guarded.min(oldest_reader(&retention, 0)) });
        if oldest_reader(&retention, 0) < state.floor_sequence {
            let reach = self.reach(maintenance, state, retention.limit);
            let kept = guarded.min(oldest_reader(&retention, reach));
            history::trim(state, Limit { segments, kept });
        }
    }

    /// Returns the oldest sequence of the longest history within the limits.
    fn reach(
        &self,
        maintenance: &mut Maintenance,
        state: &ManifestState,
        limit: Option<u64>,
    ) -> u64 {
        let sizes = self.history_sizes(maintenance, state);
        let (own, peers) = (sizes.iter().sum::<u64>(), Vec::from_iter(self.retained.peers()));
        let all: u64 = peers.iter().map(|peer| peer.history_bytes()).sum();
        let others = all.saturating_sub(self.history_bytes());
        let log = self.config.segment_size * u64::from(self.config.segment_count);
        let least = LOGS_MIN * log * peers.len().max(1) as u64;
        let limit = limit.unwrap_or_else(|| match own + others > least {
            true => least.max(peers.iter().map(|peer| peer.copy_bytes()).sum()),
            false => least,
        });
        let free = self.env.disk.free_bytes(&self.ident.dir).unwrap_or(u64::MAX);
        let limit = limit.min(free.saturating_add(own + others) / 2);
        // A shard can always claim its own share. The others then give way at their next turn.
        let mut room = limit.saturating_sub(others).max(limit / peers.len().max(1) as u64);
        let fitting = state.history.iter().zip(sizes).rev().map_while(|(kept, size)| {
            room = room.checked_sub(size)?;
            Some(kept.first_sequence)
        });
        fitting.last().unwrap_or(state.floor_sequence)
    }

    /// The bytes that each segment of the history costs. Many are short, because a closing or a crash has ended them.
    fn history_sizes(&self, maintenance: &mut Maintenance, state: &ManifestState) -> Vec<u64> {
        maintenance.sizes.retain(|generation, _| history::is_history(state, *generation));
        let size = |generation: u64| {
            if history::is_data(state, generation) {
                return 0;
            }
            *maintenance.sizes.entry(generation).or_insert_with(|| {
                let path = self.ident.dir.join(ShardFile::Segment(generation).name());
                let stat = self.env.disk.stat(&path).ok().flatten();
                stat.map_or(self.config.segment_size, |stat| stat.len)
            })
        };
        state.history.iter().map(|kept| kept.generation).map(size).collect()
    }

    /// Puts the readers into a state that is about to be committed, and forgets those that its history cannot serve.
    pub(crate) fn list_readers(&self, state: &mut ManifestState) {
        let oldest = state.history.first().map_or(state.floor_sequence, |kept| kept.first_sequence);
        let mut now = self.retained.now.lock();
        let is_lost = now.readers.iter().any(|(id, from)| id.0 != [0; 16] && *from < oldest);
        now.readers.retain(|_, from| *from >= oldest);
        state.retention = now.clone();
        drop(now);
        if is_lost {
            tracing::warn!(
                shard = self.ident.shard,
                "a follower lacks more than the history may keep, and will need a new copy; see history_limit"
            );
        }
    }

    /// Updates [`ShardLog::history_bytes`].
    pub(crate) fn count_history(&self, maintenance: &mut Maintenance) {
        let state = std::mem::take(&mut maintenance.state);
        let bytes = self.history_sizes(maintenance, &state).iter().sum();
        maintenance.state = state;
        self.retained.bytes.store(bytes, Relaxed);
    }

    /// Makes another shard delete a segment of its history. Returns false if none has any.
    pub(crate) fn take_history_of_peer(&self) -> bool {
        // A shard that has history does not wait here, so no two shards wait for each other.
        self.history_bytes() == 0
            && self.retained.peers().any(|it| it.history_bytes() > 0 && it.give_history_to_peer())
    }

    /// Deletes the oldest segment of the history for a shard that lacks disk space. Returns whether it did.
    #[must_use]
    pub fn give_history_to_peer(&self) -> bool {
        let Some(mut maintenance) = self.maintenance.try_lock_for(PEER_WAIT) else { return false };
        self.poison_cause().is_none()
            && self.give_up_one(&mut maintenance, true, true).unwrap_or(false)
    }
}
