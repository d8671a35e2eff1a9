//! Threads that own their connections.
//!
//! Each loop has a runtime of its own, so no task or socket moves between loops. Where the kernel allows it, the loop also
//! has a [`Ring`] for its plain connections. Tasks of a loop may block only through [`Loops::block_briefly`].

use crate::standby;
use slotcask_ring::Ring;
use std::io;
use tokio::runtime::{Builder, Handle};

/// Number of tasks that a thread runs before it looks for timers and ready sockets.
const EVENT_INTERVAL: u32 = 127;

/// The threads. They run until the process ends.
#[derive(Debug)]
pub struct Loops {
    runtimes: Vec<Handle>,
    has_rings: bool,
}

impl Loops {
    /// Starts `count` threads, and at least one. Without `wants_rings`, they use only epoll.
    ///
    /// # Errors
    /// If the system refuses a thread or a descriptor.
    pub fn start(count: usize, wants_rings: bool) -> io::Result<Self> {
        let mut loops = Self { runtimes: Vec::new(), has_rings: wants_rings };
        for _ in 0..count.max(1) {
            let mut builder = Builder::new_current_thread();
            builder.thread_name("serve-lane").event_interval(EVENT_INTERVAL).enable_all();
            let runtime = builder.build()?;
            let ring = wants_rings.then(|| Ring::on(runtime.handle())).transpose().inspect_err(
                |error| tracing::debug!(%error, "sockets use epoll, because io_uring is not available"),
            );
            loops.has_rings &= ring.is_ok();
            loops.runtimes.push(runtime.handle().clone());
            standby::start(runtime, ring.ok().flatten())?;
        }
        Ok(loops)
    }

    /// The runtime of the connection with a number.
    pub fn of(&self, number: u64) -> &Handle {
        &self.runtimes[(number % self.runtimes.len() as u64) as usize]
    }

    /// The kernel's interface for plain connections: `io_uring` or `epoll`.
    pub const fn interface(&self) -> &'static str {
        if self.has_rings { "io_uring" } else { "epoll" }
    }

    /// Runs a blocking call on the thread of the calling task's loop, which saves two switches of threads. If the call takes
    /// long, a standby thread takes over the loop.
    ///
    /// Returns `None` in that case, while the call goes on. Also returns `None`, without the call, if the task is on no loop or
    /// the loop has no free standby.
    pub async fn block_briefly<T: Send + 'static>(
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, mut result) = tokio::sync::oneshot::channel();
        let _ = standby::submit(Box::new(|| drop(sender.send(call()))))?.await;
        result.try_recv().ok()
    }
}
