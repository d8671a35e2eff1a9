//! Runs a leader's session on a connection.
//!
//! The connection's thread executes the effects. While it waits for an Ack or for records, it lends the session to the
//! flushing threads of the shard: a flush that writes wait for sends its own records, which saves a hand-over. A flush
//! never blocks. It leaves everything else to the connection's thread, which goes on where the flush has stopped.

use super::{Shared, farewell};
use crate::channel::{Channel, FROM_FOLLOWER, disconnected};
use crate::decision::handed_over;
use crate::durable::{DurableCursor, DurableEnd, Listener};
use crate::end::SessionEnd;
use crate::greeting;
use crate::leader::{LeaderEffect, LeaderEvent, LeaderSession};
use crate::progress::SyncLevel;
use crate::wire::{ErrorCode, ErrorFrame, FrameError};
use crate::work::LeaderWork;
use parking_lot::Mutex;
use slotcask_format::feature::Feature;
use slotcask_io::system::{Awake, Bell};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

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
pub(super) fn serve(
    shared: &Arc<Shared>,
    number: u64,
    (stream, bell): (Arc<TcpStream>, Arc<Bell>),
    peer: SocketAddr,
) {
    let clock = Arc::clone(&shared.env.clock);
    let end = match Channel::new(Arc::clone(&stream), clock, shared.options.limits.stall) {
        Ok(channel) => {
            let waiting = Waiting { session: Mutex::default(), bell, wants_records: false.into() };
            let session = Box::new(Session::new(shared, number, channel));
            run(session, (number, &stream), &Arc::new(waiting))
        }
        Err(end) => end,
    };
    shared.connections.finish(number);
    shared.end(peer, end);
}

/// Runs the session, and tells the follower why it has ended. Returns that reason.
fn run(
    mut session: Box<Session>,
    (number, stream): (u64, &TcpStream),
    waiting: &Arc<Waiting>,
) -> SessionEnd {
    let shared = Arc::clone(&session.shared);
    if let Some(secret) = &shared.options.secret {
        let (entropy, within) = (&shared.env.entropy, shared.options.limits.greeting);
        if let Err(end) = greeting::accept(&mut session.channel, secret, entropy, within) {
            return refuse(session.channel, end);
        }
    }
    let mut cursor = None;
    let end = loop {
        match std::mem::replace(&mut session.effect, LeaderEffect::Look) {
            LeaderEffect::End(end) => break end,
            _ if shared.stop.load(Ordering::Acquire) => session.handle(LeaderEvent::Stop),
            LeaderEffect::Wait(seen, within) => {
                let cursor = cursor.get_or_insert_with(|| {
                    let cursor = session.work.durable();
                    cursor.listen(Arc::clone(waiting) as _);
                    cursor
                });
                session = waiting.wait(session, (stream, cursor), seen, within);
            }
            LeaderEffect::Read { .. } | LeaderEffect::ReadImage(_)
                if session.has_ack(stream, &waiting.bell) =>
            {
                session.effect = LeaderEffect::Receive(shared.options.limits.stall);
            }
            effect => {
                let event = session.perform(effect);
                session.handle(event);
            }
        }
    };
    cursor.inspect(|cursor| cursor.forget(&**waiting));
    let Session { machine, work, channel, .. } = *session;
    let request = machine.request().filter(|it| it.shard < shared.store.identity().shard_count);
    // The follower counts as gone from here on.
    drop(work);
    if !shared.stop.load(Ordering::Acquire) {
        return refuse(channel, end);
    }
    let (Some(request), Some(stopping)) = (request, SessionEnd::Stopping.frame()) else {
        return refuse(channel, SessionEnd::Stopping);
    };
    let cursor = shared.store.durable(request.shard);
    let sequence = cursor.end().sequence;
    if shared.store.heir() == Some(request.follower) {
        channel.farewell(Some(handed_over(sequence)));
    } else {
        let sent = || shared.connections.finish(number);
        farewell::announce(channel, stopping.about(sequence, 1), &cursor, sent);
    }
    SessionEnd::Stopping
}

/// Tells the peer in its own protocol why the session ends.
fn refuse(channel: Channel, end: SessionEnd) -> SessionEnd {
    match &end {
        SessionEnd::Frame(FrameError::Http) => channel.decline(FOR_FOLLOWERS_HTTP),
        SessionEnd::Frame(FrameError::Redis) => channel.decline(FOR_FOLLOWERS_REDIS),
        end => channel.farewell(end.frame()),
    }
    end
}

/// A session with its connection.
struct Session {
    shared: Arc<Shared>,
    number: u64,
    machine: LeaderSession,
    /// The effect to execute next.
    effect: LeaderEffect,
    work: LeaderWork,
    channel: Channel,
    is_claimed: bool,
    /// A frame was sent since the socket was last asked for input.
    has_sent: bool,
    /// Since when the follower owes an Ack, on the monotonic clock.
    owes_since: Option<Duration>,
    /// A flush has ended the wait of the connection's thread.
    has_moved: bool,
}

impl Session {
    fn new(shared: &Arc<Shared>, number: u64, channel: Channel) -> Self {
        let (mut machine, effect) = LeaderSession::new(shared.options.limits);
        machine.introduce(shared.options.client_port);
        let (store, progress) = (Arc::clone(&shared.store), Arc::clone(&shared.options.progress));
        if progress.level() == SyncLevel::Received {
            machine.want_receipts();
        }
        let work = LeaderWork::new(store, progress, Arc::clone(&shared.env.clock), number);
        Self {
            shared: Arc::clone(shared),
            number,
            machine,
            effect,
            work,
            channel,
            is_claimed: false,
            has_sent: false,
            owes_since: None,
            has_moved: false,
        }
    }

    fn handle(&mut self, event: LeaderEvent) {
        self.effect = self.machine.handle(event);
        if let (LeaderEffect::Send(_), Some(request)) = (&self.effect, self.machine.request()) {
            // The check follows the read of the frame's records, so no frame that needs a feature gets past it.
            let refusal = too_old(&self.shared, request.protocol_max).map(SessionEnd::Refused);
            let now = self.shared.env.clock.monotonic();
            let silence = now.saturating_sub(*self.owes_since.get_or_insert(now));
            let is_silent = silence > self.machine.patience();
            if let Some(end) = refusal.or(is_silent.then_some(SessionEnd::Silent)) {
                self.effect = LeaderEffect::End(end);
            }
        }
    }

    /// True if an Ack has arrived during a burst of frames.
    fn has_ack(&mut self, stream: &TcpStream, bell: &Bell) -> bool {
        let is_burst = std::mem::take(&mut self.has_sent);
        let has_input = || bell.wait(stream, Duration::ZERO).is_ok_and(|it| it == Awake::Input);
        self.machine.takes_acks() && (self.channel.has_frame() || is_burst && has_input())
    }

    fn perform(&mut self, effect: LeaderEffect) -> LeaderEvent {
        let connections = &self.shared.connections;
        match effect {
            LeaderEffect::Receive(within) => {
                let frame =
                    self.channel.flush().and_then(|()| self.channel.receive(FROM_FOLLOWER, within));
                self.owes_since = None;
                return frame.map_or_else(LeaderEvent::Ended, LeaderEvent::Frame);
            }
            LeaderEffect::Send(frame) => {
                self.has_sent = true;
                let sent = self.channel.send_behind(&frame, self.machine.under_way());
                return sent.map_or_else(LeaderEvent::Ended, |()| LeaderEvent::Done);
            }
            LeaderEffect::Describe(_) => {
                let protocol = self.machine.request().map(|request| request.protocol_max);
                connections.note_protocol(self.number, protocol);
            }
            LeaderEffect::Note(follower, shard, ack)
                if !self.is_claimed || ack.client_port().is_some() =>
            {
                connections.claim(self.number, follower, shard, ack.client_port());
                self.is_claimed = true;
            }
            _ => {}
        }
        self.work.perform(effect)
    }

    /// Sends the records up to `end` in the flush that has made them durable. Returns whether the connection's thread can
    /// go on waiting.
    fn hurry(&mut self, end: DurableEnd) -> bool {
        if let LeaderEffect::Wait(seen, _) = self.effect
            && end.sequence > seen.sequence
            && let Some((after, max)) = self.machine.next_read()
            && let Some(read) = self.work.read_at_hand(after, max, end)
        {
            self.has_moved = true;
            self.handle(read);
            if let LeaderEffect::Send(frame) = &self.effect {
                let offered = self.channel.offer(frame, self.machine.under_way());
                self.handle(offered.map_or_else(LeaderEvent::Ended, |()| LeaderEvent::Done));
            }
        }
        let waits = matches!(self.effect, LeaderEffect::Wait(seen, _) if !end.exceeds(seen));
        waits && !self.channel.has_output()
    }
}

/// The place where a connection's thread leaves its session while it waits.
struct Waiting {
    session: Mutex<Option<Box<Session>>>,
    bell: Arc<Bell>,
    /// The thread waits, and nobody has rung for it.
    wants_records: AtomicBool,
}

impl Waiting {
    /// Executes [`LeaderEffect::Wait`], or a part of it. Returns the session with its next effect.
    fn wait(
        &self,
        mut session: Box<Session>,
        (stream, cursor): (&TcpStream, &DurableCursor),
        seen: DurableEnd,
        within: Duration,
    ) -> Box<Session> {
        let receive = LeaderEffect::Receive(session.shared.options.limits.stall);
        if session.channel.has_frame() {
            session.effect = receive;
            return session;
        }
        if session.channel.has_output()
            && let Err(end) = session.channel.flush()
        {
            session.effect = LeaderEffect::End(end);
            return session;
        }
        session.effect = LeaderEffect::Wait(seen, within);
        (session.has_moved, session.has_sent) = (false, false);
        *self.session.lock() = Some(session);
        // A flush moves the cursor before it reads the flag, so either it rings, or the next line sees its records.
        self.wants_records.store(true, Ordering::SeqCst);
        let has_records = cursor.end().exceeds(seen);
        let awake = self.bell.wait(stream, if has_records { Duration::ZERO } else { within });
        self.wants_records.store(false, Ordering::SeqCst);
        let mut session = self.session.lock().take().expect("flushes only borrow the session");
        match (awake, &session.effect) {
            (Err(error), _) => session.effect = LeaderEffect::End(disconnected(error)),
            (Ok(Awake::Input), LeaderEffect::Wait(..)) => session.effect = receive,
            // The time has passed for an earlier wait.
            _ if session.has_moved => {}
            (Ok(Awake::Rung), _) if !cursor.end().exceeds(seen) => {}
            (Ok(_), _) => session.effect = LeaderEffect::Look,
        }
        session
    }
}

impl Listener for Waiting {
    fn moved(&self, end: DurableEnd) -> bool {
        if self.wants_records.load(Ordering::SeqCst) {
            let session = self.session.try_lock();
            let is_done = session.is_some_and(|mut it| it.as_mut().is_some_and(|it| it.hurry(end)));
            if !is_done && self.wants_records.swap(false, Ordering::SeqCst) {
                self.bell.ring();
            }
        }
        true
    }
}
