//! Finds this member's address and listens on it.

use crate::error::{Error, Result};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Listens on the first of these addresses that belongs to this machine and is free, and returns it.
pub(crate) fn listen(addresses: &[String]) -> Result<(TcpListener, String)> {
    let mut reasons = Vec::new();
    for address in addresses {
        match listen_on(address) {
            Ok(listener) => return Ok((listener, address.clone())),
            Err(error) => reasons.push(format!("{address}: {error}")),
        }
    }
    let reason = format!(
        "no address of the list can be used here ({}): name one of this machine's, and end other processes that listen there",
        reasons.join("; ")
    );
    Err(Error::Founding { reason })
}

fn listen_on(address: &str) -> std::io::Result<TcpListener> {
    let mut last = std::io::Error::from(ErrorKind::AddrNotAvailable);
    for found in address.to_socket_addrs()? {
        match TcpListener::bind(found) {
            Ok(listener) if address.parse::<SocketAddr>().is_ok() => return Ok(listener),
            // A machine may know its own name as a loopback address, which others cannot reach.
            Ok(listener) => {
                drop(listener);
                let all = if found.is_ipv4() {
                    IpAddr::from([0, 0, 0, 0])
                } else {
                    Ipv6Addr::UNSPECIFIED.into()
                };
                return TcpListener::bind((all, found.port()));
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Connects to a member, binding to the local address `source` if the member is reachable from that address.
pub(crate) async fn connect(address: &str, source: Option<IpAddr>) -> std::io::Result<TcpStream> {
    let mut last = std::io::Error::from(ErrorKind::AddrNotAvailable);
    for found in lookup_host(address).await? {
        let socket = if found.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        let reaches = |source: &IpAddr| {
            source.is_ipv4() == found.is_ipv4() && source.is_loopback() == found.ip().is_loopback()
        };
        if let Some(source) = source.filter(reaches) {
            socket.bind((source, 0).into())?;
        }
        match socket.connect(found).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}
