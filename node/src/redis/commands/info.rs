//! `INFO`: the sections and fields that Redis tools read. Fields that have no meaningful value on this server are
//! omitted.

use crate::redis::commands::options::is;
use crate::redis::commands::table;
use crate::redis::commands::{CommandError, Context};
use crate::redis::server::Server;
use crate::serve::admin::role_info;
use crate::serve::process::{Memory, ProcessorTime};
use crate::text::display_size;
use slotcask_resp::Arguments;
use slotcask_resp::REDIS_VERSION;
use std::fmt::Write;
use std::sync::atomic::Ordering;

type Section = (&'static str, fn(&Server, &mut String));

/// This section must be requested, by its name or with `all`.
const COMMANDSTATS: &str = "Commandstats";

const SECTIONS: [Section; 11] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", cpu),
    (COMMANDSTATS, commandstats),
    ("Errorstats", |server, text| server.counters.error_codes.describe(text)),
    ("Cluster", cluster),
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

macro_rules! fields {
    ($text:expr, $($name:literal: $value:expr),* $(,)?) => {
        $(let _ = write!($text, concat!($name, ":{}\r\n"), $value);)*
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
        "tcp_port": server.address.port(),
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime / 86_400,
    );
}

fn clients(server: &Server, text: &mut String) {
    fields!(text,
        "connected_clients": server.clients.len(),
        "maxclients": server.settings.clients_max,
        "blocked_clients": server.clients.blocked(),
    );
}

fn memory(server: &Server, text: &mut String) {
    if let Some(memory) = Memory::of_this_process() {
        fields!(text,
            "used_memory": memory.resident,
            "used_memory_human": display_size(memory.resident),
            "used_memory_rss": memory.resident,
            "used_memory_peak": memory.peak,
            "used_memory_peak_human": display_size(memory.peak),
        );
    }
    fields!(text,
        "client_buffers_bytes": server.clients.buffers.size(),
        "number_of_cached_scripts": server.clients.scripts.count(),
        "used_memory_dataset": server.keyspace.table().size(),
        "maxmemory": server.clients.maxmemory.size(),
        "maxmemory_human": display_size(server.clients.maxmemory.size()),
        "maxmemory_policy": server.clients.maxmemory.policy(),
    );
}

fn persistence(server: &Server, text: &mut String) {
    let last = server.backups.status();
    let running = last.as_ref().is_some_and(|backup| backup.running);
    let failed = last.as_ref().is_some_and(|backup| backup.error.is_some());
    // The store is open before the first connection, and each write is synced before its answer.
    fields!(text,
        "loading": 0,
        "aof_enabled": 1,
        "aof_rewrite_in_progress": 0,
        "aof_last_write_status": if server.failure().is_some() { "err" } else { "ok" },
        "rdb_bgsave_in_progress": u8::from(running),
        "rdb_last_save_time": server.backups.last_or_start(),
        "rdb_last_bgsave_status": if failed { "err" } else { "ok" },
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

fn replication(server: &Server, text: &mut String) {
    match &server.cluster {
        Some(member) => member.replication(text),
        None => role_info::info(&server.role, text),
    }
}

fn cpu(_: &Server, text: &mut String) {
    if let Some(time) = ProcessorTime::of_this_process() {
        fields!(text,
            "used_cpu_sys": format_args!("{:.6}", time.system),
            "used_cpu_user": format_args!("{:.6}", time.user),
        );
    }
}

fn commandstats(_: &Server, text: &mut String) {
    table::COMMANDS.iter().for_each(|command| command.stats.describe(command.name, text));
}

fn cluster(server: &Server, text: &mut String) {
    // This field refers to Redis Cluster sharding, which this server does not have.
    fields!(text, "cluster_enabled": 0);
    if let Some(member) = &server.cluster {
        member.info(text);
    }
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
