//! Relates the store's time to the machine's clock.
//!
//! The store's time never goes back. After a clock that was ahead, it stays ahead by a fixed *lead*. Expiry times lie in
//! rows, keys and values, so none can be shifted: the lead stays with the data, and dates are converted.

use super::Store;
use crate::health::{CLOCK_OFF_MS, Health};
use slotcask_shard::{LEAD_ADVICE, TIME_AHEAD_MS};
use std::time::{SystemTime, UNIX_EPOCH};

impl Store {
    /// Converts a date of the machine's clock to the store's time, which `expire_at` and
    /// [`WriteOptions::deadline_ms`](crate::WriteOptions::deadline_ms) take. Both count milliseconds since 1970. They
    /// differ after the clock was set back by more than a second, because the store's time never goes back.
    ///
    /// ```
    /// use std::time::{Duration, SystemTime};
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// let offers = store.map::<String, u32>("offers")?;
    /// offers.put("tea", &20)?;
    /// let end = SystemTime::now() + Duration::from_secs(3600);
    /// offers.expire_at("tea", store.time_of(end))?;
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub fn time_of(&self, date: SystemTime) -> u64 {
        let date_ms = date.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
        u64::try_from(date_ms).unwrap_or(u64::MAX).saturating_add(self.clock_lead_ms())
    }

    /// Returns how far the store's time is ahead of the clock, or 0 up to a second. A server
    /// adds it to the dates of its clients.
    #[doc(hidden)]
    #[must_use]
    pub fn clock_lead_ms(&self) -> u64 {
        self.inner.timer.lead_ms(&self.inner.env)
    }

    /// Returns how far the clock is ahead of the store's time; `None` if that time comes from elsewhere, as for a copy or
    /// a member.
    fn clock_offset_ms(&self) -> Option<i64> {
        let store = &self.inner;
        let is_own = !self.is_copy()
            && !store.options.is_time_driven
            && !store.read_only
            && store.timer.omitted.is_none();
        is_own.then(|| store.env.clock.wall_ms().wrapping_sub(store.now_ms()).cast_signed())
    }

    /// Logs that a store which has just been opened is ahead of the clock. Recovery has warned of a longer lead.
    pub(super) fn log_lead(&self) {
        let unsaid = -TIME_AHEAD_MS.cast_signed()..-CLOCK_OFF_MS;
        if let Some(offset_ms) = self.clock_offset_ms().filter(|it| unsaid.contains(it)) {
            let seconds = (offset_ms.unsigned_abs() + 500) / 1000;
            tracing::warn!("the clock is {seconds} s behind the store's time. {LEAD_ADVICE}");
        }
    }

    /// Adds a problem if the clock differs from the store's time, unless the program has accepted that lead.
    pub(super) fn judge_clock(&self, health: &mut Health) {
        let Some(offset_ms) = self.clock_offset_ms() else { return };
        let converts = self.inner.options.converts_dates;
        let new_ms = offset_ms.saturating_add_unsigned(self.inner.timer.marks.found_lead_ms);
        if converts && new_ms.saturating_abs() <= CLOCK_OFF_MS {
            health.clock_offset_ms = offset_ms;
            return;
        }
        let next = match (offset_ms > 0, converts) {
            (true, _) => "set the clock. If it is right, restart, so that the store follows it",
            (false, true) => {
                "set the clock. If it is right, restart, so that the store keeps the difference"
            }
            (false, false) => {
                "set the clock. If it is right, convert dates with `Store::time_of`, and open the store with `Options::converts_dates`"
            }
        };
        health.compare_clock(offset_ms, "the store's time, by which keys expire", next);
    }
}
