//! Handles signals, so that they do not end the process during its work.

use crate::errors::{Exit, Failure};
use rustix::event::{PollFd, PollFlags, poll};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGXFSZ};
use signal_hook::{flag, low_level::pipe};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Keeps SIGXFSZ from killing the process. A write above the limit of file sizes (`ulimit -f`) then fails with an
/// error, and the store refuses the row.
pub fn survive_file_size_limit() {
    // Registration only fails if the signal does not exist.
    let _ = flag::register(SIGXFSZ, Arc::new(AtomicBool::new(false)));
}

/// Ignores SIGHUP, which terminals send when they close, and which some log rotation sends.
pub fn ignore_hangups() {
    // Registration only fails if the signal does not exist.
    let _ = flag::register(SIGHUP, Arc::new(AtomicBool::new(false)));
}

/// Notes a request to stop. The first signal sets a flag; the second one ends the process at once.
#[derive(Debug, Clone)]
pub struct Interrupt {
    requested: Arc<AtomicBool>,
    /// Becomes readable with the first signal. `None` if no descriptor was available; a signal then does not interrupt
    /// a wait for input.
    wake: Option<Arc<UnixStream>>,
}

impl Interrupt {
    /// Handles SIGINT and SIGTERM from now on.
    pub fn install() -> Self {
        let requested = Arc::new(AtomicBool::new(false));
        let pair = UnixStream::pair().ok();
        for signal in [SIGINT, SIGTERM] {
            // The order matters: the shutdown handler must see only the flag of an earlier signal, and the flag must be set before the pipe wakes a
            // waiting thread. If registration fails, signals end the process, which the store survives.
            let _ = flag::register_conditional_shutdown(signal, 130, Arc::clone(&requested));
            let _ = flag::register(signal, Arc::clone(&requested));
            if let Some(end) = pair.as_ref().and_then(|(_, end)| end.try_clone().ok()) {
                let _ = pipe::register(signal, end);
            }
        }
        Self { requested, wake: pair.map(|(end, _)| Arc::new(end)) }
    }

    /// Fails with [`Exit::Interrupted`] and these texts once a signal has arrived.
    pub fn check(&self, what: &str, help: &str) -> Result<(), Failure> {
        if self.is_requested() { Err(Failure::new(Exit::Interrupted, what, help)) } else { Ok(()) }
    }

    /// True after a signal.
    pub fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }

    /// Waits until `stream` has data, has ended or failed, or the user asks to stop.
    ///
    /// # Errors
    /// If the system cannot wait for this stream.
    pub fn wait_for(&self, stream: impl AsFd) -> std::io::Result<()> {
        let stream = stream.as_fd();
        let mut sources = vec![PollFd::from_borrowed_fd(stream, PollFlags::IN)];
        if let Some(wake) = &self.wake {
            sources.push(PollFd::new(wake, PollFlags::IN));
        }
        while !self.is_requested() {
            match poll(&mut sources, None) {
                Err(rustix::io::Errno::INTR) => {}
                other => return other.map(drop).map_err(Into::into),
            }
        }
        Ok(())
    }
}
