//! Signals that stop the server. The handlers are installed before the server reports that it is ready, and stay active
//! between roles.

use crate::errors::Failure;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM and Ctrl-C.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Registers the handlers.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn new(runtime: &Runtime) -> Result<Self, Failure> {
        let _inside = runtime.enter();
        let take = |kind| signal(kind).map_err(|error| Failure::stream("signals", &error));
        Ok(Self {
            terminate: take(SignalKind::terminate())?,
            interrupt: take(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal, and logs it.
    pub async fn next(&mut self) {
        let cause = tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        };
        tracing::info!(cause, "the server ends");
    }
}
