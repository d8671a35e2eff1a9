//! A connection for one shard, with a session at each end. Calls advance both sessions.

use super::pipe::{Arrival, Pipe};
use crate::random::Random;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::follower::{
    FollowerEffect, FollowerEvent, FollowerLimits, FollowerSession,
};
use slotcask_replication::leader::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderSession};
use slotcask_replication::position::FollowerId;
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
    pub fn new(between: (usize, usize), shard: u8, room: u32, work: LeaderWork, at: Time) -> Self {
        let mut limits = FollowerLimits::default();
        limits.room = room;
        let (follower, first) = FollowerSession::new(shard, limits);
        let greeting = LeaderLimits::default().greeting;
        let (leader, receive) = LeaderSession::new(LeaderLimits::default());
        let next = Some((receive, after(at, greeting)));
        Self {
            between,
            shard,
            up: Pipe::default(),
            down: Pipe::default(),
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
        let event = match effect {
            LeaderEffect::Receive(_) => match self.up.receive(time.world)? {
                Arrival::Frame(frame) => LeaderEvent::Frame(frame),
                Arrival::Closed => LeaderEvent::Ended(gone()),
                Arrival::Nothing if time.own >= due => LeaderEvent::Ended(SessionEnd::Silent),
                Arrival::Nothing => {
                    end.next = Some((effect, due));
                    return Ok(false);
                }
            },
            LeaderEffect::Wait(seen, _) => {
                let now = end.work.durable().end();
                if now.sequence <= seen.sequence && now.epoch <= seen.epoch && time.own < due {
                    end.next = Some((effect, due));
                    return Ok(false);
                }
                LeaderEvent::Woken(end.work.now())
            }
            LeaderEffect::Send(frame) => {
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
            FollowerEffect::Send(frame) => {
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
        let next = end.session.handle(event);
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
    slotcask_replication::wire::Frame::Error(error).encode()
}
