//! Finds this member's address and listens on it, and connects to the addresses of other members.

use crate::error::{Error, Result};
use futures_util::future::select_ok;
use slotcask_io::Env;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

/// Timeout for the lookup of a name. It lets the resolver give up on two name servers.
const LOOKUP_TIME: Duration = Duration::from_secs(12);
/// Timeout for a TCP connection to one IP address.
const CONNECT_TIME: Duration = Duration::from_secs(2);
/// Delay before the next IP address of a name is tried too.
const NEXT_AFTER: Duration = Duration::from_millis(250);

/// Maximum wait of a new member for one of the listed names to become its own, and the polling interval.
const NAMED_WITHIN: Duration = Duration::from_secs(30);
const NAMED_EVERY: Duration = Duration::from_millis(250);

/// Idle time before TCP keepalive probes begin, and their interval.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(5);
/// Time without an acknowledgement after which the kernel closes a connection.
#[cfg(target_os = "linux")]
const LOST_AFTER: Duration = Duration::from_secs(30);

/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 1024;

/// The socket of a member.
#[derive(Debug)]
pub(crate) struct Listening {
    pub listener: TcpListener,
    /// The address at which other members reach the socket.
    pub address: String,
    /// `address` is a host name that does not resolve to this machine yet.
    pub is_unresolved: bool,
}

fn unusable(reasons: &[String]) -> Error {
    let reason = format!(
        "no address of the list can be used here ({}): name one of this machine's, and end other processes that listen there",
        reasons.join("; ")
    );
    Error::Founding { reason }
}

/// Listens on the first of these addresses that belongs to this machine and is free. If there is none, waits for names
/// that do not resolve yet: an orchestrator publishes the name of a container after its start.
pub(crate) fn listen_on_any(env: &Env, addresses: &[String]) -> Result<Listening> {
    let until = env.clock.monotonic() + NAMED_WITHIN;
    let mut is_logged = false;
    loop {
        let (mut reasons, mut may_change) = (Vec::new(), false);
        for address in addresses {
            let found = address.to_socket_addrs();
            may_change |= found.is_err() && port_of_name(address).is_some();
            match found.and_then(|found| bind(address, found)) {
                Ok(listener) => {
                    let address = address.clone();
                    return Ok(Listening { listener, address, is_unresolved: false });
                }
                Err(error) => reasons.push(format!("{address}: {error}")),
            }
        }
        if !may_change || env.clock.monotonic() >= until {
            return Err(unusable(&reasons));
        }
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(reasons = reasons.join("; "), "waiting for the name of this member");
        }
        std::thread::sleep(NAMED_EVERY);
    }
}

/// Listens on the address that is known to be this member's. A host name need not resolve to this machine yet.
pub(crate) fn listen_on(address: &str) -> Result<Listening> {
    let found = address.to_socket_addrs();
    let is_unknown = found.is_err();
    let (listener, is_unresolved) = match (
        found.and_then(|it| bind(address, it)),
        port_of_name(address),
    ) {
        (Err(error), Some(port)) if is_unknown || error.kind() == ErrorKind::AddrNotAvailable => {
            tracing::warn!(address, %error, "the name of this member does not lead to this machine yet; it listens on all interfaces");
            (bind_everywhere(port), true)
        }
        (bound, _) => (bound, false),
    };
    let listener = listener.map_err(|error| unusable(&[format!("{address}: {error}")]))?;
    Ok(Listening { listener, address: address.to_owned(), is_unresolved })
}

/// Returns the port of an address with a host name; `None` for an IP address.
fn port_of_name(address: &str) -> Option<u16> {
    let (_, port) = address.rsplit_once(':').filter(|_| address.parse::<SocketAddr>().is_err())?;
    port.parse().ok()
}

fn bind(address: &str, found: impl Iterator<Item = SocketAddr>) -> io::Result<TcpListener> {
    let mut last = io::Error::from(ErrorKind::AddrNotAvailable);
    for found in found {
        match TcpListener::bind(found) {
            Ok(listener) if port_of_name(address).is_none() => return Ok(listener),
            // A machine may know its own name as a loopback address, which others cannot reach.
            Ok(listener) => {
                drop(listener);
                return bind_everywhere(found.port());
            }
            Err(error) if last.kind() == ErrorKind::AddrNotAvailable => last = error,
            Err(_) => {}
        }
    }
    Err(last)
}

/// Listens on all interfaces: with IPv4, and with IPv6 if the machine has it.
fn bind_everywhere(port: u16) -> io::Result<TcpListener> {
    let both = || {
        let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
        socket.set_only_v6(false)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
        socket.listen(BACKLOG).map(|()| socket.into())
    };
    both().or_else(|_: io::Error| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
}

/// Turns off the delay of small writes, and makes the kernel close the connection if the other machine has vanished.
pub(crate) fn configure(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_EVERY).with_interval(KEEPALIVE_EVERY);
    // The connection works without these options too.
    let _ = socket.set_tcp_keepalive(&keepalive);
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_user_timeout(Some(LOST_AFTER));
    stream.set_nodelay(true)
}

/// Resolves `address`, and connects to the first of its IP addresses that answers. Binds to the local address `source`
/// if the member is reachable from there.
pub(crate) async fn connect(address: &str, source: Option<IpAddr>) -> io::Result<TcpStream> {
    let found = timeout(LOOKUP_TIME, lookup_host(address)).await;
    let found = found.map_err(|_| io::Error::new(ErrorKind::TimedOut, "no name server answers"))?;
    connect_to_any(found?, source).await
}

async fn connect_to_any(
    found: impl Iterator<Item = SocketAddr>,
    source: Option<IpAddr>,
) -> io::Result<TcpStream> {
    let attempt = |(number, found): (u32, SocketAddr)| {
        Box::pin(async move {
            if number > 0 {
                sleep(NEXT_AFTER * number).await;
            }
            let socket = if found.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            let reaches = |source: &IpAddr| {
                source.is_ipv4() == found.is_ipv4()
                    && source.is_loopback() == found.ip().is_loopback()
            };
            if let Some(source) = source.filter(reaches) {
                socket.bind((source, 0).into())?;
            }
            let connected = timeout(CONNECT_TIME, socket.connect(found)).await;
            connected.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
        })
    };
    let attempts: Vec<_> = (0..).zip(found).map(attempt).collect();
    if attempts.is_empty() {
        return Err(ErrorKind::AddrNotAvailable.into());
    }
    Ok(select_ok(attempts).await?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_member_listens_before_its_name_resolves() {
        // The resolver refuses a name with a zero byte without asking a name server.
        let listening = listen_on("not\0yet:0").unwrap();
        assert!(listening.is_unresolved);
        let port = listening.listener.local_addr().unwrap().port();
        let stream = connect(&format!("127.0.0.1:{port}"), None).await.unwrap();
        configure(&stream).unwrap();
        assert!(SockRef::from(&stream).keepalive().unwrap());
        let error = listen_on(&format!("not\0yet:{port}")).unwrap_err();
        assert!(error.to_string().contains("end other processes"), "{error}");
    }
}
