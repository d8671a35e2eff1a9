//! What only an observer of both ends of a connection can check: the window, and the age of the leader's reports.

use super::link::Time;
use slotcask_replication::follower::FollowerEffect;
use slotcask_replication::store::{ImagePart, LeaderReport};
use slotcask_replication::wire::Frame;
use std::collections::VecDeque;
use std::time::Duration;

/// What a frame with records costs of a window besides them, by PROTOCOL.md.
const FRAME_COST: usize = 1024;

/// The account of a connection. Times are microseconds of the simulation.
#[derive(Default)]
pub struct Ledger {
    /// For each frame that the leader has sent, the bytes of records that the follower has not stored.
    under_way: VecDeque<usize>,
    /// The most bytes that were under way.
    pub under_way_max: usize,
    /// When the leader last read its state.
    looked: u64,
    /// That time for each frame in transit, and for the last one that has arrived.
    states: VecDeque<u64>,
    state: u64,
}

impl Ledger {
    /// Records that the leader reads its state.
    pub const fn look(&mut self, time: Time) {
        self.looked = time.world;
    }

    /// Records a frame of the leader. Fails if it has records although `window` is used up.
    pub fn send(&mut self, frame: &Frame, window: u32) -> Result<(), String> {
        self.states.push_back(self.looked);
        let Frame::SlotBatch(batch) = frame else { return Ok(()) };
        if batch.records.is_empty() {
            return Ok(());
        }
        let (frames, bytes) = (self.under_way.len(), self.under_way.iter().sum::<usize>());
        if bytes + frames * FRAME_COST >= window as usize {
            return Err(format!(
                "{frames} frames with {bytes} bytes fill a window of {window}, and the leader sends more"
            ));
        }
        self.under_way.push_back(batch.records.len());
        self.under_way_max = self.under_way_max.max(bytes + batch.records.len());
        Ok(())
    }

    /// Records that the follower has received the next frame.
    pub fn receive(&mut self) {
        self.state = self.states.pop_front().unwrap_or(self.state);
    }

    /// Records an effect of the follower.
    pub fn perform(&mut self, effect: &FollowerEffect) {
        let mut stored = match effect {
            FollowerEffect::Apply(run) | FollowerEffect::ReceiveImage(ImagePart::Log(run), _) => {
                run.records.len()
            }
            FollowerEffect::ReceiveImage(ImagePart::Live { records, .. }, _) => records.len(),
            _ => 0,
        };
        while stored > 0 {
            let first = self.under_way.pop_front().expect("a follower stores only what was sent");
            if first > stored {
                self.under_way.push_front(first - stored);
            }
            stored = stored.saturating_sub(first);
        }
    }

    /// Checks that the leader had the state of its last frame at `since` or later, by the follower's clock. All lag is
    /// computed from that time.
    pub fn check(
        &self,
        (since, report): (Duration, LeaderReport),
        time: Time,
    ) -> Result<(), String> {
        let since =
            (since.as_micros() * u128::from(time.world)).checked_div(time.own.into()).unwrap_or(0);
        // Simulated clocks differ in speed by up to a tenth, and round each step.
        let tolerance = report.held_for.as_micros() / 8 + 2000;
        match since.checked_sub(u128::from(self.state) + tolerance) {
            Some(hidden @ 1..) => {
                Err(format!("a follower understates its lag by {hidden} microseconds"))
            }
            _ => Ok(()),
        }
    }
}
