//! The store operations of sessions. The caller handles the remaining effects: frames and waits.

use crate::barrier::Barrier;
use crate::decision::{Facts, holds};
use crate::durable::{DurableCursor, DurableEnd};
use crate::end::SessionEnd;
use crate::follower::{FollowerEffect, FollowerEvent, Own};
use crate::leader::{LeaderEffect, LeaderEvent, LeaderNow};
use crate::position::FollowerId;
use crate::progress::Progress;
use crate::shard_barrier::ShardBarrier;
use crate::store::{
    FollowerStore, ImagePart, ImageSource, Kept, LeaderReport, LeaderStore, LogReader, Read,
    Result, StoreError,
};
use slotcask_io::Clock;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// After this many Acks that no write has waited for, flushes leave their records to the session's thread.
const UNAWAITED_MAX: u8 = 8;

/// The store operations of a leader's session.
pub struct LeaderWork {
    store: Arc<dyn LeaderStore>,
    progress: Arc<Progress>,
    clock: Arc<dyn Clock>,
    /// Distinguishes this session from older ones of the same follower.
    number: u64,
    who: Option<(FollowerId, u8)>,
    shard: u8,
    reader: Option<Box<dyn LogReader>>,
    image: Option<Box<dyn ImageSource>>,
    /// Number of Acks since the last one that a write had waited for.
    unawaited: u8,
}

impl fmt::Debug for LeaderWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderWork").field("shard", &self.shard).finish_non_exhaustive()
    }
}

impl LeaderWork {
    /// Creates the state for a new session. Later sessions need a higher `number`. Acknowledgements are recorded in
    /// `progress`.
    #[must_use]
    pub fn new(
        store: Arc<dyn LeaderStore>,
        progress: Arc<Progress>,
        clock: Arc<dyn Clock>,
        number: u64,
    ) -> Self {
        let (who, shard, reader, image) = (None, 0, None, None);
        Self { store, progress, clock, number, who, shard, reader, image, unawaited: u8::MAX }
    }

    /// Executes an effect that concerns the store.
    ///
    /// # Panics
    /// For the other effects: [`LeaderEffect::Receive`], [`LeaderEffect::Send`], [`LeaderEffect::Wait`] and
    /// [`LeaderEffect::End`].
    pub fn perform(&mut self, effect: LeaderEffect) -> LeaderEvent {
        match effect {
            LeaderEffect::Describe(shard) => {
                self.shard = shard;
                LeaderEvent::Facts(Box::new(self.facts(shard)))
            }
            LeaderEffect::Note(follower, shard, ack) => {
                self.who = Some((follower, shard));
                self.store.note(follower, shard, &ack);
                let now = self.clock.monotonic();
                if let Some(woken) = self.progress.note((follower, shard), self.number, ack, now) {
                    self.unawaited = if woken > 0 { 0 } else { self.unawaited.saturating_add(1) };
                    return LeaderEvent::Done;
                }
                let reason = "a newer connection of the follower took its place";
                LeaderEvent::Ended(SessionEnd::Disconnected(reason.to_owned()))
            }
            LeaderEffect::Read { after, max } => {
                // The end is read last, so that it includes the epoch of the records.
                read(self.read(after, max), |read| LeaderEvent::Read(read, self.now()))
            }
            LeaderEffect::Look => LeaderEvent::Woken(self.now()),
            LeaderEffect::OpenImage(follower, mark) => {
                let shard = self.shard;
                let mark = mark.filter(|mark| holds(mark, shard, &self.facts(shard)));
                read(self.store.image(shard, follower, mark.as_ref()), |image| {
                    self.image = Some(image.source);
                    LeaderEvent::ImageOpen { resumed: image.resumed }
                })
            }
            LeaderEffect::ReadImage(max) => {
                let none = || StoreError::Failed("no image was begun".into());
                let part = self.image.as_mut().ok_or_else(none).and_then(|image| image.next(max));
                if let Ok(ImagePart::Complete { .. }) = part {
                    // Drop the image at once, because the store retains its log while an image is open.
                    self.image = None;
                }
                read(part, |part| LeaderEvent::Image(part, self.now()))
            }
            effect => unreachable!("{effect:?} is not about the store"),
        }
    }

    /// Reads the records after `after` in the flush that has made them durable, which ends at `end`. Returns `None` if
    /// that would delay the flush in vain: the records are many, or writes do not wait for followers.
    pub fn read_at_hand(&mut self, after: u64, max: usize, end: DurableEnd) -> Option<LeaderEvent> {
        let reader = self.reader.as_mut().filter(|_| self.unawaited < UNAWAITED_MAX)?;
        let run = reader.read_at_hand(after, max)?;
        Some(LeaderEvent::Read(Read::Run(run), LeaderNow { end, ..LeaderNow::default() }))
    }

    /// The durable end of the shard, for [`LeaderEffect::Wait`].
    #[must_use]
    pub fn durable(&self) -> Arc<DurableCursor> {
        self.store.durable(self.shard)
    }

    /// The leader's current end and time.
    #[must_use]
    pub fn now(&self) -> LeaderNow {
        // The time is read before the end, so that the end includes all records up to that time.
        let (upstream, time_ms) = match self.store.upstream(self.shard) {
            Some((upstream, time_ms)) => (Some(upstream), time_ms),
            None => (None, self.store.time_ms()),
        };
        LeaderNow { end: self.durable().end(), time_ms, upstream, leaders: self.store.leaders() }
    }

    fn read(&mut self, after: u64, max: usize) -> Result<Read> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            None => self.reader.insert(self.store.reader(self.shard)?),
        };
        reader.read(after, max)
    }

    fn facts(&self, shard: u8) -> Facts {
        let store = &self.store;
        let identity = store.identity();
        // Read the end before the history, so that the cut of an epoch that begins in between is not below the end.
        let kept = if shard < identity.shard_count { store.kept(shard) } else { Kept::default() };
        let (history, leaders, heir) = (store.history(), store.leaders(), store.heir());
        let upstream = (shard < identity.shard_count).then(|| store.upstream(shard)).flatten();
        let time_ms = upstream.map_or_else(|| store.time_ms(), |(upstream, _)| upstream.time_ms);
        Facts { identity, history, kept, time_ms, leaders, heir }
    }
}

impl Drop for LeaderWork {
    fn drop(&mut self) {
        if let Some(who) = self.who {
            self.progress.leave(who, self.number);
        }
    }
}

fn read<T>(result: Result<T>, event: impl FnOnce(T) -> LeaderEvent) -> LeaderEvent {
    match result {
        Ok(value) => event(value),
        Err(error) => LeaderEvent::Failed(error),
    }
}

/// The store operations of all sessions of a follower.
pub struct FollowerWork {
    store: Arc<dyn FollowerStore>,
    joint: ShardBarrier,
}

impl fmt::Debug for FollowerWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FollowerWork").finish_non_exhaustive()
    }
}

impl FollowerWork {
    /// Creates the state for a store that starts to follow.
    #[must_use]
    pub fn new(store: Arc<dyn FollowerStore>) -> Self {
        let joint = ShardBarrier::new(&*store);
        Self { store, joint }
    }

    /// Number of shards. An empty store returns 1, and learns the number from its first session.
    #[must_use]
    pub fn shard_count(&self) -> u8 {
        self.store.identity().map_or(1, |identity| identity.shard_count)
    }

    /// Executes an effect that concerns the store. [`FollowerEffect::Pass`] blocks until the other shards are ready, or
    /// until its timeout.
    ///
    /// # Panics
    /// For the other effects: [`FollowerEffect::Receive`], [`FollowerEffect::Send`] and [`FollowerEffect::End`].
    pub fn perform(&self, shard: u8, effect: FollowerEffect) -> FollowerEvent {
        let store = &*self.store;
        if let FollowerEffect::Look = effect {
            // Until now, the runs of the last session could still complete a wave.
            store.unstage(shard);
        }
        match effect {
            FollowerEffect::Look => FollowerEvent::Own(Own {
                follower: store.follower(),
                identity: store.identity(),
                history: store.history(),
                held: store.held(shard),
                whole: store.is_whole(shard),
                image: store.finished_image(shard),
                is_lasting: store.is_lasting(),
            }),
            FollowerEffect::Join(info) => {
                let joined = self.joint.join(store, shard, &info.identity);
                joined.map_or_else(FollowerEvent::Ended, |()| FollowerEvent::Done)
            }
            FollowerEffect::Apply(run) if run.position.is_empty() => done(store.apply(shard, run)),
            FollowerEffect::Apply(run) => done(store.stage(shard, run)),
            FollowerEffect::Pass { barrier: Barrier::Wave, within, .. } => {
                answer(store.apply_staged(shard, within), |applied| {
                    applied
                        .map_or(FollowerEvent::Passed(false), |it| FollowerEvent::Applied(it.last))
                })
            }
            FollowerEffect::Heard(time_ms) => {
                store.heard(shard, time_ms);
                FollowerEvent::Done
            }
            FollowerEffect::Sync => answer(store.sync(shard), FollowerEvent::Synced),
            FollowerEffect::Pass { barrier, reached, within } => {
                let passed = self.joint.pass(store, shard, reached, &barrier, within);
                answer(passed, FollowerEvent::Passed)
            }
            FollowerEffect::BeginImage { parted, leader } => {
                let begun = store.begin_image(shard, parted.as_deref(), leader);
                answer(begun, FollowerEvent::ImageBegun)
            }
            FollowerEffect::ReceiveImage(part, mark) => {
                done(store.receive_image(shard, part, mark))
            }
            FollowerEffect::FinishImage(end) => done(store.finish_image(shard, end)),
            FollowerEffect::InstallImage => done(store.install_image(shard)),
            effect => unreachable!("{effect:?} is not about the store"),
        }
    }

    /// Passes a report of the leader to the store. The report describes the state at `since` or later, by the
    /// follower's monotonic clock.
    pub fn reported(&self, shard: u8, since: Duration, report: &LeaderReport) {
        self.store.reported(shard, since, report);
    }

    /// Passes the chain of leaders to the store.
    pub fn led_by(&self, leaders: &[[u8; 16]]) {
        self.store.led_by(leaders);
    }

    /// Reports the end of the session of `shard`.
    pub fn leave(&self, shard: u8) {
        self.joint.leave(shard);
    }

    /// Wakes all shards that wait for others.
    pub fn stop(&self) {
        self.store.stop_waiting();
        self.joint.stop();
    }
}

fn done(result: Result<()>) -> FollowerEvent {
    answer(result, |()| FollowerEvent::Done)
}

fn answer<T>(result: Result<T>, event: impl FnOnce(T) -> FollowerEvent) -> FollowerEvent {
    match result {
        Ok(value) => event(value),
        Err(error) => FollowerEvent::Failed(error),
    }
}
