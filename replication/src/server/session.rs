//! Runs a leader's session on a connection.

use super::Shared;
use crate::channel::{Channel, FROM_FOLLOWER};
use crate::decision::handed_over;
use crate::durable::DurableEnd;
use crate::end::SessionEnd;
use crate::greeting;
use crate::leader::{LeaderEffect, LeaderEvent, LeaderSession};
use crate::wire::{ErrorCode, ErrorFrame, FrameError};
use crate::work::LeaderWork;
use slotcask_format::feature::Feature;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Interval at which a session that waits for records checks whether its follower has left.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Replies to Redis and HTTP clients that connect to the replication port.
const FOR_FOLLOWERS_REDIS: &str =
    "-WRONGPORT this port is for followers (--replicate): clients connect to that of --listen\r\n";
const FOR_FOLLOWERS_HTTP: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis port is for followers (--replicate): metrics are at that of --metrics\n";

/// Returns the error for a follower whose protocol is too old for the features of the store.
fn too_old(shared: &Shared, protocol: u16) -> Option<ErrorFrame> {
    let needed =
        Feature::ALL.iter().find(|it| protocol < it.protocol && shared.store.has_feature(it))?;
    Some(
        ErrorFrame::new(ErrorCode::Version, needed.refusal)
            .about(needed.protocol.into(), protocol.into()),
    )
}

/// Serves a connection until its session ends.
pub(super) fn serve(shared: &Shared, number: u64, stream: TcpStream, peer: SocketAddr) {
    let end = match Channel::new(stream, Arc::clone(&shared.env.clock), shared.options.limits.stall)
    {
        Ok(mut channel) => {
            let (end, last_word) = run(shared, number, &mut channel);
            match &end {
                SessionEnd::Frame(FrameError::Http) => channel.decline(FOR_FOLLOWERS_HTTP),
                SessionEnd::Frame(FrameError::Redis) => channel.decline(FOR_FOLLOWERS_REDIS),
                _ => channel.farewell(last_word),
            }
            end
        }
        Err(end) => end,
    };
    shared.connections.finish(number);
    shared.end(peer, end);
}

/// Runs the session. Returns the reason for its end, and the error to send to the follower.
fn run(shared: &Shared, number: u64, channel: &mut Channel) -> (SessionEnd, Option<ErrorFrame>) {
    let limits = shared.options.limits;
    if let Some(secret) = &shared.options.secret {
        let entropy = &shared.env.entropy;
        if let Err(end) = greeting::accept(channel, secret, entropy, limits.greeting) {
            let frame = end.frame();
            return (end, frame);
        }
    }
    let (mut session, mut effect) = LeaderSession::new(limits);
    session.introduce(shared.options.client_port);
    let (store, progress) = (Arc::clone(&shared.store), Arc::clone(&shared.progress));
    let work = LeaderWork::new(store, progress, Arc::clone(&shared.env.clock), number);
    let mut shell = Shell { shared, number, work };
    let end = loop {
        let protocol = session.request().map(|request| request.protocol_max);
        if matches!(effect, LeaderEffect::Describe(_)) {
            shared.connections.note_protocol(number, protocol);
        }
        // The check follows the read of the frame's records, so no frame that needs a feature gets past it.
        if matches!(effect, LeaderEffect::Send(_))
            && let Some(error) = protocol.and_then(|protocol| too_old(shared, protocol))
        {
            break SessionEnd::Refused(error);
        }
        let event = match effect {
            LeaderEffect::End(end) => break end,
            effect => shell.perform(channel, effect),
        };
        effect = session.handle(event);
    };
    if !shared.stop.load(Ordering::Acquire) {
        let frame = end.frame();
        return (end, frame);
    }
    let sequence = shell.work.now().end.sequence;
    let frame = SessionEnd::Stopping.frame().map(|frame| match session.request() {
        Some(request) if shared.store.heir() == Some(request.follower) => handed_over(sequence),
        // A stopping leader accepts no more writes, so its last sequence tells the follower whether it has all records.
        Some(_) => frame.about(sequence, 1),
        None => frame,
    });
    (SessionEnd::Stopping, frame)
}

struct Shell<'a> {
    shared: &'a Shared,
    number: u64,
    work: LeaderWork,
}

impl Shell<'_> {
    /// Waits for records. The follower sends nothing meanwhile, unless it ends the session.
    fn wait(&mut self, channel: &mut Channel, seen: DurableEnd, within: Duration) -> LeaderEvent {
        let Shared { env, stop, options, .. } = self.shared;
        let (deadline, mut left) = (env.clock.monotonic().saturating_add(within), within);
        while !left.is_zero() && !stop.load(Ordering::Acquire) {
            let end = self.work.durable().wait(seen, left.min(LOOK_EVERY), stop);
            if end.sequence > seen.sequence || end.epoch > seen.epoch {
                break;
            }
            if channel.has_input() {
                return self.perform(channel, LeaderEffect::Receive(options.limits.stall));
            }
            left =
                left.saturating_sub(LOOK_EVERY).min(deadline.saturating_sub(env.clock.monotonic()));
        }
        LeaderEvent::Woken(self.work.now())
    }

    fn perform(&mut self, channel: &mut Channel, effect: LeaderEffect) -> LeaderEvent {
        if self.shared.stop.load(Ordering::Acquire) {
            return LeaderEvent::Stop;
        }
        match effect {
            LeaderEffect::Receive(within) => match channel.receive(FROM_FOLLOWER, within) {
                Ok(frame) => LeaderEvent::Frame(frame),
                Err(end) => LeaderEvent::Ended(end),
            },
            LeaderEffect::Send(frame) => match channel.send(&frame) {
                Ok(()) => LeaderEvent::Done,
                Err(end) => LeaderEvent::Ended(end),
            },
            LeaderEffect::Wait(seen, within) => self.wait(channel, seen, within),
            LeaderEffect::End(end) => LeaderEvent::Ended(end),
            effect => {
                if let LeaderEffect::Note(follower, shard, ack) = effect {
                    self.shared.connections.claim(self.number, follower, shard, ack.client_port());
                }
                self.work.perform(effect)
            }
        }
    }
}
