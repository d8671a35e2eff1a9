//! Turns: after a conflict, short writes run one at a time. That costs less than further conflicts, because all writers of a
//! collection change its head. Turns only save work: each commit still validates its reads.

use crate::lanes::{self, Brief};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Number of writes after a conflict that take turns.
const TURNS: u32 = 4096;

/// After this wait, a write runs out of turn. The holder may be waiting for room in the log.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The turns of a keyspace.
#[derive(Debug, Default)]
pub struct Turns {
    current: Mutex<()>,
    /// Number of writes that still have to take turns.
    left: AtomicU32,
}

/// The turn of a write. Its thread does not read the disk meanwhile, since the threads of connections may be waiting.
#[derive(Debug)]
pub struct Turn<'a> {
    _current: MutexGuard<'a, ()>,
    brief: Brief,
}

impl Turn<'_> {
    /// Returns whether the thread may block once the turn has ended.
    pub const fn is_in_lane(&self) -> bool {
        self.brief.is_in_lane()
    }
}

impl Turns {
    /// Makes the next writes take turns.
    pub fn note_conflict(&self) {
        self.left.store(TURNS, Ordering::Relaxed);
    }

    /// Waits for the turn of a short write, if there was a conflict lately.
    #[inline]
    pub fn take(&self, is_wanted: impl FnOnce() -> bool) -> Option<Turn<'_>> {
        if self.left.load(Ordering::Relaxed) == 0 || !is_wanted() {
            return None;
        }
        let current = self.current.try_lock_for(WAIT_MAX)?;
        self.left.store(self.left.load(Ordering::Relaxed).saturating_sub(1), Ordering::Relaxed);
        Some(Turn { _current: current, brief: lanes::stay_brief() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lanes::may_block;

    #[test]
    fn a_lane_does_not_block_during_its_turn_and_others_stop_waiting_for_it() {
        let turns = Turns::default();
        assert!(turns.take(|| true).is_none());
        turns.note_conflict();
        lanes::run(|| {
            let turn = turns.take(|| true).unwrap();
            assert!(turn.is_in_lane() && !may_block());
            assert!(turns.take(|| true).is_none());
            drop(turn);
            assert!(may_block());
        });
        assert!(!turns.take(|| true).unwrap().is_in_lane() && !may_block());
    }
}
