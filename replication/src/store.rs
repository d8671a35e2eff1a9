//! The store interface of replication: [`LeaderStore`] for the leader's side, and [`FollowerStore`] for the follower's.
//! [`crate::memory::MemoryStore`] is an example of both.

use crate::durable::DurableCursor;
use crate::position::{FollowerId, StoreIdentity};
use crate::wire::{Ack, ImageMark, ImagePlace, Upstream};
use slotcask_format::feature::Feature;
use slotcask_format::history::{Epoch, History};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Result of a store operation.
pub type Result<T> = std::result::Result<T, StoreError>;

/// An error of a store.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A temporary error, such as a busy store. The session is retried.
    #[error("the store cannot do this now: {0}")]
    Unavailable(Arc<str>),
    /// The disk is full. The session is retried.
    #[error("the disk is full: {0}")]
    NoRoom(Arc<str>),
    /// A permanent error, such as a poisoned or corrupt shard. The shard is not replicated again until replication is
    /// restarted.
    #[error("the store failed: {0}")]
    Failed(Arc<str>),
}

/// Consecutive whole batches of one epoch, as in the log of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Run {
    /// Epoch of all records.
    pub epoch: u32,
    /// Sequence of the first record.
    pub first: u64,
    /// Sequence of the last record. There are no gaps.
    pub last: u64,
    /// The leader's time when it flushed the last record, in milliseconds since 1970. Values with an expiry up to this
    /// time have expired on the leader.
    pub time_ms: u64,
    /// The last sequence of every shard in the wave that ends with these records. Empty without waves.
    pub position: Vec<u64>,
    /// Encoded records, each padded to a multiple of 8 bytes.
    pub records: Vec<u8>,
}

/// Result of reading the log after a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// The next records.
    Run(Run),
    /// There are no further durable records yet.
    Nothing,
    /// The next records have left the log.
    Gone {
        /// Sequence after which the log can be read.
        oldest: u64,
    },
}

/// The part of a shard's log that the leader can stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Kept {
    /// Sequence after which the log can be read.
    pub oldest: u64,
    /// Last durable sequence.
    pub end: u64,
}

/// A part of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImagePart {
    /// Live records in any order, with sequences up to `up_to`.
    Live {
        /// The last durable sequence at the start of the image, called S0.
        up_to: u64,
        /// The position after these records, if the leader can resume the image there.
        place: Option<ImagePlace>,
        /// Encoded records.
        records: Vec<u8>,
    },
    /// The log after the start of the image (S0), in order. The last run ends at the image's last sequence (S1).
    Log(Run),
    /// End of the image: the receiver has the shard as of `sequence`.
    Complete {
        /// The last sequence of the image, called S1.
        sequence: u64,
        /// Newest catalogue change up to S1, 0 for none.
        catalogue: u64,
        /// The position of a wave that includes S1. Empty without waves.
        position: Vec<u64>,
    },
}

/// Staged records that a shard has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Applied {
    /// Last applied sequence.
    pub last: u64,
    /// Number of records.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Time of the last run that is applied whole, or 0; see [`Run::time_ms`].
    pub time_ms: u64,
}

/// An open image.
pub struct OpenedImage {
    /// Reads the image.
    pub source: Box<dyn ImageSource>,
    /// The image continues from the follower's mark. Otherwise it begins anew.
    pub resumed: bool,
}

/// Reads an image. Dropped when the image is complete or the session ends.
pub trait ImageSource: Send {
    /// Returns the next part, with about `max` bytes of records, but at least one record or batch. Not called again
    /// after [`ImagePart::Complete`].
    ///
    /// # Errors
    /// Errors of the store.
    fn next(&mut self, max: usize) -> Result<ImagePart>;
}

/// Reads the log of a shard for one session.
pub trait LogReader: Send {
    /// Reads durable whole batches of one epoch after the sequence `after`: about `max` bytes, but at least one batch.
    /// `after` is usually the end of the previous run, so readers should remember their place.
    ///
    /// # Errors
    /// Errors of the store.
    fn read(&mut self, after: u64, max: usize) -> Result<Read>;

    /// As [`LogReader::read`], if the durable records after `after` are few and in memory. The flushing thread calls it
    /// while it advances the [`DurableCursor`], so it must not wait for the disk or for a writer.
    fn read_at_hand(&mut self, _after: u64, _max: usize) -> Option<Run> {
        None
    }
}

/// A store that can lead. Each shard of each follower has a thread, and these threads call the methods concurrently.
/// `shard` is always below [`StoreIdentity::shard_count`].
pub trait LeaderStore: Send + Sync {
    /// Identity of the store and of this copy.
    fn identity(&self) -> StoreIdentity;

    /// All epochs of the store.
    fn history(&self) -> Arc<History>;

    /// The part of the log of `shard` that can be streamed.
    fn kept(&self, shard: u8) -> Kept;

    /// Creates a reader for the log of `shard`.
    ///
    /// # Errors
    /// Errors of the store.
    fn reader(&self, shard: u8) -> Result<Box<dyn LogReader>>;

    /// The durable end of `shard`. Must return the same cursor while the store is open. The store advances the cursor
    /// after each flush. When an epoch begins, the store advances the cursors of all shards before any record of that
    /// epoch can be read.
    fn durable(&self, shard: u8) -> Arc<DurableCursor>;

    /// Begins an image of `shard` for `follower`, or resumes one that was interrupted at `mark`, a position in this
    /// store's history. The store keeps the log after the start of the image while the image is read, and for some time
    /// afterwards.
    ///
    /// # Errors
    /// Errors of the store.
    fn image(
        &self,
        shard: u8,
        follower: FollowerId,
        mark: Option<&ImageMark>,
    ) -> Result<OpenedImage>;

    /// Records the progress of `follower` in `shard`.
    fn note(&self, follower: FollowerId, shard: u8, ack: &Ack) {
        let _ = (follower, shard, ack);
    }

    /// The time that determines which values have expired, in milliseconds since 1970.
    fn time_ms(&self) -> u64;

    /// If this store is a follower: the last known state of the leader at the top of the chain, and the time up to
    /// which this copy has all records of `shard`, by that leader's clock. Otherwise `None`.
    fn upstream(&self, _shard: u8) -> Option<(Upstream, u64)> {
        None
    }

    /// The servers above this store in the chain, nearest first. Empty unless the store is a follower that has reached
    /// its leader.
    fn leaders(&self) -> Vec<[u8; 16]> {
        Vec::new()
    }

    /// Returns whether the store has a required feature. It must do so before the first record that needs the feature
    /// can be read. The default asks the four methods below; later features have no method of their own.
    fn has_feature(&self, feature: &Feature) -> bool {
        match *feature {
            Feature::REDIS_TYPES => self.has_redis_types(),
            Feature::GUARDS => self.has_guards(),
            Feature::REDIS_USERS => self.has_redis_users(),
            Feature::LARGE_TABLES => self.has_large_tables(),
            _ => false,
        }
    }

    /// Returns whether the store has the required feature `redis_types`.
    fn has_redis_types(&self) -> bool {
        false
    }

    /// As `has_redis_types`, for the required feature `guards`.
    fn has_guards(&self) -> bool {
        false
    }

    /// As `has_redis_types`, for the required feature `redis_users`.
    fn has_redis_users(&self) -> bool {
        false
    }

    /// As `has_redis_types`, for the required feature `large_tables`.
    fn has_large_tables(&self) -> bool {
        false
    }

    /// The follower that the store was handed over to, until that follower leads.
    fn heir(&self) -> Option<FollowerId> {
        None
    }
}

/// A follower's progress in a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Held {
    /// Last sequence in its log.
    pub applied: u64,
    /// Last durable sequence.
    pub durable: u64,
    /// Newest catalogue change in the log, 0 for none.
    pub catalogue: u64,
}

/// The end of an image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageEnd {
    /// Last sequence.
    pub sequence: u64,
    /// Newest catalogue change in the image, 0 for none.
    pub catalogue: u64,
    /// Epochs that began at or before `sequence`, oldest first. Lists only the epochs that the follower's history
    /// lacked when the image was finished.
    pub epochs: Vec<Epoch>,
}

/// The leader's state as described by one of its answers. The leader read the state after it received the request that
/// the answer names, so the state is no older than that request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LeaderReport {
    /// Minimum time for which the leader held the request before it read its state.
    pub held_for: Duration,
    /// Time of the leader at the top of the chain, in milliseconds since 1970; `None` if the answer does not have it.
    pub time_ms: Option<u64>,
    /// Set if the answer brings the shard up to date. Contains the leader's last sequence and the leader's own lag,
    /// which is zero unless the leader is itself a follower.
    pub complete: Option<(u64, Duration)>,
}

/// A store that can follow. Each shard has a thread, and these threads call the methods concurrently. Calls for the
/// same shard never overlap. Calls of [`FollowerStore::create`] and [`FollowerStore::begin_epoch`] never overlap each
/// other.
///
/// A failed call may or may not have taken effect. The session then ends, and the next session continues from
/// [`FollowerStore::held`].
pub trait FollowerStore: Send + Sync {
    /// Identifies this copy.
    fn follower(&self) -> FollowerId;

    /// Identity of the store, or `None` before [`FollowerStore::create`].
    fn identity(&self) -> Option<StoreIdentity>;

    /// Becomes an empty copy of the leader's store, with its store id, number of shards, prefix bits, segment size and
    /// hash secret. `leader.node` is the node id of the leader, not of this copy.
    ///
    /// # Errors
    /// Errors of the store.
    fn create(&self, leader: &StoreIdentity) -> Result<()>;

    /// Records the servers above this copy in the chain, nearest first.
    fn led_by(&self, _leaders: &[[u8; 16]]) {}

    /// Notes that the sessions have accepted another leader than the last one.
    fn changed_leader(&self) {}

    /// All epochs known to this copy.
    fn history(&self) -> Arc<History>;

    /// Whether the received data would survive a restart of the process. A new copy returns false until all its shards
    /// are complete. Until then, the leader is told that nothing is durable.
    fn is_lasting(&self) -> bool {
        true
    }

    /// Progress of `shard`.
    fn held(&self, shard: u8) -> Held;

    /// True if `shard` has been a complete copy at some time, even of an empty shard. Such a shard needs only newer
    /// records. If false, a shard without an epoch needs an image.
    fn is_whole(&self, shard: u8) -> bool {
        self.held(shard) != Held::default()
    }

    /// Appends records to the log of `shard`, and applies them to the tables. The caller has verified the records:
    /// checksums, consecutive sequences after `held().applied`, a single epoch, and whole batches. Values with an
    /// expiry up to `run.time_ms` have expired.
    ///
    /// # Errors
    /// Errors of the store.
    fn apply(&self, shard: u8, run: Run) -> Result<()>;

    /// As [`FollowerStore::apply`], for a run with a position. The store holds it back until all shards have their parts
    /// of its waves. It continues the staged runs, fits into one flush, and does not change the catalogue.
    ///
    /// # Errors
    /// Errors of the store.
    fn stage(&self, shard: u8, run: Run) -> Result<()> {
        self.apply(shard, run)
    }

    /// Applies the staged waves that are whole, on all shards. Returns what `shard` has gained since the last call, or
    /// `None` if it gains nothing within the time.
    ///
    /// # Errors
    /// Errors of the store.
    fn apply_staged(&self, shard: u8, _within: Duration) -> Result<Option<Applied>> {
        Ok(Some(Applied { last: self.held(shard).applied, ..Applied::default() }))
    }

    /// Notes that each shard has applied all records before this change of the catalogue. So the first shard that applies
    /// it may do so for all.
    fn reached_by_all(&self, _number: u64) {}

    /// Discards the staged runs of `shard`. Its progress then stays as it is.
    fn unstage(&self, _shard: u8) {}

    /// Ends the waits in [`FollowerStore::apply_staged`], and all later ones.
    fn stop_waiting(&self) {}

    /// Receives the leader's state from an answer, before the answer's records are applied. The state is from `since`
    /// or later, by the follower's monotonic clock.
    fn reported(&self, _shard: u8, _since: Duration, _report: &LeaderReport) {}

    /// Reports the leader's time once `shard` has all of the leader's records: values with an expiry up to `time_ms`
    /// have expired. If the leader is itself a follower, `time_ms` is the time up to which that leader has all records.
    /// A follower must not remove expired values earlier, or by its own clock, because a record in transit may extend
    /// their lifetime.
    fn heard(&self, shard: u8, time_ms: u64);

    /// Makes all applied records durable. Returns the last durable sequence.
    ///
    /// # Errors
    /// Errors of the store.
    fn sync(&self, shard: u8) -> Result<u64>;

    /// Begins to receive an image of `shard`. The current contents stay readable. An unfinished older image is deleted.
    /// A finished older image is kept until the new image is finished, because other shards may have relied on it to
    /// pass a barrier.
    ///
    /// `parted` is the epoch at which the leader's history diverged, if it did. [`FollowerStore::install_image`] then
    /// keeps the current contents under another name. If only the end of the log is affected, the store may instead
    /// undo that end and return an error; the next session then needs no image.
    ///
    /// If an unfinished image from `leader` exists, this call resumes that image and returns its mark. Without
    /// `leader`, the image starts from the beginning.
    ///
    /// # Errors
    /// Errors of the store.
    fn begin_image(
        &self,
        shard: u8,
        parted: Option<&Epoch>,
        leader: Option<[u8; 16]>,
    ) -> Result<Option<ImageMark>>;

    /// Adds verified records to the image. `mark` is the progress after this part, if the image can be resumed. A
    /// finished image also accepts further log records, and must then be finished again.
    ///
    /// # Errors
    /// Errors of the store.
    fn receive_image(&self, shard: u8, part: ImagePart, mark: Option<ImageMark>) -> Result<()>;

    /// Makes the whole image durable, together with `end`. The current contents stay in place.
    ///
    /// # Errors
    /// Errors of the store.
    fn finish_image(&self, shard: u8, end: ImageEnd) -> Result<()>;

    /// The end of a finished image of `shard` that has not replaced the contents yet.
    fn finished_image(&self, shard: u8) -> Option<ImageEnd>;

    /// Replaces the contents of the shard by the finished image. All shards have reached the image's epoch and
    /// catalogue.
    ///
    /// Recovery must also install a finished image, if the history contains all its epochs. Until the image is
    /// installed, the current contents may not match the history, and must not be served. A promotion at this point
    /// adds the image's epochs to the history, and then its own epoch.
    ///
    /// # Errors
    /// Errors of the store.
    fn install_image(&self, shard: u8) -> Result<()>;

    /// Makes an epoch of the leader durable in the history. Each shard has all earlier records, either durable or in a
    /// finished image.
    ///
    /// # Errors
    /// Errors of the store.
    fn begin_epoch(&self, epoch: &Epoch) -> Result<()>;
}

/// Finds the connected followers of a leader that lack a feature. It does not keep the leader running.
pub struct OlderFollowers(pub(crate) Box<dyn Fn(u16) -> Option<SocketAddr> + Send + Sync>);

impl OlderFollowers {
    /// The address of one whose release does not know `feature`.
    #[must_use]
    pub fn without(&self, feature: &Feature) -> Option<SocketAddr> {
        self.0(feature.protocol)
    }
}

impl std::fmt::Debug for OlderFollowers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OlderFollowers").finish_non_exhaustive()
    }
}
