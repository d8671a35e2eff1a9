//! Unix sockets.
//!
//! A connection on a Unix socket is held as a `TcpStream`. That type reads, writes and shuts down with system calls that
//! work on every stream socket, so connections of both kinds share one path. Only its addresses and TCP options fail.

use crate::Error;
use crate::socket::{BACKLOG, BIND_AGAIN, uninterrupted};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, Instant};

/// Maximum wait for the lock on the socket's directory.
const LOCK_WITHIN: Duration = Duration::from_secs(1);

/// A listening Unix socket. Dropping it removes its file.
#[derive(Debug)]
pub struct UnixSocket {
    listener: UnixListener,
    /// Leaked, so that the addresses of clients are `Copy`. A process binds its sockets once.
    pub(crate) path: &'static str,
    /// Device and inode of the file.
    file: (u64, u64),
}

impl UnixSocket {
    /// Listens on a new socket file with the permissions `mode`. Replaces a socket on which no process listens, and
    /// no other file. If a stopping server still has the path, waits up to `wait` for it.
    ///
    /// # Errors
    /// If the path cannot be used.
    pub fn bind(path: &str, mode: u32, wait: Duration) -> Result<Self, Error> {
        Self::bind_for("--unixsocket", path, mode, wait)
    }

    /// As [`UnixSocket::bind`]. `option` names the command-line option, for errors.
    ///
    /// # Errors
    /// If the path cannot be used.
    pub fn bind_for(option: &str, path: &str, mode: u32, wait: Duration) -> Result<Self, Error> {
        let start = Instant::now();
        let bound = loop {
            match Self::try_bind(path, mode) {
                Err(error) if error.kind() == ErrorKind::AddrInUse && start.elapsed() < wait => {
                    std::thread::sleep(BIND_AGAIN);
                }
                bound => break bound,
            }
        };
        bound.map_err(|error| {
            let what = format!("{option} {}: {error}", path.escape_debug());
            let help = match error.kind() {
                ErrorKind::AddrInUse => {
                    let help = "another process listens there, or the options name it twice: end that process, or take another path";
                    return Error::AddressInUse(what, help);
                }
                ErrorKind::AlreadyExists => "remove that file, or take another path",
                ErrorKind::InvalidInput => {
                    "take a path of 1 to 107 bytes, such as /run/slotcask/redis.sock"
                }
                _ => "take a path in an existing directory that this user may write",
            };
            Error::invalid(what, help)
        })
    }

    /// The path of the socket.
    pub const fn path(&self) -> &'static str {
        self.path
    }

    /// Registers the socket with the current runtime.
    ///
    /// # Errors
    /// If there are no descriptors left.
    pub fn register(&self) -> io::Result<tokio::net::UnixListener> {
        tokio::net::UnixListener::from_std(self.listener.try_clone()?)
    }

    fn try_bind(path: &str, mode: u32) -> io::Result<Self> {
        if path.is_empty() || path.contains(char::is_control) {
            let reason = "the path is empty or has control characters";
            return Err(io::Error::new(ErrorKind::InvalidInput, reason));
        }
        let address = SockAddr::unix(path)?;
        let _lock = lock_directory(Path::new(path));
        remove_stale(path, &address)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&address)?;
        // No client can connect before `listen`, so the permissions of the umask never apply.
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        Ok(Self {
            listener: socket.into(),
            path: String::leak(path.to_owned()),
            file: identity(path)?,
        })
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        // Another server may have the path by now, if an operator has removed the file.
        if identity(self.path).is_ok_and(|file| file == self.file) {
            // The next server replaces a file that stays.
            let _ = fs::remove_file(self.path);
        }
    }
}

fn identity(path: &str) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Keeps two starting servers from taking each other's new socket for a stale one. The lock is optional: the directory
/// may be unreadable, or another program may lock it for good.
fn lock_directory(path: &Path) -> Option<File> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = File::open(parent.unwrap_or(Path::new("."))).ok()?;
    let start = Instant::now();
    while matches!(directory.try_lock(), Err(TryLockError::WouldBlock))
        && start.elapsed() < LOCK_WITHIN
    {
        std::thread::sleep(BIND_AGAIN);
    }
    Some(directory)
}

/// Removes the socket that an ended process has left at `path`.
fn remove_stale(path: &str, address: &SockAddr) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {}
        Ok(_) => {
            return Err(io::Error::new(ErrorKind::AlreadyExists, "this file is not a socket"));
        }
        // `bind` reports all errors of the path.
        Err(_) => return Ok(()),
    }
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    probe.set_nonblocking(true)?;
    match probe.connect(address) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        // A full backlog gives `WouldBlock`.
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        _ => Err(ErrorKind::AddrInUse.into()),
    }
}

/// Accepts the next connection.
///
/// # Errors
/// Errors of the system.
pub async fn accept(listener: &tokio::net::UnixListener) -> io::Result<tokio::net::TcpStream> {
    let descriptor = OwnedFd::from(listener.accept().await?.0.into_std()?);
    tokio::net::TcpStream::from_std(descriptor.into())
}

/// Returns whether a path leads to a Unix socket.
pub fn is_socket(path: &str) -> bool {
    fs::metadata(path).is_ok_and(|file| file.file_type().is_socket())
}

/// Connects to a Unix socket, and waits up to `within` for room in its backlog.
///
/// # Errors
/// Errors of the system.
pub fn connect(path: &str, within: Duration) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_write_timeout(Some(within))?;
    let address = SockAddr::unix(path)?;
    uninterrupted(|| socket.connect(&address))?;
    Ok(socket.into())
}
