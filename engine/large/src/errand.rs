//! Runs one read or write at a time on another thread, while the caller works on the previous one.

use parking_lot::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

type Work<T> = Box<dyn FnOnce() -> T + Send>;
/// The lock only makes the receiver `Sync`.
type Channels<T> = (Sender<Work<T>>, Mutex<Receiver<T>>);

/// A thread that starts with its first work, and ends when this is dropped.
pub(crate) struct Errand<T> {
    thread: Option<Channels<T>>,
    is_away: bool,
    done: Option<T>,
}

impl<T: Send + 'static> Errand<T> {
    pub(crate) const fn new() -> Self {
        Self { thread: None, is_away: false, done: None }
    }

    /// Begins `work`, or does it here if there is no thread. Earlier work must be finished.
    pub(crate) fn begin(
        &mut self,
        may_start_thread: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) {
        if self.thread.is_none() && may_start_thread {
            let ((sender, works), (results, receiver)) = (channel::<Work<T>>(), channel());
            let serve = move || works.into_iter().try_for_each(|work| results.send(work()).ok());
            let started = std::thread::Builder::new().name("slotcask-io".to_owned()).spawn(serve);
            self.thread = started.ok().map(|_| (sender, Mutex::new(receiver)));
        }
        match &self.thread {
            Some((sender, _)) => {
                sender.send(Box::new(work)).expect("the thread ends only if its work panics");
                self.is_away = true;
            }
            None => self.done = Some(work()),
        }
    }

    /// Waits for the result of the last work; `None` if there is none.
    pub(crate) fn finish(&mut self) -> Option<T> {
        match &mut self.thread {
            Some((_, results)) if std::mem::take(&mut self.is_away) => {
                Some(results.get_mut().recv().expect("the thread ends only if its work panics"))
            }
            _ => self.done.take(),
        }
    }
}
