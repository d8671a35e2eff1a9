//! The sections of `INFO` about the process and its backups.

use crate::health::STUCK_SECONDS;
use crate::serve::process::{Memory, ProcessorTime};
use crate::serve::serving::Serving;
use crate::text::display_size;
use slotcask_io::CachePool;
use slotcask_redis::{Server, fields};

pub fn memory(serving: &Serving, server: &Server, text: &mut String) {
    if let Some(memory) = Memory::of_this_process() {
        fields!(text,
            "used_memory": memory.resident,
            "used_memory_human": display_size(memory.resident),
            "used_memory_rss": memory.resident,
            "used_memory_rss_human": display_size(memory.resident),
            "used_memory_peak": memory.peak,
            "used_memory_peak_human": display_size(memory.peak),
        );
    }
    if let Some(total) = slotcask_io::resident_limit() {
        fields!(text, "total_system_memory": total, "total_system_memory_human": display_size(total));
    }
    let cache = serving.value_cache.unwrap_or_else(|| CachePool::of_process().limit() as u64);
    fields!(text,
        "value_cache_limit": cache,
        "value_cache_limit_human": display_size(cache),
        "mem_clients_normal": server.clients.buffers.size(),
        "client_buffers_bytes": server.clients.buffers.size(),
        "number_of_cached_scripts": server.clients.scripts.count(),
        "used_memory_dataset": server.keyspace.size(),
        "maxmemory": server.clients.maxmemory.size(),
        "maxmemory_human": display_size(server.clients.maxmemory.size()),
        "maxmemory_policy": server.clients.maxmemory.policy(),
    );
}

pub fn persistence(server: &Serving, text: &mut String) {
    let last = server.backups.status();
    let running = last.as_ref().is_some_and(|backup| backup.running);
    let failed = last.as_ref().is_some_and(|backup| backup.error.is_some());
    // The monitor's last sample stands in for the locks that a disk can hold up.
    let vitals = server.monitor.upgrade().map(|monitor| monitor.vitals()).unwrap_or_default();
    let shards = server.store.stats_in_memory();
    let takes_writes = shards.is_ok_and(|shards| shards.iter().all(|it| it.poisoned.is_none()))
        && vitals.stuck_seconds < STUCK_SECONDS
        && vitals.problems.iter().all(|problem| problem.code != "disk_full");
    // The store is open before the first connection, and each write is synced before its answer.
    fields!(text,
        "loading": 0,
        "async_loading": 0,
        "aof_enabled": 1,
        "aof_rewrite_in_progress": 0,
        "aof_rewrite_scheduled": 0,
        "aof_last_write_status": if takes_writes { "ok" } else { "err" },
        "rdb_bgsave_in_progress": u8::from(running),
        "rdb_last_save_time": server.backups.last_or_start(),
        "rdb_last_bgsave_status": if failed { "err" } else { "ok" },
        "slotcask_waves": u8::from(server.store.has_waves()),
    );
    if let Some(archive) = server.archiving.status() {
        fields!(text,
            "archive_state": archive.phase.name(),
            "archive_age_seconds": format_args!("{:.3}", archive.age.unwrap_or_default().as_secs_f64()),
            "archive_gaps": archive.gaps,
        );
    }
}

pub fn cpu(text: &mut String) {
    if let Some(time) = ProcessorTime::of_this_process() {
        fields!(text,
            "used_cpu_sys": format_args!("{:.6}", time.system),
            "used_cpu_user": format_args!("{:.6}", time.user),
        );
    }
}
