//! Runs one read or write at a time on another thread, while the caller works on the previous one.

use crossbeam::channel::{Receiver, Sender, unbounded};

type Work<T> = Box<dyn FnOnce() -> T + Send>;

/// A thread that starts with its first work, and ends when this is dropped.
pub(crate) struct Errand<T> {
    thread: Option<(Sender<Work<T>>, Receiver<T>)>,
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
            let ((sender, works), (results, receiver)) = (unbounded::<Work<T>>(), unbounded());
            let serve = move || works.into_iter().try_for_each(|work| results.send(work()).ok());
            let started = std::thread::Builder::new().name("slotcask-io".to_owned()).spawn(serve);
            self.thread = started.ok().map(|_| (sender, receiver));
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
        match &self.thread {
            Some((_, results)) if std::mem::take(&mut self.is_away) => {
                Some(results.recv().expect("the thread ends only if its work panics"))
            }
            _ => self.done.take(),
        }
    }
}
