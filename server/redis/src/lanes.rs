//! Threads for commands that may block. Each lane has a fixed number of threads. Further commands queue without holding
//! a thread, so a full lane does not delay other commands.

use crate::drain::Drain;
use crate::pause::Pause;
use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinError;

/// A pool of threads for commands that may block for the same reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Writes that wait for room: the log is three quarters full, or merges are behind.
    Writes,
    /// Commands that read many keys.
    Scans,
    /// Reads from the disk, commands on many elements, and transactions of over 1,024 commands.
    Reads,
    /// Commands that take locks of the store.
    Statistics,
    /// `INFO` and `ROLE`, which must pass the commands that wait for a disk that hangs.
    Reports,
    /// Scripts that are slow or read the disk.
    Scripts,
    /// Commands that wait for the end of `CLIENT PAUSE`. They hold no thread while they wait.
    Pause,
    /// Lends a thread to the holder of the lock of all keys, which must not queue in its own lane while all writers wait.
    Reserve,
}

/// Number of threads by lane, in the order of [`Lane`].
const THREADS: [usize; 8] = [32, 4, 64, 8, 4, 16, 32, 2];

thread_local! {
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this thread runs in a lane. On other threads, reads return [`slotcask::Error::WouldBlock`] instead
/// of reading the disk.
pub fn may_block() -> bool {
    MAY_BLOCK.get()
}

/// Runs one put or commit. Outside of a lane, it returns [`slotcask::Error::WouldBlock`] instead of waiting for the disk.
#[inline]
pub fn write<T>(write: impl FnOnce() -> T) -> T {
    if may_block() { write() } else { slotcask::without_disk_waits(write) }
}

/// Runs commands on another thread, which may block.
pub async fn run_apart<T: Send + 'static>(commands: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(|| run(commands)).await.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime ends.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Runs commands on this thread, which may block meanwhile. It must not be one that owns connections. A runtime with several
/// threads moves this thread's other tasks to another one.
pub fn run<T>(commands: impl FnOnce() -> T) -> T {
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            MAY_BLOCK.set(false);
        }
    }
    tokio::task::block_in_place(|| {
        MAY_BLOCK.set(true);
        let _leave = Leave;
        commands()
    })
}

/// A thread of a lane. Dropping it admits the next command.
pub type Permit = OwnedSemaphorePermit;

/// The lanes of a server.
#[derive(Debug)]
pub struct Lanes {
    threads: [Arc<Semaphore>; THREADS.len()],
    pause: Arc<Pause>,
}

impl Lanes {
    /// Creates lanes without running commands.
    pub fn new(pause: &Arc<Pause>) -> Self {
        let threads = THREADS.map(|threads| Arc::new(Semaphore::new(threads)));
        Self { threads, pause: Arc::clone(pause) }
    }

    /// Returns whether at least half of a lane's threads are in use.
    pub fn is_busy(&self, lane: Lane) -> bool {
        self.threads[lane as usize].available_permits() <= THREADS[lane as usize] / 2
    }

    /// Enters a lane if it has a free thread.
    pub fn try_enter(&self, lane: Lane) -> Option<Permit> {
        let is_open = lane != Lane::Pause || !self.pause.is_on();
        is_open.then(|| Arc::clone(&self.threads[lane as usize]).try_acquire_owned().ok())?
    }

    /// Waits for a free thread. Returns `None` if the server stops first.
    pub fn enter(
        &self,
        lane: Lane,
        drain: &Drain,
    ) -> Pin<Box<dyn Future<Output = Option<Permit>> + Send>> {
        let pause = (lane == Lane::Pause).then(|| Arc::clone(&self.pause));
        let (threads, drain) = (Arc::clone(&self.threads[lane as usize]), drain.clone());
        let permit = async move {
            if let Some(pause) = pause {
                pause.over().await;
            }
            threads.acquire_owned().await
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                permit = permit => permit.ok(),
                () = drain.begun() => None,
            }
        })
    }
}
