//! A follower's side of a session, as a state machine: each event produces one effect. No I/O, no threads, no clock.
//!
//! Invariants
//!  - The follower's log is always a prefix of its leader's. Received records are verified and must continue the log;
//!    otherwise the session ends.
//!  - The follower applies all frames that have arrived, syncs once, and then acknowledges them. An earlier leader sends
//!    only on request: while it has more records, the follower asks before it syncs.
//!  - The follower grants room only for records that it has applied, so that its window limits those that wait.
//!  - A shard applies nothing beyond a barrier before all shards have reached it.
//!  - Records of a wave count as applied only when all shards have applied their parts.

mod events;
mod fork;
mod image;
mod steps;
mod waves;
mod window;

pub use events::{FollowerEffect, FollowerEvent, FollowerLimits, Own};

use crate::barrier::Barrier;
use crate::end::{SessionEnd, out_of_turn};
use crate::position::StoreIdentity;
use crate::position::{EpochId, Position};
use crate::records::{Piece, split};
use crate::store::{Held, ImageEnd, ImagePart, LeaderReport, Run};
use crate::wire::{
    Ack, BATCH_IMAGE, BATCH_IMAGE_LOG, BATCH_MORE, BATCH_RECEIPT, BATCH_RESUMED, ErrorCode,
    ErrorFrame, Frame, PROTOCOL_VERSION, STREAM_VERSION, ShardInfo, SlotBatch, SyncRequest,
    Upstream, Verdict,
};
use slotcask_format::history::{Epoch, History};
use slotcask_format::record::record_seed;
use slotcask_format::{Reason, Seed, StoreId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use window::{Asked, Window};

/// The event that the session waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Expects {
    Own,
    RequestSent,
    Info,
    Joined,
    AskSent { sync: bool },
    Told,
    SyncedBehindAsk,
    Answer,
    Heard,
    Applied { last: u64, catalogue: u64 },
    Synced,
    Passed(Barrier),
    ImageBegun,
    ImagePart,
    ImageFinished(Held),
    ImageInstalled(Held),
}

/// The progress of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Image {
    None,
    /// An image is needed. `parted` is the epoch at which the leader's history diverged, if it did.
    Wanted {
        parted: Option<Arc<Epoch>>,
    },
    /// The leader was asked to continue the image after sequence `log`.
    Resuming {
        log: u64,
    },
    /// The image is being received. `log` is the last sequence of the log received so far.
    Receiving {
        log: u64,
    },
    Received(Held),
    Finished(Held),
}

type Step = Result<FollowerEffect, SessionEnd>;

/// A session with the leader for one shard.
#[derive(Debug)]
pub struct FollowerSession {
    shard: u8,
    limits: FollowerLimits,
    expects: Expects,
    /// Identity of the follower's store; for an empty follower, the identity from the leader's first answer.
    own: Option<StoreIdentity>,
    seed: Seed,
    held: Held,
    /// The store's history at the start of the session.
    history: Arc<History>,
    /// False while the copy would not survive a restart of the process. Until then, nothing counts as durable.
    is_lasting: bool,
    /// Newest epoch of the store's history.
    epoch: u32,
    /// The id of that epoch.
    epoch_id: EpochId,
    /// Number of the last catalogue barrier that this session has passed. The shard's earlier changes do not
    /// count: an image may discard them, and the leader then uses their numbers again.
    passed: u64,
    /// Epochs that the leader has announced and that have not begun here.
    epochs: VecDeque<Arc<Epoch>>,
    pieces: VecDeque<Piece>,
    /// The last sequence and the bytes of each run that the store holds back, and the sum of these bytes.
    staged: VecDeque<(u64, usize)>,
    staged_len: usize,
    /// The shard has applied staged records, and owes the Ack for them.
    is_behind: bool,
    /// The leader's last frame, while the staged runs before it wait for the other shards.
    farewell: Option<ErrorFrame>,
    image: Image,
    /// Node id of the leader, if it can resume an interrupted image.
    resumes: Option<[u8; 16]>,
    /// First part of a new image, received although the follower asked to resume an older one.
    first: Option<SlotBatch>,
    /// The leader has more records.
    more: bool,
    /// Last durable sequence of the leader; `None` until the leader reports it.
    leader_end: Option<u64>,
    healthy: bool,
    /// Port on which this server accepts clients; `None` after it was sent.
    client_port: Option<u16>,
    leader_client_port: Option<u16>,
    /// Node id of this copy, and the ids of all servers above it in the chain.
    node: [u8; 16],
    leaders: Vec<[u8; 16]>,
    /// State of the leader at the top of the chain, if the direct leader is itself a follower.
    upstream: Option<Upstream>,
    window: Window,
    /// The progress in the last Ack; `None` if a frame has arrived since.
    told: Option<(u64, u64)>,
    /// The leader asked for an Ack before the next sync.
    owes_receipt: bool,
    /// The shard has found its barrier closed.
    is_barred: bool,
    /// The monotonic clock at the last event, and whether a further frame had arrived whole.
    now: Duration,
    has_frame: bool,
    /// State of the leader in the last frame, and the earliest time of that state.
    report: Option<(Duration, LeaderReport)>,
}

impl FollowerSession {
    /// Creates a session for `shard`, and returns its first effect.
    #[must_use]
    pub fn new(shard: u8, limits: FollowerLimits) -> (Self, FollowerEffect) {
        let session = Self {
            shard,
            limits,
            expects: Expects::Own,
            own: None,
            seed: record_seed(StoreId([0; 16]), shard),
            held: Held::default(),
            history: Arc::default(),
            is_lasting: false,
            epoch: 0,
            epoch_id: EpochId::default(),
            passed: 0,
            epochs: VecDeque::new(),
            pieces: VecDeque::new(),
            staged: VecDeque::new(),
            staged_len: 0,
            is_behind: false,
            farewell: None,
            image: Image::None,
            resumes: None,
            first: None,
            more: false,
            leader_end: None,
            healthy: false,
            client_port: None,
            leader_client_port: None,
            node: [0; 16],
            leaders: Vec::new(),
            upstream: None,
            window: Window::default(),
            told: None,
            owes_receipt: false,
            is_barred: false,
            now: Duration::ZERO,
            has_frame: false,
            report: None,
        };
        (session, FollowerEffect::Look)
    }

    /// Sets the port on which this server accepts clients; 0 for none. The first request reports this port and asks for
    /// the leader's client port.
    pub const fn introduce(&mut self, client_port: u16) {
        self.client_port = Some(client_port);
    }

    /// The port on which the leader accepts clients, if it has reported one; 0 for none.
    #[must_use]
    pub const fn leader_client_port(&self) -> Option<u16> {
        self.leader_client_port
    }

    /// Node ids of the leader and of the servers above it in the chain, nearest first. Empty before the leader has
    /// answered.
    #[must_use]
    pub fn leaders(&self) -> &[[u8; 16]] {
        &self.leaders
    }

    /// State of the leader at the top of the chain, if the direct leader is a copy itself and has answered a request.
    #[must_use]
    pub const fn upstream(&self) -> Option<Upstream> {
        self.upstream
    }

    /// Reports the follower's monotonic clock before an event, and whether the next frame has arrived whole.
    pub const fn observe(&mut self, now: Duration, has_frame: bool) {
        (self.now, self.has_frame) = (now, has_frame);
    }

    /// Takes the state of the leader, if the last frame reported that state. The leader had it at the returned time of
    /// the follower's clock, or later.
    pub const fn take_report(&mut self) -> Option<(Duration, LeaderReport)> {
        self.report.take()
    }

    /// True after the leader has answered a request. The reconnect delay is then reset.
    #[must_use]
    pub const fn is_healthy(&self) -> bool {
        self.healthy
    }

    /// Last applied sequence.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.held.applied
    }

    /// Last known durable sequence of the leader; 0 if unknown.
    #[must_use]
    pub fn leader_end(&self) -> u64 {
        self.leader_end.unwrap_or_default()
    }

    /// True after the leader has reported its last sequence, unless the copy must first give up records that the leader
    /// lacks.
    #[must_use]
    pub const fn is_following(&self) -> bool {
        self.leader_end.is_some() && !matches!(self.image, Image::Wanted { parted: Some(_) })
    }

    /// Handles the result of the last effect, and returns the next effect.
    ///
    /// # Panics
    /// When `event` does not belong to the last effect.
    pub fn handle(&mut self, event: FollowerEvent) -> FollowerEffect {
        match self.step(event) {
            Ok(effect) => effect,
            Err(end) => FollowerEffect::End(end),
        }
    }

    fn step(&mut self, event: FollowerEvent) -> Step {
        let expects = self.expects.clone();
        match (expects, event) {
            (Expects::Own, FollowerEvent::Own(own)) => self.request(&own),
            (Expects::RequestSent, FollowerEvent::Done) => self.receive(Expects::Info),
            (Expects::Info, FollowerEvent::Frame(Frame::ShardInfo(info))) => self.informed(info),
            (Expects::Joined, FollowerEvent::Done) => self.joined(),
            (Expects::ImageBegun, FollowerEvent::ImageBegun(mark)) => self.begun_image(mark),
            (Expects::AskSent { sync: true }, FollowerEvent::Done) => {
                self.expect(Expects::SyncedBehindAsk, FollowerEffect::Sync)
            }
            (Expects::AskSent { sync: false }, FollowerEvent::Done) => {
                self.receive(Expects::Answer)
            }
            (Expects::SyncedBehindAsk, FollowerEvent::Synced(durable)) => {
                (self.held.durable, self.is_behind) = (durable.min(self.held.applied), true);
                if self.window.streams { self.proceed() } else { self.receive(Expects::Answer) }
            }
            (Expects::Answer, FollowerEvent::Frame(Frame::SlotBatch(batch))) => {
                self.healthy = true;
                self.answered(batch)
            }
            (Expects::Answer, FollowerEvent::Frame(Frame::ShardInfo(info)))
                if info.verdict == Verdict::GoOn =>
            {
                self.learn(&info)?;
                self.proceed()
            }
            (Expects::Applied { last, catalogue }, FollowerEvent::Done) => {
                self.held.applied = last;
                self.held.catalogue = self.held.catalogue.max(catalogue);
                self.proceed()
            }
            (Expects::Synced, FollowerEvent::Synced(durable)) => {
                if durable < self.held.applied {
                    return Err(SessionEnd::Protocol(format!(
                        "a sync reached sequence {durable}, but {} was applied",
                        self.held.applied
                    )));
                }
                // Another session may have applied staged runs of this shard.
                self.held.durable = self.held.applied;
                self.proceed()
            }
            (Expects::Passed(_), FollowerEvent::Applied(last)) => self.applied_staged(last),
            (Expects::Passed(_), FollowerEvent::Passed(false)) if self.farewell.is_some() => {
                Err(SessionEnd::Told(self.farewell.take().expect("it was just seen")))
            }
            (Expects::Answer, FollowerEvent::Frame(Frame::Error(error)))
                if !self.staged.is_empty() =>
            {
                self.farewell = Some(error);
                self.proceed()
            }
            (Expects::Passed(barrier), FollowerEvent::Passed(true)) => {
                self.is_barred = false;
                match barrier {
                    Barrier::Epoch(epoch) => {
                        (self.epoch, self.epoch_id) = (epoch.number, EpochId::of(&epoch));
                        self.epochs.pop_front();
                    }
                    Barrier::Catalogue(number) => self.passed = number,
                    Barrier::Wave => {}
                }
                self.proceed()
            }
            (Expects::Passed(_), FollowerEvent::Passed(false)) => match self.image {
                // Extend the finished image with more log records, so that the leader need not retain them until the
                // other shards are ready.
                Image::Finished(_) => self.ask(),
                _ => self.keep_alive(),
            },
            (Expects::ImagePart | Expects::Heard | Expects::Told, FollowerEvent::Done) => {
                self.proceed()
            }
            (Expects::ImageFinished(held), FollowerEvent::Done) => {
                self.image = Image::Finished(held);
                self.proceed()
            }
            (Expects::ImageInstalled(held), FollowerEvent::Done) => {
                self.image = Image::None;
                self.held = held;
                self.proceed()
            }
            (_, FollowerEvent::Frame(Frame::Error(error))) => Err(SessionEnd::Told(error)),
            (_, FollowerEvent::Frame(frame)) => Err(out_of_turn(frame.kind())),
            (_, FollowerEvent::Failed(error)) => Err(error.into()),
            (_, FollowerEvent::Ended(end)) => Err(end),
            (expects, event) => {
                unreachable!("the shell answered {event:?} where {expects:?} was due")
            }
        }
    }
}
