//! `INFO`: the sections and fields that Redis tools read. Fields that have no meaningful value on this server are
//! omitted.

use crate::commands::options::is;
use crate::commands::{CommandError, Context, table};
use crate::host::Section;
use crate::server::Server;
use slotcask_resp::{Arguments, REDIS_VERSION};
use std::fmt::Write;
use std::sync::atomic::Ordering;

type Writer = fn(&Server, &mut String);

/// This section must be requested, by its name or with `all`.
const COMMANDSTATS: &str = "Commandstats";

const SECTIONS: [(&str, Writer); 11] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", |server, text| server.host.info(Section::Memory, server, text)),
    ("Persistence", |server, text| server.host.info(Section::Persistence, server, text)),
    ("Stats", stats),
    ("Replication", |server, text| server.host.info(Section::Replication, server, text)),
    ("CPU", |server, text| server.host.info(Section::Cpu, server, text)),
    (COMMANDSTATS, commandstats),
    ("Errorstats", |server, text| server.counters.error_codes.describe(text)),
    ("Cluster", |server, text| server.host.info(Section::Cluster, server, text)),
    ("Keyspace", keyspace),
];

/// `INFO [section ...]`.
pub fn info(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<(), CommandError> {
    let words = arguments.from(1);
    let has = |name: &str| words.clone().any(|word| is(word, name));
    let is_all = has("all") || has("everything");
    let is_default = words.len() == 0 || has("default");
    let mut text = String::new();
    for (name, section) in SECTIONS {
        if is_all || is_default && name != COMMANDSTATS || has(name) {
            if !text.is_empty() {
                text += "\r\n";
            }
            let _ = write!(text, "# {name}\r\n");
            section(context.server, &mut text);
        }
    }
    context.replies.text(&text);
    Ok(())
}

/// Appends lines of `INFO`: `fields!(text, "name": value, ..)`.
#[macro_export]
macro_rules! fields {
    ($text:expr, $($name:literal: $value:expr),* $(,)?) => {
        $($text.push_str(&format!(concat!($name, ":{}\r\n"), $value));)*
    };
}

fn server(server: &Server, text: &mut String) {
    let uptime = server.clients.uptime().as_secs();
    fields!(text,
        "redis_version": REDIS_VERSION,
        "slotcask_version": env!("CARGO_PKG_VERSION"),
        "redis_mode": "standalone",
        "os": std::env::consts::OS,
        "arch_bits": usize::BITS,
        "process_id": std::process::id(),
        "run_id": server.run_id,
        "tcp_port": server.settings.address.port(),
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime / 86_400,
    );
}

fn clients(server: &Server, text: &mut String) {
    fields!(text,
        "connected_clients": server.clients.count(),
        "maxclients": server.clients.max(),
        "blocked_clients": server.clients.blocked(),
    );
}

fn stats(server: &Server, text: &mut String) {
    let [commands, errors, hits, misses, connections, rejected, received, sent, expired, evicted] =
        server.counters.counts_since_reset(server.removed());
    fields!(text,
        "total_connections_received": connections,
        "total_commands_processed": commands,
        "instantaneous_ops_per_sec": server.counters.commands_per_second.load(Ordering::Relaxed),
        "total_net_input_bytes": received,
        "total_net_output_bytes": sent,
        "rejected_connections": rejected,
        "total_error_replies": errors,
        "keyspace_hits": hits,
        "keyspace_misses": misses,
        "evicted_keys": evicted,
        "expired_keys": expired,
    );
}

fn commandstats(_: &Server, text: &mut String) {
    table::COMMANDS.iter().for_each(|command| command.stats.describe(command.name, text));
}

fn keyspace(server: &Server, text: &mut String) {
    let keys = server.keyspace.len();
    if keys > 0 {
        let shards = server.keyspace.store().stats().map(|stats| stats.shards).unwrap_or_default();
        let expires = shards.iter().map(|shard| shard.cask_deadlines).sum::<u64>().min(keys);
        // Redis also reports an unknown average as 0.
        fields!(text, "db0": format_args!("keys={keys},expires={expires},avg_ttl=0"));
    }
}
