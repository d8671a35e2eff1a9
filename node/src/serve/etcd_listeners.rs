//! The sockets of `--etcd`: TCP and Unix, each with or without TLS.

use crate::errors::Failure;
use crate::serve::args::parse_address;
use slotcask_net::socket::bind;
use slotcask_net::unix::{self, UnixSocket};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener};

/// Pause after the system has refused to accept a connection. The process may lack descriptors.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// The place of a socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    Tcp(SocketAddr),
    Unix(String),
}

impl Endpoint {
    /// Returns the address if other machines can reach it.
    pub fn exposed(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) if !address.ip().is_loopback() => Some(*address),
            _ => None,
        }
    }
}

/// One item of `--etcd`.
#[derive(Debug, Clone)]
pub struct Listen {
    pub endpoint: Endpoint,
    /// Whether the scheme asks for TLS; `None` without a scheme.
    pub scheme_has_tls: Option<bool>,
}

/// Parses an address, or a URL of etcd's `--listen-client-urls`.
pub fn parse_listen(text: &str) -> Result<Listen, String> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let endpoint = match scheme {
        "" | "http" | "https" => parse_address(rest.trim_end_matches('/')).ok().map(Endpoint::Tcp),
        "unix" | "unixs" => Some(Endpoint::Unix(rest.to_owned())),
        _ => None,
    };
    let scheme_has_tls = (!scheme.is_empty()).then(|| scheme.ends_with('s'));
    endpoint.map(|endpoint| Listen { endpoint, scheme_has_tls }).ok_or_else(|| {
        "an IP address and port, such as 127.0.0.1:2379, or a URL, such as https://0.0.0.0:2379 or unix:///run/etcd.sock".to_owned()
    })
}

/// A socket on which the server listens, or will listen.
#[derive(Debug, Clone)]
pub struct Socket {
    pub endpoint: Endpoint,
    pub has_tls: bool,
}

/// Decides which sockets use TLS. Unless a scheme asks for it, a certificate turns it on for all TCP addresses, also
/// those with `http://`.
///
/// # Errors
/// If a scheme asks for TLS without a certificate, or no socket would use the certificate.
pub fn sockets(list: &[Listen], has_certificate: bool) -> Result<Vec<Socket>, Failure> {
    let is_explicit = list.iter().any(|listen| listen.scheme_has_tls == Some(true));
    let socket = |Listen { endpoint, scheme_has_tls }: &Listen| Socket {
        endpoint: endpoint.clone(),
        has_tls: match is_explicit {
            true => scheme_has_tls.unwrap_or(true),
            false => has_certificate && matches!(endpoint, Endpoint::Tcp(_)),
        },
    };
    let sockets: Vec<Socket> = list.iter().map(socket).collect();
    match (sockets.iter().any(|socket| socket.has_tls), has_certificate) {
        (true, false) => Err(Failure::usage(
            "https:// and unixs:// in --etcd need a certificate",
            "give --etcd-cert-file FILE and --etcd-key-file FILE",
        )),
        (false, true) => Err(Failure::usage(
            "--etcd-cert-file needs --etcd with an address for TLS",
            "give --etcd ADDRESS, where clients of etcd's API connect",
        )),
        _ => Ok(sockets),
    }
}

impl Socket {
    /// Listens, within a runtime of tokio. A port 0 becomes the one that the system chose. A Unix socket gets the
    /// permissions `mode`, and is also returned: dropping it removes its file.
    ///
    /// # Errors
    /// If the place cannot be used, after waiting up to `wait` for a stopping server.
    pub fn listen(
        &mut self,
        mode: u32,
        wait: Duration,
    ) -> Result<(Listener, Option<UnixSocket>), Failure> {
        let failed = |error| Failure::stream("--etcd", &error);
        match &mut self.endpoint {
            Endpoint::Tcp(address) => {
                let listener = bind(*address, "--etcd", wait)?;
                *address = listener.local_addr().map_err(failed)?;
                Ok((Listener::Tcp(TcpListener::from_std(listener).map_err(failed)?), None))
            }
            Endpoint::Unix(path) => {
                let file = UnixSocket::bind_for("--etcd", path, mode, wait)?;
                Ok((Listener::Unix(file.register().map_err(failed)?), Some(file)))
            }
        }
    }

    /// The URL for clients. `host` replaces a wildcard address such as 0.0.0.0.
    pub fn url(&self, host: &str) -> String {
        let secure = if self.has_tls { "s" } else { "" };
        match &self.endpoint {
            Endpoint::Tcp(address) if address.ip().is_unspecified() => {
                format!("http{secure}://{host}:{}", address.port())
            }
            Endpoint::Tcp(address) => format!("http{secure}://{address}"),
            Endpoint::Unix(path) => format!("unix{secure}://{path}"),
        }
    }
}

/// The address, or the URL of a Unix socket.
impl fmt::Display for Socket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.endpoint {
            Endpoint::Tcp(address) => address.fmt(formatter),
            Endpoint::Unix(_) => formatter.write_str(&self.url("")),
        }
    }
}

/// A listening socket.
#[derive(Debug)]
pub enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Listener {
    /// Waits for the next connection. A client on a Unix socket has no address.
    pub async fn accept(&self) -> (TcpStream, Option<SocketAddr>) {
        loop {
            let accepted = match self {
                Self::Tcp(listener) => listener.accept().await.map(|it| (it.0, Some(it.1))),
                Self::Unix(listener) => unix::accept(listener).await.map(|stream| (stream, None)),
            };
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) if slotcask_io::free_descriptor_for(&error) => {}
                Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
            }
        }
    }
}
