//! Keeps history beyond its size limit, for readers that would otherwise need a full copy of the
//! shard.

use parking_lot::Mutex;
use slotcask_io::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A guard that keeps the log from a given sequence on, until the guard is dropped or expires. The oldest segments are
/// still removed if the disk has no room for new segments.
#[derive(Debug)]
pub struct Keeping {
    keeps: Arc<Keeps>,
    number: u64,
}

#[derive(Debug)]
pub(crate) struct Keeps {
    clock: Arc<dyn Clock>,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    next: u64,
    /// The active guards by number: each one's first kept sequence, and its expiry on the monotonic
    /// clock.
    from: BTreeMap<u64, (u64, Duration)>,
}

impl Keeps {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, kept: Mutex::default() }
    }

    pub(crate) fn keep(self: &Arc<Self>, from: u64) -> Keeping {
        let mut kept = self.kept.lock();
        kept.next += 1;
        let number = kept.next;
        kept.from.insert(number, (from, Duration::MAX));
        Keeping { keeps: Arc::clone(self), number }
    }

    /// Keeps the whole log and history for this duration, instead of that of an earlier call.
    pub(crate) fn keep_all_for(&self, time: Duration) {
        let until = self.clock.monotonic().saturating_add(time);
        // The numbers of guards begin at 1.
        self.kept.lock().from.insert(0, (0, until));
    }

    /// First kept sequence; `u64::MAX` if nothing is kept.
    pub(crate) fn oldest(&self) -> u64 {
        let now = self.clock.monotonic();
        let mut kept = self.kept.lock();
        kept.from.retain(|_, (_, until)| *until > now);
        kept.from.values().map(|(from, _)| *from).min().unwrap_or(u64::MAX)
    }
}

impl Keeping {
    /// Changes the first kept sequence to `from`.
    pub fn move_to(&self, from: u64) {
        if let Some((kept, _)) = self.keeps.kept.lock().from.get_mut(&self.number) {
            *kept = from;
        }
    }

    /// Makes the guard expire after `time`, replacing any earlier setting. Returns false if it has
    /// already expired.
    pub fn end_in(&self, time: Duration) -> bool {
        let end = self.keeps.clock.monotonic().saturating_add(time);
        let mut kept = self.keeps.kept.lock();
        kept.from.get_mut(&self.number).map(|(_, until)| *until = end).is_some()
    }

    /// Returns whether the guard has expired.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        let now = self.keeps.clock.monotonic();
        self.keeps.kept.lock().from.get(&self.number).is_none_or(|(_, until)| *until <= now)
    }
}

impl Drop for Keeping {
    fn drop(&mut self) {
        self.keeps.kept.lock().from.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::{SimOptions, sim_env};

    #[test]
    fn what_is_kept_moves_on_and_ends() {
        let (env, _) = sim_env(1, SimOptions::default());
        let keeps = Arc::new(Keeps::new(env.clock));
        let (first, second) = (keeps.keep(10), keeps.keep(20));
        assert_eq!(keeps.oldest(), 10);
        first.move_to(30);
        assert_eq!(keeps.oldest(), 20);
        assert!(second.end_in(Duration::ZERO));
        assert!(second.has_ended() && !first.has_ended());
        assert_eq!(keeps.oldest(), 30);
        assert!(!second.end_in(Duration::from_secs(1)), "it had ended");
        drop(first);
        assert_eq!(keeps.oldest(), u64::MAX);
    }
}
