//! Addresses for servers that must be named before they start.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// Returns an address that stays free until its server starts, and across restarts. The port is outside the range from
/// which the kernel takes those of other sockets, and the UDP socket reserves it against other tests.
pub fn reserve(host: IpAddr) -> (SocketAddr, UdpSocket) {
    let take = |port: u16| {
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        TcpListener::bind((host, port)).is_ok().then_some(((host, port).into(), reservation))
    };
    (23_000..26_000).find_map(take).expect("a free port")
}

/// Reserves an address of 127.0.0.1 until the process ends.
pub fn free_address() -> SocketAddr {
    let (address, reservation) = reserve(Ipv4Addr::LOCALHOST.into());
    std::mem::forget(reservation);
    address
}
