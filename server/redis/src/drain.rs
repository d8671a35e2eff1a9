//! Signal that the server stops.

use tokio::sync::watch;

/// The signal. All clones share it.
#[derive(Debug, Clone)]
pub struct Drain(watch::Sender<bool>);

impl Drain {
    /// Creates the signal for a running server.
    pub fn new() -> Self {
        Self(watch::Sender::new(false))
    }

    /// Signals that the server stops.
    pub fn begin(&self) {
        self.0.send_replace(true);
    }

    /// Waits until the server stops.
    pub async fn begun(&self) {
        // Cannot fail, because this is the sender.
        let _ = self.0.subscribe().wait_for(|begun| *begun).await;
    }
}
