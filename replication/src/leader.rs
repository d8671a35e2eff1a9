//! A leader's side of a session, as a state machine: each event produces one effect. No I/O, no threads, no clock.
//!
//! The leader sends only in answer to a request, and waits for one event at a time.

mod completeness;
mod events;

pub use events::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderNow};

use crate::decision::{Decision, Facts, decide, refusal};
use crate::durable::DurableEnd;
use crate::end::{SessionEnd, out_of_turn};
use crate::store::{ImagePart, Read, Run};
use crate::wire::{
    Ack, BATCH_IMAGE, BATCH_IMAGE_COMPLETE, BATCH_IMAGE_LOG, BATCH_MORE, BATCH_RESUMED, ErrorCode,
    ErrorFrame, Frame, FrameKind, ImageMark, LEADERS_MAX, PROTOCOL_VERSION, ShardInfo, SlotBatch,
    SyncRequest, Verdict, transfer_time,
};
use completeness::Completeness;
use slotcask_format::history::DATED_EPOCH_MIN;
use std::time::Duration;

/// The event that the session waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expects {
    Request,
    Facts,
    Question,
    Sent,
    Noted(Ack),
    Read(Ack, bool),
    Woken(Ack),
    News(Ack),
    ImageOpen(Ack),
    Image(Ack),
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
    /// Bytes of records in the last answer.
    sent_len: usize,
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
            sent_len: 0,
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
            (Expects::Sent, LeaderEvent::Done) => {
                let patience = self.limits.patience + transfer_time(self.sent_len);
                self.expect(Expects::Question, LeaderEffect::Receive(patience))
            }
            (Expects::Question, LeaderEvent::Frame(Frame::Ack(ack))) => {
                if ack.applied > self.sent {
                    let (applied, sent) = (ack.applied, self.sent);
                    let text = format!("the follower applied {applied}, and was sent {sent}");
                    return Err(SessionEnd::Protocol(text));
                }
                let request = self.asked();
                let note = LeaderEffect::Note(request.follower, request.shard, ack);
                self.expect(Expects::Noted(ack), note)
            }
            (Expects::Question, LeaderEvent::Frame(Frame::Resume(mark)))
                if self.image == Some(false) =>
            {
                // A Resume replaces the first Ack.
                let ack = Ack { applied: 0, durable: 0, room: u32::MAX, wait_ms: 0 };
                self.open_image(ack, Some(mark))
            }
            (Expects::Noted(ack), LeaderEvent::Done) => self.answer(ack),
            (Expects::Read(ack, waited), LeaderEvent::Read(read, now)) => {
                self.note(now);
                self.answer_read(ack, waited, read)
            }
            (Expects::Woken(ack), LeaderEvent::Woken(now)) => {
                self.note(now);
                let end = self.now.end;
                if end.epoch > self.epoch {
                    self.tell_epochs(ack)
                } else if end.sequence > ack.applied && ack.room > 0 && self.image.is_none() {
                    self.read(ack, true)
                } else {
                    self.heartbeat(ack)
                }
            }
            (Expects::News(_), LeaderEvent::Facts(facts)) => self.info(Verdict::GoOn, &facts),
            (Expects::ImageOpen(ack), LeaderEvent::ImageOpen { resumed }) => {
                (self.image, self.resumed) = (Some(true), resumed);
                self.read_image(ack)
            }
            (Expects::Image(ack), LeaderEvent::Image(part, now)) => {
                self.note(now);
                if self.now.end.epoch > self.epoch {
                    self.part = Some(part);
                    return self.tell_epochs(ack);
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

    fn tell_epochs(&mut self, ack: Ack) -> Result<LeaderEffect, SessionEnd> {
        self.expect(Expects::News(ack), LeaderEffect::Describe(self.asked().shard))
    }

    fn answer(&mut self, ack: Ack) -> Result<LeaderEffect, SessionEnd> {
        if ack.room == 0 {
            return self.wait(ack, Duration::ZERO);
        }
        match self.image {
            Some(false) => self.open_image(ack, None),
            Some(true) => self.read_image(ack),
            None => self.read(ack, false),
        }
    }

    fn open_image(
        &mut self,
        ack: Ack,
        mark: Option<ImageMark>,
    ) -> Result<LeaderEffect, SessionEnd> {
        let follower = self.asked().follower;
        self.expect(Expects::ImageOpen(ack), LeaderEffect::OpenImage(follower, mark))
    }

    fn read(&mut self, ack: Ack, waited: bool) -> Result<LeaderEffect, SessionEnd> {
        let effect = LeaderEffect::Read { after: ack.applied, max: self.size(ack) };
        self.expect(Expects::Read(ack, waited), effect)
    }

    fn read_image(&mut self, ack: Ack) -> Result<LeaderEffect, SessionEnd> {
        match self.part.take() {
            Some(part) => self.send_part(part),
            None => self.expect(Expects::Image(ack), LeaderEffect::ReadImage(self.size(ack))),
        }
    }

    fn size(&self, ack: Ack) -> usize {
        self.limits.run_size.min(ack.room as usize)
    }

    fn wait(&mut self, ack: Ack, timeout: Duration) -> Result<LeaderEffect, SessionEnd> {
        let seen = DurableEnd { sequence: ack.applied, epoch: self.epoch };
        self.expect(Expects::Woken(ack), LeaderEffect::Wait(seen, timeout))
    }

    fn answer_read(
        &mut self,
        ack: Ack,
        waited: bool,
        read: Read,
    ) -> Result<LeaderEffect, SessionEnd> {
        if self.now.end.epoch > self.epoch {
            return self.tell_epochs(ack);
        }
        match read {
            Read::Run(run) => {
                let more = if run.last < self.now.end.sequence { BATCH_MORE } else { 0 };
                self.sent = run.last;
                let time_ms = match self.now.upstream {
                    Some(_) => self.complete.time_of(run.last),
                    None => run.time_ms,
                };
                self.send_run(Run { time_ms, ..run }, more)
            }
            Read::Nothing if waited => self.heartbeat(ack),
            Read::Nothing => {
                let wait = Duration::from_millis(ack.wait_ms.into());
                self.wait(ack, wait.min(self.limits.wait_max))
            }
            Read::Gone { oldest } => {
                let text = "the leader no longer keeps what comes next: the follower gets an image";
                let error = ErrorFrame::new(ErrorCode::Gone, text).about(oldest, ack.applied);
                Err(SessionEnd::Refused(error))
            }
        }
    }

    fn send_run(&mut self, run: Run, flags: u16) -> Result<LeaderEffect, SessionEnd> {
        let Run { epoch, first, last, time_ms, records } = run;
        let batch = SlotBatch::default();
        self.batch(SlotBatch { first, last, epoch, flags, time_ms, records, ..batch })
    }

    fn heartbeat(&mut self, ack: Ack) -> Result<LeaderEffect, SessionEnd> {
        // The leader's time is valid only for a follower that has all records.
        let all = self.image.is_none() && ack.applied == self.now.end.sequence;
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

    fn batch(&mut self, batch: SlotBatch) -> Result<LeaderEffect, SessionEnd> {
        let end = self.now.end.sequence;
        let is_image = batch.has(BATCH_IMAGE | BATCH_IMAGE_LOG | BATCH_IMAGE_COMPLETE);
        let upstream = self.now.upstream.filter(|_| self.protocol() >= 4 && !is_image);
        self.sent_len = batch.records.len();
        self.send(Frame::SlotBatch(SlotBatch { end, upstream, ..batch }))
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
            ImagePart::Complete { sequence, catalogue } => {
                self.image = None;
                self.sent = sequence;
                let (last, flags) = (sequence, BATCH_IMAGE_COMPLETE | resumed);
                self.batch(SlotBatch { last, flags, catalogue, ..SlotBatch::default() })
            }
        }
    }
}
