//! The owner of each hash slot, as one group knows it.

use crate::hash_slot::{self, COUNT};
use crate::hash_slots::HashSlots;
use std::fmt;
use std::str::FromStr;

/// Names a group. Unlike the id of its Raft cluster, it survives a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The group that had all hash slots at first. A restore from that time thus has the right id without any stored state.
    pub const FIRST: Self = Self(1);
    /// Stands for an unknown owner.
    pub(crate) const NONE: Self = Self(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for GroupId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = |_| "give the id of a group, as `slotcask health` shows it";
        u64::from_str_radix(text, 16).map(Self).map_err(wrong)
    }
}

/// The owner of a hash slot. Of two, the later one is greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// Rises with each move of the hash slot, and with each recovery.
    pub epoch: u64,
    /// The group.
    pub group: GroupId,
}

/// The first hash slot of each run with one owner, in ascending order from 0 on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Map(pub(crate) Vec<(u16, Owner)>);

impl Default for Map {
    fn default() -> Self {
        Self(vec![(0, Owner { epoch: 0, group: GroupId::FIRST })])
    }
}

impl Map {
    /// The map with the owners that `owner` returns. Its result may change only at `starts`.
    pub(crate) fn build(
        starts: impl IntoIterator<Item = u16>,
        mut owner: impl FnMut((u16, u16)) -> Owner,
    ) -> Self {
        let pieces = hash_slot::pieces(starts).into_iter();
        let mut runs = Vec::from_iter(pieces.map(|piece| (piece.0, owner(piece))));
        runs.dedup_by_key(|(_, owner)| *owner);
        Self(runs)
    }

    pub(crate) fn starts(&self) -> impl Iterator<Item = u16> {
        self.0.iter().map(|(first, _)| *first)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.starts().next() == Some(0) && self.starts().chain([COUNT]).is_sorted_by(|a, b| a < b)
    }

    /// The owner of a hash slot.
    #[must_use]
    pub fn owner(&self, hash_slot: u16) -> Owner {
        self.0[self.0.partition_point(|(first, _)| *first <= hash_slot) - 1].1
    }

    /// The hash slots whose owners `is_wanted` accepts.
    pub fn select(&self, is_wanted: impl Fn(Owner) -> bool) -> HashSlots {
        HashSlots::select(self.starts(), |at| is_wanted(self.owner(at)))
    }

    /// The hash slots of a group.
    #[must_use]
    pub fn of_group(&self, group: GroupId) -> HashSlots {
        self.select(|owner| owner.group == group)
    }

    /// The highest epoch.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.0.iter().map(|(_, owner)| owner.epoch).max().unwrap_or(0)
    }

    /// The highest epoch among the hash slots of a group; 0 if it has none.
    #[must_use]
    pub fn epoch_of(&self, group: GroupId) -> u64 {
        let owners = self.0.iter().filter(|(_, owner)| owner.group == group);
        owners.map(|(_, owner)| owner.epoch).max().unwrap_or(0)
    }

    pub(crate) fn assign(&mut self, hash_slots: &HashSlots, owner: Owner) {
        *self = Self::build(self.starts().chain(hash_slots.starts()), |(at, _)| {
            if hash_slots.contains(at) { owner } else { self.owner(at) }
        });
    }
}
