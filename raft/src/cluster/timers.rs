//! Timeouts that many requests share, and that any runtime can await.
//!
//! A `Sleep` needs a runtime with timers, and panics if it is polled after the end of that runtime.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The timeouts that begin within this time share a timer, so they may end that much later.
const STEP: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Timers {
    pub limit: Duration,
    /// The newest timer, with its start. It ends by closing the channel.
    newest: Mutex<Option<(Instant, watch::Receiver<()>)>>,
}

impl Timers {
    pub(crate) const fn new(limit: Duration) -> Self {
        Self { limit, newest: Mutex::new(None) }
    }

    /// Returns a future that ends when the limit has passed since `now`, or when the current runtime ends.
    pub(crate) fn start(&self, now: Instant) -> impl Future<Output = ()> + use<> {
        let mut newest = self.newest.lock();
        newest.take_if(|(began, _)| now > *began + STEP);
        let (_, timer) = newest.get_or_insert_with(|| {
            let ((sender, receiver), time) = (watch::channel(()), self.limit.saturating_add(STEP));
            tokio::spawn(async move {
                tokio::select! {
                    () = sleep(time) => {}
                    () = sender.closed() => {}
                }
            });
            (now, receiver)
        });
        let mut timer = timer.clone();
        async move { while timer.changed().await.is_ok() {} }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn a_timeout_ends_with_its_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let (timers, inside) = (Timers::new(Duration::MAX), runtime.enter());
        let mut timeout = Box::pin(timers.start(Instant::now()));
        drop(inside);
        runtime.block_on(tokio::task::yield_now());
        let mut context = Context::from_waker(Waker::noop());
        assert!(timeout.as_mut().poll(&mut context).is_pending());
        drop(runtime);
        assert!(timeout.as_mut().poll(&mut context).is_ready());
    }
}
