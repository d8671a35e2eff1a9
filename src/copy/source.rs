//! The leader's side of replication: gives sessions access to its store.

use crate::copy::complete::DurableTime;
use crate::copy::holds::CopyHolds;
use crate::copy::place::Reached;
use crate::copy::sending::Sending;
use crate::store::{Store, StoreInner};
use parking_lot::Mutex;
use slotcask_directory::look;
use slotcask_format::feature::Feature;
use slotcask_format::history::History;
use slotcask_log::{Cursor, LogError};
use slotcask_replication::durable::{DurableCursor, DurableEnd};
use slotcask_replication::position::{FollowerId, HashSecret, StoreIdentity};
use slotcask_replication::progress::Progress;
use slotcask_replication::store::{
    Kept, LeaderStore, LogReader, OpenedImage, Read, Result, Run, StoreError,
};
use slotcask_replication::wire::{Ack, ImageMark, Upstream};
use slotcask_shard::{Error, Shard};
use std::sync::Arc;
use std::time::Duration;

/// The leader's read access to a store, on behalf of its followers.
pub struct ReplicaReader {
    store: Store,
    identity: StoreIdentity,
    durable: Vec<Arc<DurableCursor>>,
    /// How up to date each shard's durable log is. Used only if this store is itself a follower.
    complete: Vec<Mutex<DurableTime>>,
    holds: Vec<Arc<CopyHolds>>,
}

impl ReplicaReader {
    /// Creates a reader of `store`.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn new(store: &Store) -> slotcask_shard::Result<Self> {
        let identity = store.inner.identity()?;
        store.inner.begin_restored_epoch();
        for shard in &store.inner.shards {
            shard.role.accept_followers();
        }
        store.inner.log_expiries();
        let durable = store.inner.durable_cursors();
        let complete = durable.iter().map(|_| Mutex::default()).collect();
        let holds = durable.iter().map(|_| Arc::default()).collect();
        Ok(Self { store: store.clone(), identity, durable, complete, holds })
    }

    /// Makes durable writes wait up to `timeout` until `count` followers in `progress` have them.
    pub fn sync_replicas(&self, progress: Arc<Progress>, count: usize, timeout: Duration) {
        self.store.inner.role.replicas.want(progress, count, timeout);
    }
}

impl StoreInner {
    /// Identity of this copy.
    pub(crate) fn identity(&self) -> slotcask_shard::Result<StoreIdentity> {
        let (superblock, _) = look(&self.env, &self.root)?.store(&self.root)?;
        Ok(StoreIdentity {
            store: self.id,
            node: superblock.node,
            secret: HashSecret(superblock.secret),
            shard_count: self.shard_count as u8,
            shard_prefix_bits: self.shard_prefix_bits,
            segment_size: superblock.segment_size.get(),
        })
    }

    /// Durable positions of all shards. The first call creates them, and flushes advance them.
    fn durable_cursors(&self) -> Vec<Arc<DurableCursor>> {
        // Hold the lock until the cursors exist, because `Role::epoch_began` announces an epoch only to existing ones.
        let state = self.epoch.lock();
        let epoch = state.history.last();
        let mut cursors = self.role.durable.lock();
        if cursors.is_empty() {
            for shard in &self.shards {
                let cursor = Arc::new(DurableCursor::default());
                let moved = Arc::clone(&cursor);
                shard
                    .log
                    .on_durable(move |sequence| moved.advance(DurableEnd { sequence, epoch: 0 }));
                cursor.advance(DurableEnd { sequence: shard.log.durable(), epoch });
                cursors.push(cursor);
            }
        }
        cursors.clone()
    }
}

/// Converts a store error to the error type of replication sessions.
pub(super) fn of_store(error: &Error) -> StoreError {
    let reason = error.to_string().into();
    match error {
        Error::Corrupt { .. } | Error::Poisoned { .. } => StoreError::Failed(reason),
        Error::DiskFull { .. } => StoreError::NoRoom(reason),
        _ => StoreError::Unavailable(reason),
    }
}

impl LeaderStore for ReplicaReader {
    fn identity(&self) -> StoreIdentity {
        self.identity
    }

    fn has_feature(&self, feature: &Feature) -> bool {
        self.store.inner.role.has(feature.bit)
    }

    fn has_redis_types(&self) -> bool {
        self.has_feature(&Feature::REDIS_TYPES)
    }

    fn has_guards(&self) -> bool {
        self.has_feature(&Feature::GUARDS)
    }

    fn has_redis_users(&self) -> bool {
        self.has_feature(&Feature::REDIS_USERS)
    }

    fn has_large_tables(&self) -> bool {
        self.has_feature(&Feature::LARGE_TABLES)
    }

    fn history(&self) -> Arc<History> {
        Arc::new(self.store.inner.epoch.lock().history.clone())
    }

    fn kept(&self, shard: u8) -> Kept {
        let log = &self.store.inner.shards[usize::from(shard)].log;
        Kept { oldest: log.oldest().saturating_sub(1), end: log.durable() }
    }

    fn reader(&self, shard: u8) -> Result<Box<dyn LogReader>> {
        let shard = Arc::clone(&self.store.inner.shards[usize::from(shard)]);
        Ok(Box::new(Reader::new(shard)))
    }

    fn durable(&self, shard: u8) -> Arc<DurableCursor> {
        Arc::clone(&self.durable[usize::from(shard)])
    }

    fn image(
        &self,
        shard: u8,
        follower: FollowerId,
        mark: Option<&ImageMark>,
    ) -> Result<OpenedImage> {
        let holds = &self.holds[usize::from(shard)];
        let shard = Arc::clone(&self.store.inner.shards[usize::from(shard)]);
        let from = mark.and_then(|mark| {
            // Retain the log before the check, so that its segments cannot be removed in between.
            holds.begin(follower, &shard, mark.sequence);
            let is_kept = shard.log.oldest() <= mark.sequence + 1;
            // Read the end before the history, so that the history has the epoch of all records up to the end.
            let last = shard.lock().last_sequence();
            let history = shard.history.lock();
            let go_on = |place| {
                let reached = Reached::decode(&place)?;
                reached.is_in(&history, shard.id() as usize, last).then_some(Some(reached.place))
            };
            let place = mark.place.map_or(Some(None), go_on);
            is_kept.then_some((mark, place?))
        });
        let resumed = from.is_some();
        let hold = (Arc::clone(holds), follower);
        let source = match from {
            Some((mark, None)) => Sending::log(shard, mark.sequence, hold)?,
            from => {
                let image = self.store.inner.image_of(shard.id() as usize);
                let mut image = image.map_err(|error| of_store(&error))?;
                if let Some((mark, Some(place))) = from {
                    image.go_on(place, mark.sequence, mark.epoch.number);
                }
                image.keep_log_from(image.up_to() + 1);
                holds.begin(follower, &shard, image.up_to());
                Sending::live(shard, image, hold)
            }
        };
        Ok(OpenedImage { source: Box::new(source), resumed })
    }

    fn note(&self, follower: FollowerId, shard: u8, ack: &Ack) {
        let at = usize::from(shard);
        let shard = &self.store.inner.shards[at];
        if ack.durable > 0 {
            shard.log.note_follower((follower.node, follower.nonce), ack.durable + 1);
        }
        self.holds[at].note(follower, shard, ack);
    }

    fn time_ms(&self) -> u64 {
        self.store.inner.now_ms()
    }

    fn upstream(&self, shard: u8) -> Option<(Upstream, u64)> {
        let inner = &self.store.inner;
        if !inner.role.follows() {
            return None;
        }
        let unknown = || (Upstream { time_ms: inner.now_ms(), ..Upstream::default() }, None);
        let at = usize::from(shard);
        let (upstream, applied) = inner.role.upstream(at).unwrap_or_else(unknown);
        let durable = self.durable[at].end().sequence;
        let time_ms = applied.and_then(|applied| self.complete[at].lock().at(durable, applied));
        // The copy is at least as new as its last epoch.
        let began_ms = || inner.epoch.lock().history.epochs.last().map_or(1, |epoch| epoch.time_ms);
        Some((upstream, time_ms.unwrap_or_else(began_ms).max(1)))
    }

    fn leaders(&self) -> Vec<[u8; 16]> {
        self.store.inner.role.leaders()
    }

    fn heir(&self) -> Option<FollowerId> {
        self.store.inner.heir()
    }
}

/// Maximum bytes of a flush that sends its own records. A longer one would hold up the next flush.
const AT_HAND_MAX: usize = 32 << 10;

/// Reads the log of a shard for a session.
pub(super) struct Reader {
    pub shard: Arc<Shard>,
    /// The cursor, and the sequence before its position.
    place: Option<(u64, Cursor)>,
}

impl Reader {
    pub(super) const fn new(shard: Arc<Shard>) -> Self {
        Self { shard, place: None }
    }

    /// Waits until the last accepted sequence is durable, and returns that sequence.
    pub(super) fn end(&self) -> Result<u64> {
        let end = self.shard.lock().last_sequence();
        self.shard.wait_durable(end, None).map_err(|error| of_store(&error))?;
        Ok(end)
    }
}

impl LogReader for Reader {
    fn read(&mut self, after: u64, max: usize) -> Result<Read> {
        let log = &self.shard.log;
        let cursor = match self.place.take() {
            Some((at, cursor)) if at == after => Ok(cursor),
            _ => log.cursor(after + 1).map(Cursor::by_wave),
        };
        let mut cursor = match cursor {
            Ok(cursor) => cursor,
            Err(gone) => return Ok(Read::Gone { oldest: gone.oldest.saturating_sub(1) }),
        };
        let mut records = Vec::new();
        match log.read_run(&mut cursor, max, &mut records) {
            Ok(None) => {
                self.place = Some((after, cursor));
                Ok(Read::Nothing)
            }
            Ok(Some(run)) => {
                self.place = Some((run.last, cursor));
                let (epoch, first, last) = (run.epoch, run.first, run.last);
                let (time_ms, position) =
                    (run.time_floor_ms, run.position.unwrap_or_default().to_vec());
                Ok(Read::Run(Run { epoch, first, last, time_ms, position, records }))
            }
            Err(LogError::Gone(gone)) => Ok(Read::Gone { oldest: gone.oldest.saturating_sub(1) }),
            Err(error) => Err(of_store(&Error::of_log(error, self.shard.id()))),
        }
    }

    fn read_at_hand(&mut self, after: u64, max: usize) -> Option<Run> {
        match self.shard.log.is_at_hand(after + 1, AT_HAND_MAX).then(|| self.read(after, max))? {
            Ok(Read::Run(run)) => Some(run),
            _ => None,
        }
    }
}
