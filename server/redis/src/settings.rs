//! Limits and timeouts of a running server.

use crate::connection::client::Patience;
use crate::keyspace::maxmemory::Policy;
use crate::keyspace::tables::DATABASES;
use slotcask_resp::RequestLimits;
use std::net::SocketAddr;
use std::time::Duration;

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
