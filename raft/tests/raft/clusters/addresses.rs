//! Addresses for servers that must be named before they start.

use std::net::{SocketAddr, TcpListener, UdpSocket};

/// Returns an address that stays free until its server starts, and across restarts. The port is outside the range from
/// which the kernel takes those of other sockets, and a UDP socket reserves it against other tests.
pub fn free_address() -> SocketAddr {
    let is_free = |address: &SocketAddr| {
        let reserved = UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok());
        reserved.map(std::mem::forget).is_some()
    };
    (23_000..26_000).map(|port| ([127, 0, 0, 1], port).into()).find(is_free).expect("a free port")
}
