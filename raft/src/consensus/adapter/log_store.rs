//! A group of the Raft log as openraft's log storage.

use crate::consensus::adapter::types::{
    Proposal, TypeConfig, entry_from, entry_of, id_from, id_of, to_io, vote_from, vote_of,
};
use crate::consensus::node::FILL_LAST;
use crate::consensus::vitals::PanicGuard;
use crate::error::Error;
use crate::ids::Entry;
use crate::log::{Group, size_of_entry};
use bytes::Bytes;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, Instant, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

/// Maximum bytes of entries in one read for a follower or for the state machine.
pub(super) const READ_LEN: usize = 1 << 20;

/// Bytes of one read after which a node's log store leaves commands empty. openraft holds all entries that wait to be
/// applied, which may be the whole log. [`LogStore::refill`] reads these commands again when their turn comes.
const HELD_LEN: usize = 4 << 20;

/// The log of one group. Appends return at once, and the callback reports when they are durable. Many may be in flight, and share syncs with the other groups of the log.
///
/// openraft stops a node if its log refuses an entry, so compare commands with [`Group::entry_len_max`] before they are
/// proposed.
#[derive(Debug, Clone)]
pub struct LogStore(Group, Option<(Syncs, PanicGuard)>);

/// Number and total time of the syncs of appended entries.
pub(crate) type Syncs = Arc<Mutex<(u64, Duration)>>;

impl LogStore {
    /// The log of this group.
    #[must_use]
    pub const fn new(group: Group) -> Self {
        Self(group, None)
    }

    /// Creates the log store of a node. It records the number and duration of its syncs in `syncs`.
    pub(crate) const fn of_node(group: Group, syncs: Syncs, guard: PanicGuard) -> Self {
        Self(group, Some((syncs, guard)))
    }

    /// The indexes of a range that exist in the log.
    fn present(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let first = self.0.first_index();
        let end = self.0.state().last.map_or(first, |last| last.index + 1);
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let stop = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(stop) => *stop,
            Bound::Unbounded => u64::MAX,
        };
        start.max(first)..stop.min(end).max(start.max(first))
    }

    /// Reads the entries of a range that exist in the log, up to `max` bytes. A purge or a truncation during the read
    /// shortens the result, and is no error.
    fn read_present(&self, range: &impl RangeBounds<u64>, max: usize) -> io::Result<Vec<Entry>> {
        let mut present = self.present(range);
        loop {
            let read = self.0.read_up_to(present.clone(), max);
            if !matches!(read, Err(Error::IndexNotFound { .. })) {
                return read.map_err(to_io);
            }
            let before = std::mem::replace(&mut present, self.present(range));
            if before == present {
                return read.map_err(to_io);
            }
        }
    }

    /// Converts a committed entry, and reads its command again if that was left empty. `ahead` keeps the rest of the read
    /// for the next entries, which must be committed by now.
    pub(super) fn refill(
        &self,
        entry: &EntryOf<TypeConfig>,
        ahead: &mut VecDeque<Entry>,
    ) -> io::Result<Entry> {
        if !matches!(&entry.payload, EntryPayload::Normal(Proposal(it)) if it.is_empty()) {
            return Ok(entry_from(entry));
        }
        let id = id_from(&entry.log_id);
        if ahead.back().is_none_or(|last| last.id.index < id.index) {
            *ahead = self.read_present(&(id.index..), READ_LEN)?.into();
        }
        let found = std::iter::from_fn(|| ahead.pop_front()).find(|it| it.id == id);
        found.ok_or_else(|| io::Error::other(format!("the log lacks the committed entry {id}")))
    }

    /// Waits until all earlier writes are durable.
    async fn flushed(&self) -> io::Result<()> {
        let (sender, receiver) = TypeConfig::oneshot();
        let told = IOFlushed::<TypeConfig>::signal(sender);
        self.0.log().flush(true, move |result| told.io_completed(result.map_err(to_io)));
        receiver.await.map_err(io::Error::other)?
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<TypeConfig>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut left, mut entries, mut len) = (self.present(&range), Vec::new(), 0);
        let is_limited = self.1.is_some() && !mutants::active("backlog_read_at_once");
        while !left.is_empty() {
            let part = self.read_present(&left, READ_LEN)?;
            left.start = part.last().map_or(left.end, |last| last.id.index + 1);
            for stored in &part {
                let mut entry = entry_of(stored).map_err(to_io)?;
                if is_limited
                    && len >= HELD_LEN
                    && let EntryPayload::Normal(Proposal(command)) = &mut entry.payload
                {
                    *command = Bytes::new();
                }
                len += stored.payload.len();
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let mut entries = self.read_present(&(start..end), READ_LEN)?;
        // A purge does not wait for the stream to a removed member. Later entries would leave a gap in its log.
        if entries.first().is_some_and(|first| first.id.index != start) {
            entries.clear();
        }
        entries.iter().map(|entry| entry_of(entry).map_err(to_io)).collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        Ok(self.0.state().vote.and_then(vote_of))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.0.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(id_of),
            last_log_id: state.last.map(id_of),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        self.0.save_vote(vote_from(vote)).map_err(to_io)?;
        self.flushed().await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        // Each commit may take a flush of its own. In a full log, these would use up the room that a purge needs.
        let saved = match self.0.log().fill() > FILL_LAST {
            true => self.0.commit_in_memory(id_from(&committed)),
            false => self.0.commit(id_from(&committed)).map(drop),
        };
        match saved {
            // The committed id is only a hint for the next start. A refusal by the log can therefore be ignored.
            Ok(()) | Err(Error::CommitBeyondLast { .. } | Error::LogIdReversal { .. }) => {
                self.0.log().flush(false, drop);
                Ok(())
            }
            Err(error) => Err(to_io(error)),
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<TypeConfig>>> {
        Ok(self.0.state().committed.map(id_of))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let max = self.0.append_size_max();
        let (mut batch, mut size) = (Vec::new(), 0);
        for entry in entries {
            let entry = entry_from(&entry);
            let len = size_of_entry(entry.payload.len());
            if size + len > max && !batch.is_empty() {
                self.0.append(&batch).map_err(to_io)?;
                (batch, size) = (Vec::new(), 0);
            }
            size += len;
            batch.push(entry);
        }
        self.0.append(&batch).map_err(to_io)?;
        let (syncs, began) =
            (self.1.as_ref().map(|(syncs, _)| Arc::clone(syncs)), TypeConfig::now());
        self.0.log().flush(true, move |result| {
            callback.io_completed(result.map_err(to_io));
            if let Some(syncs) = syncs {
                let (count, time) = &mut *syncs.lock();
                (*count, *time) = (*count + 1, *time + began.elapsed());
            }
        });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        let present = self.present(&(..));
        let from = last.map_or(0, |last| last.index() + 1).clamp(present.start, present.end);
        self.0.truncate(from).map_err(to_io)?;
        // Sync the truncation now. A snapshot installed next is durable at once, and conflicting entries must not
        // reappear after a crash.
        self.flushed().await
    }

    async fn purge(&mut self, upto: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.0.purge(id_from(&upto)).map_err(to_io)?;
        self.0.log().flush(false, drop);
        Ok(())
    }
}
