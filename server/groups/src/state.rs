//! The state of one group, and what it allows a command to do.

use crate::hash_slots::HashSlots;
use crate::map::GroupId;
use crate::moves::{Ended, Incoming, Outgoing, Stage};
use crate::refusal::Refusal;
use crate::roster::{Known, Standing};
use slotcask_format::mutants;

/// The state that a group commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    /// Number of changes so far.
    pub version: u64,
    /// Names the groups that belong together; 0 before this group has met another.
    pub origin: u64,
    /// This group.
    pub id: GroupId,
    /// The Raft cluster that may serve with this state; `None` once another group has shown that the state is outdated.
    pub cluster: Option<u128>,
    /// Names the last recovery. Steps from before it are refused.
    pub generation: u64,
    /// That recovery has read this state, so no hash slot may change its owner.
    pub is_held: bool,
    /// The owners of all hash slots, and the other groups.
    pub known: Known,
    /// The epoch of the last move from this group.
    pub last_epoch: u64,
    /// The running move from this group.
    pub outgoing: Option<Outgoing>,
    /// The running move to this group.
    pub incoming: Option<Incoming>,
    /// Hash slots whose rows must be deleted here. Only a recovery makes this group the owner of one.
    pub strays: HashSlots,
    /// Changes with `strays`, so that a late purge deletes nothing.
    pub strays_version: u64,
    /// The last moves from this group, newest first.
    pub history: Vec<Ended>,
}

/// What a command does with its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// It only reads.
    Read,
    /// It may write.
    Write,
    /// It may write, and leave a receipt by which the elements can return later.
    Pop,
}

/// The verdict on a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It may run.
    Here,
    /// It must wait for the end of a move, or of a purge.
    Wait,
    /// It belongs to this group.
    Moved(GroupId),
    /// The group serves nothing until a recovery.
    Down,
}

impl State {
    /// The state of a group that has committed none: it owns all hash slots, once its [`Doubt`](crate::Doubt) is over. A
    /// restored one has no `cluster`, because it may have given them away since.
    #[must_use]
    pub fn first(cluster: Option<u128>) -> Self {
        Self {
            version: 0,
            origin: 0,
            id: GroupId::FIRST,
            cluster,
            generation: 0,
            is_held: false,
            known: Known::default(),
            last_epoch: 0,
            outgoing: None,
            incoming: None,
            strays: HashSlots::default(),
            strays_version: 0,
            history: Vec::new(),
        }
    }

    /// The standing of this group, if it runs as the Raft cluster `cluster`.
    #[must_use]
    pub fn standing(&self, cluster: u128) -> Standing {
        if self.cluster != Some(cluster) {
            Standing::Restored
        } else if self.is_held {
            Standing::Held
        } else {
            Standing::Serving
        }
    }

    /// The hash slots that this group's own map gives it.
    #[must_use]
    pub fn owned(&self) -> HashSlots {
        self.known.map.of_group(self.id)
    }

    /// The hash slots whose rows here are arriving, or have left.
    #[must_use]
    pub fn foreign(&self) -> HashSlots {
        let given = self.outgoing.iter().filter(|it| it.stage == Stage::Given);
        let arriving = self.incoming.iter().map(|it| &it.hash_slots);
        let moving = given.map(|it| &it.hash_slots).chain(arriving);
        moving.fold(self.strays.clone(), |all, more| all.union(more))
    }

    /// Returns whether this group has left the others.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.known.removed.contains(&self.id)
    }

    /// Judges a command for a hash slot. The state and the rows must belong to one moment.
    #[must_use]
    pub fn access(&self, cluster: u128, hash_slot: u16, wanted: Use) -> Access {
        if self.standing(cluster) == Standing::Restored && !mutants::active("restored_group_serves")
        {
            return Access::Down;
        }
        let owner = self.known.map.owner(hash_slot).group;
        if owner != self.id {
            // The source may have decided, and would send the client back here.
            let is_arriving = |it: &Incoming| it.is_complete && it.hash_slots.contains(hash_slot);
            let is_arriving = self.incoming.as_ref().is_some_and(is_arriving);
            return if is_arriving { Access::Wait } else { Access::Moved(owner) };
        }
        let outgoing = self.outgoing.as_ref().filter(|it| it.hash_slots.contains(hash_slot));
        match (outgoing.map(|it| it.stage), wanted) {
            _ if self.strays.contains(hash_slot) => Access::Wait,
            (Some(Stage::Frozen), Use::Write) if !mutants::active("no_freeze") => Access::Wait,
            (Some(Stage::Closing | Stage::Frozen), Use::Pop) => Access::Wait,
            _ => Access::Here,
        }
    }

    pub(crate) fn expect_serving(&self, cluster: u128) -> Result<(), Refusal> {
        match self.standing(cluster) {
            Standing::Serving => Ok(()),
            Standing::Held => Err(Refusal::Held),
            Standing::Restored | Standing::Silent => Err(Refusal::Restored),
        }
    }

    pub(crate) fn set_strays(&mut self, strays: HashSlots) {
        (self.strays, self.strays_version) = (strays, self.strays_version.wrapping_add(1));
    }

    /// Marks the rows of all hash slots that this group does not own for deletion.
    pub(crate) fn disown_other_rows(&mut self) {
        self.set_strays(self.strays.union(&self.known.map.select(|owner| owner.group != self.id)));
    }
}
