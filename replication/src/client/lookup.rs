//! Resolves the leader's name. The system's resolver cannot be interrupted, so it runs on a thread that nobody joins.

use std::io::{Error, ErrorKind, Result};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// A lookup is abandoned after this many pauses of `LOOK_EVERY`: 30 seconds.
const LOOKS_MAX: u32 = 1500;
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Returns the addresses of `name`, which has a port. Gives up as soon as `goes_on` returns false.
pub(super) fn addresses(name: &str, goes_on: impl Fn() -> bool) -> Result<Vec<SocketAddr>> {
    if let Ok(address) = name.parse() {
        return Ok(vec![address]);
    }
    let name = name.to_owned();
    apart(move || name.to_socket_addrs().map(Vec::from_iter), goes_on)
}

fn apart<T: Send + 'static>(
    look_up: impl FnOnce() -> Result<T> + Send + 'static,
    goes_on: impl Fn() -> bool,
) -> Result<T> {
    let (sender, found) = channel();
    let thread = std::thread::Builder::new().name("slotcask-lookup".to_owned());
    thread.spawn(move || drop(sender.send(look_up())))?;
    for _ in (0..LOOKS_MAX).take_while(|_| goes_on()) {
        match found.recv_timeout(LOOK_EVERY) {
            Err(RecvTimeoutError::Timeout) => {}
            found => return found.map_err(Error::other)?,
        }
    }
    Err(Error::new(ErrorKind::TimedOut, "the name server does not answer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_does_not_wait_for_the_resolver() {
        let ((answer, answered), (begin, begun)) = (channel::<()>(), channel());
        let hangs = move || begin.send(()).map(|()| answered.recv()).map_err(Error::other);
        let error = apart(hangs, || begun.try_recv().is_err()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        answer.send(()).expect("the lookup still hangs");
    }
}
