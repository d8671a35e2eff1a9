//! Limits and timeouts of a running server.

use slotcask::Eviction;
use slotcask_resp::RequestLimits;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

/// Number of databases.
pub const DATABASES: u8 = 16;

/// Margin by which the kernel's send timeout exceeds the server's. The server's timeout fires first, so the reason can
/// be logged.
const BEYOND: Duration = Duration::from_secs(10);

/// Value of [`Patience::pressed_answer`] when answers have no timeout.
const PRESSED: Duration = Duration::from_secs(10);

/// The policy that evicts no keys.
const NO_EVICTION: &str = "noeviction";

/// Limits and timeouts.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Maximum size of the keys at the start; 0 for no limit.
    pub maxmemory: u64,
    /// Eviction policy at the start.
    pub maxmemory_policy: Policy,
    /// The address that the server reports to clients.
    pub address: SocketAddr,
    /// The plain port and the TLS port; 0 if disabled.
    pub ports: [u16; 2],
    /// Path and permissions of the Unix socket.
    pub unix_socket: Option<(&'static str, u32)>,
    /// Port for followers.
    pub replicate_port: Option<u16>,
    /// Limits for commands.
    pub request: RequestLimits,
    /// Maximum bytes of an answer.
    pub answer_max: usize,
    /// Maximum bytes of unread answers for a client.
    pub answers_max: usize,
    /// Maximum bytes of all buffers, excluding the base allowance of each connection.
    pub buffers_max: usize,
    /// Maximum time of a script.
    pub script_time: Duration,
    /// Maximum memory of a script.
    pub script_memory: usize,
    /// Timeouts of connections.
    pub patience: Patience,
}

impl Settings {
    /// Lists the read-only settings under their Redis names.
    pub(crate) fn as_redis_names(&self, clients_max: usize) -> Vec<(&'static str, String)> {
        let (path, mode) = self.unix_socket.unwrap_or_default();
        vec![
            ("appendfsync", "always".to_owned()),
            ("appendonly", "yes".to_owned()),
            ("bind", self.address.ip().to_string()),
            ("busy-reply-threshold", self.script_time.as_millis().to_string()),
            ("client-query-buffer-limit", self.request.size.to_string()),
            ("databases", DATABASES.to_string()),
            ("latency-tracking", "yes".to_owned()),
            ("lua-time-limit", self.script_time.as_millis().to_string()),
            ("maxclients", clients_max.to_string()),
            ("port", self.ports[0].to_string()),
            ("proto-max-bulk-len", self.request.size.to_string()),
            ("save", String::new()),
            ("tls-port", self.ports[1].to_string()),
            ("unixsocket", path.to_owned()),
            ("unixsocketperm", format!("{mode:o}")),
        ]
    }
}

/// Timeouts of a connection. Zero disables a timeout.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// Timeout for receiving a whole command, and for authenticating.
    pub request: Duration,
    /// Timeout for the client to read answers.
    pub answer: Duration,
    /// Timeout between two commands.
    pub idle: Duration,
}

impl Patience {
    /// Shorter timeout for reading answers, which applies while other connections wait for memory.
    pub(crate) fn pressed_answer(&self) -> Duration {
        if self.answer.is_zero() { PRESSED } else { self.answer / 6 }
    }

    /// The kernel's send timeout. It is longer than the server's own timeout for clients that read nothing.
    pub const fn unsent(&self) -> Duration {
        if self.answer.is_zero() { Duration::ZERO } else { self.answer.saturating_add(BEYOND) }
    }
}

/// A value of `maxmemory-policy`. `None` is `noeviction`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Policy(pub Option<Eviction>);

impl FromStr for Policy {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let name = name.to_ascii_lowercase();
        match Eviction::named(&name) {
            None if name != NO_EVICTION => Err(
                "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, volatile-ttl, \
                 allkeys-lru, allkeys-lfu, allkeys-random, noeviction"
                    .to_owned(),
            ),
            eviction => Ok(Self(eviction)),
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.map_or(NO_EVICTION, Eviction::name))
    }
}
