//! The timeouts of futures. One thread serves all of them.

use super::{IDLE_MAX, Pool, Shared, survive};
use parking_lot::MutexGuard;
use slotcask_io::Clock;
use slotcask_shard::{Error, Result};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// The time and the number of an alarm.
type Key = (Duration, u64);

#[derive(Default)]
pub(super) struct Alarms {
    due: BTreeMap<Key, Waker>,
    count: u64,
    has_thread: bool,
}

/// A waker that is called at its time, unless this is dropped before.
pub(crate) struct Alarm<'a>(&'a Pool, Key);

impl Pool {
    /// Wakes `waker` at the time `at`.
    pub(crate) fn alarm(&self, at: Duration, waker: &Waker) -> Result<Alarm<'_>> {
        self.0.set_alarm(at, waker.clone()).map(|key| Alarm(self, key))
    }

    /// Completes after `time`.
    ///
    /// # Errors
    /// If the thread for alarms cannot be started.
    pub async fn sleep(&self, time: Duration) -> Result<()> {
        let never = std::future::pending::<Result<()>>();
        self.until(self.now().saturating_add(time), never).await.map(drop)
    }

    /// Awaits `future`. At the time `at`, drops it and returns `None`.
    pub(crate) async fn until<T, E: From<Error>>(
        &self,
        at: Duration,
        future: impl Future<Output = std::result::Result<T, E>>,
    ) -> std::result::Result<Option<T>, E> {
        let (mut future, mut alarm) = (pin!(future), None);
        std::future::poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(result.map(Some)),
            Poll::Pending if self.now() >= at => Poll::Ready(Ok(None)),
            Poll::Pending => {
                alarm.replace(self.alarm(at, context.waker())?);
                Poll::Pending
            }
        })
        .await
    }
}

impl Shared {
    pub(super) fn set_alarm(self: &Arc<Self>, at: Duration, waker: Waker) -> Result<Key> {
        let mut alarms = self.alarms.lock();
        if !alarms.has_thread {
            self.start("slotcask-alarm", |shared| shared.ring())?;
            alarms.has_thread = true;
        }
        alarms.count += 1;
        let key = (at, alarms.count);
        if alarms.due.first_key_value().is_none_or(|(first, _)| key < *first) {
            self.has_alarm.notify_one();
        }
        alarms.due.insert(key, waker);
        Ok(key)
    }

    fn ring(&self) {
        let mut alarms = self.alarms.lock();
        loop {
            let now = self.clock.monotonic();
            let left = match alarms.due.first_entry() {
                Some(first) if first.key().0 <= now => {
                    let waker = first.remove();
                    MutexGuard::unlocked(&mut alarms, || survive(|| waker.wake()));
                    continue;
                }
                Some(first) => first.key().0 - now,
                None => IDLE_MAX,
            };
            let is_late = self.has_alarm.wait_for(&mut alarms, left.min(IDLE_MAX)).timed_out();
            if is_late && alarms.due.is_empty() {
                alarms.has_thread = false;
                return;
            }
        }
    }
}

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        let waker = self.0.0.alarms.lock().due.remove(&self.1);
        drop(waker);
    }
}
