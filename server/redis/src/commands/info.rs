//! `INFO`: the sections and fields that Redis tools read. Fields that have no meaningful value on this server are
//! omitted.

use crate::client::Memory;
use crate::commands::options::is;
use crate::commands::{CommandError, Context, doubles, table};
use crate::effects::Kind;
use crate::host::Section;
use crate::lanes::may_block;
use crate::server::Server;
use slotcask_resp::{Arguments, REDIS_VERSION};
use std::fmt::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

type Writer = fn(&Server, &mut String);

/// These sections must be requested, by their names or with `all`.
const ON_REQUEST: [&str; 2] = ["Commandstats", "Latencystats"];

const SECTIONS: [(&str, Writer); 13] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", |server, text| server.host.info(Section::Memory, server, text)),
    ("Persistence", |server, text| server.host.info(Section::Persistence, server, text)),
    ("Stats", stats),
    ("Replication", |server, text| server.host.info(Section::Replication, server, text)),
    ("CPU", |server, text| server.host.info(Section::Cpu, server, text)),
    ("Modules", |_, _| {}),
    ("Commandstats", commandstats),
    ("Errorstats", |server, text| server.counters.error_codes.describe(text)),
    ("Latencystats", latencystats),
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
        if is_all || is_default && !ON_REQUEST.contains(&name) || has(name) {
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

/// `MEMORY STATS`: figures of `INFO` under other names.
pub fn memory_stats(context: &mut Context<'_>) -> Result<(), CommandError> {
    if !may_block() {
        return Err(slotcask::Error::WouldBlock.into());
    }
    let (server, mut text) = (context.server, String::new());
    server.host.info(Section::Memory, server, &mut text);
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
    let mut keys = 0;
    for (_, table) in server.keyspace.databases() {
        keys += table.len();
    }
    let size = server.keyspace.size();
    let [peak, used, resident] =
        ["used_memory_peak:", "used_memory:", "used_memory_rss:"].map(field);
    let ratios = [
        ("dataset.percentage", Some(size), used, 100.0),
        ("peak.percentage", used, peak, 100.0),
        ("fragmentation", resident, used, 1.0),
    ];
    let figures = [
        ("peak.allocated", peak),
        ("total.allocated", used),
        ("clients.normal", field("mem_clients_normal:")),
        ("keys.count", Some(keys)),
        ("keys.bytes-per-key", size.checked_div(keys)),
        ("dataset.bytes", Some(size)),
    ];
    context.replies.map(figures.len() + ratios.len());
    for (name, figure) in figures {
        context.replies.field(name).count(figure.unwrap_or(0));
    }
    for (name, part, whole, scale) in ratios {
        let ratio = |(part, whole): (u64, u64)| scale * part as f64 / whole.max(1) as f64;
        doubles::write(context.replies.field(name), part.zip(whole).map_or(0.0, ratio));
    }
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
        "redis_mode": server.clients.mode(),
        "os": std::env::consts::OS,
        "arch_bits": usize::BITS,
        "multiplexing_api": server.clients.loops.as_ref().map_or("epoll", |it| it.interface()),
        "process_id": std::process::id(),
        "run_id": server.run_id,
        "tcp_port": server.settings.address.port(),
        "server_time_usec": SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros(),
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime / 86_400,
    );
}

fn clients(server: &Server, text: &mut String) {
    let all = server.clients.all();
    let largest = |of: fn(&Memory) -> &AtomicUsize| {
        all.iter().map(|client| of(&client.memory).load(Ordering::Relaxed)).max().unwrap_or(0)
    };
    let (blocking_keys, keys_of_groups) = server.clients.waiters.key_counts();
    fields!(text,
        "connected_clients": server.clients.count(),
        "maxclients": server.clients.max(),
        "client_recent_max_input_buffer": largest(|memory| &memory.room),
        "client_recent_max_output_buffer": largest(|memory| &memory.output),
        "blocked_clients": server.clients.blocked(),
        "total_blocking_keys": blocking_keys,
        "total_blocking_keys_on_nokey": keys_of_groups,
        "pubsub_clients": all.iter().filter(|client| client.is_subscriber()).count(),
        "tracking_clients": server.keyspace.tracking.counts()[0],
    );
}

fn stats(server: &Server, text: &mut String) {
    let [commands, errors, hits, misses, connections, rejected, received, sent, expired, evicted] =
        server.counters.counts_since_reset(server.removed());
    let [per_second, input, output] =
        server.counters.rates.each_ref().map(|it| it.load(Ordering::Relaxed));
    let channels = &server.clients.channels;
    let [logins, denied_commands, denied_keys, denied_channels] =
        server.clients.users.log.counts.each_ref().map(|it| it.load(Ordering::Relaxed));
    let [_, tracked_keys, tracked_items, tracked_prefixes] = server.keyspace.tracking.counts();
    fields!(text,
        "total_connections_received": connections,
        "total_commands_processed": commands,
        "instantaneous_ops_per_sec": per_second,
        "total_net_input_bytes": received,
        "total_net_output_bytes": sent,
        "instantaneous_input_kbps": format_args!("{:.2}", input as f64 / 1024.0),
        "instantaneous_output_kbps": format_args!("{:.2}", output as f64 / 1024.0),
        "rejected_connections": rejected,
        "total_error_replies": errors,
        "keyspace_hits": hits,
        "keyspace_misses": misses,
        "evicted_keys": evicted,
        "expired_keys": expired,
        "pubsub_channels": channels.len(Kind::Channel),
        "pubsub_patterns": channels.len(Kind::Pattern),
        "pubsubshard_channels": channels.len(Kind::Shard),
        "tracking_total_keys": tracked_keys,
        "tracking_total_items": tracked_items,
        "tracking_total_prefixes": tracked_prefixes,
        "acl_access_denied_auth": logins,
        "acl_access_denied_cmd": denied_commands,
        "acl_access_denied_key": denied_keys,
        "acl_access_denied_channel": denied_channels,
    );
}

fn commandstats(_: &Server, text: &mut String) {
    table::COMMANDS.iter().for_each(|command| command.stats.describe(command.name, text));
}

fn latencystats(server: &Server, text: &mut String) {
    let percentiles = server.counters.percentiles();
    for command in table::COMMANDS.iter().filter(|_| !percentiles.is_empty()) {
        let durations = command.stats.durations();
        if durations.calls() > 0 {
            let field =
                |percent: &f64| format!("p{percent}={:.3}", durations.percentile_us(*percent));
            let fields: Vec<String> = percentiles.iter().map(field).collect();
            let _ =
                write!(text, "latency_percentiles_usec_{}:{}\r\n", command.name, fields.join(","));
        }
    }
}

fn keyspace(server: &Server, text: &mut String) {
    for (db, table) in server.keyspace.databases() {
        // `is_empty` would read the disk.
        let (keys @ 1.., expires) = (table.len(), table.expiring_len()) else { continue };
        // Redis also reports an unknown average as 0.
        let _ = write!(text, "db{db}:keys={keys},expires={expires},avg_ttl=0\r\n");
    }
}
