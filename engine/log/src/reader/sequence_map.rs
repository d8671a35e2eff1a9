//! Maps sequences to segments of the kept history and the log.

use std::collections::VecDeque;

/// The readable segments, oldest first. A segment's range of sequences ends where the next
/// segment's begins.
///
/// Invariants
///  - generations ascend, and first sequences never descend;
///  - there are no gaps between the oldest segment and the end of the log.
#[derive(Debug, Clone, Default)]
pub(crate) struct SequenceMap {
    stretches: VecDeque<Stretch>,
    /// The sequence of the newest load record, or 0. Its rows are not in the log, so readers must begin after it.
    pub barred: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stretch {
    generation: u64,
    first: u64,
}

impl SequenceMap {
    /// Adds the segment that continues the log at sequence `first`. After a restart, `first` may
    /// lie within the previous segment; the new segment then takes over the overlapping sequences.
    pub(crate) fn push(&mut self, generation: u64, first: u64) {
        while self.stretches.back().is_some_and(|last| last.first > first) {
            self.stretches.pop_back();
        }
        self.stretches.push_back(Stretch { generation, first });
    }

    /// Forgets the segments before `generation`.
    pub(crate) fn forget_before(&mut self, generation: u64) {
        while self.stretches.front().is_some_and(|oldest| oldest.generation < generation) {
            self.stretches.pop_front();
        }
    }

    /// First sequence that can be read.
    pub(crate) fn oldest(&self) -> u64 {
        self.stretches.front().map_or(1, |oldest| oldest.first).max(self.barred + 1)
    }

    /// The segment that holds `sequence`, or will hold it; `None` if it is gone.
    pub(crate) fn find(&self, sequence: u64) -> Option<u64> {
        let behind = self.stretches.partition_point(|stretch| stretch.first <= sequence);
        let behind = if sequence > self.barred { behind } else { 0 };
        Some(self.stretches.get(behind.checked_sub(1)?)?.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trail(stretches: &[(u64, u64)]) -> SequenceMap {
        let mut trail = SequenceMap::default();
        stretches.iter().for_each(|(generation, first)| trail.push(*generation, *first));
        trail
    }

    #[test]
    fn a_restart_takes_the_end_of_the_segment_before() {
        // Segment 4 also holds the sequences 15 to 19, which segment 5 repeats.
        let trail = trail(&[(3, 1), (4, 10), (5, 15)]);
        let found: Vec<_> = [1, 9, 10, 14, 15, 900].map(|at| trail.find(at)).into();
        assert_eq!(found, [Some(3), Some(3), Some(4), Some(4), Some(5), Some(5)]);
    }

    #[test]
    fn of_two_restarts_at_one_place_the_later_one_counts() {
        let trail = trail(&[(4, 10), (5, 15), (7, 15)]);
        assert_eq!(trail.find(15), Some(7));
        assert_eq!(trail.find(14), Some(4));
    }

    #[test]
    fn what_has_gone_is_not_found() {
        let mut trail = trail(&[(3, 1), (4, 10), (9, 15)]);
        trail.forget_before(5);
        assert_eq!((trail.find(14), trail.oldest()), (None, 15));
        assert_eq!(trail.find(15), Some(9));
    }
}
