//! Writers take turns on a shard where they are slower together than one alone (Dice: Malthusian Locks, 2017).
//!
//! Each put moves the end of the log and the state of its table to its processor. On some machines that takes longer than
//! the put. A writer that keeps meeting others therefore stands aside for some microseconds, and compares the shard's rate
//! with and without it. If the shard is clearly faster without it, the writer sleeps for one turn.
//!
//! Most of the time of a put is spent waiting for memory. A writer that has met others therefore reads its row before it
//! tries the lock, so that the waits of all writers overlap.

use crate::apply::{ShardGuard, WaitPolicy};
use crate::shard::Shard;
use std::cell::Cell;
use std::time::Duration;

/// Meetings are in a row if at most this many records lie between them. Writers that wait for the disk, or that use
/// many shards, meet less often.
const GAP_MAX: u64 = 8;
/// A writer compares the rates after this many meetings in a row.
const MEETINGS: u32 = 32;
/// If it was of use, it ignores this many further meetings.
const MEETINGS_IGNORED: u32 = 1024;
/// It stands aside for at most this long, and for at most this many spins, because a simulated clock stands still.
const ASIDE: Duration = Duration::from_micros(20);
const SPINS_MAX: u32 = 1000;
const TURN: Duration = Duration::from_millis(1);
/// After a writer has found the lock taken, this many of its puts read their row before they try the lock.
const CROWDED_PUTS: u32 = 256;

/// The last sequence of a shard at a time.
type Mark = (u64, Duration);

/// The meetings of a thread with other writers.
#[derive(Debug, Clone, Copy)]
struct Meetings {
    /// The sequence at the last one.
    last: u64,
    in_a_row: u32,
    to_ignore: u32,
    /// The start of the row.
    since: Mark,
}

thread_local! {
    /// Number of further puts for which this thread expects to meet other writers.
    static CROWDED: Cell<u32> = const { Cell::new(0) };
    static MET: Cell<Meetings> =
        const { Cell::new(Meetings { last: 0, in_a_row: 0, to_ignore: 0, since: (0, Duration::ZERO) }) };
}

impl Meetings {
    /// Counts a meeting. Returns the start of the row if the writer should now compare the rates.
    fn count(&mut self, sequence: u64, now: impl FnOnce() -> Duration) -> Option<Mark> {
        let is_near = sequence.wrapping_sub(std::mem::replace(&mut self.last, sequence)) <= GAP_MAX;
        self.to_ignore = self.to_ignore.saturating_sub(1);
        self.in_a_row =
            if is_near && self.to_ignore == 0 { self.in_a_row % MEETINGS + 1 } else { 0 };
        if self.in_a_row == 1 {
            self.since = (sequence, now());
        }
        (self.in_a_row == MEETINGS).then_some(self.since)
    }
}

/// Returns whether the rate from `aside` to `end` is a tenth above that from `start` to `aside`.
fn is_faster_alone(start: Mark, aside: Mark, end: Mark) -> bool {
    let records = |from: Mark, to: Mark| u128::from(to.0.saturating_sub(from.0));
    let nanos = |from: Mark, to: Mark| to.1.saturating_sub(from.1).as_nanos();
    records(aside, end) * nanos(start, aside) * 10 > records(start, aside) * nanos(aside, end) * 11
}

impl Shard {
    /// Takes the shard lock for a put. `touch` reads the memory that the put will change.
    #[inline(always)]
    pub fn lock_in_turn(&self, policy: WaitPolicy, touch: impl FnOnce()) -> ShardGuard<'_> {
        if let Some(left) = CROWDED.get().checked_sub(1) {
            CROWDED.set(left);
            touch();
        }
        self.try_lock().unwrap_or_else(|| self.lock_behind_others(policy))
    }

    #[inline(never)]
    fn lock_behind_others(&self, policy: WaitPolicy) -> ShardGuard<'_> {
        CROWDED.set(CROWDED_PUTS);
        if policy != WaitPolicy::None {
            self.give_way();
        }
        self.lock()
    }

    /// Called by a writer that has found the lock taken. Sleeps for a turn if the shard is faster without this thread.
    fn give_way(&self) {
        let (changes, clock, mut met) = (self.log.changes(), &self.env.clock, MET.get());
        if let Some(start) = met.count(changes.sequence(), || clock.monotonic()) {
            let aside = (met.last, clock.monotonic());
            for _ in (0..SPINS_MAX).take_while(|_| clock.monotonic() < aside.1 + ASIDE) {
                std::hint::spin_loop();
            }
            match is_faster_alone(start, aside, (changes.sequence(), clock.monotonic())) {
                true => std::thread::sleep(TURN),
                false => met.to_ignore = MEETINGS_IGNORED,
            }
        }
        MET.set(met);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_row_of_near_meetings_leads_to_a_comparison() {
        let comparisons = |gap: u64, to_ignore| {
            let mut met = Meetings { to_ignore, ..MET.get() };
            (1..=320).filter_map(|at| met.count(at * gap, || Duration::ZERO)).count()
        };
        assert_eq!([comparisons(2, 0), comparisons(64, 0), comparisons(2, 200)], [10, 0, 3]);
    }

    #[test]
    fn a_writer_gives_way_only_if_the_others_are_clearly_faster_without_it() {
        let at = |sequence, micros| (sequence, Duration::from_micros(micros));
        let gives_way = |records: u64| is_faster_alone(at(0, 0), at(60, 60), at(60 + records, 80));
        assert_eq!([0, 10, 22, 30].map(gives_way), [false, false, false, true]);
        assert!(!is_faster_alone(at(0, 0), at(60, 0), at(99, 0)), "the clock stands still");
    }
}
