//! What [`crate::system::Bell`] and [`crate::system::send_at_once`] need of the system.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// On macOS, a send(2) to a blocking socket may block despite `MSG_DONTWAIT`.
pub(crate) const SEND_AT_ONCE: Option<libc::c_int> = None;

/// Opens a pair of sockets: the end to read, and the end to write.
pub(crate) fn open_bell() -> io::Result<(File, Option<File>)> {
    let (heard, rung) = UnixStream::pair()?;
    rung.set_nonblocking(true)?;
    Ok((OwnedFd::from(heard).into(), Some(OwnedFd::from(rung).into())))
}
