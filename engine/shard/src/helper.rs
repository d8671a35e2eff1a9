//! Threads that take one job off the shard's thread. Each starts when its job first occurs, and ends with the store.
//! If it cannot start, the shard's thread does the job itself.

use crate::wakeup::Wakeup;
use parking_lot::Mutex;
use slotcask_io::FreeMemory;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// Under a memory limit, a thread starts only if this many bytes are free. The allocator may reserve 128 MiB for it.
const FREE_MIN: u64 = 512 << 20;

type Start = Box<dyn FnOnce() -> std::io::Result<JoinHandle<()>> + Send>;

#[derive(Default)]
enum Thread {
    /// The store has no threads, the thread could not start, or it was stopped.
    #[default]
    None,
    Ready(Start),
    Running(JoinHandle<()>),
}

/// A thread that may not have started yet.
#[derive(Default)]
pub struct Helper {
    /// Wakes the thread.
    pub(crate) bell: Arc<Wakeup>,
    is_running: AtomicBool,
    thread: Mutex<Thread>,
}

impl Helper {
    /// Sets the function that starts the thread.
    pub(crate) fn allow(&self, start: Start) {
        *self.thread.lock() = Thread::Ready(start);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Acquire)
    }

    /// Starts the thread if it does not run yet. Returns whether it runs.
    pub(crate) fn start(&self) -> bool {
        let mut thread = self.thread.lock();
        if matches!(*thread, Thread::Ready(_))
            && FreeMemory::now().is_none_or(|free| free.bytes >= FREE_MIN)
            && let Thread::Ready(start) = std::mem::take(&mut *thread)
        {
            match start() {
                Ok(handle) => *thread = Thread::Running(handle),
                Err(error) => tracing::warn!(%error, "a shard goes on without a further thread"),
            }
        }
        let is_running = matches!(*thread, Thread::Running(_));
        self.is_running.store(is_running, Ordering::Release);
        is_running
    }

    /// Tells the thread to end, and prevents its start. Returns the thread if it was running.
    pub(crate) fn stop(&self) -> Option<JoinHandle<()>> {
        let mut thread = self.thread.lock();
        self.is_running.store(false, Ordering::Release);
        self.bell.stop();
        match std::mem::take(&mut *thread) {
            Thread::Running(handle) => Some(handle),
            Thread::None | Thread::Ready(_) => None,
        }
    }
}

impl fmt::Debug for Helper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Helper").field("is_running", &self.is_running()).finish_non_exhaustive()
    }
}
