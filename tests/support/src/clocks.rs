//! Clocks for tests that the simulator's clock does not serve.

use slotcask_io::Clock;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A clock in milliseconds. Unlike the simulator's, it does not move when it is read.
#[derive(Debug, Default)]
pub struct Still(pub AtomicU64);

impl Clock for Still {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.0.load(Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        1_700_000_000_000 + self.0.load(Relaxed)
    }
}

/// Wraps a clock, so that the reading thread calls `hook` before each reading of the monotonic time.
pub fn hook_clock(
    clock: Arc<dyn Clock>,
    hook: impl Fn() + Send + Sync + 'static,
) -> Arc<dyn Clock> {
    Arc::new(Hooked(clock, Box::new(hook)))
}

/// Wraps a clock, and counts the readings of its monotonic time.
pub fn count_readings(clock: Arc<dyn Clock>) -> (Arc<dyn Clock>, Arc<AtomicU64>) {
    let count = Arc::<AtomicU64>::default();
    let own = count.clone();
    (hook_clock(clock, move || _ = own.fetch_add(1, Relaxed)), count)
}

struct Hooked(Arc<dyn Clock>, Box<dyn Fn() + Send + Sync>);

impl fmt::Debug for Hooked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Clock for Hooked {
    fn monotonic(&self) -> Duration {
        self.1();
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn wall(&self) -> Duration {
        self.0.wall()
    }
}
