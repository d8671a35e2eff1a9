//! The sockets on which clients connect: one for plain connections, one for TLS, or both.

use crate::commands::serve::ServeArgs;
use crate::errors::Failure;
use crate::serve::socket::bind;
use crate::serve::tls::Tls;
use std::future::pending;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// The sockets.
#[derive(Debug)]
pub struct Listeners {
    plain: Option<TcpListener>,
    tls: Option<(TcpListener, Arc<Tls>)>,
}

/// [`Listeners`] registered with the current runtime.
#[derive(Debug)]
pub struct Accepting {
    plain: Option<tokio::net::TcpListener>,
    tls: Option<(tokio::net::TcpListener, Arc<Tls>)>,
}

impl Listeners {
    /// Listens on the addresses of `args`. Waits as [`bind`] does.
    ///
    /// # Errors
    /// If there is no address, or one cannot be used.
    pub fn bind(args: &ServeArgs, tls: Option<&Arc<Tls>>, wait: Duration) -> Result<Self, Failure> {
        if args.listen.is_none() && args.tls_listen.is_none() && args.etcd.etcd.is_none() {
            let help = "give --tls-listen ADDRESS, or leave out --listen none";
            return Err(Failure::usage("no client could connect", help));
        }
        if args.listen == args.tls_listen && args.listen.is_some_and(|address| address.port() > 0) {
            return Err(Failure::usage(
                "--listen and --tls-listen have the same address",
                "give them different ports; with --listen none all clients use TLS",
            ));
        }
        let plain = args.listen.map(|address| bind(address, "--listen", wait)).transpose()?;
        let secure = args.tls_listen.map(|address| bind(address, "--tls-listen", wait));
        let tls = secure.transpose()?.zip(tls.cloned());
        Ok(Self { plain, tls })
    }

    /// Returns `args` with the ports that the system chose.
    ///
    /// # Errors
    /// If a socket has no address.
    pub fn bound(&self, args: &ServeArgs) -> Result<ServeArgs, Failure> {
        let address = |listener: &TcpListener| {
            listener.local_addr().map_err(|error| Failure::stream("--listen", &error))
        };
        let listen = self.plain.as_ref().map(address).transpose()?;
        let tls_listen = self.tls.as_ref().map(|(listener, _)| address(listener)).transpose()?;
        Ok(ServeArgs { listen, tls_listen, ..args.clone() })
    }
}

/// Registers the sockets with the current runtime.
///
/// # Errors
/// If there are no descriptors left.
pub fn accepting(listeners: &Listeners) -> Result<Accepting, Failure> {
    let register = |listener: &TcpListener| {
        let listener = listener.try_clone().and_then(tokio::net::TcpListener::from_std);
        listener.map_err(|error| Failure::stream("--listen", &error))
    };
    let plain = listeners.plain.as_ref().map(register).transpose()?;
    let tls = match &listeners.tls {
        Some((listener, tls)) => Some((register(listener)?, Arc::clone(tls))),
        None => None,
    };
    Ok(Accepting { plain, tls })
}

impl Accepting {
    /// Accepts the next connection. Also returns the TLS settings if the connection arrived on the TLS port.
    ///
    /// # Errors
    /// Errors of the system.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr, Option<&Arc<Tls>>)> {
        let tls = self.tls.as_ref();
        tokio::select! {
            accepted = accept(self.plain.as_ref()) => {
                accepted.map(|(stream, address)| (stream, address, None))
            }
            accepted = accept(tls.map(|(listener, _)| listener)) => {
                accepted.map(|(stream, address)| (stream, address, tls.map(|(_, tls)| tls)))
            }
        }
    }

    /// Duplicates a descriptor as a reserve. Closing it later makes room to accept and refuse a connection.
    pub fn spare(&self) -> Option<OwnedFd> {
        let listener = self.plain.as_ref().or(self.tls.as_ref().map(|(listener, _)| listener));
        listener?.as_fd().try_clone_to_owned().ok()
    }
}

async fn accept(listener: Option<&tokio::net::TcpListener>) -> io::Result<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await,
        None => pending().await,
    }
}
