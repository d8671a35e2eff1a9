//! A connection for one shard, with a session at each end. Calls advance both sessions.

use super::ledger::Ledger;
use super::pipe::{Arrival, Pipe};
use crate::random::Random;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::follower::{
    FollowerEffect, FollowerEvent, FollowerLimits, FollowerSession,
};
use slotcask_replication::leader::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderSession};
use slotcask_replication::position::FollowerId;
use slotcask_replication::wire::{Frame, STREAM_VERSION, WINDOW_FRAMES};
use slotcask_replication::work::{FollowerWork, LeaderWork};
use std::time::Duration;

/// Time of an event, in the simulation and on the acting machine.
#[derive(Debug, Clone, Copy)]
pub struct Time {
    /// Microseconds of the simulation, for data in transit.
    pub world: u64,
    /// Microseconds of the machine, for its timeouts.
    pub own: u64,
}

/// The properties of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// Approximate maximum of record bytes in a frame.
    pub room: u32,
    /// Least time in transit in each direction, in microseconds.
    pub delay: u64,
    /// Bytes in a millisecond towards the follower; 0 for no limit.
    pub rate: u64,
    /// One side is of a release without streams.
    pub is_older: bool,
    /// The leader's writes wait for the level `received`.
    pub has_receipts: bool,
}

impl Terms {
    /// A short link between equal releases.
    pub const fn near(room: u32) -> Self {
        Self { room, delay: 0, rate: 0, is_older: false, has_receipts: false }
    }

    /// A link with a round trip of 150 ms, and 400 kB a second.
    pub const fn far(room: u32) -> Self {
        Self { delay: 75_000, rate: 400, ..Self::near(room) }
    }

    /// Any link.
    pub fn any(random: &mut Random) -> Self {
        let room = 200 << random.below(10);
        let terms =
            if random.below(4) == 0 { Self::far(room.max(16 << 10)) } else { Self::near(room) };
        Self { is_older: random.below(4) == 0, has_receipts: random.below(2) == 0, ..terms }
    }
}

/// A connection. Ended sessions are `None`.
pub struct Link {
    /// Numbers of the following machine and of its leader.
    pub between: (usize, usize),
    /// The shard.
    pub shard: u8,
    /// Data from the follower.
    pub up: Pipe,
    /// Data from the leader.
    pub down: Pipe,
    /// The leader's session.
    pub leader: Option<LeaderEnd>,
    /// The follower's session.
    pub follower: Option<FollowerEnd>,
    /// What is under way.
    pub ledger: Ledger,
    terms: Terms,
}

/// The leader's session.
pub struct LeaderEnd {
    session: LeaderSession,
    work: LeaderWork,
    /// The next effect, with its timeout if it waits.
    next: Option<(LeaderEffect, u64)>,
    /// Id of the follower, once it is known.
    who: Option<FollowerId>,
    /// Last durable sequence that the follower acknowledged.
    told: u64,
}

/// The follower's session.
pub struct FollowerEnd {
    session: FollowerSession,
    next: Option<(FollowerEffect, u64)>,
}

/// Result of a step of a follower's session.
pub enum Step {
    /// The session waits for an event.
    Waits,
    /// The session made progress.
    Went,
    /// The session has ended. `healthy` tells whether the leader had answered.
    Ended { healthy: bool, end: SessionEnd },
}

fn gone() -> SessionEnd {
    SessionEnd::Disconnected("cut".to_owned())
}

fn after(time: Time, within: Duration) -> u64 {
    time.own + within.as_micros() as u64
}

impl Link {
    /// Creates a new connection.
    pub fn new(
        between: (usize, usize),
        shard: u8,
        terms: Terms,
        work: LeaderWork,
        at: Time,
    ) -> Self {
        let mut limits = FollowerLimits::default();
        limits.room = terms.room;
        let (follower, first) = FollowerSession::new(shard, limits);
        let limits = LeaderLimits::default();
        let (greeting, (mut leader, receive)) = (limits.greeting, LeaderSession::new(limits));
        if terms.has_receipts {
            leader.want_receipts();
        }
        let (mut up, mut down) = (Pipe::default(), Pipe::default());
        (up.delay, down.delay, down.rate) = (terms.delay, terms.delay, terms.rate);
        let next = Some((receive, after(at, greeting)));
        Self {
            between,
            shard,
            up,
            down,
            ledger: Ledger::default(),
            terms,
            leader: Some(LeaderEnd { session: leader, work, next, who: None, told: 0 }),
            follower: Some(FollowerEnd { session: follower, next: Some((first, 0)) }),
        }
    }

    /// Returns the id of the follower, once it is known and while it is served.
    pub fn who(&self) -> Option<FollowerId> {
        self.leader.as_ref().and_then(|end| end.who)
    }

    /// Returns the last durable sequence that the follower acknowledged.
    pub fn told(&self) -> u64 {
        self.leader.as_ref().map_or(0, |end| end.told)
    }

    /// Performs the next effect of the leader's session. Returns false if it waits or has ended.
    pub fn step_leader(&mut self, random: &mut Random, time: Time) -> Result<bool, String> {
        let Some(end) = &mut self.leader else { return Ok(false) };
        let Some((effect, due)) = end.next.take() else { return Ok(false) };
        // An Ack may arrive in the middle of a burst.
        let is_read = matches!(effect, LeaderEffect::Read { .. } | LeaderEffect::ReadImage(_));
        let has_ack = is_read && end.session.takes_acks() && self.up.has_frame();
        let event = match if has_ack { LeaderEffect::Receive(Duration::ZERO) } else { effect } {
            effect @ LeaderEffect::Receive(_) => match self.up.receive(time.world)? {
                Arrival::Frame(frame) => LeaderEvent::Frame(frame),
                Arrival::Closed => LeaderEvent::Ended(gone()),
                Arrival::Nothing if time.own >= due => LeaderEvent::Ended(SessionEnd::Silent),
                Arrival::Nothing => {
                    end.next = Some((effect, due));
                    return Ok(false);
                }
            },
            effect @ LeaderEffect::Wait(seen, _) => {
                let has_moved = end.work.durable().end().exceeds(seen);
                match (end.session.next_read(), has_moved && random.below(2) == 0) {
                    // A flush sends its own records, before the session has seen the Acks that have arrived.
                    (Some((after, max)), true) => {
                        end.work.perform(LeaderEffect::Read { after, max })
                    }
                    _ => match self.up.receive(time.world)? {
                        Arrival::Frame(frame) => LeaderEvent::Frame(frame),
                        Arrival::Closed => LeaderEvent::Ended(gone()),
                        Arrival::Nothing if has_moved || time.own >= due => {
                            LeaderEvent::Woken(end.work.now())
                        }
                        Arrival::Nothing => {
                            end.next = Some((effect, due));
                            return Ok(false);
                        }
                    },
                }
            }
            LeaderEffect::Send(frame) => {
                self.ledger.send(&frame, self.terms.room * WINDOW_FRAMES)?;
                self.down.send(random, time.world, &frame.encode());
                LeaderEvent::Done
            }
            LeaderEffect::End(why) => {
                if let Some(frame) = why.frame() {
                    self.down.send(random, time.world, &frame_of(frame));
                }
                self.down.close();
                self.leader = None;
                return Ok(false);
            }
            effect => {
                if let LeaderEffect::Note(follower, _, ack) = effect {
                    end.who = Some(follower);
                    end.told = ack.durable;
                }
                end.work.perform(effect)
            }
        };
        if matches!(event, LeaderEvent::Read(..) | LeaderEvent::Woken(_) | LeaderEvent::Facts(_)) {
            self.ledger.look(time);
        }
        let next = end.session.handle(event);
        let due = match &next {
            LeaderEffect::Receive(within) | LeaderEffect::Wait(_, within) => after(time, *within),
            _ => 0,
        };
        end.next = Some((next, due));
        Ok(true)
    }

    /// Performs the next effect of the follower's session.
    pub fn step_follower(
        &mut self,
        random: &mut Random,
        time: Time,
        work: &FollowerWork,
    ) -> Result<Step, String> {
        let Some(end) = &mut self.follower else { return Ok(Step::Waits) };
        let Some((effect, due)) = end.next.take() else { return Ok(Step::Waits) };
        self.ledger.perform(&effect);
        let event = match effect {
            FollowerEffect::Receive(_) => match self.down.receive(time.world)? {
                Arrival::Frame(frame) => FollowerEvent::Frame(frame),
                Arrival::Closed => FollowerEvent::Ended(gone()),
                Arrival::Nothing if time.own >= due => FollowerEvent::Ended(SessionEnd::Silent),
                Arrival::Nothing => {
                    end.next = Some((effect, due));
                    return Ok(Step::Waits);
                }
            },
            FollowerEffect::Send(mut frame) => {
                if let (Frame::SyncRequest(request), true) = (&mut frame, self.terms.is_older) {
                    request.protocol_max = STREAM_VERSION - 1;
                }
                self.up.send(random, time.world, &frame.encode());
                FollowerEvent::Done
            }
            FollowerEffect::Pass { barrier, reached, within } => {
                // Let other sessions run before the next attempt.
                let at_once = Duration::ZERO;
                let pass =
                    FollowerEffect::Pass { barrier: barrier.clone(), reached, within: at_once };
                match work.perform(self.shard, pass) {
                    FollowerEvent::Passed(false) if time.own < due => {
                        let effect = FollowerEffect::Pass { barrier, reached, within };
                        end.next = Some((effect, due));
                        return Ok(Step::Waits);
                    }
                    event => event,
                }
            }
            FollowerEffect::End(why) => {
                if let Some(frame) = why.frame() {
                    self.up.send(random, time.world, &frame_of(frame));
                }
                self.up.close();
                let healthy = end.session.is_healthy();
                self.follower = None;
                return Ok(Step::Ended { healthy, end: why });
            }
            effect => work.perform(self.shard, effect),
        };
        if let FollowerEvent::Frame(_) = event {
            self.ledger.receive();
        }
        end.session.observe(Duration::from_micros(time.own), self.down.has_frame());
        let next = end.session.handle(event);
        end.session.take_report().map_or(Ok(()), |report| self.ledger.check(report, time))?;
        let due = match &next {
            FollowerEffect::Receive(within) | FollowerEffect::Pass { within, .. } => {
                after(time, *within)
            }
            _ => 0,
        };
        end.next = Some((next, due));
        Ok(Step::Went)
    }
}

fn frame_of(error: slotcask_replication::wire::ErrorFrame) -> Vec<u8> {
    Frame::Error(error).encode()
}
