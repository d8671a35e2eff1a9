//! Events and effects of a leader's session.

use crate::decision::Facts;
use crate::durable::DurableEnd;
use crate::end::SessionEnd;
use crate::position::FollowerId;
use crate::store::{ImagePart, Read, StoreError};
use crate::wire::{Ack, Frame, ImageMark, Upstream};
use std::time::Duration;

/// Limits of a leader's sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaderLimits {
    /// Maximum time from the connection to the first request.
    pub greeting: Duration,
    /// Maximum time for which the follower may owe an Ack. During this time it applies and syncs records. The limit is
    /// extended by the maximum transfer time of the longest frame that may still be in transit.
    pub patience: Duration,
    /// Maximum pause within a frame. A frame may take an additional second per KiB.
    pub stall: Duration,
    /// Maximum time to wait for records before sending an empty answer.
    pub wait_max: Duration,
    /// Approximate maximum of record bytes in one frame; at least one batch is sent.
    pub run_size: usize,
}

impl Default for LeaderLimits {
    fn default() -> Self {
        Self {
            greeting: Duration::from_secs(5),
            patience: Duration::from_secs(60),
            stall: Duration::from_secs(10),
            wait_max: Duration::from_secs(30),
            run_size: 1 << 20,
        }
    }
}

/// The leader's last durable sequence and current time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeaderNow {
    /// The durable end of the shard, and the newest epoch.
    pub end: DurableEnd,
    /// The leader's time in milliseconds since 1970. If the leader is itself a follower, this is the time up to which
    /// the shard has all writes, by the clock of the top leader.
    pub time_ms: u64,
    /// State of the leader at the top of the chain; `None` if this store is that leader.
    pub upstream: Option<Upstream>,
    /// The servers above this leader in the chain, nearest first.
    pub leaders: Vec<[u8; 16]>,
}

/// The result of an effect.
#[derive(Debug)]
pub enum LeaderEvent {
    /// For [`LeaderEffect::Receive`] or [`LeaderEffect::Wait`]: the received frame.
    Frame(Frame),
    /// For [`LeaderEffect::Describe`]: the leader's state.
    Facts(Box<Facts>),
    /// [`LeaderEffect::Send`] or [`LeaderEffect::Note`] is complete.
    Done,
    /// For [`LeaderEffect::OpenImage`]: the image is open.
    ImageOpen {
        /// The image continues from the follower's mark. Otherwise it begins anew.
        resumed: bool,
    },
    /// For [`LeaderEffect::Read`]: the records.
    Read(Read, LeaderNow),
    /// For [`LeaderEffect::Wait`] or [`LeaderEffect::Look`]: the leader's current end.
    Woken(LeaderNow),
    /// For [`LeaderEffect::ReadImage`]: the next part.
    Image(ImagePart, LeaderNow),
    /// The store has failed.
    Failed(StoreError),
    /// The connection ended, or another external reason ends the session.
    Ended(SessionEnd),
    /// This side is stopping.
    Stop,
}

/// The next action, which the caller executes.
#[derive(Debug)]
pub enum LeaderEffect {
    /// Receive a frame within this time.
    Receive(Duration),
    /// Read the leader's state for a shard.
    Describe(u8),
    /// Send a frame.
    Send(Frame),
    /// Record the follower's progress.
    Note(FollowerId, u8, Ack),
    /// Read records after a sequence.
    Read {
        /// Last sequence that the follower has.
        after: u64,
        /// Approximate maximum of bytes.
        max: usize,
    },
    /// Receive a frame, unless the durable end exceeds this value or the timeout passes first.
    Wait(DurableEnd, Duration),
    /// Read the leader's current end.
    Look,
    /// Begin an image for a follower, or resume one at its mark.
    OpenImage(FollowerId, Option<ImageMark>),
    /// Read the next part of the image, with approximately this many bytes.
    ReadImage(usize),
    /// Close the connection. First send the reason to the follower, if [`SessionEnd::frame`] returns a frame.
    End(SessionEnd),
}
