//! Limits and timeouts of a running server.

use crate::commands::serve::ServeArgs;
use crate::redis::connection::client::Patience;
use crate::redis::keyspace::maxmemory::Policy;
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
    /// Maximum number of connections.
    pub clients_max: usize,
    /// The plain port and the TLS port; 0 if disabled.
    pub ports: [u16; 2],
    /// The server has a port for etcd's API.
    pub has_etcd: bool,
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
    /// Maximum time for connections to finish when the server stops.
    pub drain: Duration,
}

impl Settings {
    /// Takes the settings from the command line.
    pub fn of(args: &ServeArgs) -> Self {
        let port = |address: Option<SocketAddr>| address.map_or(0, |address| address.port());
        Self {
            ports: [port(args.listen), port(args.tls_listen)],
            has_etcd: args.etcd.etcd.is_some(),
            maxmemory: args.maxmemory,
            maxmemory_policy: args.maxmemory_policy,
            clients_max: args.clients_max.get(),
            request: RequestLimits {
                arguments: args.arguments_max.get(),
                size: args.request_max,
                trusted: true,
            },
            replicate_port: args.replicate.map(|address| address.port()),
            answer_max: args.answer_max,
            answers_max: args.answers_max,
            buffers_max: args.buffers_max,
            script_time: args.script_time,
            script_memory: args.script_memory,
            patience: Patience {
                request: args.request_timeout,
                answer: args.answer_timeout,
                idle: args.idle_timeout,
            },
            drain: args.drain_timeout,
        }
    }

    /// Lists the read-only settings under their Redis names.
    pub fn as_redis_names(&self, address: SocketAddr) -> Vec<(&'static str, String)> {
        vec![
            ("appendfsync", "always".to_owned()),
            ("appendonly", "yes".to_owned()),
            ("bind", address.ip().to_string()),
            ("busy-reply-threshold", self.script_time.as_millis().to_string()),
            ("client-query-buffer-limit", self.request.size.to_string()),
            ("databases", "1".to_owned()),
            ("lua-time-limit", self.script_time.as_millis().to_string()),
            ("maxclients", self.clients_max.to_string()),
            ("port", self.ports[0].to_string()),
            ("proto-max-bulk-len", self.request.size.to_string()),
            ("save", String::new()),
            ("timeout", self.patience.idle.as_secs().to_string()),
            ("tls-port", self.ports[1].to_string()),
        ]
    }
}
