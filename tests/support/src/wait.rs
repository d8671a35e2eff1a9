//! Waits with a limit, for conditions and for futures.

use slotcask_io::{Clock, SystemClock};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// The limit of a wait that must succeed.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Repeats `look` until it returns true.
#[track_caller]
pub fn until(what: &str, mut look: impl FnMut() -> bool) {
    let clock = SystemClock::new();
    while !look() {
        assert!(clock.monotonic() < PATIENCE, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Sets a flag when it is dropped, also by a panic, so that the threads of a scope end.
pub struct Stop<'a>(pub &'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns a waker that calls `wake`.
pub fn waker(wake: impl Fn() + Send + Sync + 'static) -> Waker {
    struct Calling<F>(F);
    impl<F: Fn()> Wake for Calling<F> {
        fn wake(self: Arc<Self>) {
            self.0();
        }
    }
    Arc::new(Calling(wake)).into()
}

/// Runs a future on this thread, without a runtime.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    block_on_beside(future, || ())
}

/// Polls a future only when it was woken, and calls `meanwhile` each time that it is pending.
pub fn block_on_beside<T>(future: impl Future<Output = T>, mut meanwhile: impl FnMut()) -> T {
    let (bell, rung) = mpsc::channel();
    let (waker, mut future) = (waker(move || _ = bell.send(())), pin!(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        meanwhile();
        rung.recv_timeout(PATIENCE).expect("the future is woken");
    }
}
