//! Applies entries to a state machine, and manages its snapshots.

use crate::error::{Error, Result};
use crate::ids::{Entry, LogId};
use crate::log::ENTRY_LEN_MAX;
use crate::machine::chunk::{Ack, Chunk};
use crate::machine::files;
use crate::machine::meta::SnapshotMeta;
use crate::machine::policy::{Since, SnapshotPolicy};
use crate::machine::receive::{Incoming, Received};
use crate::machine::send::SnapshotReader;
use crate::machine::snapshots::Snapshots;
use crate::machine::{Applied, StateMachine};
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use slotcask_format::mutants;
use slotcask_io::Env;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Drives a [`StateMachine`]. All methods may be called from any thread; only one thread at a time applies entries.
#[derive(Debug)]
pub struct Handler<M> {
    env: Env,
    machine: M,
    policy: SnapshotPolicy,
    pub(super) snapshots: Snapshots,
    /// Position up to which the machine is durable without a snapshot; see [`StateMachine::make_durable`].
    pub(super) durable: Mutex<Option<Applied>>,
    /// Locked while entries are applied or a snapshot is installed.
    applying: Mutex<()>,
    /// Locked while a snapshot is created or installed.
    pub(super) making: Mutex<()>,
    progress: Mutex<Progress>,
    changed: Condvar,
    incoming: Mutex<Receiving>,
    /// Why the last offered snapshot was refused, and the last applied entry at that time.
    refusal: Mutex<Option<(String, Option<LogId>)>>,
}

#[derive(Debug, Default)]
struct Progress {
    last: Option<LogId>,
    /// Index after the last entry that may be applied.
    pending_end: u64,
    since: Since,
    /// Time of the newest snapshot, or of the opening.
    snapshot_at: Duration,
}

#[derive(Debug, Default)]
struct Receiving {
    /// Highest known term of a leader.
    term: u64,
    incoming: Option<Incoming>,
}

const fn index_after(id: Option<LogId>) -> u64 {
    match id {
        Some(id) => id.index + 1,
        None => 0,
    }
}

impl<M: StateMachine> Handler<M> {
    /// Creates a handler for `machine` that keeps snapshots below `dir`.
    ///
    /// # Errors
    /// If the machine or the disk fails.
    pub fn new(
        env: &Env,
        machine: M,
        dir: impl AsRef<Path>,
        policy: SnapshotPolicy,
    ) -> Result<Self> {
        let last = machine.applied()?.last;
        let snapshots = Snapshots::open(env, dir.as_ref())?;
        let newest = snapshots.list()?.pop().and_then(|(meta, _)| meta.applied.last);
        let entries = index_after(last).saturating_sub(index_after(newest));
        let progress = Progress {
            last,
            pending_end: index_after(last),
            since: Since { entries, ..Since::default() },
            snapshot_at: env.clock.monotonic(),
        };
        Ok(Self {
            env: env.clone(),
            machine,
            policy,
            snapshots,
            durable: Mutex::default(),
            applying: Mutex::new(()),
            making: Mutex::new(()),
            progress: Mutex::new(progress),
            changed: Condvar::new(),
            incoming: Mutex::default(),
            refusal: Mutex::default(),
        })
    }

    /// Directory of the handler's files.
    #[cfg(feature = "openraft")]
    pub(crate) fn place(&self) -> (&Env, &Path) {
        (&self.env, self.snapshots.dir())
    }

    /// The state machine.
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    /// The last applied entry.
    pub fn last_applied(&self) -> Option<LogId> {
        self.progress.lock().last
    }

    /// Allows entries up to index `committed` to be applied. An index lower than an earlier one has no effect.
    pub fn update_pending(&self, committed: u64) {
        let mut progress = self.progress.lock();
        progress.pending_end = progress.pending_end.max(committed + 1);
    }

    /// Indexes of committed entries that are not applied yet.
    pub fn pending_range(&self) -> Range<u64> {
        let progress = self.progress.lock();
        // The log may lack the first of these indexes, because the first entry of a group may have any index.
        index_after(progress.last)..progress.pending_end.max(index_after(progress.last))
    }

    /// Waits until the entry at `index` is applied, for at most `timeout`.
    ///
    /// # Errors
    /// [`Error::TimedOut`].
    pub fn wait_applied(&self, index: u64, timeout: Duration) -> Result<LogId> {
        let start = self.env.clock.monotonic();
        let mut progress = self.progress.lock();
        let mut is_over = false;
        loop {
            if let Some(last) = progress.last.filter(|last| last.index >= index) {
                return Ok(last);
            }
            let left = timeout.saturating_sub(self.env.clock.monotonic().saturating_sub(start));
            if is_over || left.is_zero() {
                return Err(Error::TimedOut { index, last: progress.last });
            }
            is_over = self.changed.wait_for(&mut progress, left).timed_out();
        }
    }

    /// Applies entries in order. Returns a result for each: the machine's reply, or `None` if the entry was applied
    /// before, which makes retries safe.
    ///
    /// # Errors
    /// [`Error::TooLarge`] above [`ENTRY_LEN_MAX`]; [`Error::Gap`] if entries are missing before the first one; errors
    /// of the machine.
    pub fn apply_chunk(&self, entries: &[Entry]) -> Result<Vec<Option<Bytes>>> {
        self.apply(entries, true)
    }

    /// As [`Handler::apply_chunk`], but checks for gaps only if `strict` is set. openraft guarantees the order, and its
    /// test suite skips indexes.
    pub(crate) fn apply(&self, entries: &[Entry], strict: bool) -> Result<Vec<Option<Bytes>>> {
        let size = entries.iter().map(|entry| entry.payload.len()).max().unwrap_or(0);
        if size > ENTRY_LEN_MAX {
            return Err(Error::TooLarge { what: "an entry", size, max: ENTRY_LEN_MAX });
        }
        let _one = self.applying.lock();
        let last = self.progress.lock().last;
        let next = index_after(last);
        let is_new = |entry: &&Entry| last.is_none() || entry.id.index >= next;
        let known = entries.iter().take_while(|entry| !is_new(entry)).count();
        let new = if mutants::active("raft_applies_twice") { entries } else { &entries[known..] };
        let mut results = vec![None; entries.len() - new.len()];
        let Some(first) = new.first() else { return Ok(results) };
        let first = if last.is_some() { next } else { first.id.index };
        for (expected, entry) in (first..).zip(new).filter(|_| strict) {
            if entry.id.index != expected && !mutants::active("raft_applies_twice") {
                return Err(Error::Gap { expected, given: entry.id.index });
            }
        }
        let replies = self.machine.apply(new)?;
        assert_eq!(replies.len(), new.len(), "a state machine gives a reply to each entry");
        results.extend(replies.into_iter().map(Some));
        let mut progress = self.progress.lock();
        progress.last = new.last().map(|entry| entry.id);
        progress.pending_end = progress.pending_end.max(index_after(progress.last));
        progress.since.entries += new.len() as u64;
        progress.since.bytes += new.iter().map(|entry| entry.payload.len() as u64).sum::<u64>();
        drop(progress);
        self.changed.notify_all();
        Ok(results)
    }

    /// Answers a query from the applied entries.
    ///
    /// # Errors
    /// Errors of the machine.
    pub fn read(&self, query: &[u8]) -> Result<Option<Bytes>> {
        self.machine.read(query)
    }

    /// True if a snapshot is due by the policy.
    pub fn should_snapshot(&self) -> bool {
        let now = self.env.clock.monotonic();
        let progress = self.progress.lock();
        let elapsed = now.saturating_sub(progress.snapshot_at);
        self.policy.is_due(Since { elapsed, ..progress.since })
    }

    /// Creates a snapshot while entries continue to be applied, and removes old ones.
    ///
    /// # Errors
    /// If the machine or the disk fails. Earlier snapshots remain.
    pub fn create_snapshot(&self) -> Result<SnapshotMeta> {
        let _one = self.making.lock();
        self.write_snapshot()
    }

    /// Does the work of [`Handler::create_snapshot`]. The caller must hold the `making` lock.
    pub(super) fn write_snapshot(&self) -> Result<SnapshotMeta> {
        let before = self.progress.lock().since;
        let slot = self.snapshots.begin()?;
        let applied = self.machine.image(&slot.data());
        // An incomplete image may have filled the disk.
        let applied = applied.inspect_err(|_| drop(files::empty(&self.env, &slot.data())))?;
        let files = files::describe(&self.env, &slot.data())?;
        files::sync_names(&self.env, &slot.data(), &files)?;
        let mut id = [0; 16];
        self.env.entropy.fill(&mut id);
        let created_ms = self.env.clock.wall_ms();
        let meta = SnapshotMeta { id, applied, created_ms, files };
        self.snapshots.commit(&slot, &meta)?;
        let mut progress = self.progress.lock();
        progress.since.entries -= before.entries;
        progress.since.bytes -= before.bytes;
        progress.snapshot_at = self.env.clock.monotonic();
        drop(progress);
        drop(slot);
        self.clean_up()?;
        Ok(meta)
    }

    /// The newest snapshot.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn newest_snapshot(&self) -> Result<Option<SnapshotMeta>> {
        Ok(self.snapshots.list()?.pop().map(|(meta, _)| meta))
    }

    /// Removes old snapshots. Keeps the number that the policy demands, and those that are being read. Returns the
    /// number of removed ones.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn clean_up(&self) -> Result<usize> {
        let found = self.snapshots.list()?;
        self.snapshots.remove(&found[..found.len().saturating_sub(self.policy.keep.max(1))])
    }

    /// Opens the newest snapshot, to send it as a leader of `term`. `None` if there is none.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn load_snapshot(&self, term: u64) -> Result<Option<SnapshotReader>> {
        loop {
            let Some((meta, number)) = self.snapshots.list()?.pop() else { return Ok(None) };
            let slot = self.snapshots.hold(number);
            // The snapshot may have been removed before `hold` reserved it.
            if self.snapshots.list()?.iter().any(|(now, at)| *at == number && now.id == meta.id) {
                return Ok(Some(SnapshotReader::new(&self.env, slot, meta, term)));
            }
        }
    }

    /// Accepts a snapshot offered by a leader of `term`. The answer names the first missing chunk, so a transfer
    /// resumes even if another leader sent the earlier chunks.
    ///
    /// # Errors
    /// [`Error::StaleTerm`] if a later leader is known, [`Error::OldSnapshot`] if the machine has already applied these
    /// entries, [`Error::Machine`] if the disk lacks room.
    pub fn offer_snapshot(&self, term: u64, meta: &SnapshotMeta) -> Result<Ack> {
        let mut receiving = self.incoming.lock();
        receiving.check_term(term)?;
        let last = self.last_applied();
        if meta.applied.last <= last {
            return Err(Error::OldSnapshot { given: meta.applied.last, last });
        }
        if let Some(incoming) = &receiving.incoming
            && incoming.meta() == meta
        {
            return Ok(incoming.ack());
        }
        // Drop the chunks of another snapshot.
        receiving.incoming = None;
        let (slot, bytes) = (self.snapshots.begin()?, meta.size());
        self.check_room_for(bytes)?;
        tracing::info!(bytes, "receiving a copy of the leader's state");
        let incoming = Incoming::new(slot, meta.clone());
        let ack = incoming.ack();
        receiving.incoming = Some(incoming);
        Ok(ack)
    }

    /// Checks that the disk can take a snapshot of `size` bytes, because a failed installation would stop the node. A
    /// machine that is durable by itself makes its own files from the snapshot, and so needs that size twice.
    fn check_room_for(&self, size: u64) -> Result<()> {
        let size = size.saturating_mul(if self.durable.lock().is_some() { 2 } else { 1 });
        match self.env.disk.free_bytes(self.snapshots.dir()) {
            Some(free) if free < size && !mutants::active("copy_fills_disk") => {
                let reason = format!(
                    "the leader's copy needs {size} bytes here, and the disk has {free}: free some space"
                );
                tracing::error!("{reason}");
                *self.refusal.lock() = Some((reason.clone(), self.last_applied()));
                Err(Error::machine(reason))
            }
            _ => {
                *self.refusal.lock() = None;
                Ok(())
            }
        }
    }

    /// Returns the reason if the machine stands still because its disk has no room for the leader's snapshot.
    pub fn lack_of_room(&self) -> Option<String> {
        let (reason, last) = self.refusal.lock().clone()?;
        (last == self.last_applied()).then_some(reason)
    }

    /// Takes a chunk of the offered snapshot. The answer names the next chunk to send.
    ///
    /// # Errors
    /// [`Error::StaleTerm`], [`Error::UnknownSnapshot`], and errors of the disk. The snapshot must then be offered
    /// again.
    pub fn receive_chunk(&self, chunk: &Chunk) -> Result<Ack> {
        let mut receiving = self.incoming.lock();
        receiving.check_term(chunk.term)?;
        match &mut receiving.incoming {
            Some(incoming) if incoming.meta().id == chunk.snapshot => {
                let taken = incoming.take(&self.env, chunk);
                if taken.is_err() {
                    receiving.incoming = None;
                }
                taken
            }
            _ => Err(Error::UnknownSnapshot),
        }
    }

    /// Gives up an interrupted transfer whose entries the machine has applied by now.
    #[cfg(feature = "openraft")]
    pub(super) fn drop_needless_transfer(&self) {
        let last = self.last_applied();
        if let Some(mut receiving) = self.incoming.try_lock() {
            receiving.incoming.take_if(|incoming| incoming.last() <= last);
        }
    }

    /// Completes the transfer of a snapshot, and verifies the checksums of its files.
    ///
    /// # Errors
    /// [`Error::UnknownSnapshot`] if no transfer is complete; [`Error::Corrupt`].
    pub fn finish_receiving(&self) -> Result<Received> {
        let mut receiving = self.incoming.lock();
        let incoming = receiving.incoming.take_if(|incoming| incoming.ack().complete);
        drop(receiving);
        incoming.ok_or(Error::UnknownSnapshot)?.finish(&self.env)
    }

    /// Copies a snapshot from another handler of this process. A snapshot of this handler needs no copy.
    ///
    /// # Errors
    /// [`Error::OldSnapshot`] if the machine has already applied these entries; errors of the disk.
    pub fn copy_snapshot(&self, reader: &SnapshotReader) -> Result<Received> {
        let (meta, last) = (reader.meta(), self.last_applied());
        if meta.applied.last <= last {
            return Err(Error::OldSnapshot { given: meta.applied.last, last });
        }
        // After a crash during an installation, the snapshot is here already.
        if self.snapshots.has(&reader.slot) {
            return Ok(Received { slot: Arc::clone(&reader.slot), meta: meta.clone() });
        }
        let mut incoming = Incoming::new(self.snapshots.begin()?, meta.clone());
        while let Some(chunk) = reader.chunk(incoming.ack().next)? {
            incoming.take(&self.env, &chunk)?;
        }
        incoming.finish(&self.env)
    }

    /// Installs a received snapshot, and keeps it. Entries continue to be applied until the last step, which is atomic.
    ///
    /// # Errors
    /// [`Error::OldSnapshot`] if the machine has applied these entries by now; errors of the machine or the disk. The
    /// machine is then unchanged.
    pub fn install(&self, received: &Received) -> Result<Applied> {
        let _alone = self.making.lock();
        self.snapshots.commit(&received.slot, &received.meta)?;
        let ready = self.machine.prepare(&received.slot.data())?;
        let _one = self.applying.lock();
        let (given, last) = (received.meta.applied.last, self.last_applied());
        if given <= last {
            return Err(Error::OldSnapshot { given, last });
        }
        let applied = self.machine.install(ready)?;
        tracing::info!("installed the copy of the leader's state");
        if let Some(durable) = &mut *self.durable.lock() {
            durable.clone_from(&applied);
        }
        let mut progress = self.progress.lock();
        progress.last = applied.last;
        progress.pending_end = progress.pending_end.max(index_after(applied.last));
        progress.since = Since::default();
        progress.snapshot_at = self.env.clock.monotonic();
        drop(progress);
        self.changed.notify_all();
        Ok(applied)
    }
}

impl Receiving {
    fn check_term(&mut self, given: u64) -> Result<()> {
        if given < self.term && !mutants::active("raft_takes_stale_snapshots") {
            return Err(Error::StaleTerm { known: self.term, given });
        }
        self.term = given;
        Ok(())
    }
}
