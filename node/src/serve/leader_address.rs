//! Checks the address of a leader before the server follows it.

use crate::errors::Failure;
use crate::serve::foreign_server;
use crate::serve::role::following;
use crate::text::is_unprintable;
use slotcask::{Follower, LeaderAnswer};
use slotcask_net::Secret;
use slotcask_redis::{CommandError, text};
use slotcask_resp::{Arguments, FOLLOWER, NAMED_PORT};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

/// Timeout for the connection to a port for clients, and for its answer.
const NAMED_WITHIN: Duration = Duration::from_millis(1500);

/// Returns the address in the arguments of `REPLICAOF`.
///
/// # Errors
/// If the port is invalid, or the server has a port for etcd's API.
pub fn of_replicaof(arguments: Arguments<'_>, has_etcd: bool) -> Result<String, CommandError> {
    let (host, port) = (text(arguments.get(1)), text(arguments.get(2)));
    if has_etcd {
        return Err(CommandError::text(crate::serve::etcd::NO_FOLLOWER));
    }
    port.parse::<u16>().map_err(|_| CommandError::text("ERR Invalid master port"))?;
    Ok(format!("{host}:{port}"))
}

/// Checks the address of a leader. `replicate` and `clients` are this server's own addresses for followers and for
/// clients.
///
/// # Errors
/// A message for the operator.
pub fn check(
    address: &str,
    replicate: Option<SocketAddr>,
    clients: Option<SocketAddr>,
) -> Result<(), String> {
    // The host appears in `INFO` and in the status.
    let is_host =
        |host: &str| !host.is_empty() && !host.contains(|it| it == ' ' || is_unprintable(it));
    let parts = address.rsplit_once(':').filter(|(host, _)| is_host(host));
    let port = parts.and_then(|(_, port)| port.parse::<u16>().ok()).filter(|port| *port > 0);
    let (Some((host, _)), Some(port)) = (parts, port) else {
        return Err(format!(
            "{address} is not a valid leader address: give the HOST:PORT of the leader's --replicate"
        ));
    };
    for (own, whose) in [(replicate, "followers"), (clients, "clients")] {
        if own.is_some_and(|own| own.port() == port && is_own(host, own.ip())) {
            return Err(format!(
                "{address} is where this server's own {whose} connect: a server cannot follow itself"
            ));
        }
    }
    Ok(())
}

/// Runs [`check`], and also refuses a cycle: asks the server at `address` whether it follows the store in `dir`,
/// directly or indirectly. Returns that server's replication address, even if `address` is its client address.
///
/// # Errors
/// A message for the operator.
pub fn check_and_ask(
    address: &str,
    replicate: Option<SocketAddr>,
    clients: SocketAddr,
    dir: &Path,
    secret: Option<&Secret>,
) -> Result<String, String> {
    let ask = |address: &str| {
        check(address, replicate, Some(clients))?;
        let options = following(secret).map_err(|failure| failure.what)?;
        match Follower::ask_leader(dir, address, &options)
            .map_err(|error| Failure::from(error).what)?
        {
            LeaderAnswer::Circle => Err(format!(
                "{address} follows this server, and none of them would lead: `slotcask switchover ADDR`, with its address for clients, makes it the leader"
            )),
            answer => Ok(answer),
        }
    };
    match ask(address)? {
        LeaderAnswer::ForClients => {}
        LeaderAnswer::Away => {
            return foreign_server::explain(address).map_or(Ok(address.to_owned()), Err);
        }
        _ => return Ok(address.to_owned()),
    }
    let named = for_followers(address).ok_or_else(|| {
        foreign_server::explain(address).unwrap_or_else(|| {
            format!("{address} is a port for clients, and names none for followers: give the address of that server's --replicate")
        })
    })?;
    ask(&named).map(|_| named)
}

/// Returns the replication address of the server whose client address is `address`. A client port names the replication
/// port when it refuses a follower, so the secret need not be sent.
pub fn for_followers(address: &str) -> Option<String> {
    let connect = |at| TcpStream::connect_timeout(&at, NAMED_WITHIN).ok();
    let mut stream = address.to_socket_addrs().ok()?.find_map(connect)?;
    stream.set_read_timeout(Some(NAMED_WITHIN)).ok()?;
    // Send as many bytes as a frame header has, so that a replication port also refuses the probe at once.
    stream.write_all(&[FOLLOWER, &[0; 12]].concat()).ok()?;
    let mut line = String::new();
    BufReader::new(stream.take(1024)).read_line(&mut line).ok()?;
    let port: u16 = line.trim_end().rsplit_once(NAMED_PORT)?.1.parse().ok()?;
    Some(format!("{}:{port}", address.rsplit_once(':')?.0))
}

/// Returns whether `host` refers to this machine, as far as that is known without name resolution. For other names, the
/// first replication session detects that the server follows itself.
fn is_own(host: &str, own: IpAddr) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_local = |ip: IpAddr| ip == own || ip.is_loopback() && own.is_unspecified();
    match host.parse::<IpAddr>() {
        Ok(ip) => is_local(ip),
        Err(_) => host == "localhost" && (own.is_loopback() || own.is_unspecified()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_has_a_host_and_a_port_and_is_another_server() {
        let own = Some("127.0.0.1:7070".parse().unwrap());
        for good in ["127.0.0.1:7071", "db1.example:7070", "[::1]:7070", "10.0.0.1:7070"] {
            assert_eq!(check(good, own, None), Ok(()), "{good}");
        }
        for bad in ["", "db1.example", ":7070", "db1:", "db1:0", "db1:70000", "127.0.0.1"] {
            assert!(check(bad, own, None).unwrap_err().contains("HOST:PORT"), "{bad}");
        }
        for itself in ["127.0.0.1:7070", "localhost:7070"] {
            assert!(check(itself, own, None).unwrap_err().contains("itself"), "{itself}");
            assert!(check(itself, None, own).unwrap_err().contains("clients"), "{itself}");
        }
        let everywhere = Some("0.0.0.0:7070".parse().unwrap());
        assert!(check("127.0.0.1:7070", everywhere, None).unwrap_err().contains("itself"));
    }
}
