//! Compares the position of another copy of a shard with this log.

use slotcask_format::history::History;

/// The last record in a copy of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position {
    /// Epoch of the record, or a later epoch that the copy has begun since. 0 if there is none yet.
    pub epoch: u32,
    /// Sequence of the record, or 0 if the copy is empty.
    pub sequence: u64,
}

/// How a position relates to a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The position lies in this history, and the records after it can be read.
    Kept,
    /// The position lies in this history, but the records after it are gone.
    Gone {
        /// First sequence that can be read.
        oldest: u64,
    },
    /// The position has diverged from this history: its epoch is unknown, a later epoch discarded
    /// its record, or it lies beyond the end of the log.
    Foreign,
}

impl Position {
    /// Compares this position with shard `shard` of a store. `history` is the store's epoch
    /// history, and the shard's log is readable from `oldest` to `last`.
    ///
    /// # Panics
    /// Panics if the history has no entry for this shard.
    #[must_use]
    pub fn standing(self, history: &History, shard: u8, oldest: u64, last: u64) -> Standing {
        let is_known = self.epoch == 0 || history.epochs.iter().any(|at| at.number == self.epoch);
        let is_start = self == Self::default();
        if !is_start
            && (!is_known
                || self.sequence > last
                || !history.holds(shard, self.epoch, self.sequence))
        {
            return Standing::Foreign;
        }
        if self.sequence + 1 < oldest { Standing::Gone { oldest } } else { Standing::Kept }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::history::{Epoch, EpochKind};

    /// Epoch 1 ended at sequence 10, epoch 2 at sequence 20; epoch 4 followed.
    fn history() -> History {
        let epoch = |number, cut| Epoch {
            number,
            kind: EpochKind::Recovered,
            id: [number as u8; 16],
            time_ms: 0,
            cuts: vec![0, cut],
        };
        History { epochs: vec![epoch(1, 0), epoch(2, 10), epoch(4, 20)] }
    }

    fn standing(epoch: u32, sequence: u64) -> Standing {
        Position { epoch, sequence }.standing(&history(), 1, 6, 30)
    }

    #[test]
    fn a_position_is_judged_by_epoch_and_sequence() {
        assert_eq!(standing(1, 10), Standing::Kept);
        assert_eq!(standing(2, 20), Standing::Kept);
        assert_eq!(standing(4, 30), Standing::Kept);
        // A former leader wrote these records, and later epochs discarded them.
        assert_eq!(standing(1, 11), Standing::Foreign);
        assert_eq!(standing(2, 21), Standing::Foreign);
        assert_eq!(standing(3, 15), Standing::Foreign);
        assert_eq!(standing(5, 15), Standing::Foreign);
        assert_eq!(standing(4, 31), Standing::Foreign);
    }

    #[test]
    fn what_follows_may_have_gone() {
        assert_eq!(standing(1, 5), Standing::Kept);
        assert_eq!(standing(1, 4), Standing::Gone { oldest: 6 });
        assert_eq!(standing(0, 0), Standing::Gone { oldest: 6 });
        let whole = Position::default().standing(&history(), 1, 1, 30);
        assert_eq!(whole, Standing::Kept);
        assert_eq!(Position::default().standing(&History::default(), 0, 1, 0), Standing::Kept);
    }
}
