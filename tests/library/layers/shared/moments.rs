//! Drops a future at each moment of its life: before its first poll, after each pending poll, and after each wake.

use super::db::backing::Pool;
use super::until;
use slotcask_testing::wait::waker;
use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Waker};

/// A future that the test polls by hand.
pub struct Task<'a, T>(Pin<Box<dyn Future<Output = T> + Send + 'a>>, Arc<AtomicBool>, Waker);

impl<'a, T> Task<'a, T> {
    pub fn new(future: impl Future<Output = T> + Send + 'a) -> Self {
        let is_woken = Arc::new(AtomicBool::new(true));
        Self(Box::pin(future), Arc::clone(&is_woken), waker(move || is_woken.store(true, SeqCst)))
    }

    pub fn is_woken(&self) -> bool {
        self.1.load(SeqCst)
    }

    /// Polls the future if it is new or was woken.
    pub fn step(&mut self) -> Option<T> {
        self.1.swap(false, SeqCst).then_some(())?;
        match self.0.as_mut().poll(&mut Context::from_waker(&self.2)) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }

    /// Polls the future until it waits without any work in the pool.
    pub fn parked(mut self, pool: &Pool) -> Self {
        until("a future that waits", || {
            assert!(self.step().is_none(), "the future did not wait");
            pool.is_idle() && !self.is_woken()
        });
        self
    }
}

/// The moment at which one future is dropped.
pub struct Moment<'a> {
    pool: &'a Pool,
    /// Counts the polls, and the wakes between them.
    pub number: u32,
    has_completed: Cell<bool>,
}

/// Runs `case` for each moment. `future` is the file and the name by which the scan of the sources finds this row.
pub fn each_moment(future: &str, pool: &Pool, mut case: impl FnMut(&Moment<'_>)) {
    // Quick work can save a poll, so one complete run does not prove that no later moment exists.
    let mut completions = 0;
    for number in 0..200 {
        println!("{future}, dropped at moment {number}");
        let moment = Moment { pool, number, has_completed: false.into() };
        case(&moment);
        completions = if moment.has_completed.get() { completions + 1 } else { 0 };
        if completions == 3 {
            return;
        }
    }
    panic!("{future} never completes");
}

impl Moment<'_> {
    pub const fn is_polled(&self) -> bool {
        self.number > 0
    }

    /// Drops `future` at this moment, or returns its output if it completes earlier. Calls `event` once: when the future
    /// waits for it, or else at the end.
    pub fn interrupt<T>(
        &self,
        future: impl Future<Output = T> + Send,
        event: impl FnOnce(),
    ) -> Option<T> {
        let (mut task, mut event) = (Task::new(future), Some(event));
        let output = (0..self.number).find_map(|step| {
            if step % 2 == 0 {
                return task.step();
            }
            until("a wake", || {
                event
                    .take_if(|_| self.pool.is_idle() && !task.is_woken())
                    .into_iter()
                    .for_each(|it| it());
                task.is_woken()
            });
            None
        });
        drop(task);
        event.into_iter().for_each(|it| it());
        self.has_completed.set(output.is_some());
        output
    }

    /// As [`Moment::interrupt`], and waits for the work that the future has left behind.
    pub fn cut_beside<T>(
        &self,
        future: impl Future<Output = T> + Send,
        event: impl FnOnce(),
    ) -> Option<T> {
        let output = self.interrupt(future, event);
        until("an idle pool", || self.pool.is_idle());
        output
    }

    /// As [`Moment::cut_beside`], for a future that needs no event and must not fail.
    pub fn cut<T, E: std::fmt::Debug>(
        &self,
        future: impl Future<Output = Result<T, E>> + Send,
    ) -> Option<T> {
        self.cut_beside(future, || ()).map(Result::unwrap)
    }
}
