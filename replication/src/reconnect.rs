//! The delay before a follower reconnects.

use std::time::Duration;

/// The first delay, and the delay after a session in which the leader answered.
pub const RECONNECT_MIN: Duration = Duration::from_secs(1);
/// Maximum delay.
pub const RECONNECT_MAX: Duration = Duration::from_secs(30);

/// A delay that doubles from [`RECONNECT_MIN`] to [`RECONNECT_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconnect {
    next: Duration,
}

impl Default for Reconnect {
    fn default() -> Self {
        Self { next: RECONNECT_MIN }
    }
}

impl Reconnect {
    /// Returns the delay after a session. `healthy` resets the delay. Set it if the leader has answered, or if the
    /// leader is down and may return at any time. `random` shortens the delay by up to a half, so that the followers of
    /// a restarted leader do not all connect at once.
    pub fn wait(&mut self, healthy: bool, random: u32) -> Duration {
        if healthy {
            self.next = RECONNECT_MIN;
        }
        let wait = self.next;
        self.next = (wait * 2).min(RECONNECT_MAX);
        wait - (wait / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_a_limit_and_start_over_after_a_healthy_session() {
        let mut reconnect = Reconnect::default();
        let waits: Vec<u64> = (0..7).map(|_| reconnect.wait(false, 0).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(reconnect.wait(true, 0), RECONNECT_MIN);
        assert_eq!(reconnect.wait(false, 0), 2 * RECONNECT_MIN);
    }

    #[test]
    fn chance_takes_at_most_a_half() {
        assert_eq!(Reconnect::default().wait(false, u32::MAX), RECONNECT_MIN / 2);
    }
}
