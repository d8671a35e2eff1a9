//! Events and effects of a follower's session.

use crate::barrier::{Barrier, Reached};
use crate::end::SessionEnd;
use crate::position::{FollowerId, StoreIdentity};
use crate::store::{Held, ImageEnd, ImagePart, Run, StoreError};
use crate::wire::{Frame, ImageMark, ShardInfo, WINDOW_FRAMES};
use slotcask_format::history::{Epoch, History};
use std::sync::Arc;
use std::time::Duration;

/// Limits of a follower's sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerLimits {
    /// Maximum time that the leader waits for records before it sends an empty answer, the heartbeat.
    pub heartbeat: Duration,
    /// Maximum pause within a frame. A frame may take an additional second per KiB.
    pub stall: Duration,
    /// Approximate maximum of record bytes in one frame.
    pub room: u32,
}

impl Default for FollowerLimits {
    fn default() -> Self {
        Self { heartbeat: Duration::from_secs(1), stall: Duration::from_secs(10), room: 1 << 20 }
    }
}

impl FollowerLimits {
    /// Approximate maximum of bytes that a stream has under way. It limits a shard's rate to one window per round trip.
    #[must_use]
    pub const fn window(&self) -> u32 {
        self.room.saturating_mul(WINDOW_FRAMES)
    }

    /// Returns the duration of silence that ends a session. The duration is long because a leader can be busy for some
    /// time when it begins an image.
    #[must_use]
    pub const fn silence(&self) -> Duration {
        self.heartbeat.saturating_mul(15)
    }

    /// Silence after which the connection is reported as down, although the session continues.
    #[must_use]
    pub const fn missed(&self) -> Duration {
        self.heartbeat.saturating_mul(4)
    }
}

/// The follower's state at the start of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Own {
    /// Identifies the follower.
    pub follower: FollowerId,
    /// The follower's store, if it has one.
    pub identity: Option<StoreIdentity>,
    /// The epochs of the follower's store.
    pub history: Arc<History>,
    /// Progress of the shard.
    pub held: Held,
    /// The shard has been a complete copy at some time.
    pub whole: bool,
    /// A finished image that has not replaced the shard yet.
    pub image: Option<ImageEnd>,
    /// Result of [`crate::store::FollowerStore::is_lasting`].
    pub is_lasting: bool,
}

/// The result of an effect.
#[derive(Debug)]
pub enum FollowerEvent {
    /// For [`FollowerEffect::Look`]: the state of the follower.
    Own(Own),
    /// For [`FollowerEffect::Receive`]: the received frame.
    Frame(Frame),
    /// The effect is complete, and has no result.
    Done,
    /// For [`FollowerEffect::Sync`]: the last durable sequence.
    Synced(u64),
    /// For [`FollowerEffect::BeginImage`]: the progress of an unfinished image.
    ImageBegun(Option<ImageMark>),
    /// For [`FollowerEffect::Pass`]: whether the shard may continue.
    Passed(bool),
    /// For [`FollowerEffect::Pass`] at a wave: the store has applied the staged records up to this sequence.
    Applied(u64),
    /// The store has failed.
    Failed(StoreError),
    /// The connection ended, or another external reason ends the session.
    Ended(SessionEnd),
}

/// The next action, which the caller executes.
#[derive(Debug)]
pub enum FollowerEffect {
    /// Read the state of the follower.
    Look,
    /// Send a frame.
    Send(Frame),
    /// Receive a frame within this time.
    Receive(Duration),
    /// Check that all shards follow this leader. Create the store if there is none.
    Join(Box<ShardInfo>),
    /// Append and apply records. A run with a position is only staged.
    Apply(Run),
    /// Report the leader's time to the store. The shard has all of the leader's records.
    Heard(u64),
    /// Make the applied records durable.
    Sync,
    /// Wait until all shards have reached a barrier.
    Pass {
        /// The barrier.
        barrier: Barrier,
        /// Progress of this shard.
        reached: Reached,
        /// Maximum time to wait.
        within: Duration,
    },
    /// Begin to receive an image, or resume one.
    BeginImage {
        /// The epoch at which the leader's history diverged, if it did. The current contents are then set aside.
        parted: Option<Arc<Epoch>>,
        /// Node id of the leader, if it can resume an image that it has sent.
        leader: Option<[u8; 16]>,
    },
    /// Store a part of the image and its progress.
    ReceiveImage(ImagePart, Option<ImageMark>),
    /// Make the image and its end durable.
    FinishImage(ImageEnd),
    /// Replace the shard by the image.
    InstallImage,
    /// Close the connection. First send the reason to the leader, if [`SessionEnd::frame`] returns a frame.
    End(SessionEnd),
}
