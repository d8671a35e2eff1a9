//! Keeps the time of a copy at that of its leader, because the leader's time has set all expiry times.
//!
//! A copy that is behind skips forward. A store's time never goes back, so a copy that is ahead of both its leader and
//! the wall clock is made anew. Otherwise it would hide the leader's values early, and remove them after a promotion.

use crate::store::StoreInner;
use parking_lot::Mutex;
use std::time::Duration;

/// A copy does not skip shorter times, so that ordinary clocks leave it at the wall clock.
const SKIP_MIN_MS: u64 = 1000;
/// A copy may be this far ahead.
const AHEAD_MAX_MS: u64 = 5000;

/// A time that the leader has reported, and the earliest moment of that report by the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct LeaderTime(Mutex<Option<(u64, Duration)>>);

impl LeaderTime {
    pub(super) fn note(&self, time_ms: u64, since: Duration) {
        *self.0.lock() = Some((time_ms, since));
    }

    /// The latest time that the leader can have now.
    fn latest_ms(&self, store: &StoreInner) -> Option<u64> {
        let (time_ms, since) = (*self.0.lock())?;
        Some(
            time_ms.saturating_add(
                store.env.clock.monotonic().saturating_sub(since).as_millis() as u64
            ),
        )
    }

    /// Moves the time of `store` to `reached_ms`, which the leader has passed. Old records may have a time that the
    /// leader has reset since, so its report is the limit.
    pub(super) fn pass_on(&self, store: &StoreInner, reached_ms: u64) {
        let least_ms = store.now_ms().saturating_add(SKIP_MIN_MS);
        if reached_ms > least_ms
            && let Some(time_ms) = self.latest_ms(store).filter(|latest_ms| *latest_ms > least_ms)
        {
            store.timer.skip_to(&store.env, time_ms.min(reached_ms));
        }
    }

    /// True if only a new copy can have the leader's time.
    pub(super) fn is_overtaken_by(&self, store: &StoreInner) -> bool {
        let now_ms = store.now_ms().saturating_sub(AHEAD_MAX_MS);
        self.latest_ms(store).is_some_and(|latest_ms| now_ms > latest_ms)
            && store.timer.lead_ms(&store.env) > AHEAD_MAX_MS
    }
}
