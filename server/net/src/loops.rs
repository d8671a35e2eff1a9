//! Threads that own their connections.
//!
//! Each thread has a runtime of its own, so no task or socket moves between threads. Where the kernel allows it, the thread
//! also has a [`Ring`] for its plain connections. Tasks of these threads must not block.

use slotcask_ring::Ring;
use std::io;
use std::sync::mpsc::channel;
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
            let (runtime, (started, has_ring)) = (builder.build()?, channel());
            loops.runtimes.push(runtime.handle().clone());
            std::thread::Builder::new().name("serve".to_owned()).spawn(move || {
                runtime.block_on(async {
                    let ring = wants_rings.then(Ring::start).transpose().inspect_err(
                        |error| tracing::debug!(%error, "sockets use epoll, because io_uring is not available"),
                    );
                    // The receiver waits for this.
                    let _ = started.send(ring.is_ok());
                    std::future::pending::<()>().await;
                });
            })?;
            loops.has_rings &= has_ring.recv().map_err(io::Error::other)?;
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
}
