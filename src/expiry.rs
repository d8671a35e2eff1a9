//! Expiry of values, as reads return it.

use slotcask_format::LeaseId;
use std::time::Duration;

/// When the value of a key expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// The value has no expiry time. It may be attached to a lease.
    Never,
    /// The value expires at a fixed time.
    At {
        /// The store's time of the expiry, in milliseconds since 1970.
        deadline_ms: u64,
        /// Time remaining at the moment of the read, in whole milliseconds; never zero.
        left: Duration,
    },
}

impl Expiry {
    /// Expiry of a live value with this expiry time.
    pub(crate) fn of(deadline_ms: Option<u64>, now_ms: impl FnOnce() -> u64) -> Self {
        match deadline_ms {
            Some(deadline_ms) if LeaseId::of_deadline(deadline_ms).is_none() => {
                // The value was live a moment ago, so at least a millisecond is reported.
                let left = deadline_ms.saturating_sub(now_ms()).max(1);
                Self::At { deadline_ms, left: Duration::from_millis(left) }
            }
            _ => Self::Never,
        }
    }

    /// Expiry time in milliseconds since 1970, if there is one.
    #[must_use]
    pub const fn deadline_ms(&self) -> Option<u64> {
        match self {
            Self::Never => None,
            Self::At { deadline_ms, .. } => Some(*deadline_ms),
        }
    }

    /// Time remaining at the moment of the read, if there is an expiry time.
    #[must_use]
    pub const fn left(&self) -> Option<Duration> {
        match self {
            Self::Never => None,
            Self::At { left, .. } => Some(*left),
        }
    }
}

/// Moves an expiry time by `delay_ms`. The deadline of a lease, and other times beyond all clocks, stay as they are.
#[must_use]
#[inline]
pub const fn delayed(deadline_ms: u64, delay_ms: u64) -> u64 {
    if deadline_ms < 1 << 62 { deadline_ms.saturating_add(delay_ms) } else { deadline_ms }
}
