//! The follower's side of replication: writes the records of the leader to a copy.

use crate::copy::apply::Sequences;
use crate::copy::source::of_store;
use crate::copy::time::LeaderTime;
use crate::copy::waves::Staged;
use crate::copy::{give_away, marks};
use crate::options::{Durability, Options};
use crate::store::Store;
use parking_lot::{Condvar, Mutex};
use slotcask_directory::{Origin, write_history};
use slotcask_format::file_name::LOCK;
use slotcask_format::history::{Epoch, History};
use slotcask_format::mutants;
use slotcask_format::record::decode;
use slotcask_format::superblock::SEGMENT_COUNT_MIN;
use slotcask_io::Env;
use slotcask_replication::position::{FollowerId, StoreIdentity};
use slotcask_replication::store::{
    Applied, FollowerStore, Held, ImageEnd, ImagePart, LeaderReport, Result, Run, StoreError,
};
use slotcask_replication::wire::ImageMark;
use slotcask_shard::Error;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The follower's write access to its copy, which is either complete or still being made.
pub struct ReplicaWriter {
    pub(super) env: Env,
    /// Directory of the copy, which may not exist yet.
    pub(super) root: PathBuf,
    options: Options,
    pub(super) follower: FollowerId,
    /// The copy is being made.
    is_new: bool,
    /// Directory of an unfinished newer copy, and the shards that can follow the leader without that copy.
    beside: Mutex<Option<(PathBuf, BTreeSet<u8>)>>,
    pub(super) state: Mutex<State>,
    turned: Condvar,
    time: LeaderTime,
    staged: Staged,
    /// See [`FollowerStore::reached_by_all`].
    reached_by_all: AtomicU64,
}

#[derive(Default)]
pub(super) struct State {
    store: Option<(Store, StoreIdentity)>,
    pub(super) shards: Vec<ShardCopy>,
    /// Epochs that all shards of a new copy have reached.
    pub(super) begun: History,
    turn: Option<CopyOutcome>,
    /// The leader's epoch at which its history diverged from this copy's.
    parted: Option<Epoch>,
    /// In a new copy: the newest wave of which a shard has records. The copy is complete only when all have reached it.
    ahead: Vec<u64>,
}

impl State {
    fn raise_ahead(&mut self, position: &[u64]) {
        self.ahead.resize(position.len(), 0);
        self.ahead.iter_mut().zip(position).for_each(|(ahead, last)| *ahead = *last.max(ahead));
    }

    fn has_all_images(&self) -> bool {
        let is_whole = |copy: &ShardCopy| copy.part == ShardProgress::Whole;
        self.shards.iter().all(is_whole) || mutants::active("copy_at_first_shard")
    }
}

/// Progress of a shard.
#[derive(Debug, Clone, Default)]
pub(super) struct ShardCopy {
    pub part: ShardProgress,
    /// Position in the image; `None` if the leader cannot resume the image.
    pub mark: Option<ImageMark>,
    /// Position after the last live records.
    pub last_live: Option<ImageMark>,
    /// Last saved position.
    pub saved: Option<ImageMark>,
    /// Bytes of live records since the last saved position.
    pub unsaved: u64,
    /// The leader may repeat live records.
    pub repeats: bool,
    /// Records of the log may have come with the image.
    pub has_log: bool,
}

/// How much of the leader's shard a copy has received.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) enum ShardProgress {
    #[default]
    Nothing,
    /// Some of the live records.
    Live,
    /// All live records, and some of the log after them.
    Log,
    /// All records up to the end of the image. The other shards may not have finished yet.
    Finished(ImageEnd),
    /// A complete copy, which follows the log.
    Whole,
}

/// Reason why a [`ReplicaWriter`] stops receiving records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyOutcome {
    /// The follower is stopping.
    Stop,
    /// The leader cannot continue from this copy, so the whole store must be copied.
    Anew,
    /// All shards of a new copy are complete.
    Complete,
    /// The leader lacks the last records of this copy, so the copy must undo them.
    Back,
}

impl ReplicaWriter {
    /// Creates the writer for a new copy in `root`. `older` is the id of the copy that it will replace, if any.
    pub(crate) fn vacant(
        env: Env,
        root: PathBuf,
        options: Options,
        older: Option<FollowerId>,
    ) -> Self {
        let follower = older.unwrap_or_else(|| {
            let mut random = [0; 8];
            env.entropy.fill(&mut random);
            // An unfinished copy keeps its id, so that the leader does not retain its log for a second one.
            let saved = marks::read(&env, &root, 0).ok().flatten().and_then(|saved| saved.nonce);
            FollowerId { node: [0; 16], nonce: saved.unwrap_or(u64::from_le_bytes(random)) }
        });
        let (state, beside, turned) = (Mutex::default(), Mutex::default(), Condvar::new());
        let time = LeaderTime::default();
        Self {
            env,
            root,
            options,
            follower,
            is_new: true,
            beside,
            state,
            turned,
            time,
            staged: Staged::default(),
            reached_by_all: AtomicU64::new(0),
        }
    }

    /// Creates the writer for an existing copy. `beside` is the directory of an unfinished newer copy, which is removed
    /// once all shards can follow the leader with the existing copy.
    pub(crate) fn whole(env: Env, store: &Store, beside: PathBuf) -> slotcask_shard::Result<Self> {
        let (root, options) = (store.path().to_owned(), store.inner.options.clone());
        let identity = store.inner.identity()?;
        let follower = follower_of(store)?;
        let target = Self { is_new: false, ..Self::vacant(env, root, options, Some(follower)) };
        let whole = ShardCopy { part: ShardProgress::Whole, ..ShardCopy::default() };
        let shards = vec![whole; store.inner.shards.len()];
        if target.env.disk.stat(&beside)?.is_some() {
            *target.beside.lock() = Some((beside, BTreeSet::new()));
        }
        let begun = store.inner.epoch.lock().history.clone();
        let store = Some((store.clone(), identity));
        *target.state.lock() = State { store, shards, begun, ..State::default() };
        Ok(target)
    }

    /// Returns whether the copy is being made.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the outcome, or `None` while the writer is in use.
    pub fn turned(&self) -> Option<CopyOutcome> {
        self.state.lock().turn
    }

    /// Returns the leader's epoch at which its history diverged from this copy's.
    pub(crate) fn parted(&self) -> Option<Epoch> {
        self.state.lock().parted.clone()
    }

    /// Waits for the outcome.
    pub(crate) fn wait(&self) -> CopyOutcome {
        let mut state = self.state.lock();
        loop {
            if let Some(turn) = state.turn {
                return turn;
            }
            self.turned.wait(&mut state);
        }
    }

    /// Sets the outcome. The first outcome wins; `Stop` overrides it.
    pub(crate) fn turn(&self, turn: CopyOutcome) {
        let mut state = self.state.lock();
        if state.turn.is_none() || turn == CopyOutcome::Stop {
            state.turn = Some(turn);
        }
        self.turned.notify_all();
    }

    /// Closes a new copy. If it is `complete`, the first process to open it becomes its owner. Otherwise it can be
    /// continued later.
    pub(crate) fn end(&self, complete: bool) -> slotcask_shard::Result<()> {
        if !complete {
            self.save_all();
        }
        let (store, begun, has_log) = {
            let mut state = self.state.lock();
            let Some((store, _)) = state.store.take() else { return Ok(()) };
            (store, state.begun.clone(), state.shards.iter().any(|copy| copy.has_log))
        };
        // Remove the records that came with the image from the log. The image lacks rows that were deleted while it was
        // read, so their deletes were logged without effect. Another follower may still have these rows, and must not
        // replay this part of the log. Nor would any reader find the waves in it, because the shards have flushed alone.
        if complete && (has_log || store.has_waves()) {
            store.rotate()?;
            store.checkpoint()?;
        }
        store.close()?;
        if complete {
            let inner = &store.inner;
            if !mutants::active("copy_forgets_epochs") {
                write_history(&self.env, &self.root, inner.id, &begun, inner.shard_count as u8)?;
            }
            give_away(&self.env, &self.root, !0)?;
        }
        Ok(())
    }

    /// Records that `shard` follows the leader with this copy, and that the leader's time has reached `time_ms`.
    fn goes_on(&self, shard: u8, time_ms: u64) {
        if let Ok(store) = self.store() {
            self.time.pass_on(&store.inner, time_ms);
            store.inner.shards[usize::from(shard)].role.join_leader();
            if store.inner.shards.iter().all(|shard| !shard.role.awaits_leader()) {
                // The next heartbeat retries, and the first change reports the error.
                _ = store.inner.mark_as_copy();
                // Only now, because the copy has set aside the records that the leader lacks.
                if !self.is_new
                    && self.turned().is_none()
                    && self.time.is_overtaken_by(&store.inner)
                {
                    tracing::warn!(
                        "the time of this copy is ahead of its leader's, so a new copy is made"
                    );
                    self.turn(CopyOutcome::Anew);
                }
            }
        }
        let mut beside = self.beside.lock();
        let Some((_, shards)) = &mut *beside else { return };
        shards.insert(shard);
        if shards.len() == self.state.lock().shards.len()
            && let Some((path, _)) = beside.take()
            && let Err(error) = self.env.disk.remove_dir_all(&path)
        {
            tracing::warn!(%error, "could not delete the files of an unfinished copy; delete them by hand");
        }
    }

    /// Returns the store for a change by the leader. A former leader's store becomes a copy before its first change, or
    /// when all its shards are accepted.
    fn accepted(&self) -> Result<Store> {
        let store = self.store()?;
        failed(store.inner.mark_as_copy()).map(|()| store)
    }

    pub(super) fn store(&self) -> Result<Store> {
        let state = self.state.lock();
        let store = state.store.as_ref().map(|(store, _)| store.clone());
        store.ok_or_else(|| StoreError::Unavailable("there is no copy yet".into()))
    }

    /// Notes that a shard of a new copy is about to get records of a wave without the other shards.
    fn go_ahead(&self, store: &Store, position: &[u64]) -> slotcask_shard::Result<()> {
        if position.is_empty() {
            return Ok(());
        }
        self.state.lock().raise_ahead(position);
        store.inner.require_waves()
    }

    /// Ends a new copy if it is a state of the leader: all images are installed, and no wave is incomplete.
    fn complete_if_whole(&self, store: &Store) {
        let is_complete = self.is_new && {
            let (state, shards) = (self.state.lock(), store.inner.shards.iter());
            let mut ends = shards.map(|shard| shard.log.changes().sequence()).zip(&state.ahead);
            let is_at_wave = ends.all(|(last, ahead)| last >= *ahead);
            state.has_all_images() && (is_at_wave || mutants::active("copy_ends_within_wave"))
        };
        if is_complete {
            self.turn(CopyOutcome::Complete);
        }
    }

    fn part(&self, shard: u8) -> ShardProgress {
        let state = self.state.lock();
        state.shards.get(usize::from(shard)).map(|copy| copy.part.clone()).unwrap_or_default()
    }

    fn set(&self, shard: u8, part: ShardProgress) {
        self.state.lock().shards[usize::from(shard)].part = part;
    }

    fn make(&self, leader: &StoreIdentity) -> slotcask_shard::Result<()> {
        let shards = u64::from(leader.shard_count);
        let least = leader.segment_size * u64::from(SEGMENT_COUNT_MIN) * shards;
        let log_size = self.options.log_size.unwrap_or(crate::LOG_SIZE_DEFAULT).max(least);
        let mut options = self
            .options
            .clone()
            .shards(u32::from(leader.shard_count))
            .shard_prefix_bits(leader.shard_prefix_bits)
            .segment_size(leader.segment_size)
            .log_size(log_size)
            // Live records are in no order, so no follower could use this log.
            .history_size(if mutants::active("copy_keeps_history") { 1 << 20 } else { 0 })
            .history_time(Duration::ZERO)
            // The first position of a wave sets the feature.
            .independent_shards(true)
            .durability(Durability::Buffered);
        options.is_unfinished = true;
        let (store, secret) = (leader.store.0, leader.secret.0);
        let (store, shards) = match self.reopen(leader, options.clone())? {
            Some(found) => found,
            None => {
                let origin = Origin { store, secret, history: History::default() };
                options.origin = Some(Arc::new(origin));
                let store = options.open_in(self.env.clone(), &self.root)?;
                let shards = vec![ShardCopy::default(); store.inner.shards.len()];
                (store, shards)
            }
        };
        for shard in &store.inner.shards {
            shard.role.join_leader();
        }
        let identity = store.inner.identity()?;
        let mut state = self.state.lock();
        state.shards = shards;
        state.store = Some((store, identity));
        Ok(())
    }

    fn receive(
        &self,
        shard: u8,
        part: ImagePart,
        mark: Option<ImageMark>,
    ) -> slotcask_shard::Result<()> {
        let Ok(store) = self.store() else { return Ok(()) };
        let (at, stands) = (usize::from(shard), self.part(shard));
        let repeats = self.state.lock().shards[at].repeats;
        let mut bytes = 0;
        match part {
            ImagePart::Live { mut records, .. } => {
                if stands != ShardProgress::Live {
                    let reason = "the leader sent live records after records of the log".to_owned();
                    return Err(Error::Replication { reason });
                }
                if repeats {
                    records = store.without_known(at, &records)?;
                }
                // All live records have the same epoch.
                let seed = store.inner.shards[at].log.ident().record_seed();
                if let Ok((record, _)) = decode(seed, &records) {
                    store.inner.know_epoch(record.epoch)?;
                }
                store.apply(at, &records, Sequences::Own)?;
                bytes = records.len() as u64;
            }
            ImagePart::Log(run) => {
                self.go_ahead(&store, &run.position)?;
                self.state.lock().shards[at].has_log = true;
                self.end_live(&store, shard, run.first - 1)?;
                store.inner.know_epoch(run.epoch)?;
                // An interrupted session may have applied a part of the run.
                let new = store.behind_end(at, &run.records)?;
                let applied = store.apply(at, new, Sequences::Same);
                // A finished image that has grown is unfinished until its new end is known, also after a failure.
                if store.inner.shards[at].lock().last_sequence() >= run.first {
                    self.set(shard, ShardProgress::Log);
                }
                applied?;
            }
            ImagePart::Complete { sequence, position, .. } => {
                self.go_ahead(&store, &position)?;
                self.end_live(&store, shard, sequence)?;
            }
        }
        self.mark(at, mark, bytes)
    }

    /// Marks the live records of a shard as complete, unless that was done before. The shard's log continues after
    /// sequence `up_to`.
    fn end_live(&self, store: &Store, shard: u8, up_to: u64) -> slotcask_shard::Result<()> {
        if self.part(shard) != ShardProgress::Live {
            return Ok(());
        }
        let at = usize::from(shard);
        let found = store.inner.shards[at].lock().last_sequence();
        if found > up_to {
            self.turn(CopyOutcome::Anew);
            let reason =
                format!("received {found} live records for an image that ends at sequence {up_to}");
            return Err(Error::Replication { reason });
        }
        // After a restart, the position of the last live records must be known.
        self.save_now(at)?;
        store.end_live(at, up_to)?;
        self.set(shard, ShardProgress::Log);
        Ok(())
    }
}

/// Returns the id under which the leader knows this follower. The id survives restarts, but changes if the directory is
/// copied.
pub(crate) fn follower_of(store: &Store) -> slotcask_shard::Result<FollowerId> {
    let node = store.inner.identity()?.node;
    let lock = store.inner.env.disk.stat(&store.inner.root.join(LOCK))?;
    let nonce = match mutants::active("count_restarts") {
        true => store.inner.env.clock.monotonic().as_nanos() as u64,
        false => lock.map_or(0, |lock| lock.identity),
    };
    Ok(FollowerId { node, nonce })
}

fn failed<T>(result: slotcask_shard::Result<T>) -> Result<T> {
    result.map_err(|error| of_store(&error))
}

impl FollowerStore for ReplicaWriter {
    fn follower(&self) -> FollowerId {
        self.follower
    }

    fn identity(&self) -> Option<StoreIdentity> {
        self.state.lock().store.as_ref().map(|(_, identity)| *identity)
    }

    fn create(&self, leader: &StoreIdentity) -> Result<()> {
        failed(self.make(leader))
    }

    fn led_by(&self, leaders: &[[u8; 16]]) {
        if let Some((store, _)) = &self.state.lock().store {
            store.inner.role.set_leaders(leaders);
            if let Some(leader) = leaders.first() {
                store.inner.shards.iter().for_each(|shard| shard.log.note_leader(*leader));
            }
        }
    }

    /// The new leader may lack the wave that a new copy waits for.
    fn changed_leader(&self) {
        let may_stall = !self.state.lock().ahead.is_empty();
        if may_stall {
            self.turn(CopyOutcome::Anew);
        }
    }

    fn history(&self) -> Arc<History> {
        Arc::new(self.state.lock().begun.clone())
    }

    /// A new copy is temporary: once all its shards are complete, it is closed and replaces the older copy.
    fn is_lasting(&self) -> bool {
        !self.is_new
    }

    fn held(&self, shard: u8) -> Held {
        let (Ok(store), ShardProgress::Whole) = (self.store(), self.part(shard)) else {
            return Held::default();
        };
        let at = &store.inner.shards[usize::from(shard)];
        let guard = at.lock();
        let catalogue = guard.state_ref().catalogue.number();
        Held { applied: guard.last_sequence(), durable: at.log.durable(), catalogue }
    }

    fn is_whole(&self, shard: u8) -> bool {
        self.part(shard) == ShardProgress::Whole
    }

    fn reported(&self, _shard: u8, since: Duration, report: &LeaderReport) {
        report.time_ms.into_iter().for_each(|time_ms| self.time.note(time_ms, since));
    }

    /// Reads hide expired values by the store's time, but the values are removed only when the leader removes them.
    fn heard(&self, shard: u8, time_ms: u64) {
        self.goes_on(shard, time_ms);
    }

    fn apply(&self, shard: u8, run: Run) -> Result<()> {
        let store = self.accepted()?;
        self.goes_on(shard, run.time_ms);
        if self.is_new {
            failed(store.inner.know_epoch(run.epoch))?;
        }
        let reached = self.reached_by_all.load(Ordering::Acquire);
        let rest = failed(store.inner.clear_at_once(usize::from(shard), &run.records, reached))?;
        failed(store.apply(usize::from(shard), rest, Sequences::Same))?;
        self.staged.note(&store, usize::from(shard), None);
        self.complete_if_whole(&store);
        Ok(())
    }

    fn stage(&self, shard: u8, run: Run) -> Result<()> {
        let (store, at) = (self.accepted()?, usize::from(shard));
        self.goes_on(shard, 0);
        // A shard of a new copy does not wait for the images of others, so that the leader need not keep its log.
        let goes_ahead = self.is_new && {
            failed(store.inner.know_epoch(run.epoch))?;
            let mut state = self.state.lock();
            (!state.has_all_images()).then(|| state.raise_ahead(&run.position)).is_some()
        };
        if !goes_ahead {
            self.staged.push(&store, at, run);
            return Ok(());
        }
        let (last, records, bytes) = (run.last, run.last + 1 - run.first, run.records.len() as u64);
        self.apply(shard, run)?;
        self.staged.note(&store, at, Some(Applied { last, records, bytes, time_ms: 0 }));
        Ok(())
    }

    fn apply_staged(&self, shard: u8, within: Duration) -> Result<Option<Applied>> {
        let store = self.store()?;
        let applied = failed(self.staged.apply(&store, usize::from(shard), within))?;
        applied.inspect(|applied| self.goes_on(shard, applied.time_ms));
        self.complete_if_whole(&store);
        Ok(applied)
    }

    fn reached_by_all(&self, number: u64) {
        self.reached_by_all.store(number, Ordering::Release);
    }

    fn unstage(&self, shard: u8) {
        self.staged.clear(usize::from(shard));
    }

    fn stop_waiting(&self) {
        self.staged.stop();
    }

    fn sync(&self, shard: u8) -> Result<u64> {
        let store = self.store()?;
        let at = &store.inner.shards[usize::from(shard)];
        let last = at.lock().last_sequence();
        if mutants::active("acknowledge_unsynced") {
            return Ok(last);
        }
        failed(at.wait_durable(last, None))?;
        Ok(at.log.durable())
    }

    fn begin_image(
        &self,
        shard: u8,
        parted: Option<&Epoch>,
        leader: Option<[u8; 16]>,
    ) -> Result<Option<ImageMark>> {
        self.accepted()?;
        // Only an empty shard of a new copy, which has no readers yet, can take live records.
        if self.is_new && self.part(shard) == ShardProgress::Nothing {
            self.set(shard, ShardProgress::Live);
            return Ok(None);
        }
        if let Some(leader) = leader.filter(|_| self.is_new)
            && let Some(mark) = failed(self.go_on(shard, leader))?
        {
            return Ok(Some(mark));
        }
        if let Some(epoch) = parted.filter(|_| !self.is_new) {
            self.state.lock().parted = Some(epoch.clone());
            self.turn(CopyOutcome::Back);
            let reason =
                "the leader does not have the last records of this copy, so they are undone";
            return Err(StoreError::Unavailable(reason.into()));
        }
        self.turn(CopyOutcome::Anew);
        let reason = match self.is_new {
            true => "a new copy is made of the whole store",
            false => {
                "the leader's history lacks the next records, so a new copy is made of the whole store"
            }
        };
        Err(StoreError::Unavailable(reason.into()))
    }

    fn receive_image(&self, shard: u8, part: ImagePart, mark: Option<ImageMark>) -> Result<()> {
        failed(self.receive(shard, part, mark))
    }

    fn finish_image(&self, shard: u8, end: ImageEnd) -> Result<()> {
        self.sync(shard)?;
        self.set(shard, ShardProgress::Finished(end));
        Ok(())
    }

    fn finished_image(&self, shard: u8) -> Option<ImageEnd> {
        match self.part(shard) {
            ShardProgress::Finished(end) => Some(end),
            _ => None,
        }
    }

    fn install_image(&self, shard: u8) -> Result<()> {
        let last = self.finished_image(shard).map_or(u64::MAX, |end| end.sequence);
        if !self.has_replacements(usize::from(shard), last) {
            self.turn(CopyOutcome::Anew);
            let reason = "the leader has lost records since the copy began; the copy starts again";
            return Err(StoreError::Unavailable(reason.into()));
        }
        self.set(shard, ShardProgress::Whole);
        self.complete_if_whole(&self.store()?);
        Ok(())
    }

    fn begin_epoch(&self, epoch: &Epoch) -> Result<()> {
        if !self.is_new {
            failed(self.accepted()?.inner.begin_epoch_of_leader(epoch))?;
        }
        self.state.lock().begun.epochs.push(epoch.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::{SimOptions, sim_env};

    #[test]
    fn a_new_copy_does_not_wait_for_a_wave_of_a_former_leader() {
        let (env, _disk) = sim_env(1, SimOptions::default());
        let options = Options::new().segment_size(16 << 10).log_size(256 << 10).background(false);
        let leader = options.clone().shards(2).open_in(env.clone(), "/leader").unwrap();
        let copy = ReplicaWriter::vacant(env, "/copy".into(), options, None);
        copy.create(&leader.inner.identity().unwrap()).unwrap();
        copy.changed_leader();
        copy.begin_image(0, None, Some([1; 16])).unwrap();
        let end = ImagePart::Complete { sequence: 0, catalogue: 0, position: vec![0, 7] };
        copy.receive_image(0, end, None).unwrap();
        assert_eq!(copy.turned(), None);
        copy.changed_leader();
        assert_eq!(copy.turned(), Some(CopyOutcome::Anew));
    }
}
