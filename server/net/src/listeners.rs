//! The sockets on which clients connect: for plain connections, for TLS, and a Unix socket.

use crate::tls::Tls;
use crate::unix::UnixSocket;
use crate::{Address, Error};
use std::future::pending;
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use tokio::net::{TcpStream, UnixListener};

/// The sockets.
#[derive(Debug)]
pub struct Listeners {
    /// The socket for plain connections.
    pub plain: Option<TcpListener>,
    /// The socket for TLS, with its settings.
    pub tls: Option<(TcpListener, Arc<Tls>)>,
    /// The Unix socket.
    pub unix: Option<UnixSocket>,
}

/// [`Listeners`] registered with the current runtime.
#[derive(Debug)]
pub struct Accepting {
    plain: Option<tokio::net::TcpListener>,
    tls: Option<(tokio::net::TcpListener, Arc<Tls>)>,
    unix: Option<(UnixListener, &'static str)>,
}

impl Listeners {
    /// Registers the sockets with the current runtime.
    ///
    /// # Errors
    /// If there are no descriptors left.
    pub fn accepting(&self) -> Result<Accepting, Error> {
        let register = |listener: &TcpListener| {
            let listener = listener.try_clone().and_then(tokio::net::TcpListener::from_std);
            listener.map_err(|error| Error::Io("--listen".to_owned(), error))
        };
        let plain = self.plain.as_ref().map(register).transpose()?;
        let tls = match &self.tls {
            Some((listener, tls)) => Some((register(listener)?, Arc::clone(tls))),
            None => None,
        };
        let unix = self.unix.as_ref().map(|socket| Ok((socket.register()?, socket.path)));
        let unix = unix.transpose().map_err(|error| Error::Io("--unixsocket".to_owned(), error))?;
        Ok(Accepting { plain, tls, unix })
    }
}

impl Accepting {
    /// Accepts the next connection. Also returns the TLS settings if the connection arrived on the TLS port.
    ///
    /// # Errors
    /// Errors of the system.
    pub async fn accept(&self) -> io::Result<(TcpStream, Address, Option<&Arc<Tls>>)> {
        let tls = self.tls.as_ref();
        tokio::select! {
            accepted = accept(self.plain.as_ref()) => {
                accepted.map(|(stream, address)| (stream, address, None))
            }
            accepted = accept(tls.map(|(listener, _)| listener)) => {
                accepted.map(|(stream, address)| (stream, address, tls.map(|(_, tls)| tls)))
            }
            accepted = accept_unix(self.unix.as_ref()) => {
                accepted.map(|(stream, address)| (stream, address, None))
            }
        }
    }

    /// Duplicates a descriptor as a reserve. Closing it later makes room to accept and refuse a connection.
    pub fn spare(&self) -> Option<OwnedFd> {
        let listener = self.plain.as_ref().or(self.tls.as_ref().map(|(listener, _)| listener));
        let unix = self.unix.as_ref().map(|(listener, _)| listener.as_fd());
        listener.map(AsFd::as_fd).or(unix)?.try_clone_to_owned().ok()
    }
}

async fn accept(listener: Option<&tokio::net::TcpListener>) -> io::Result<(TcpStream, Address)> {
    match listener {
        Some(listener) => listener.accept().await.map(|(stream, address)| (stream, address.into())),
        None => pending().await,
    }
}

/// The module `unix` explains why the connection is a `TcpStream`.
async fn accept_unix(
    socket: Option<&(UnixListener, &'static str)>,
) -> io::Result<(TcpStream, Address)> {
    let Some((listener, path)) = socket else { return pending().await };
    Ok((crate::unix::accept(listener).await?, Address::Unix(path)))
}
