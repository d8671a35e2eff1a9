//! A leader's side of a session, as a state machine: each event produces one effect. No I/O, no threads, no clock.
//!
//! The leader sends each record as soon as it is durable and the follower has room for it. A heartbeat follows an Ack
//! after which nothing was sent for the time that the Ack names.

mod completeness;
mod events;
mod flow;

pub use events::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderNow};

use crate::decision::{Decision, Facts, decide, refusal};
use crate::durable::DurableEnd;
use crate::end::{SessionEnd, out_of_turn};
use crate::store::{ImagePart, Read, Run};
use crate::wire::{
    Ack, BATCH_IMAGE, BATCH_IMAGE_COMPLETE, BATCH_IMAGE_LOG, BATCH_MORE, BATCH_RECEIPT,
    BATCH_RESUMED, ErrorCode, ErrorFrame, Frame, FrameKind, ImageMark, LEADERS_MAX,
    PROTOCOL_VERSION, STREAM_VERSION, ShardInfo, SlotBatch, SyncRequest, Verdict,
};
use completeness::Completeness;
use flow::Flow;
use slotcask_format::history::DATED_EPOCH_MIN;
use slotcask_format::mutants;
use std::time::Duration;

/// The event that the session waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expects {
    Request,
    Facts,
    Question,
    Sent,
    Noted,
    Read,
    Woken,
    News,
    ImageOpen,
    Image,
}

/// A session with one follower for one shard.
#[derive(Debug)]
pub struct LeaderSession {
    limits: LeaderLimits,
    expects: Expects,
    request: Option<SyncRequest>,
    /// The leader's last sequence and time, from the last event that reported them.
    now: LeaderNow,
    /// If this leader is itself a follower: the times up to which its log is complete.
    complete: Completeness,
    /// Newest epoch that the follower knows.
    epoch: u32,
    /// Last sequence sent to the follower.
    sent: u64,
    /// The next records follow this sequence: `sent` in a stream, and otherwise that of the follower's last Ack.
    after: u64,
    flow: Flow,
    /// Writes wait for followers that have only applied their records.
    wants_receipts: bool,
    /// `Some` while an image is being sent; the value tells whether the image has been opened.
    image: Option<bool>,
    /// The next part is the first one of a resumed image.
    resumed: bool,
    /// A part of the image that is held back until a new epoch has been announced to the follower.
    part: Option<ImagePart>,
    /// Port on which this server accepts clients; 0 for none.
    client_port: u16,
}

impl LeaderSession {
    /// Creates a session, and returns its first effect.
    #[must_use]
    pub fn new(limits: LeaderLimits) -> (Self, LeaderEffect) {
        let session = Self {
            limits,
            expects: Expects::Request,
            request: None,
            now: LeaderNow::default(),
            complete: Completeness::default(),
            epoch: 0,
            sent: 0,
            after: 0,
            flow: Flow::default(),
            wants_receipts: false,
            image: None,
            resumed: false,
            part: None,
            client_port: 0,
        };
        (session, LeaderEffect::Receive(limits.greeting))
    }

    /// Sets the port on which this server accepts clients. The port is reported to followers.
    pub const fn introduce(&mut self, client_port: u16) {
        self.client_port = client_port;
    }

    /// Asks the follower to acknowledge records before its sync too.
    pub const fn want_receipts(&mut self) {
        self.wants_receipts = true;
    }

    /// If the session waits in a stream of a store that leads: the arguments of its next [`LeaderEffect::Read`]. A caller
    /// that has those records at hand may answer the wait with [`LeaderEvent::Read`].
    #[must_use]
    pub fn next_read(&self) -> Option<(u64, usize)> {
        let waits = self.expects == Expects::Woken && self.flow.streams && !self.flow.is_urgent();
        let reads = self.image.is_none() && self.flow.room() > 0 && self.now.upstream.is_none();
        (waits && reads).then(|| (self.after, self.size()))
    }

    /// True if an Ack that has arrived may take the place of the next effect's result. In a stream, that holds for waits
    /// and reads, so that writes need not wait for the end of a burst.
    #[must_use]
    pub fn takes_acks(&self) -> bool {
        self.flow.streams
            && matches!(self.expects, Expects::Woken | Expects::Read | Expects::Image)
            && !self.flow.is_urgent()
    }

    /// Bytes of a stream that the follower has not taken yet.
    #[must_use]
    pub fn under_way(&self) -> u64 {
        self.flow.under_way()
    }

    /// The longest time for which the follower may owe an Ack. A stream has a new wait after each frame, so the caller
    /// enforces this limit.
    #[must_use]
    pub const fn patience(&self) -> Duration {
        self.limits.patience.saturating_add(self.flow.transfer_time())
    }

    /// The follower's request, after it was received.
    #[must_use]
    pub const fn request(&self) -> Option<&SyncRequest> {
        self.request.as_ref()
    }

    /// Handles the result of the last effect, and returns the next effect.
    ///
    /// # Panics
    /// When `event` does not belong to the last effect.
    pub fn handle(&mut self, event: LeaderEvent) -> LeaderEffect {
        match self.step(event) {
            Ok(effect) => effect,
            Err(end) => LeaderEffect::End(end),
        }
    }

    fn step(&mut self, event: LeaderEvent) -> Result<LeaderEffect, SessionEnd> {
        match (self.expects, event) {
            (Expects::Request, LeaderEvent::Frame(Frame::SyncRequest(request))) => {
                if request.protocol_min > PROTOCOL_VERSION {
                    let text = format!(
                        "the leader speaks protocol {PROTOCOL_VERSION} at most: update it first"
                    );
                    let error = ErrorFrame::new(ErrorCode::Version, text);
                    let (own, theirs) = (PROTOCOL_VERSION.into(), request.protocol_min.into());
                    return Err(SessionEnd::Refused(error.about(own, theirs)));
                }
                self.request = Some(request);
                self.expect(Expects::Facts, LeaderEffect::Describe(request.shard))
            }
            (Expects::Request, LeaderEvent::Frame(Frame::Handshake(_))) => {
                let text = "the follower has a shared secret, and the leader has none: give both the same, or neither";
                Err(SessionEnd::Refused(ErrorFrame::new(ErrorCode::NoSecretHere, text)))
            }
            (Expects::Facts, LeaderEvent::Facts(facts)) => self.decide(&facts),
            (Expects::Sent | Expects::Noted, LeaderEvent::Done) => self.go_on(),
            (expects, LeaderEvent::Frame(Frame::Ack(ack)))
                if expects == Expects::Question || self.takes_acks() =>
            {
                if ack.applied > self.sent {
                    let (applied, sent) = (ack.applied, self.sent);
                    let text = format!("the follower applied {applied}, and was sent {sent}");
                    return Err(SessionEnd::Protocol(text));
                }
                self.flow.hear(ack);
                if !self.flow.streams {
                    self.after = ack.applied;
                }
                let request = self.asked();
                self.expect(
                    Expects::Noted,
                    LeaderEffect::Note(request.follower, request.shard, ack),
                )
            }
            (Expects::Question, LeaderEvent::Frame(Frame::Resume(mark)))
                if self.image == Some(false) =>
            {
                // A Resume replaces the first Ack. In a stream it asks for nothing, and the window follows it.
                let room = if self.flow.streams { 0 } else { u32::MAX };
                self.flow.hear(Ack { applied: 0, durable: 0, room, wait_ms: 0 });
                if self.flow.streams {
                    self.flow.answer();
                }
                self.open_image(Some(mark))
            }
            (Expects::Read | Expects::Woken, LeaderEvent::Read(read, now)) => {
                self.note(now);
                self.answer_read(read)
            }
            (Expects::Woken, LeaderEvent::Woken(now)) => {
                self.note(now);
                self.woken()
            }
            (Expects::News, LeaderEvent::Facts(facts)) => self.info(Verdict::GoOn, &facts),
            (Expects::ImageOpen, LeaderEvent::ImageOpen { resumed }) => {
                (self.image, self.resumed) = (Some(true), resumed);
                self.go_on()
            }
            (Expects::Image, LeaderEvent::Image(part, now)) => {
                self.note(now);
                if self.now.end.epoch > self.epoch {
                    self.part = Some(part);
                    return self.tell_epochs();
                }
                self.send_part(part)
            }
            (_, LeaderEvent::Frame(Frame::Error(error))) => Err(SessionEnd::Told(error)),
            (_, LeaderEvent::Frame(frame)) => Err(out_of_turn(frame.kind())),
            (_, LeaderEvent::Failed(error)) => Err(error.into()),
            (_, LeaderEvent::Ended(end)) => Err(end),
            (_, LeaderEvent::Stop) => Err(SessionEnd::Stopping),
            (expects, event) => {
                unreachable!("the shell answered {event:?} where {expects:?} was due")
            }
        }
    }

    fn note(&mut self, now: LeaderNow) {
        if now.upstream.is_some() {
            self.complete.note(now.end.sequence, now.time_ms);
        }
        self.now = now;
    }

    fn expect(
        &mut self,
        expects: Expects,
        effect: LeaderEffect,
    ) -> Result<LeaderEffect, SessionEnd> {
        self.expects = expects;
        Ok(effect)
    }

    fn send(&mut self, frame: Frame) -> Result<LeaderEffect, SessionEnd> {
        self.flow.answer();
        self.expect(Expects::Sent, LeaderEffect::Send(frame))
    }

    fn asked(&self) -> SyncRequest {
        self.request.expect("questions follow a request")
    }

    /// Protocol version of the session.
    fn protocol(&self) -> u16 {
        self.asked().protocol_max.min(PROTOCOL_VERSION)
    }

    fn decide(&mut self, facts: &Facts) -> Result<LeaderEffect, SessionEnd> {
        let request = self.asked();
        match decide(&request, facts).decision {
            Decision::Refuse(code) => Err(SessionEnd::Refused(refusal(code, &request, facts))),
            // Before version 5, a new copy adds a placeholder for each epoch number, and would never finish.
            Decision::Serve(verdict)
                if verdict != Verdict::Stream
                    && self.protocol() < 5
                    && facts.history.last() >= DATED_EPOCH_MIN =>
            {
                let text = "the leader's store was restored by a newer version, and this follower cannot copy it: update the follower";
                let error = ErrorFrame::new(ErrorCode::Version, text);
                Err(SessionEnd::Refused(error.about(5, request.protocol_max.into())))
            }
            Decision::Serve(verdict) => {
                self.epoch = request.history.number;
                self.sent = request.position.sequence;
                if verdict == Verdict::Compare {
                    self.epoch = 0;
                }
                if verdict != Verdict::Stream {
                    self.image = Some(false);
                    self.sent = 0;
                }
                self.after = self.sent;
                self.flow.streams = self.protocol() >= STREAM_VERSION;
                self.info(verdict, facts)
            }
        }
    }

    /// Sends the epochs that the follower does not know.
    fn info(&mut self, verdict: Verdict, facts: &Facts) -> Result<LeaderEffect, SessionEnd> {
        let epochs = &facts.history.epochs;
        let known = epochs.partition_point(|epoch| epoch.number <= self.epoch);
        let epochs = epochs[known..].to_vec();
        let length = ShardInfo::payload_len(epochs.len(), facts.identity.shard_count);
        if length > FrameKind::ShardInfo.payload_len_max() {
            let text =
                "the history has too many epochs for one frame: seed the follower from a backup";
            return Err(SessionEnd::Refused(ErrorFrame::new(ErrorCode::HistoryTooLong, text)));
        }
        self.epoch = facts.history.last();
        self.now.end.sequence = facts.kept.end;
        self.send(Frame::ShardInfo(Box::new(ShardInfo {
            protocol: self.protocol(),
            verdict,
            shard: self.asked().shard,
            identity: facts.identity,
            oldest: facts.kept.oldest,
            end: facts.kept.end,
            time_ms: facts.time_ms,
            epochs,
        })))
    }

    fn tell_epochs(&mut self) -> Result<LeaderEffect, SessionEnd> {
        self.expect(Expects::News, LeaderEffect::Describe(self.asked().shard))
    }

    /// Returns the next step towards a frame, or the wait for a reason to send one.
    fn go_on(&mut self) -> Result<LeaderEffect, SessionEnd> {
        let (unanswered, has_room) = (self.flow.unanswered(), self.flow.room() > 0);
        if self.flow.is_urgent() {
            return self.expect(Expects::Woken, LeaderEffect::Look);
        }
        if self.has_work() {
            return self.work();
        }
        if unanswered.is_none() && !has_room {
            return self.expect(Expects::Question, LeaderEffect::Receive(self.patience()));
        }
        let wait = |ack: Ack| match mutants::active("heartbeat_comes_early") {
            true => Duration::from_millis(100),
            false => Duration::from_millis(ack.wait_ms.into()).min(self.limits.wait_max),
        };
        let timeout = unanswered.map_or_else(|| self.patience(), wait);
        let seen = DurableEnd {
            sequence: if has_room { self.after } else { u64::MAX },
            epoch: self.epoch,
        };
        self.expect(Expects::Woken, LeaderEffect::Wait(seen, timeout))
    }

    fn woken(&mut self) -> Result<LeaderEffect, SessionEnd> {
        if self.now.end.epoch > self.epoch {
            return self.tell_epochs();
        }
        if self.has_work() && !self.flow.is_urgent() {
            return self.work();
        }
        self.flow.unanswered().map_or(Err(SessionEnd::Silent), |ack| self.heartbeat(ack))
    }

    /// True if the follower has room, and lacks an image or records that the session knows of.
    fn has_work(&self) -> bool {
        self.flow.room() > 0 && (self.image.is_some() || self.now.end.sequence > self.after)
    }

    fn work(&mut self) -> Result<LeaderEffect, SessionEnd> {
        let (after, max) = (self.after, self.size());
        match (self.image, self.part.take()) {
            (_, Some(part)) => self.send_part(part),
            (Some(false), _) => self.open_image(None),
            (Some(true), _) => self.expect(Expects::Image, LeaderEffect::ReadImage(max)),
            (None, _) => self.expect(Expects::Read, LeaderEffect::Read { after, max }),
        }
    }

    fn open_image(&mut self, mark: Option<ImageMark>) -> Result<LeaderEffect, SessionEnd> {
        self.expect(Expects::ImageOpen, LeaderEffect::OpenImage(self.asked().follower, mark))
    }

    fn size(&self) -> usize {
        self.limits.run_size.min(self.flow.frame_room())
    }

    fn answer_read(&mut self, read: Read) -> Result<LeaderEffect, SessionEnd> {
        if self.now.end.epoch > self.epoch {
            return self.tell_epochs();
        }
        match read {
            Read::Run(run) => {
                let more = if run.last < self.now.end.sequence { BATCH_MORE } else { 0 };
                let receipt =
                    if self.wants_receipts && self.flow.streams { BATCH_RECEIPT } else { 0 };
                (self.sent, self.after) = (run.last, run.last);
                let time_ms = match self.now.upstream {
                    Some(_) => self.complete.time_of(run.last),
                    None => run.time_ms,
                };
                self.send_run(Run { time_ms, ..run }, more | receipt)
            }
            Read::Nothing if !self.has_work() => self.go_on(),
            Read::Nothing => match self.flow.unanswered() {
                Some(ack) => self.heartbeat(ack),
                None => self.expect(Expects::Question, LeaderEffect::Receive(self.patience())),
            },
            Read::Gone { oldest } => {
                let text = "the leader no longer keeps what comes next: the follower gets an image";
                let error = ErrorFrame::new(ErrorCode::Gone, text).about(oldest, self.after);
                Err(SessionEnd::Refused(error))
            }
        }
    }

    fn send_run(&mut self, run: Run, flags: u16) -> Result<LeaderEffect, SessionEnd> {
        let Run { epoch, first, last, time_ms, position, records } = run;
        let batch = SlotBatch::default();
        self.batch(SlotBatch { first, last, epoch, flags, time_ms, position, records, ..batch })
    }

    fn heartbeat(&mut self, ack: Ack) -> Result<LeaderEffect, SessionEnd> {
        // The leader's time is valid only for a follower that has all records.
        let all = self.image.is_none() && self.after == self.now.end.sequence;
        let time_ms = if all { self.now.time_ms } else { 0 };
        let last = match ack.client_port() {
            Some(_) => SlotBatch::with_client_port(self.client_port),
            None => ack.applied,
        };
        let mut leaders = self.now.leaders.clone();
        // Protocol versions before 3 cannot carry the chain of leaders.
        leaders.truncate(if self.protocol() >= 3 { LEADERS_MAX } else { 0 });
        self.batch(SlotBatch { last, time_ms, leaders, ..SlotBatch::default() })
    }

    fn batch(&mut self, mut batch: SlotBatch) -> Result<LeaderEffect, SessionEnd> {
        batch.end = self.now.end.sequence;
        batch.upstream = self.now.upstream.filter(|_| self.protocol() >= 4 && !batch.is_image());
        self.flow.send(&mut batch);
        self.send(Frame::SlotBatch(batch))
    }

    fn send_part(&mut self, part: ImagePart) -> Result<LeaderEffect, SessionEnd> {
        let resumed = if std::mem::take(&mut self.resumed) { BATCH_RESUMED } else { 0 };
        match part {
            ImagePart::Live { up_to: last, place, records } => {
                let flags = BATCH_IMAGE | BATCH_MORE | resumed;
                let place = place.filter(|_| self.protocol() >= 2);
                self.batch(SlotBatch { last, flags, place, records, ..SlotBatch::default() })
            }
            ImagePart::Log(run) => self.send_run(run, BATCH_IMAGE_LOG | BATCH_MORE | resumed),
            ImagePart::Complete { sequence, catalogue, position } => {
                self.image = None;
                (self.sent, self.after) = (sequence, sequence);
                let (last, flags) = (sequence, BATCH_IMAGE_COMPLETE | resumed);
                self.batch(SlotBatch { last, flags, catalogue, position, ..SlotBatch::default() })
            }
        }
    }
}
