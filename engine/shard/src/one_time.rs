//! Lets a series of reads judge expiry by one time.

use std::cell::Cell;

/// The time of this thread's reads.
#[derive(Debug, Clone, Copy)]
enum Time {
    /// Each read asks the clock.
    Running,
    /// The next read asks the clock, and fixes the time.
    Due,
    /// The time is fixed, in milliseconds since 1970.
    Fixed(u64),
}

thread_local! {
    static TIME: Cell<Time> = const { Cell::new(Time::Running) };
}

/// Runs `read` with the store's time fixed at `time_ms`, on this thread only. If `time_ms` is `None`, the first look at
/// the clock sets it. `read` must use only one store, and must not write to it.
#[inline]
pub fn at_one_time<T>(time_ms: &mut Option<u64>, read: impl FnOnce() -> T) -> T {
    struct Restore<'a>(Time, &'a mut Option<u64>);
    impl Drop for Restore<'_> {
        #[inline]
        fn drop(&mut self) {
            if let Time::Fixed(time_ms) = TIME.replace(self.0) {
                *self.1 = Some(time_ms);
            }
        }
    }
    let _restore = Restore(TIME.replace(time_ms.map_or(Time::Due, Time::Fixed)), time_ms);
    read()
}

/// Returns the fixed time of this thread, or else the time of `clock`.
#[inline]
pub(crate) fn now_ms(clock: impl FnOnce() -> u64) -> u64 {
    match TIME.get() {
        Time::Running => clock(),
        Time::Fixed(time_ms) => time_ms,
        Time::Due => {
            let time_ms = clock();
            TIME.set(Time::Fixed(time_ms));
            time_ms
        }
    }
}
