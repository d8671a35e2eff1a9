//! The steps of a follower's session.

use super::*;
use crate::barrier::Reached;
use crate::decision::follow_each_other;
use crate::position::beyond;
use slotcask_format::mutants;

/// Maximum time that the leader waits for new records while the follower has a finished image. The follower then checks
/// again whether the image may replace the shard.
const IMAGE_WAIT: Duration = Duration::from_millis(250);

impl FollowerSession {
    pub(super) fn expect(&mut self, expects: Expects, effect: FollowerEffect) -> Step {
        self.expects = expects;
        Ok(effect)
    }

    pub(super) fn receive(&mut self, expects: Expects) -> Step {
        self.expect(expects, FollowerEffect::Receive(self.limits.silence()))
    }

    pub(super) fn request(&mut self, own: &Own) -> Step {
        self.own = own.identity;
        self.node = own.follower.node;
        self.held = own.held;
        self.is_lasting = own.is_lasting;
        self.history = Arc::clone(&own.history);
        let history = EpochId::newest(&own.history);
        (self.epoch, self.epoch_id) = (history.number, history);
        let mut position = Position { epoch: history, sequence: own.held.applied };
        if let Some(ImageEnd { sequence, catalogue, epochs }) = &own.image {
            // Continue from the end of the image. The image replaces the shard when the other shards have reached the
            // same point.
            let held = Held { applied: *sequence, durable: *sequence, catalogue: *catalogue };
            self.image = Image::Finished(held);
            let later = epochs.last().filter(|epoch| epoch.number > history.number);
            let epoch = later.map_or(history, EpochId::of);
            position = Position { epoch, sequence: *sequence };
        }
        // A copy that has begun but has no epoch yet is treated as empty. So is an unfinished shard of a new copy.
        let has_epoch = own.is_lasting && position.epoch.number != 0;
        let is_known = own.whole || own.image.is_some() || has_epoch;
        let request = SyncRequest {
            protocol_min: 1,
            protocol_max: PROTOCOL_VERSION,
            shard: self.shard,
            store: own
                .identity
                .filter(|_| is_known)
                .map(|identity| (identity.store, identity.shard_count)),
            follower: own.follower,
            history,
            position,
        };
        self.window.ask(Asked { at: self.now, wait: Duration::ZERO }, 0)?;
        self.expect(Expects::RequestSent, FollowerEffect::Send(Frame::SyncRequest(request)))
    }

    pub(super) fn informed(&mut self, info: Box<ShardInfo>) -> Step {
        if info.protocol == 0 || info.protocol > PROTOCOL_VERSION || info.verdict == Verdict::GoOn {
            return Err(SessionEnd::Protocol("the leader's first answer is invalid".to_owned()));
        }
        self.resumes = (info.protocol >= 2).then_some(info.identity.node);
        self.window.streams = info.protocol >= STREAM_VERSION;
        self.leaders = vec![info.identity.node];
        if info.verdict == Verdict::Compare {
            self.check(&info)?;
            let leader = History { epochs: info.epochs.clone() };
            fork::judge(&self.history, &leader, self.shard, (self.held.applied, info.end))
                .map_err(SessionEnd::Refused)?;
            let parted = beyond(&leader, &self.history).first().cloned().map(Arc::new);
            self.image = Image::Wanted { parted };
            return self.expect(Expects::Joined, FollowerEffect::Join(info));
        }
        self.learn(&info)?;
        self.seed = record_seed(info.identity.store, self.shard);
        if info.verdict == Verdict::Stream {
            return self.expect(Expects::Joined, FollowerEffect::Join(info));
        }
        let is_parted = info.verdict == Verdict::AsideThenImage;
        let parted = self.epochs.front().filter(|_| is_parted).cloned();
        self.image = Image::Wanted { parted };
        self.expect(Expects::Joined, FollowerEffect::Join(info))
    }

    /// Adds epochs that the leader announces. The follower trusts their content, and only checks that the announcement
    /// is for the same store.
    pub(super) fn learn(&mut self, info: &ShardInfo) -> Result<(), SessionEnd> {
        self.check(info)?;
        let report = LeaderReport { time_ms: Some(info.time_ms), ..LeaderReport::default() };
        (self.report, self.told) = (Some((self.window.named.at, report)), None);
        self.own = self.own.or(Some(info.identity));
        let newest = self.epochs.back().map_or(self.epoch, |epoch| epoch.number);
        if info.epochs.first().is_some_and(|epoch| epoch.number <= newest) {
            let text = format!("the leader announced epochs up to {newest} again");
            return Err(SessionEnd::Protocol(text));
        }
        self.epochs.extend(info.epochs.iter().cloned().map(Arc::new));
        self.leader_end = Some(info.end);
        Ok(())
    }

    fn check(&self, info: &ShardInfo) -> Result<(), SessionEnd> {
        if info.shard != self.shard {
            let text = format!(
                "requested shard {}, but the leader answered for shard {}",
                self.shard, info.shard
            );
            return Err(SessionEnd::Protocol(text));
        }
        let Some(own) = self.own else { return Ok(()) };
        let theirs = &info.identity;
        if own.store != theirs.store {
            let text = format!(
                "the leader has store {}, and the follower a copy of {}: point it to its own leader, or give it an empty directory",
                theirs.store, own.store
            );
            return Err(SessionEnd::Refused(ErrorFrame::new(ErrorCode::OtherStore, text)));
        }
        let layout = |identity: &StoreIdentity| {
            (identity.shard_count, identity.shard_prefix_bits, identity.secret)
        };
        if layout(&own) != layout(theirs) {
            let text = "shards, prefix bits or hash secret differ from the leader's: give the follower an empty directory";
            return Err(SessionEnd::Refused(ErrorFrame::new(ErrorCode::OtherShardCount, text)));
        }
        Ok(())
    }

    pub(super) fn joined(&mut self) -> Step {
        match &self.image {
            Image::Wanted { parted } => {
                let (parted, leader) = (parted.clone(), self.resumes);
                self.expect(Expects::ImageBegun, FollowerEffect::BeginImage { parted, leader })
            }
            _ => self.proceed(),
        }
    }

    pub(super) fn answered(&mut self, batch: SlotBatch) -> Step {
        self.window.take(batch.acks, batch.cost())?;
        (self.more, self.told) = (batch.has(BATCH_MORE), None);
        self.owes_receipt |= batch.has(BATCH_RECEIPT);
        self.leader_end = Some(batch.end);
        self.leader_client_port = batch.client_port().or(self.leader_client_port);
        let image = batch.is_image();
        if !image {
            self.upstream = batch.upstream;
            let report = self.report(&batch);
            self.report = Some(((self.window.named.at + report.held_for).min(self.now), report));
        }
        if batch.records.is_empty() && !image {
            if batch.leaders.contains(&self.node) {
                return Err(SessionEnd::Refused(follow_each_other()));
            }
            self.leaders.truncate(1);
            self.leaders.extend(&batch.leaders);
        }
        match self.image {
            _ if batch.records.is_empty() && !image => {
                // Values may expire by the leader's time only if the shard has all records.
                let all = self.image == Image::None && self.held.applied == batch.end;
                if !all || !self.pieces.is_empty() || batch.time_ms == 0 {
                    return self.proceed();
                }
                self.expect(Expects::Heard, FollowerEffect::Heard(batch.time_ms))
            }
            Image::Receiving { log } if image => self.image_part(batch, log),
            Image::Resuming { log } if image => self.resumed(batch, log),
            Image::Finished(held) if !image => self.extend_image(batch, held),
            Image::None if !image => {
                let run = self.run_of(batch)?;
                // At a barrier, earlier records still wait.
                let taken = self.staged.back().map_or(self.held.applied, |(last, _)| *last);
                let after = self.pieces.back().map_or(taken, |piece| piece.run.last);
                self.pieces.extend(split(self.seed, run, after).map_err(invalid)?);
                self.proceed()
            }
            _ => Err(SessionEnd::Protocol(
                "the leader mixed parts of an image with log records".to_owned(),
            )),
        }
    }

    /// Extracts the leader's state from an answer that is not part of an image.
    fn report(&self, batch: &SlotBatch) -> LeaderReport {
        // A heartbeat carries a time only if the follower has all records. The leader sends such a heartbeat after
        // waiting for the full requested time.
        let is_idle = batch.records.is_empty() && batch.time_ms > 0;
        let (time_ms, age_ms) = match batch.upstream {
            // The intermediate follower had all records up to `time_ms`.
            Some(upstream) => {
                let age_ms = upstream.time_ms.saturating_sub(batch.time_ms);
                (Some(upstream.time_ms), (batch.time_ms > 0).then_some(age_ms))
            }
            None => (is_idle.then_some(batch.time_ms), Some(0)),
        };
        let is_complete = is_idle || !batch.records.is_empty() && !self.more;
        let complete = age_ms.filter(|_| is_complete);
        LeaderReport {
            held_for: if is_idle { self.window.named.wait } else { Duration::ZERO },
            time_ms,
            complete: complete.map(|age_ms| (batch.end, Duration::from_millis(age_ms))),
        }
    }

    /// Returns the next step for the received data.
    pub(super) fn proceed(&mut self) -> Step {
        // Position of the shard: the end of its image, if that is complete.
        let at = match self.image {
            Image::None => self.held,
            Image::Finished(held) => held,
            Image::Received(held) => {
                let epochs = self.begun(held.applied).map(|epoch| Epoch::clone(epoch)).collect();
                let (sequence, catalogue) = (held.applied, held.catalogue);
                let end = ImageEnd { sequence, catalogue, epochs };
                return self.expect(Expects::ImageFinished(held), FollowerEffect::FinishImage(end));
            }
            Image::Wanted { .. } | Image::Resuming { .. } | Image::Receiving { .. } => {
                return self.ask();
            }
        };
        if !self.staged.is_empty() {
            return self.proceed_in_wave();
        }
        if let Some(error) = self.farewell.take_if(|_| self.pieces.is_empty()) {
            return Err(SessionEnd::Told(error));
        }
        if let Some(barrier) = self.barrier(at)? {
            if at.durable < at.applied {
                return self.expect(Expects::Synced, FollowerEffect::Sync);
            }
            if self.is_barred && self.has_frame && self.farewell.is_none() {
                return self.receive(Expects::Answer);
            }
            let reached = self.reached(at, &barrier);
            let is_image = matches!(self.image, Image::Finished(_));
            let within = if is_image { Duration::ZERO } else { self.limits.heartbeat };
            let expects = Expects::Passed(barrier.clone());
            return self.expect(expects, FollowerEffect::Pass { barrier, reached, within });
        }
        if let Image::Finished(held) = self.image {
            return self.expect(Expects::ImageInstalled(held), FollowerEffect::InstallImage);
        }
        if let Some(Piece { catalogue, run }) = self.pieces.pop_front() {
            if !run.position.is_empty() {
                return self.stage(run);
            }
            let expects = Expects::Applied { last: run.last, catalogue };
            return self.expect(expects, FollowerEffect::Apply(run));
        }
        let asks_first = match self.window.streams {
            true => self.has_frame || self.owes_receipt,
            false => self.more,
        };
        if at.durable < at.applied && !asks_first {
            return self.expect(Expects::Synced, FollowerEffect::Sync);
        }
        self.ask()
    }

    /// The barrier that the shard has reached, if any.
    fn barrier(&self, at: Held) -> Result<Option<Barrier>, SessionEnd> {
        let cut = |epoch: &Epoch| epoch.cuts[usize::from(self.shard)];
        let image = matches!(self.image, Image::Finished(_));
        let begins =
            |epoch: &&Arc<Epoch>| cut(epoch) == at.applied || (image && cut(epoch) < at.applied);
        if let Some(epoch) = self.epochs.front().filter(begins) {
            return Ok(Some(Barrier::Epoch(Arc::clone(epoch))));
        }
        if image {
            let beyond = at.catalogue > self.passed;
            return Ok(beyond.then_some(Barrier::Catalogue(at.catalogue)));
        }
        let Some(piece) = self.pieces.front() else { return Ok(None) };
        if piece.run.epoch != self.epoch {
            let (found, known) = (piece.run.epoch, self.epoch);
            let text = format!("received records of epoch {found}, but expected epoch {known}");
            return Err(SessionEnd::Protocol(text));
        }
        let is_new = piece.catalogue > self.passed.max(at.catalogue);
        Ok(is_new.then_some(Barrier::Catalogue(piece.catalogue)))
    }

    /// The shard's progress at `barrier`. An image may have passed several epochs and catalogue changes at once. The
    /// shard reports them all at the first barrier, so that no other shard waits for it at the later barriers.
    fn reached(&self, at: Held, barrier: &Barrier) -> Reached {
        let catalogue = match barrier {
            Barrier::Epoch(_) | Barrier::Wave => at.catalogue,
            Barrier::Catalogue(number) => at.catalogue.max(*number),
        };
        let newest = self.begun(at.applied).last();
        Reached { epoch: newest.map_or(self.epoch, |epoch| epoch.number), catalogue }
    }

    /// Announced epochs that have begun by `sequence` on this shard.
    pub(super) fn begun(&self, sequence: u64) -> impl Iterator<Item = &Arc<Epoch>> {
        let shard = usize::from(self.shard);
        self.epochs.iter().take_while(move |epoch| epoch.cuts[shard] <= sequence)
    }

    /// Acknowledges the shard's progress and grants room, unless more frames have arrived that the Ack can include.
    pub(super) fn ask(&mut self) -> Step {
        let (held, wait) = match self.image {
            Image::None => (self.held, self.limits.heartbeat),
            // Report nothing as durable, because the image has not replaced the shard yet. Wait only briefly: the other
            // shards may soon be ready.
            Image::Finished(held) => (Held { durable: 0, ..held }, IMAGE_WAIT),
            // A shard that will be replaced by an image does not count as a replica.
            _ => (Held::default(), self.limits.heartbeat),
        };
        let sync = self.image == Image::None && held.durable < held.applied;
        let (streams, durable) = (self.window.streams, self.acknowledged(held));
        if let Some(port) = self.client_port.take() {
            let expects = if streams { Expects::Told } else { Expects::AskSent { sync } };
            return self.send_ack(Ack::introduction(held.applied, durable, port), expects);
        }
        let is_told = self.told == Some((held.applied, durable));
        if streams && self.staged.is_empty() && (self.has_frame || !sync && is_told) {
            return self.receive(Expects::Answer);
        }
        (self.told, self.owes_receipt) = (Some((held.applied, durable)), false);
        let room = if streams { self.room() } else { self.limits.room };
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).min(u32::MAX >> 1);
        let ack = Ack { applied: held.applied, durable, room, wait_ms };
        self.is_behind = false;
        // A shard with staged runs must not wait for the leader, because the other shards may complete their waves.
        let waits = sync || self.staged.is_empty();
        self.send_ack(ack, if waits { Expects::AskSent { sync } } else { Expects::Told })
    }

    /// Asks for a heartbeat at once, and grants no room, while this shard waits for others.
    pub(super) fn keep_alive(&mut self) -> Step {
        let held = if self.image == Image::None { self.held } else { Held::default() };
        self.is_barred = self.window.streams;
        let grants = self.window.streams && mutants::active("barrier_grants_room");
        let room = if grants { self.window.used(self.limits.window()) } else { 0 };
        let ack = Ack { applied: held.applied, durable: self.acknowledged(held), room, wait_ms: 0 };
        self.send_ack(ack, Expects::AskSent { sync: false })
    }

    fn send_ack(&mut self, ack: Ack, expects: Expects) -> Step {
        let wait_ms = if ack.client_port().is_some() { 0 } else { ack.wait_ms };
        let asked = Asked { at: self.now, wait: Duration::from_millis(wait_ms.into()) };
        self.window.ask(asked, ack.room)?;
        self.expect(expects, FollowerEffect::Send(Frame::Ack(ack)))
    }

    /// The durable sequence to report to the leader.
    fn acknowledged(&self, held: Held) -> u64 {
        let is_lasting = self.is_lasting || mutants::active("acknowledge_new_copy");
        if is_lasting { held.durable } else { 0 }
    }
}

pub(super) fn invalid(reason: Reason) -> SessionEnd {
    SessionEnd::Protocol(format!("records do not verify: {reason}"))
}
