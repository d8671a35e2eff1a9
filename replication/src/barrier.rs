//! Barriers: points in the logs that each shard of a follower may pass only after all shards have reached them.
//!
//! With barriers, a follower can be reopened and promoted at any time: no shard lacks records from before the store's
//! newest epoch, and each table exists on all shards, unless the table was also missing on some of the leader's shards.

use slotcask_format::history::Epoch;
use slotcask_format::mutants;
use std::sync::Arc;

/// The kind of a barrier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Barrier {
    /// An epoch begins.
    Epoch(Arc<Epoch>),
    /// A change of the catalogue, by its number.
    Catalogue(u64),
    /// The staged runs of a shard lack parts of their waves. The store decides on this one.
    Wave,
}

/// A shard's durable progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reached {
    /// Newest epoch that the shard may begin.
    pub epoch: u32,
    /// Newest change of the catalogue that the shard may apply.
    pub catalogue: u64,
}

/// The progress of all shards of a follower.
#[derive(Debug)]
pub struct Barriers {
    reached: Vec<Reached>,
    /// The barrier at which each shard waits.
    waiting: Vec<Option<Barrier>>,
    /// Newest epoch of the store's history.
    epoch: u32,
    /// Changes of the catalogue up to this number may pass, although some shards have not reached them.
    released: u64,
    /// Counts the events that may open a barrier.
    moves: u64,
}

/// The decision about a shard at a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passage {
    /// The shard continues.
    Open,
    /// The shard is the first to pass. It must add the epoch to the store's history, and then continues.
    Begin,
    /// The shard waits for other shards.
    Closed,
}

impl Barriers {
    /// Creates the state of a store with `epoch` as its newest epoch. `catalogues` has the newest change of the
    /// catalogue for each shard.
    #[must_use]
    pub fn new(epoch: u32, catalogues: impl Iterator<Item = u64>) -> Self {
        let reached: Vec<_> = catalogues.map(|catalogue| Reached { epoch, catalogue }).collect();
        Self { waiting: vec![None; reached.len()], reached, epoch, released: 0, moves: 0 }
    }

    /// Reports that `shard` waits at `barrier`. All of the shard's records before `to` are durable, in its log or in a
    /// finished image.
    ///
    /// # Panics
    /// When the store has no such shard.
    pub fn reach(&mut self, shard: u8, to: Reached, barrier: &Barrier) -> Passage {
        let (reached, waiting) =
            (&mut self.reached[usize::from(shard)], &mut self.waiting[usize::from(shard)]);
        if to != *reached || waiting.as_ref() != Some(barrier) {
            self.moves += 1;
        }
        // The progress may fall: a leader that got an old disk lacks the change at which the shard waited before.
        *reached = to;
        *waiting = Some(barrier.clone());
        let passage = self.passage(barrier);
        if passage != Passage::Closed {
            self.waiting[usize::from(shard)] = None;
        }
        passage
    }

    /// Reports that the epoch of a [`Passage::Begin`] was added to the history.
    pub fn begun(&mut self, epoch: u32) {
        self.epoch = self.epoch.max(epoch);
        self.moves += 1;
    }

    /// Counter that grows when waiting shards should check their barriers again.
    #[must_use]
    pub const fn moves(&self) -> u64 {
        self.moves
    }

    /// Reports that the session of `shard` has ended, so the shard no longer waits. The shard keeps its progress, in
    /// its log or in a finished image.
    pub fn leave(&mut self, shard: u8) {
        if let Some(waiting) = self.waiting.get_mut(usize::from(shard)) {
            *waiting = None;
            // Wakes the other shards, which may have lost the same leader.
            self.moves += 1;
        }
    }

    /// Returns whether all shards have reached the change of the catalogue with this number.
    #[must_use]
    pub fn have_all_reached(&self, number: u64) -> bool {
        self.reached.iter().all(|shard| shard.catalogue >= number)
    }

    fn passage(&mut self, barrier: &Barrier) -> Passage {
        self.release();
        match barrier {
            Barrier::Wave => Passage::Closed,
            Barrier::Epoch(epoch) if epoch.number <= self.epoch => Passage::Open,
            Barrier::Epoch(epoch) => {
                let all = self.reached.iter().all(|shard| shard.epoch >= epoch.number);
                let passes = all || mutants::active("epoch_passes_alone");
                if passes { Passage::Begin } else { Passage::Closed }
            }
            Barrier::Catalogue(number) => {
                let all = self.have_all_reached(*number);
                let passes = all || mutants::active("change_passes_alone");
                if passes || *number <= self.released { Passage::Open } else { Passage::Closed }
            }
        }
    }

    /// Avoids a deadlock. If the leader stopped during a change of the catalogue, that change precedes an epoch on some
    /// shards and follows the epoch on others. These shards would wait for each other forever. So when all shards are
    /// blocked, the change with the lowest number is allowed to pass, as it did on the leader. The next opening
    /// completes the change on the other shards.
    fn release(&mut self) {
        if mutants::active("change_never_gives_way") {
            return;
        }
        let mut lowest = u64::MAX;
        for waiting in &self.waiting {
            match waiting {
                None | Some(Barrier::Wave) => return,
                Some(Barrier::Epoch(epoch)) => {
                    let all = self.reached.iter().all(|shard| shard.epoch >= epoch.number);
                    if all || epoch.number <= self.epoch {
                        return;
                    }
                }
                Some(Barrier::Catalogue(number)) => {
                    if self.have_all_reached(*number) {
                        return;
                    }
                    lowest = lowest.min(*number);
                }
            }
        }
        if lowest != u64::MAX && lowest > self.released {
            self.released = lowest;
            self.moves += 1;
        }
    }
}
