//! `stat`: describes a store.

use crate::errors::{Exit, Failure};
use crate::opening::{self, AnyTable, Lengths};
use crate::output::Output;
use crate::shape::pinned_shard;
use crate::text::{count, display_size, shown};
use serde_json::{Value, json};
use slotcask::{
    LargeStats, Placement, RecoveryReport, ShardRecovery, ShardStats, Store, TableInfo, TableKind,
};
use std::path::PathBuf;

const EXAMPLES: &str = "\
The lengths of a cask table are the actual limits in this store, where a row must fit into a log segment. With --json, \
these are key_len_max and value_len_max, while key_len and value_len are the limits from the creation of the table.

Cask records are live, dead, or pinned. Merges remove dead records. Pinned ones must stay for now, such as deletes \
that still hide records in older files. Statistics of a program that has the store open are only in its own metrics.

A large table does not know its number of rows. The estimate includes rows that were overwritten, have expired or lie in \
a deleted range, until a merge drops them.

A program or server may write to the store meanwhile. A store that was not closed cleanly is recovered in memory, and the \
report of this recovery is printed.

Examples:
  slotcask stat db
  slotcask --json stat db";

/// Arguments of `stat`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct StatArgs {
    /// Directory of the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Prints the description.
pub fn run(args: &StatArgs, output: &mut Output) -> Result<Exit, Failure> {
    let store = opening::beside_writer(crate::keys::options(), &args.dir, output.wait())?;
    if output.is_json() {
        output.json(&object(&store)?)?;
    } else {
        output.bytes(text(&store)?.as_bytes())?;
    }
    store.close()?;
    Ok(Exit::Done)
}

fn object(store: &Store) -> Result<Value, Failure> {
    let stats = store.stats()?;
    let mut object = json!({
        "id": store.id().to_string(),
        "shard_count": store.shard_count(),
        "encrypted": store.is_encrypted(),
        "tables": tables(store)?.iter().map(table_object).collect::<Vec<_>>(),
        "shards": stats.shards.iter().map(shard_object).collect::<Vec<_>>(),
        "recovery": recovery_object(store.recovery()),
    });
    if store.has_waves() {
        object["waves"] = true.into();
    }
    Ok(object)
}

/// A table, and the maximum lengths of its keys and values in this store.
struct Described {
    info: TableInfo,
    limits: Lengths,
    /// Set for a large table.
    files: Option<LargeStats>,
}

fn tables(store: &Store) -> Result<Vec<Described>, Failure> {
    let describe = |info: TableInfo| {
        let table = AnyTable::open(store, &info.name)?;
        let files = if let AnyTable::Large(large) = &table { Some(large.stats()) } else { None };
        Ok(Described { info, limits: table.limits(), files })
    };
    store.tables()?.into_iter().map(describe).collect()
}

fn table_object(Described { info: table, limits, files }: &Described) -> Value {
    json!({
        "id": table.id,
        "name": table.name,
        "kind": table.kind.name(),
        "pinned": pinned_shard(table),
        "key_len": table.key_len,
        "value_len": table.value_len,
        "key_len_max": limits.key,
        "value_len_max": limits.value,
        "deadlines": table.deadlines,
        "ordered": table.ordered,
        "slot_count_max": table.slot_count_max,
        "slot_size": table.slot_size,
        "rows": table.len,
        "rows_estimated": files.is_some(),
        "files": files.map(|files| files.files),
        "layers": files.map(|files| files.layers),
        "bytes": files.map(|files| files.bytes),
        "memory_bytes": table.memory_bytes,
        "compression": table.compression,
    })
}

fn shard_object(shard: &ShardStats) -> Value {
    json!({
        "shard": shard.shard,
        "last_sequence": shard.last_sequence,
        "durable_sequence": shard.durable_sequence,
        "epoch": shard.epoch,
        "log_bytes": shard.log_bytes,
        "log_capacity": shard.log_capacity,
        "segment_files": shard.segment_files,
        "checkpoint_number": shard.checkpoint_number,
        "cask_files": shard.cask_files,
        "cask_live_bytes": shard.cask_live_bytes,
        "cask_dead_bytes": shard.cask_dead_bytes,
        "cask_pinned_bytes": shard.cask_pinned_bytes,
        "large_files": shard.large_files,
        "large_layers": shard.large_layers,
        "large_bytes": shard.large_bytes,
        "poisoned": shard.poisoned,
        "refused": shard.refused,
    })
}

fn recovery_object(report: &RecoveryReport) -> Value {
    let shards: Vec<Value> = report.shards.iter().map(recovered_object).collect();
    json!({
        "clean": report.clean,
        "beside_writer": report.beside_writer,
        "epoch": report.epoch,
        "shards": shards,
        "warnings": report.warnings,
    })
}

fn recovered_object(shard: &ShardRecovery) -> Value {
    json!({
        "shard": shard.shard,
        "last_sequence": shard.last_sequence,
        "watermark": shard.watermark,
        "records_read": shard.records_read,
        "records_redone": shard.records_redone,
        "truncated_flushes": shard.truncated_flushes,
        "truncated_bytes": shard.truncated_bytes,
        "manifest_truncated": shard.manifest_truncated,
        "void_slots": shard.void_slots,
        "slots_mended": shard.slots_mended,
        "pages_unexpected": shard.pages_unexpected,
        "pages_restored": shard.pages_restored,
        "headers_damaged": shard.headers_damaged,
        "hints_rebuilt": shard.hints_rebuilt,
        "ddl_completed": shard.ddl_completed,
        "rows": shard.rows,
    })
}

fn text(store: &Store) -> Result<String, Failure> {
    let shards = count(u64::from(store.shard_count()), "shard");
    let encrypted = if store.is_encrypted() { ", encrypted" } else { "" };
    let mut lines = vec![format!("store {}, {shards}{encrypted}", store.id())];
    lines.extend(tables(store)?.iter().map(table_line));
    for shard in &store.stats()?.shards {
        lines.extend(shard_lines(shard));
    }
    if store.has_waves() {
        lines.push("the shards flush together, in waves".to_owned());
    }
    lines.extend(recovery_lines(store.recovery()));
    Ok(lines.join("\n") + "\n")
}

fn table_line(Described { info: table, limits, files }: &Described) -> String {
    let place = match table.placement {
        Placement::Pinned(shard) => format!(", on shard {shard}"),
        Placement::Hashed => String::new(),
    };
    let order = if table.ordered { "ordered " } else { "" };
    let packed = match &table.compression {
        Some(name) => format!(" compressed with {name}"),
        None => String::new(),
    };
    if let Some(files) = files {
        return format!(
            "large table {}: about {}, keys of up to {} bytes, values of up to {} bytes{packed}, {} in {} and {}{place}",
            shown(&table.name),
            count(table.len, "row"),
            limits.key,
            limits.value,
            display_size(files.bytes),
            count(files.files, "file"),
            count(files.layers, "layer")
        );
    }
    if table.kind == TableKind::Cask {
        return format!(
            "{order}cask table {}: {}, keys of up to {} bytes, values of up to {} bytes{packed}, {} of memory{place}",
            shown(&table.name),
            count(table.len, "row"),
            limits.key,
            limits.value,
            display_size(table.memory_bytes)
        );
    }
    format!(
        "{order}table {}: {}, keys of {} bytes, values of {} bytes, {} of memory{place}",
        shown(&table.name),
        count(table.len, "row"),
        table.key_len,
        table.value_len,
        display_size(table.memory_bytes)
    )
}

fn shard_lines(shard: &ShardStats) -> Vec<String> {
    let mut lines = vec![format!(
        "shard {}: sequence {}, durable {}; log {} of {} in {}; checkpoint {}",
        shard.shard,
        shard.last_sequence,
        shard.durable_sequence,
        display_size(shard.log_bytes),
        display_size(shard.log_capacity),
        count(shard.segment_files, "file"),
        shard.checkpoint_number
    )];
    if shard.cask_files > 0 {
        lines.push(format!(
            "shard {}: cask records in {}: {} live, {} dead, {} pinned (deletes and files that are still needed)",
            shard.shard,
            count(shard.cask_files, "file"),
            display_size(shard.cask_live_bytes),
            display_size(shard.cask_dead_bytes),
            display_size(shard.cask_pinned_bytes)
        ));
    }
    if let Some(cause) = &shard.poisoned {
        lines.push(format!("shard {} refuses writes: {cause}", shard.shard));
    }
    if let Some(cause) = &shard.refused {
        lines.push(format!("shard {} has no room for its log: {cause}", shard.shard));
    }
    lines
}

fn recovery_lines(report: &RecoveryReport) -> Vec<String> {
    let kind = match (report.beside_writer, report.clean) {
        (true, _) => "is open for writing in another process",
        (false, true) => "was closed cleanly",
        (false, false) => "recovered from a crash",
    };
    let mut lines = vec![format!("epoch {}; the store {kind}", report.epoch)];
    for shard in &report.shards {
        let mut line = format!("shard {}: opened at sequence {}", shard.shard, shard.last_sequence);
        if !report.clean && !report.beside_writer {
            line += &format!(
                "; {} redone, {} dropped beyond the end of the log",
                count(shard.records_redone, "record"),
                display_size(shard.truncated_bytes)
            );
        }
        lines.push(line);
    }
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
