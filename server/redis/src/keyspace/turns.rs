//! Turns: after a conflict, short writes run one at a time. That costs less than further conflicts, because all writers of a
//! collection change its head. Turns only save work: each commit still validates its reads.
//!
//! The holder of a turn never reads the disk, but its commit may wait for room in the log.

use crate::lanes::{self, Brief, may_block};
use parking_lot::{Mutex, MutexGuard};
use slotcask::Error;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU32};
use std::time::Duration;

/// Number of writes after a conflict that take turns.
const TURNS: u32 = 4096;

/// The thread of a connection waits this long for a lane's turn to end.
const STALLED_AFTER: Duration = Duration::from_millis(4);

/// After this number of such waits, a write runs out of turn.
const WAITS_MAX: u32 = 25;

/// The values of [`Turns::holder`].
const NO_LANE: u8 = 0;
const LANE: u8 = 1;
const STALLED_LANE: u8 = 2;

/// The turns of a keyspace.
#[derive(Debug, Default)]
pub struct Turns {
    current: Mutex<()>,
    holder: AtomicU8,
    /// Number of writes that still have to take turns.
    left: AtomicU32,
}

/// The turn of a write. Its thread must not block meanwhile.
#[derive(Debug)]
pub struct Turn<'a> {
    holder: &'a AtomicU8,
    _current: MutexGuard<'a, ()>,
    brief: Brief,
}

impl Turn<'_> {
    /// Returns whether the thread may block once the turn has ended.
    pub const fn is_in_lane(&self) -> bool {
        self.brief.is_in_lane()
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.is_in_lane() {
            self.holder.store(NO_LANE, Relaxed);
        }
    }
}

impl Turns {
    /// Makes the next writes take turns.
    pub fn note_conflict(&self) {
        self.left.store(TURNS, Relaxed);
    }

    /// Returns whether the thread of a connection has given up waiting for the current turn.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.holder.load(Relaxed) == STALLED_LANE
    }

    /// Waits for the turn of a short write, if there was a conflict lately.
    ///
    /// # Errors
    /// [`Error::WouldBlock`] if this thread must not wait, and a lane keeps the turn.
    #[inline]
    pub fn take(&self, is_wanted: impl FnOnce() -> bool) -> Result<Option<Turn<'_>>, Error> {
        if self.left.load(Relaxed) == 0 || !is_wanted() {
            return Ok(None);
        }
        let Some(current) = self.wait()? else { return Ok(None) };
        self.left.store(self.left.load(Relaxed).saturating_sub(1), Relaxed);
        let brief = lanes::stay_brief();
        if brief.is_in_lane() {
            self.holder.store(LANE, Relaxed);
        }
        Ok(Some(Turn { holder: &self.holder, _current: current, brief }))
    }

    fn wait(&self) -> Result<Option<MutexGuard<'_, ()>>, Error> {
        if may_block() {
            return Ok(self.current.try_lock_for(STALLED_AFTER * WAITS_MAX));
        }
        for _ in 0..WAITS_MAX {
            if let Some(current) = self.current.try_lock_for(STALLED_AFTER) {
                return Ok(Some(current));
            }
            if self.holder.compare_exchange(LANE, STALLED_LANE, Relaxed, Relaxed) != Err(NO_LANE) {
                return Err(Error::WouldBlock);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_conflict() -> Turns {
        let turns = Turns::default();
        assert!(turns.take(|| true).unwrap().is_none());
        turns.note_conflict();
        turns
    }

    #[test]
    fn a_connection_leaves_a_turn_that_a_lane_keeps_to_the_lanes() {
        let turns = after_conflict();
        let elsewhere = |take: &(dyn Fn() -> bool + Sync)| {
            std::thread::scope(|scope| scope.spawn(take).join().unwrap())
        };
        lanes::run(|| {
            let turn = turns.take(|| true).unwrap().unwrap();
            assert!(turn.is_in_lane() && !may_block() && !turns.is_stalled());
            assert!(elsewhere(&|| matches!(turns.take(|| true), Err(Error::WouldBlock))));
            assert!(elsewhere(&|| lanes::run(|| matches!(turns.take(|| true), Ok(None)))));
            assert!(turns.is_stalled());
            drop(turn);
            assert!(may_block() && !turns.is_stalled());
        });
    }

    #[test]
    fn a_write_runs_out_of_turn_if_a_connection_keeps_it() {
        let turns = after_conflict();
        let turn = turns.take(|| true).unwrap().unwrap();
        assert!(!turn.is_in_lane());
        assert!(turns.take(|| true).unwrap().is_none() && !turns.is_stalled());
    }
}
