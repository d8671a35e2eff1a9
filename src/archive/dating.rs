//! Converts the times of a store to those of the wall clock, by which people ask for restores.
//!
//! The store's time runs steadily, and never goes back. So it differs from a clock that was wrong and has been set.

use crate::store::StoreInner;
use parking_lot::Mutex;

/// The dates ignore smaller steps of the wall clock, in milliseconds.
const STEP_MS_MIN: u64 = 250;

/// The difference between the wall clock and a store.
#[derive(Debug, Default)]
pub(super) struct Dating(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The milliseconds by which the wall clock is ahead.
    offset_ms: i64,
    /// The store's time at which the last step of the wall clock was noticed; 0 without a step.
    stepped_ms: u64,
    is_known: bool,
}

impl Dating {
    /// Returns the current date, and follows a step of the wall clock.
    pub(super) fn now_ms(&self, store: &StoreInner) -> u64 {
        let (mut state, clock) = (self.0.lock(), &store.env.clock);
        // With two readings, a pause of this thread cannot look like a step.
        let (before_ms, own_ms, after_ms) = (clock.wall_ms(), store.now_ms(), clock.wall_ms());
        let own_ms = own_ms + store.timer.omitted.unwrap_or_default().as_millis() as u64;
        let near = before_ms.saturating_sub(STEP_MS_MIN)..=after_ms.saturating_add(STEP_MS_MIN);
        if !near.contains(&own_ms.saturating_add_signed(state.offset_ms)) {
            state.offset_ms = after_ms.wrapping_sub(own_ms).cast_signed();
            state.stepped_ms = if state.is_known { own_ms } else { 0 };
        }
        state.is_known = true;
        own_ms.saturating_add_signed(state.offset_ms)
    }

    /// Returns the milliseconds that turn a time of the store into a date.
    pub(super) fn offset_ms(&self) -> i64 {
        self.0.lock().offset_ms
    }

    /// Returns the date of the last step, or else of the store's opening.
    pub(super) fn steady_since_ms(&self, store: &StoreInner) -> u64 {
        let (state, opened_ms) = (self.0.lock(), store.timer.base.as_millis() as u64);
        state.stepped_ms.max(opened_ms).saturating_add_signed(state.offset_ms)
    }
}
