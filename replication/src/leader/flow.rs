//! A leader's flow control, which the Acks of its follower drive.
//!
//! In a stream, each Ack adds to a window, and the leader sends while any of the window is left. A follower of an earlier
//! version asks for each frame: its Ack is a window for one.

use crate::wire::{Ack, SlotBatch, WINDOW_FRAMES, transfer_time};
use slotcask_format::mutants;
use std::time::Duration;

/// The account of a session.
#[derive(Debug, Default)]
pub(super) struct Flow {
    /// The session is a stream.
    pub(super) streams: bool,
    /// Bytes that may be sent. A batch is never split, so one frame may overdraw them.
    room: i64,
    /// The most room that there was: the follower's window.
    window: i64,
    /// The newest Ack, until a frame follows it.
    unanswered: Option<Ack>,
    /// Acks that no frame has counted yet.
    uncounted: u64,
    /// Length and last sequence of the longest frame that may still be in transit.
    longest: (usize, u64),
}

impl Flow {
    pub(super) fn hear(&mut self, ack: Ack) {
        self.room = self.room.saturating_add(ack.room.into());
        self.window = self.window.max(self.room);
        self.unanswered = Some(ack);
        self.uncounted += u64::from(self.streams);
        if !self.streams || ack.applied >= self.longest.1 {
            self.longest = (0, 0);
        }
    }

    /// Records that a frame follows the newest Ack.
    pub(super) fn answer(&mut self) {
        self.unanswered = None;
        if !self.streams {
            self.room = 0;
        }
    }

    /// Charges `batch` to the window, and lets it count the new Acks.
    pub(super) fn send(&mut self, batch: &mut SlotBatch) {
        batch.acks = u16::try_from(self.uncounted).unwrap_or(u16::MAX);
        self.uncounted -= u64::from(batch.acks);
        if !mutants::active("leader_ignores_window") {
            self.room -= batch.cost() as i64;
        }
        if batch.records.len() > self.longest.0 {
            self.longest = (batch.records.len(), batch.last);
        }
    }

    pub(super) fn room(&self) -> usize {
        usize::try_from(self.room.max(0)).unwrap_or(usize::MAX)
    }

    /// Approximate maximum of record bytes in the next frame.
    pub(super) fn frame_room(&self) -> usize {
        let frames = if self.streams { WINDOW_FRAMES } else { 1 };
        usize::try_from(self.window / i64::from(frames))
            .map_or(usize::MAX, |len| len.clamp(1, self.room().max(1)))
    }

    /// Bytes of a stream that the follower has not taken yet.
    pub(super) fn under_way(&self) -> u64 {
        if self.streams { self.window.abs_diff(self.room) } else { 0 }
    }

    pub(super) const fn unanswered(&self) -> Option<Ack> {
        self.unanswered
    }

    /// True if the newest Ack asks for a heartbeat at once.
    pub(super) fn is_urgent(&self) -> bool {
        let is_at_once =
            |ack: Ack| !self.streams || ack.wait_ms == 0 || ack.client_port().is_some();
        self.unanswered.is_some_and(|ack| ack.room == 0 && is_at_once(ack))
    }

    /// The time that the longest frame in transit may take.
    pub(super) const fn transfer_time(&self) -> Duration {
        transfer_time(self.longest.0)
    }
}
