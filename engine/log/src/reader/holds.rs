//! Holds, with which readers mark the part of the log that they still need.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A guard that marks the log as needed from a given sequence on.
///
/// A hold does not extend [`crate::LogConfig::history_size`]: history beyond that size is removed even if it is held,
/// and its readers get [`crate::Gone`]. A hold protects history only from the early removal on a full disk, which takes
/// unheld history first. Held history is removed only if a write or the next opening would otherwise have no segment,
/// or another shard lacks space.
#[derive(Debug)]
pub struct Hold {
    holds: Arc<Holds>,
    number: u64,
    /// Keeps recent flushes in memory while the hold exists.
    _interest: Arc<()>,
}

#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<Held>);

#[derive(Debug, Default)]
struct Held {
    next: u64,
    /// First held sequence, by number of the hold.
    from: BTreeMap<u64, u64>,
}

impl Holds {
    pub(crate) fn hold(self: &Arc<Self>, from: u64, interest: Arc<()>) -> Hold {
        let mut held = self.0.lock();
        let number = held.next;
        held.next += 1;
        held.from.insert(number, from);
        Hold { holds: self.clone(), number, _interest: interest }
    }

    /// First sequence that is held; `u64::MAX` if there are no holds.
    pub(crate) fn oldest(&self) -> u64 {
        self.0.lock().from.values().copied().min().unwrap_or(u64::MAX)
    }
}

impl Hold {
    /// Changes the first held sequence to `from`.
    pub fn move_to(&self, from: u64) {
        self.holds.0.lock().from.insert(self.number, from);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.holds.0.lock().from.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_hold_counts_until_it_is_dropped() {
        let holds = Arc::new(Holds::default());
        let (first, second) = (holds.hold(10, Arc::default()), holds.hold(20, Arc::default()));
        assert_eq!(holds.oldest(), 10);
        first.move_to(30);
        assert_eq!(holds.oldest(), 20);
        drop(second);
        assert_eq!(holds.oldest(), 30);
        drop(first);
        assert_eq!(holds.oldest(), u64::MAX);
    }
}
