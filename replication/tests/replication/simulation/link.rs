//! One follower's session for one shard. Both state machines are polled one effect at a time.

use super::net::{Arrival, Pipe, Rng};
use slotcask_replication::barrier::{Barriers, Passage};
use slotcask_replication::decision::{Facts, holds};
use slotcask_replication::end::SessionEnd;
use slotcask_replication::follower::{
    FollowerEffect, FollowerEvent, FollowerLimits, FollowerSession, Own,
};
use slotcask_replication::leader::{
    LeaderEffect, LeaderEvent, LeaderLimits, LeaderNow, LeaderSession,
};
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::store::{FollowerStore, ImagePart, ImageSource, LeaderStore};
use slotcask_replication::wire::{Frame, STREAM_VERSION};
use std::time::Duration;

/// A node's view of time: its clock runs faster or slower than the others'.
#[derive(Clone, Copy)]
pub struct Time {
    pub now: u64,
    /// Speed of the clock in percent.
    pub rate: u64,
}

impl Time {
    /// When `wait` will have passed for this node.
    fn after(self, wait: Duration) -> u64 {
        self.now + wait.as_micros() as u64 * 100 / self.rate
    }
}

/// Bugs that the simulation has to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The follower reports a sync that it did not do.
    SyncLies,
    /// A shard does not wait for the others before a new epoch.
    BarrierOpen,
}

pub struct Link {
    /// Last sequence that the follower has acknowledged as durable.
    pub acknowledged: u64,
    /// Number of images that resumed an interrupted one.
    pub resumed: u64,
    bug: Option<Bug>,
    shard: u8,
    follower: FollowerSession,
    leader: LeaderSession,
    /// The next effect of each side, and its deadline.
    follower_next: Option<(FollowerEffect, u64)>,
    leader_next: Option<(LeaderEffect, u64)>,
    image: Option<Box<dyn ImageSource>>,
    pub up: Pipe,
    pub down: Pipe,
}

fn facts(store: &MemoryStore, shard: u8, time: Time) -> Facts {
    Facts {
        identity: LeaderStore::identity(store),
        kept: store.kept(shard),
        history: LeaderStore::history(store),
        time_ms: time.now / 1000,
        leaders: Vec::new(),
        heir: None,
    }
}

fn gone() -> SessionEnd {
    SessionEnd::Disconnected("cut".to_owned())
}

impl Link {
    pub fn new(shard: u8, time: Time, bug: Option<Bug>) -> Self {
        let mut limits = FollowerLimits::default();
        // Use small answers, so that there are more of them and images have several parts.
        limits.room = 400;
        let (follower, first) = FollowerSession::new(shard, limits);
        let (leader, receive) = LeaderSession::new(LeaderLimits::default());
        let within = time.after(LeaderLimits::default().greeting);
        Self {
            acknowledged: 0,
            resumed: 0,
            bug,
            shard,
            follower,
            leader,
            follower_next: Some((first, 0)),
            leader_next: Some((receive, within)),
            image: None,
            up: Pipe::default(),
            down: Pipe::default(),
        }
    }

    /// Executes the leader's next effect, if it is ready.
    pub fn poll_leader(&mut self, rng: &Rng, time: Time, store: &MemoryStore) {
        let Some((effect, due)) = self.leader_next.take() else { return };
        let shard = self.shard;
        let now = || LeaderNow {
            end: store.durable(shard).end(),
            time_ms: time.now / 1000,
            ..LeaderNow::default()
        };
        let event = match effect {
            LeaderEffect::Receive(_) => match self.up.receive(time.now) {
                Arrival::Frame(frame) => LeaderEvent::Frame(frame),
                Arrival::Closed => LeaderEvent::Ended(gone()),
                Arrival::Nothing if time.now >= due => LeaderEvent::Ended(SessionEnd::Silent),
                Arrival::Nothing => return self.leader_next = Some((effect, due)),
            },
            LeaderEffect::Wait(seen, _) => match self.up.receive(time.now) {
                Arrival::Frame(frame) => LeaderEvent::Frame(frame),
                Arrival::Closed => LeaderEvent::Ended(gone()),
                Arrival::Nothing if now().end.exceeds(seen) || time.now >= due => {
                    LeaderEvent::Woken(now())
                }
                Arrival::Nothing => return self.leader_next = Some((effect, due)),
            },
            LeaderEffect::Look => LeaderEvent::Woken(now()),
            LeaderEffect::Send(frame) => {
                self.down.send(rng, time.now, &frame.encode());
                LeaderEvent::Done
            }
            LeaderEffect::Describe(shard) => {
                LeaderEvent::Facts(Box::new(facts(store, shard, time)))
            }
            LeaderEffect::Note(_, _, ack) => {
                self.acknowledged = ack.durable;
                LeaderEvent::Done
            }
            LeaderEffect::Read { after, max } => {
                let read = store.reader(shard).and_then(|mut reader| reader.read(after, max));
                LeaderEvent::Read(read.expect("memory"), now())
            }
            LeaderEffect::OpenImage(follower, mark) => {
                let facts = facts(store, shard, time);
                let mark = mark.filter(|mark| holds(mark, shard, &facts));
                let image = store.image(shard, follower, mark.as_ref()).expect("memory");
                self.image = Some(image.source);
                self.resumed += u64::from(image.resumed);
                LeaderEvent::ImageOpen { resumed: image.resumed }
            }
            LeaderEffect::ReadImage(max) => {
                let part = self.image.as_mut().expect("begun").next(max).expect("memory");
                if let ImagePart::Complete { .. } = part {
                    self.image = None;
                }
                LeaderEvent::Image(part, now())
            }
            LeaderEffect::End(end) => {
                if let SessionEnd::Refused(error) = end {
                    self.down.send(rng, time.now, &Frame::Error(error).encode());
                }
                self.image = None;
                return self.down.close();
            }
        };
        let next = self.leader.handle(event);
        let due = match &next {
            LeaderEffect::Receive(within) | LeaderEffect::Wait(_, within) => time.after(*within),
            _ => 0,
        };
        self.leader_next = Some((next, due));
    }

    /// Executes the follower's next effect, if it is ready. Returns the outcome once the session has ended.
    pub fn poll_follower(
        &mut self,
        rng: &Rng,
        time: Time,
        store: &MemoryStore,
        barriers: &mut Barriers,
    ) -> Option<(bool, SessionEnd)> {
        let (effect, due) = self.follower_next.take()?;
        let shard = self.shard;
        let event = match effect {
            FollowerEffect::Look => FollowerEvent::Own(Own {
                follower: store.follower(),
                identity: FollowerStore::identity(store),
                history: FollowerStore::history(store),
                whole: store.is_whole(shard),
                held: store.held(shard),
                image: store.finished_image(shard),
                is_lasting: store.is_lasting(),
            }),
            FollowerEffect::Send(mut frame) => {
                if let Frame::SyncRequest(request) = &mut frame
                    && rng.one_in(4)
                {
                    // One side is of a release without streams.
                    request.protocol_max = STREAM_VERSION - 1;
                }
                self.up.send(rng, time.now, &frame.encode());
                FollowerEvent::Done
            }
            FollowerEffect::Receive(_) => match self.down.receive(time.now) {
                Arrival::Frame(frame) => FollowerEvent::Frame(frame),
                Arrival::Closed => FollowerEvent::Ended(gone()),
                Arrival::Nothing if time.now >= due => FollowerEvent::Ended(SessionEnd::Silent),
                Arrival::Nothing => {
                    self.follower_next = Some((effect, due));
                    return None;
                }
            },
            FollowerEffect::Join(info) => {
                if FollowerStore::identity(store).is_none() {
                    store.create(&info.identity).expect("memory");
                    *barriers = Barriers::new(0, (0..info.identity.shard_count).map(|_| 0));
                }
                FollowerEvent::Done
            }
            FollowerEffect::Heard(time_ms) => {
                store.heard(shard, time_ms);
                FollowerEvent::Done
            }
            FollowerEffect::Apply(run) => {
                store.apply(shard, run).expect("memory");
                FollowerEvent::Done
            }
            FollowerEffect::Sync if self.bug == Some(Bug::SyncLies) => {
                FollowerEvent::Synced(store.held(shard).applied)
            }
            FollowerEffect::Sync => FollowerEvent::Synced(store.sync(shard).expect("memory")),
            FollowerEffect::Pass { ref barrier, reached, .. } => {
                let passage = match barriers.reach(shard, reached, barrier) {
                    Passage::Closed if self.bug == Some(Bug::BarrierOpen) => Passage::Begin,
                    passage => passage,
                };
                match passage {
                    Passage::Open => FollowerEvent::Passed(true),
                    Passage::Begin => {
                        if let slotcask_replication::barrier::Barrier::Epoch(epoch) = barrier {
                            store.begin_epoch(epoch).expect("memory");
                            barriers.begun(epoch.number);
                        }
                        FollowerEvent::Passed(true)
                    }
                    Passage::Closed if time.now >= due => FollowerEvent::Passed(false),
                    Passage::Closed => {
                        self.follower_next = Some((effect, due));
                        return None;
                    }
                }
            }
            FollowerEffect::BeginImage { parted, leader } => {
                match store.begin_image(shard, parted.as_deref(), leader) {
                    Ok(mark) => FollowerEvent::ImageBegun(mark),
                    Err(error) => FollowerEvent::Failed(error),
                }
            }
            FollowerEffect::ReceiveImage(part, mark) => {
                store.receive_image(shard, part, mark).expect("memory");
                FollowerEvent::Done
            }
            FollowerEffect::FinishImage(end) => {
                store.finish_image(shard, end).expect("memory");
                FollowerEvent::Done
            }
            FollowerEffect::InstallImage => {
                store.install_image(shard).expect("memory");
                FollowerEvent::Done
            }
            FollowerEffect::End(end) => {
                self.up.close();
                return Some((self.follower.is_healthy(), end));
            }
        };
        self.follower.observe(Duration::from_micros(time.now), self.down.has_frame());
        let next = self.follower.handle(event);
        let due = match &next {
            FollowerEffect::Receive(within) | FollowerEffect::Pass { within, .. } => {
                time.after(*within)
            }
            _ => 0,
        };
        self.follower_next = Some((next, due));
        None
    }
}
