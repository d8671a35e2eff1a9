//! A line for the readers of a lock that a writer holds.

use parking_lot::Mutex;
use std::time::Duration;

/// Attempts before a reader joins the line. A writer that has its core needs less time.
const SPINS: u32 = 64;
/// A reader leaves the line after this time, and waits at the lock. Each reader before it may have to wait for a core.
const PATIENCE: Duration = Duration::from_millis(500);

/// Lets one reader at a time wait at a read-write lock.
///
/// A read-write lock wakes all its readers after each write. With more busy readers than cores, the writer then loses its
/// core to them, and gets a few writes a second. Here it wakes one reader, and each reader wakes the next.
#[derive(Debug, Default)]
pub struct ReaderLine(Mutex<()>);

impl ReaderLine {
    /// Takes a read lock whose first attempt has failed. `try_read` must not block, and `read` must wait for the lock.
    #[cold]
    #[inline(never)]
    pub fn wait<G>(&self, try_read: impl Fn() -> Option<G>, read: impl FnOnce() -> G) -> G {
        self.wait_for(PATIENCE, try_read, read)
    }

    fn wait_for<G>(
        &self,
        patience: Duration,
        try_read: impl Fn() -> Option<G>,
        read: impl FnOnce() -> G,
    ) -> G {
        for _ in 0..SPINS {
            std::hint::spin_loop();
            if let Some(guard) = try_read() {
                return guard;
            }
        }
        let _first = self.0.try_lock_for(patience);
        read()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::RwLock;
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

    #[test]
    fn a_reader_passes_a_line_that_stands_still() {
        let (lock, line) = (RwLock::new(1), ReaderLine::default());
        let _first = line.0.lock();
        assert_eq!(*line.wait(|| None, || lock.read()), 1);
    }

    #[test]
    fn one_reader_at_a_time_waits_at_the_lock() {
        const READERS: u32 = 16;
        let (lock, line) = (RwLock::new(0), ReaderLine::default());
        let (attempts, waiting) = (AtomicU32::new(0), AtomicU32::new(0));
        let try_read = || {
            let guard = lock.try_read();
            attempts.fetch_add(1, SeqCst);
            guard
        };
        let read = || {
            assert_eq!(waiting.fetch_add(1, SeqCst), 0);
            let guard = lock.read();
            waiting.fetch_sub(1, SeqCst);
            guard
        };
        std::thread::scope(|scope| {
            let mut written = lock.write();
            for _ in 0..READERS {
                scope.spawn(|| {
                    assert_eq!(*line.wait_for(Duration::from_secs(600), try_read, read), 1)
                });
            }
            while attempts.load(SeqCst) < READERS * SPINS {
                std::thread::yield_now();
            }
            *written = 1;
        });
    }
}
