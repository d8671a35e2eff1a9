//! Runs with the position of a wave. The session stages them in the store, which applies whole waves on all shards.
//!
//! The shards never wait for each other in a circle: the one with the oldest staged wave lacks only parts of shards that
//! have staged nothing, and those grant room.

use super::*;
use crate::barrier::Reached;
use crate::wire::FRAME_COST;

impl FollowerSession {
    /// Takes the records out of a frame.
    pub(super) fn run_of(&self, batch: SlotBatch) -> Result<Run, SessionEnd> {
        let SlotBatch { epoch, first, last, time_ms, mut position, records, .. } = batch;
        let shards = self.own.map_or(0, |own| usize::from(own.shard_count));
        let is_fit = |own: &u64| *own == last || records.is_empty() && *own > last;
        let own = position.get(usize::from(self.shard)).filter(|_| position.len() == shards);
        let is_valid = position.is_empty() || own.is_some_and(is_fit) && self.window.streams;
        if !is_valid {
            let text = format!("records up to {last} came with the position {position:?}");
            return Err(SessionEnd::Protocol(text));
        }
        // A copy may have flushed these records together with later ones that a promotion has discarded.
        if let Some(next) = self.epochs.iter().find(|next| next.number > epoch && epoch != 0) {
            position.iter_mut().zip(&next.cuts).for_each(|(last, cut)| *last = *cut.min(last));
        }
        Ok(Run { epoch, first, last, time_ms, position, records })
    }

    pub(super) fn stage(&mut self, run: Run) -> Step {
        self.staged.push_back((run.last, run.records.len()));
        self.staged_len += run.records.len();
        self.expect(Expects::Told, FollowerEffect::Apply(run))
    }

    /// As [`FollowerSession::proceed`], while the store holds back staged runs.
    pub(super) fn proceed_in_wave(&mut self) -> Step {
        let (epoch, may_read) = (self.epoch, self.has_frame && self.farewell.is_none());
        let is_next = |piece: &Piece| piece.run.epoch == epoch && !piece.run.position.is_empty();
        if self.pieces.front().is_some_and(is_next)
            && let Some(piece) = self.pieces.pop_front()
        {
            return self.stage(piece.run);
        }
        if may_read {
            return self.receive(Expects::Answer);
        }
        if self.is_behind && self.farewell.is_none() {
            let syncs = self.held.durable < self.held.applied && !self.owes_receipt;
            return if syncs {
                self.expect(Expects::Synced, FollowerEffect::Sync)
            } else {
                self.ask()
            };
        }
        let (barrier, within) = (Barrier::Wave, self.limits.heartbeat);
        let reached = Reached { epoch, catalogue: self.held.catalogue };
        self.expect(
            Expects::Passed(Barrier::Wave),
            FollowerEffect::Pass { barrier, reached, within },
        )
    }

    /// Notes that the store has applied the staged records up to `last`.
    pub(super) fn applied_staged(&mut self, last: u64) -> Step {
        let count = self.staged.partition_point(|(staged, _)| *staged <= last);
        self.staged_len -= self.staged.drain(..count).map(|(_, len)| len).sum::<usize>();
        (self.held.applied, self.is_behind, self.is_barred) = (last, true, false);
        self.proceed()
    }

    /// The room to grant. Records that wait for other shards keep their part of the window.
    pub(super) fn room(&self) -> u32 {
        let pieces = self.pieces.iter().map(|piece| piece.run.records.len());
        let frames = FRAME_COST * (self.staged.len() + self.pieces.len());
        let waiting = self.staged_len + pieces.sum::<usize>() + frames;
        self.window
            .used(self.limits.window())
            .saturating_sub(u32::try_from(waiting).unwrap_or(u32::MAX))
    }
}
