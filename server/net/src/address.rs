//! The address of one end of a connection.

use std::fmt::{self, Write};
use std::net::SocketAddr;

/// The address of one end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Address {
    /// An IP address and a port.
    Tcp(SocketAddr),
    /// The path of the server's Unix socket, which names both ends.
    Unix(&'static str),
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self::Tcp(address)
    }
}

/// One word. A path gets the port 0, as in Redis, and `_` for its spaces.
impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(formatter),
            Self::Unix(path) => {
                let mut plain = path.chars().map(|it| if it.is_whitespace() { '_' } else { it });
                plain.try_for_each(|character| formatter.write_char(character))?;
                formatter.write_str(":0")
            }
        }
    }
}
