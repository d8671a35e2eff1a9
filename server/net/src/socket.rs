//! Sockets of clients: listening, and detecting lost clients.

use crate::Error;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

/// Maximum number of connections that wait to be accepted. `net.core.somaxconn` may lower it.
pub(crate) const BACKLOG: i32 = 4096;

/// Maximum unsent bytes in the kernel's buffer of a socket.
const UNSENT_MAX: u32 = 256 << 10;

/// Idle time before TCP keepalive probes begin.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_RETRIES: u32 = 3;

/// Maximum wait on close for a client that is still sending, so that it can read its last answers.
pub const LINGER: Duration = Duration::from_millis(500);

/// Interval between two attempts to listen.
pub(crate) const BIND_AGAIN: Duration = Duration::from_millis(10);

/// Listens on `address`. `option` names the command-line option, for errors. If a stopping server still has the
/// address, waits up to `wait` for it.
///
/// # Errors
/// If the address cannot be used.
pub fn bind(address: SocketAddr, option: &str, wait: Duration) -> Result<TcpListener, Error> {
    let listen = || -> std::io::Result<TcpListener> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // Allows a restart while connections of the last process are still closing.
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        Ok(socket.into())
    };
    let start = Instant::now();
    let listener = loop {
        match listen() {
            Err(error) if error.kind() == ErrorKind::AddrInUse && start.elapsed() < wait => {
                std::thread::sleep(BIND_AGAIN);
            }
            result => break result,
        }
    };
    listener.map_err(|error: std::io::Error| {
        let what = format!("{option} {address}: {error}");
        match error.kind() {
            ErrorKind::AddrInUse => Error::AddressInUse(
                what,
                "another process listens there: end it, or take another port (0 takes a free one)",
            ),
            ErrorKind::PermissionDenied => {
                Error::invalid(what, "ports below 1024 are for the superuser; take another one")
            }
            _ => Error::invalid(what, "name an address of this machine, such as 127.0.0.1:6379"),
        }
    })
}

/// Limits the unsent bytes that the kernel buffers. The kernel reports a socket as writable only when much of its
/// buffer is free, so with a large buffer a slow client would look like one that reads nothing.
///
/// # Errors
/// If the system does not support this limit.
pub fn limit_unsent(socket: &SockRef<'_>) -> std::io::Result<()> {
    socket.set_tcp_notsent_lowat(UNSENT_MAX)
}

/// Makes the kernel close the connection when the client has disappeared. `unsent` is the maximum time that data may
/// stay unacknowledged or blocked by the client; zero uses the kernel's default.
pub fn notice_loss(socket: &SockRef<'_>, unsent: Duration) {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_AFTER);
    let keepalive = keepalive.with_interval(KEEPALIVE_INTERVAL).with_retries(KEEPALIVE_RETRIES);
    // The socket works without these options too.
    let _ = socket.set_tcp_keepalive(&keepalive);
    if !unsent.is_zero() {
        let _ = socket.set_tcp_user_timeout(Some(unsent));
    }
}

/// Repeats a blocking call while signals interrupt it. The kernel does not restart calls on a socket that has a timeout,
/// even after `SIGSTOP` and `SIGCONT`.
///
/// # Errors
/// The other errors of `call`.
pub fn uninterrupted<T>(mut call: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
