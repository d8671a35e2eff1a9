//! Dates of clients follow the clock, and expiry times follow the store's time, which never goes back.
//!
//! After a clock that was ahead, a single store stays ahead by a fixed *lead*. The server adds the lead to each date that
//! it gets, and subtracts it from each that it shows. A cluster's time instead stands still until the clocks reach it, so
//! its later dates are right, and it refuses the earlier ones.

use super::{Keyspace, Until};
use crate::error::CommandError;
use slotcask_rdb::{Consumer, Item};
use std::ops::Range;
use std::time::UNIX_EPOCH;

/// The largest lead of a cluster's time that counts as normal. A leader's clock, and that of the one before it, may each be
/// 2 seconds off.
const LEAD_MAX_MS: u64 = 5000;

/// Converts between dates and expiry times.
#[derive(Debug, Clone, Copy)]
pub struct Lead(u64);

impl Lead {
    /// The expiry time for a date. It stays below the numbers that name leases.
    pub fn to_time(self, date_ms: u64) -> u64 {
        date_ms.saturating_add(self.0).min(date_ms.max(i64::MAX as u64))
    }

    /// The date of an expiry time. A dump has no date 0.
    pub fn to_date(self, time_ms: u64) -> u64 {
        time_ms.saturating_sub(self.0).max(1)
    }

    /// Calls `f` with an item of a dump and its expiry time, after `how` has converted all their times.
    pub fn convert<T>(
        self,
        how: fn(Self, u64) -> u64,
        (item, expires_at_ms): (Item<'_>, Option<u64>),
        f: impl FnOnce(Item<'_>, Option<u64>) -> T,
    ) -> T {
        let (Item::Group(group), 1..) = (item, self.0) else {
            return f(item, expires_at_ms.map(|it| how(self, it)));
        };
        let mut group = group.clone();
        for Consumer { seen_at_ms, active_at_ms, pending, .. } in &mut group.consumers {
            let deliveries = pending.iter_mut().map(|it| &mut it.delivered_at_ms);
            for time in deliveries.chain([seen_at_ms, active_at_ms]).filter(|it| **it > 0) {
                *time = how(self, *time as u64) as i64;
            }
        }
        f(Item::Group(&group), None)
    }
}

impl Keyspace {
    pub(crate) fn lead(&self) -> Lead {
        Lead(self.store().clock_lead_ms())
    }

    /// Converts the date in the option of a command.
    pub(crate) fn dated(&self, until: Until) -> Until {
        match until {
            Until::At(date_ms @ 1..) => Until::At(self.lead().to_time(date_ms)),
            other => other,
        }
    }

    /// The future dates that a cluster with the time `now_ms` has passed.
    pub(crate) fn early_dates(&self, now_ms: u64) -> Option<Range<u64>> {
        let cluster = self.feature.cluster.as_ref()?;
        let early =
            |clock_ms: u64| (clock_ms + LEAD_MAX_MS < now_ms).then_some(clock_ms + 1..now_ms);
        let own_ms = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64);
        // The clocks of the majority count. An offset needs a lock, so only a lead asks for it.
        early(own_ms)
            .and_then(|_| early(own_ms.saturating_add_signed(-cluster.status().clock_offset_ms)))
    }

    /// Returns whether an expiry time from a client has passed at `now_ms`.
    ///
    /// # Errors
    /// If it has passed only because a cluster's time is ahead of the clocks.
    pub(crate) fn has_passed(&self, at_ms: u64, now_ms: u64) -> Result<bool, CommandError> {
        match (at_ms < now_ms).then(|| self.early_dates(now_ms)).flatten() {
            Some(early) if early.contains(&at_ms) => Err(CommandError::Text(format!(
                "ERR the cluster's time is {} seconds ahead of its clocks, and past this expiry time: give a time to live instead, or wait until the clocks reach that time",
                (early.end - early.start) / 1000
            ))),
            _ => Ok(at_ms <= now_ms),
        }
    }
}
