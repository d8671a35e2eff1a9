//! The move of hash slots from a source to a target.
//!
//! The source passes through the [`Stage`]s, and sends its rows in numbered chunks. [`Stage::Given`] is the decision: before
//! it, only the source may abort, and afterwards no group may. The target never decides. It takes the hash slots when the
//! source tells it to, and drops its rows when a report of the source shows that the move has ended otherwise.

use crate::hash_slots::HashSlots;
use crate::map::{GroupId, Owner};
use crate::refusal::Refusal;
use crate::roster::Standing;
use crate::state::State;
use crate::step::Outcome;
use slotcask_format::mutants;

/// Maximum difference between the times of source and target. Keys would expire early by as much, or the target would
/// wait that long.
const SKEW_MAX_MS: u64 = 2000;

/// Number of ended moves that a source remembers.
const HISTORY_MAX: usize = 8;

/// Names a move, in the steps for its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveId {
    /// As [`State::origin`].
    pub origin: u64,
    /// As [`State::generation`].
    pub generation: u64,
    /// The group that gives.
    pub source: GroupId,
    /// The group that takes.
    pub target: GroupId,
    /// The epoch that the hash slots get. A source never uses one twice.
    pub epoch: u64,
}

/// The stage of a move on its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// No leader has begun the move.
    Requested,
    /// One leader sends the rows. Only that one knows which rows have changed since, so its successor aborts.
    Copying,
    /// Blocking pops wait, so that their open receipts end.
    Closing,
    /// All writes wait, while the last rows are sent.
    Frozen,
    /// The target has all rows, and the hash slots belong to it.
    Given,
}

/// A move on its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The move.
    pub id: MoveId,
    /// Its hash slots.
    pub hash_slots: HashSlots,
    /// Its last stage.
    pub stage: Stage,
    /// The time of the request, in milliseconds since 1970.
    pub began_ms: u64,
    /// The time of the last step.
    pub changed_ms: u64,
}

impl Outgoing {
    /// The time that the target must reach before it takes the hash slots, so that no expired key returns. No key has expired
    /// during the move if the source's time has stood still, as it does after a clock that was ahead.
    #[must_use]
    pub const fn given_ms(&self) -> u64 {
        if self.changed_ms == self.began_ms { 0 } else { self.changed_ms }
    }
}

/// A move on its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incoming {
    /// The move.
    pub id: MoveId,
    /// Its hash slots.
    pub hash_slots: HashSlots,
    /// Number of the chunks that were written.
    pub chunks: u64,
    /// The last chunk was written.
    pub is_complete: bool,
}

/// The end of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The target owns the hash slots.
    Success,
    /// The source keeps them.
    Failed,
    /// The source keeps them, at an operator's request.
    Cancelled,
}

/// A move that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// The move at its end.
    pub outgoing: Outgoing,
    /// How it has ended.
    pub ending: Ending,
    /// Empty after a success.
    pub reason: String,
}

impl State {
    pub(crate) fn request(
        &mut self,
        target: GroupId,
        hash_slots: &HashSlots,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        let foreign = hash_slots.without(&self.owned());
        match self.known.group(target) {
            _ if self.outgoing.is_some() => return Err(Refusal::Busy),
            _ if !foreign.is_empty() => return Err(Refusal::NotOwned(foreign)),
            _ if target == self.id => return Err(Refusal::SameGroup),
            _ if overlap(&self.strays, hash_slots) => return Err(Refusal::Purging),
            None => return Err(Refusal::UnknownGroup(target)),
            Some(group) if group.standing != Standing::Serving => {
                return Err(Refusal::Unavailable(target));
            }
            Some(_) => {}
        }
        let epoch = self.last_epoch.max(self.known.map.epoch()).saturating_add(1);
        let (origin, generation, source) = (self.origin, self.generation, self.id);
        self.last_epoch = epoch;
        self.outgoing = Some(Outgoing {
            id: MoveId { origin, generation, source, target, epoch },
            hash_slots: hash_slots.clone(),
            stage: Stage::Requested,
            began_ms: now_ms,
            changed_ms: now_ms,
        });
        Ok(())
    }

    pub(crate) fn advance(&mut self, epoch: u64, stage: Stage, now_ms: u64) -> Result<(), Refusal> {
        let outgoing = self.outgoing.as_mut().filter(|it| it.id.epoch == epoch);
        let outgoing = outgoing.ok_or(Refusal::Ended)?;
        // Two leaders must not both copy: each would take the other's chunks for its own.
        if stage == outgoing.stage && stage != Stage::Copying {
            return Ok(());
        }
        if stage as u8 != outgoing.stage as u8 + 1 {
            return Err(Refusal::Ended);
        }
        (outgoing.stage, outgoing.changed_ms) = (stage, now_ms);
        if stage == Stage::Given {
            self.known.map.assign(&outgoing.hash_slots, Owner { epoch, group: outgoing.id.target });
        }
        Ok(())
    }

    pub(crate) fn end(
        &mut self,
        epoch: u64,
        ending: Ending,
        reason: &str,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        let Some(outgoing) = self.outgoing.take_if(|it| it.id.epoch == epoch) else {
            return Err(Refusal::Ended);
        };
        match (outgoing.stage == Stage::Given, ending == Ending::Success) {
            (true, true) => self.set_strays(self.strays.union(&outgoing.hash_slots)),
            (true, false) if mutants::active("source_takes_back") => {
                self.known.map.assign(&outgoing.hash_slots, Owner { epoch, group: self.id });
            }
            (true, false) => return Err(Refusal::Decided),
            (false, true) => return Err(Refusal::Ended),
            (false, false) => {}
        }
        self.remember(outgoing, ending, reason, now_ms);
        Ok(())
    }

    pub(crate) fn remember(&mut self, last: Outgoing, ending: Ending, reason: &str, now_ms: u64) {
        let (outgoing, reason) = (Outgoing { changed_ms: now_ms, ..last }, reason.to_owned());
        self.history.insert(0, Ended { outgoing, ending, reason });
        self.history.truncate(HISTORY_MAX);
    }

    fn expect_target(&self, id: MoveId) -> Result<(), Refusal> {
        match (id.origin, id.target) {
            address if address != (self.origin, self.id) => Err(Refusal::Stranger),
            _ if id.generation != self.generation => Err(Refusal::Ended),
            _ => Ok(()),
        }
    }

    /// The running move to this group, if it is the one with this id.
    fn incoming_of(&mut self, id: MoveId) -> Result<Option<&mut Incoming>, Refusal> {
        self.expect_target(id)?;
        Ok(self.incoming.as_mut().filter(|it| it.id == id || mutants::active("no_move_id")))
    }

    pub(crate) fn begin(
        &mut self,
        id: MoveId,
        hash_slots: &HashSlots,
        skew_ms: u64,
    ) -> Result<(), Refusal> {
        self.expect_target(id)?;
        // After the move, its steps could otherwise run a second time.
        let earlier = self.known.map.select(|it| it.epoch < id.epoch && it.group != self.id);
        match &self.incoming {
            Some(incoming) if incoming.id == id => Ok(()),
            _ if self.is_removed() => Err(Refusal::Removed(self.id)),
            _ if !hash_slots.without(&earlier).is_empty() => Err(Refusal::Ended),
            _ if self.known.group(id.source).is_none() => Err(Refusal::UnknownGroup(id.source)),
            Some(_) => Err(Refusal::Busy),
            // The source of an earlier move keeps its rows until it has heard of the end.
            _ if self.outgoing.as_ref().is_some_and(|it| overlap(&it.hash_slots, hash_slots)) => {
                Err(Refusal::Purging)
            }
            _ if overlap(&self.strays, hash_slots) => Err(Refusal::Purging),
            _ if skew_ms > SKEW_MAX_MS => Err(Refusal::Clocks(skew_ms)),
            None => {
                let hash_slots = hash_slots.clone();
                self.incoming = Some(Incoming { id, hash_slots, chunks: 0, is_complete: false });
                Ok(())
            }
        }
    }

    pub(crate) fn receive(
        &mut self,
        id: MoveId,
        number: u64,
        is_last: bool,
    ) -> Result<Outcome, Refusal> {
        let incoming = self.incoming_of(id)?.ok_or(Refusal::Ended)?;
        if !mutants::active("no_chunk_number") {
            if number < incoming.chunks {
                return Ok(Outcome::Done);
            } else if number > incoming.chunks || incoming.is_complete {
                return Err(Refusal::Chunk { expected: incoming.chunks, found: number });
            }
        }
        incoming.chunks = number.saturating_add(1);
        incoming.is_complete |= is_last;
        if is_last && mutants::active("target_first") {
            self.own_incoming();
        }
        Ok(Outcome::Rows)
    }

    /// `is_early` is set while this group's time is before the decision: a key that has expired there could still live here.
    pub(crate) fn take(
        &mut self,
        id: MoveId,
        hash_slots: &HashSlots,
        is_early: bool,
    ) -> Result<(), Refusal> {
        let taken = self.known.map.select(|it| it.epoch >= id.epoch);
        match self.incoming_of(id)? {
            _ if hash_slots.without(&taken).is_empty() => return Ok(()),
            Some(Incoming { is_complete: true, .. }) if is_early => return Err(Refusal::Early),
            Some(Incoming { is_complete: true, .. }) => self.own_incoming(),
            _ => return Err(Refusal::Ended),
        }
        Ok(())
    }

    fn own_incoming(&mut self) {
        if let Some(Incoming { id, hash_slots, .. }) = self.incoming.take() {
            self.known.map.assign(&hash_slots, Owner { epoch: id.epoch, group: self.id });
        }
    }

    /// Drops the running move to this group, with its rows.
    pub(crate) fn drop_incoming(&mut self) {
        if let Some(incoming) = self.incoming.take() {
            self.set_strays(self.strays.union(&incoming.hash_slots));
        }
    }

    pub(crate) fn purge(&mut self, version: u64, is_last: bool) -> Result<Outcome, Refusal> {
        if version != self.strays_version {
            return Err(Refusal::Ended);
        }
        if is_last {
            self.set_strays(HashSlots::default());
        }
        Ok(Outcome::Rows)
    }
}

fn overlap(one: &HashSlots, other: &HashSlots) -> bool {
    one.without(other) != *one
}
