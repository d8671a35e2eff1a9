//! The rows that `compare` prints, and their bars (required limits). `bench/README.md` explains each.

use crate::engines::slotcask::LOG_SIZE;
use crate::raw::arena::LAYOUT;
use Against::{BestOf, BestPeer, Column, Itself};

/// Whether higher or lower figures are better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Better {
    /// Lower is better: times and sizes.
    Lower,
    /// Higher is better: rates and gains.
    Higher,
}

/// The figure that a bar (a required limit) compares slotcask's figure with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Against {
    /// The peer with the best median in this row.
    BestPeer,
    /// The best of these peers, which resemble slotcask most.
    BestOf(&'static [&'static str]),
    /// The engine or raw loop with this name, in the same row.
    Column(&'static str),
    /// slotcask in another row with the same unit.
    Row(&'static str),
    /// No other figure: the limit applies to the figure itself.
    Itself,
}

/// A limit and the figure to compare with. With another figure, the limit is the lowest allowed ratio; higher ratios
/// are better for slotcask. With [`Itself`], it is the highest allowed figure if lower is better, and otherwise the
/// lowest.
pub type Bar = (f64, Against);

/// One row of the report: a measurement with its required limits.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Name of the row.
    pub id: &'static str,
    /// Group, as `--only` names it.
    pub group: &'static str,
    /// Unit of its figures.
    pub unit: &'static str,
    /// Whether higher or lower figures are better.
    pub better: Better,
    /// When its writes are acknowledged; empty for rows without writes.
    pub durability: &'static str,
    /// The required limits. Empty for rows that only explain others.
    pub bars: &'static [Bar],
}

/// Column of slotcask.
pub const OURS: &str = "slotcask";
/// Name of the column for the baseline without an engine. Only some benchmarks have this baseline.
pub const RAW: &str = "raw";

/// Bytes that one slot of the workload takes, including its share of the page's overhead.
pub const SLOT_PACKED: f64 = LAYOUT.page_size as f64 / LAYOUT.slots_per_page as f64;

/// Disk space allowed for a table of `keys` keys: its slots plus ten percent, and the configured log.
#[must_use]
pub fn disk_allowed(keys: u64) -> f64 {
    1.1 * SLOT_PACKED * keys as f64 + LOG_SIZE as f64
}

/// Allows a time up to three times that of the other figure.
const THIRD: f64 = 1.0 / 3.0;

/// An entry in the braces is a typed workload, with the bars of its rate and of its p99.9. Each other entry lists rows
/// with the same properties.
macro_rules! rows {
    ({ $($group:literal $name:literal $durability:literal $rate:tt $tail:tt;)* } $($others:tt)*) => {
        rows! {
            $(
                $group "k/s" Higher $durability $rate ($name);
                $group "us" Lower $durability $tail ($name, ", p99.9");
                $group "MiB" Lower $durability [] ($name, ", disk") ($name, ", live records");
                $group "times" Lower $durability [(1.0, Itself)] ($name, ", disk to limit");
                $group "MiB" Lower $durability [] ($name, ", memory");
                $group "ms" Lower $durability [] ($name, ", reopening");
            )*
            $($others)*
        }
    };
    ($($group:literal $unit:literal $better:ident $durability:literal $bars:tt $($id:literal)* $(($($part:literal),+))*;)*) => {
        &[$(
            $(rows!(@row $id, $group, $unit, $better, $durability, $bars),)*
            $(rows!(@row concat!($($part),+), $group, $unit, $better, $durability, $bars),)*
        )*]
    };
    (@row $id:expr, $group:literal, $unit:literal, $better:ident, $durability:literal, $bars:tt) => {
        Row { id: $id, group: $group, unit: $unit, better: Better::$better, durability: $durability, bars: &$bars }
    };
}

/// All rows, in the order of the report.
pub const ROWS: &[Row] = rows! {
    {
        "typed-feed" "feed, map" "buffered" [(1.0, BestPeer)] [];
        "typed-feed-large" "feed, large_map" "buffered" [(1.5, BestPeer)] [];
        "typed-queue" "queue" "buffered" [(1.0, BestPeer)] [];
        "typed-transfers" "transfers, 1 thread" "buffered" [(1.0, BestPeer)] [];
        "typed-transfers-4" "transfers, 4 threads" "buffered" [(1.0, BestPeer)] [];
        "typed-synced" "synced transfers, 1 thread" "sync" [(1.0, BestPeer)] [(0.8, Column("fjall"))];
        "typed-synced-4" "synced transfers, 4 threads" "sync" [(1.0, BestPeer)] [(0.8, Column("fjall"))];
        "typed-snapshots-fixed" "snapshots, fixed" "buffered" [(1.0, BestPeer)] [];
        "typed-snapshots-cask" "snapshots, cask" "buffered" [(1.0, BestPeer)] [];
        "typed-index" "index lookups" "buffered" [(1.0, BestPeer)] [];
        "typed-mixed" "mixed sizes" "buffered" [(1.0, BestPeer)] [];
        "typed-tiny" "tiny store" "sync" [(1.2, Column("fjall"))] [];
    }
    "typed-snapshots-fixed" "k/s" Higher "buffered" [] "snapshots, fixed, writer";
    "typed-snapshots-cask" "k/s" Higher "buffered" [] "snapshots, cask, writer";
    "typed-index" "k/s" Higher "buffered" [] "index lookups, writer";
    "defaults" "ns/op" Lower "" [(1.2, BestPeer)] "warm get, map";
    "defaults" "k/s" Higher "" [(1.2, BestPeer)] "warm gets, 2 threads, map";
    "defaults" "ms" Lower "" [] "cold open, map";
    "defaults" "ns/op" Lower "" [] "warm get, large_map";
    "defaults" "k/s" Higher "" [] "warm gets, 2 threads, large_map";
    "defaults" "ms" Lower "" [] "cold open, large_map";
    "lookups" "ns/op" Lower "" [(0.8, Column(RAW)), (1.0, BestPeer)] "fixed get";
    "lookups" "ns/op" Lower "" [(1.2, BestPeer)] "fixed miss";
    "loads" "ns/op" Lower "buffered" [(1.6, BestPeer)] "new rows, 64 B";
    "loads" "ns/op" Lower "buffered" [(1.3, BestPeer)] "new rows, 100 B";
    "loads" "ns/op" Lower "buffered" [(0.85, Column(RAW))] "new rows, 16 KiB";
    "overwrites" "k/s" Higher "buffered" [(1.2, BestPeer)] "overwrites 100 B" "overwrites 16 KiB";
    "overwrites" "k/s" Higher "buffered" [(0.5, Against::Row("overwrites 100 B"))] "overwrites 100 B, slowest second";
    "overwrites" "k/s" Higher "buffered" [(0.5, Against::Row("overwrites 16 KiB"))] "overwrites 16 KiB, slowest second";
    "overwrites" "times" Lower "buffered" [] "overwrites 100 B, space" "overwrites 16 KiB, space";
    "overwrites" "bytes/op" Lower "buffered" [(300.0, Itself)] "overwrites 100 B, written";
    "overwrites" "bytes/op" Lower "buffered" [(24_000.0, Itself)] "overwrites 16 KiB, written";
    "replication" "us" Lower "sync" [] "put returns" "follower shows a put";
    "replication" "k/s" Higher "sync" [] "put without a follower, 1 thread" "put that waits for a follower, 1 thread"
        "put without a follower, 64 threads" "put that waits for a follower, 64 threads";
    "data" "ns/op" Lower "buffered" [(1.6, BestPeer)] "load";
    "data" "ns/op" Lower "" [] "get hit, 1 thread" "get miss";
    "data" "k/s" Higher "" [] "get hit, 2 threads";
    "data" "ns/op" Lower "" [] "get beside get_many";
    "data" "ns/op" Lower "" [(2.0, Against::Row("get beside get_many"))] "get_many(64)";
    "data" "ns/op" Lower "buffered" [(1.4, BestPeer)] "update";
    "data" "ns/op" Lower "buffered" [] "put beside put_many";
    "data" "ns/op" Lower "buffered" [(2.0, Against::Row("put beside put_many"))] "put_many(64)";
    "sync" "k/s" Higher "sync" [(0.9, Column(RAW)), (1.0, BestPeer)] "sync put, 1 thread";
    "sync" "k/s" Higher "sync" [(0.85, Column(RAW)), (1.5, BestOf(&["rocksdb", "surrealkv"]))] "sync put, 64 threads";
    "sync" "k/s" Higher "sync" [] "sync put, 64 tasks";
    "tickets" "k/s" Higher "buffered" [] "put beside tickets";
    "tickets" "k/s" Higher "sync" [] "1024 tickets in flight";
    "stalls" "k/s" Higher "buffered" [] "sustained updates";
    "stalls" "us" Lower "buffered" [(20.0, Itself)] "stalls, p99.9";
    "stalls" "us" Lower "buffered" [(2000.0, Itself)] "stalls, p99.99";
    "stalls" "us" Lower "buffered" [] "stalls, longest";
    "stalls" "times" Lower "buffered" [(3.0, Itself)] "longest by longest raw sync";
    "stalls" "us" Lower "buffered" [] "behind schedule, p99.9";
    "open" "s" Lower "" [(7.0, Column("armdb-fixed"))] "open after close";
    "open" "s" Lower "buffered" [(4.0, Column("armdb-fixed"))] "open after kill -9";
    "memory" "bytes/key" Lower "buffered" [(SLOT_PACKED + 16.0, Itself)] "memory, 2 M keys" "memory, 3.1 M keys";
    "memory" "times" Lower "buffered" [(1.0, Itself)] "disk, part of 1.1 slots + log";
    "cask-data" "ns/op" Lower "buffered" [(1.3, BestPeer)] "cask load 100 B";
    "cask-data" "ns/op" Lower "buffered" [(0.85, Column(RAW))] "cask load 1 KiB" "cask load 16 KiB";
    "cask-data" "ns/op" Lower "buffered" [] "cask put 100 B, uniform" "cask put 100 B, zipf" "cask put 1 KiB, uniform"
        "cask put 1 KiB, zipf" "cask put 16 KiB, uniform" "cask put 16 KiB, zipf";
    "cask-data" "ns/op" Lower "" [(1.5, BestPeer)] "cask get 100 B, uniform" "cask get 100 B, zipf"
        "cask get 1 KiB, uniform" "cask get 1 KiB, zipf";
    "cask-data" "ns/op" Lower "" [] "cask get 16 KiB, uniform" "cask get 16 KiB, zipf";
    "cask-sync" "k/s" Higher "sync" [(1.5, BestPeer)] "cask sync 64 x 100 B, uniform" "cask sync 64 x 100 B, zipf"
        "cask sync 64 x 1 KiB, uniform" "cask sync 64 x 1 KiB, zipf";
    "cask-sync" "k/s" Higher "sync" [] "cask sync 64 x 16 KiB, uniform" "cask sync 64 x 16 KiB, zipf";
    "cask-disk" "k/s" Higher "" [(0.85, Column(RAW))] "cask disk get 100 B, depth 1" "cask disk get 100 B, depth 16"
        "cask disk get 1 KiB, depth 1" "cask disk get 1 KiB, depth 16" "cask disk get 16 KiB, depth 1"
        "cask disk get 16 KiB, depth 16";
    "cask-merge" "k/s" Higher "buffered" [] "cask 100 B sustained" "cask 1 KiB sustained";
    "cask-merge" "us" Lower "buffered" [] "cask 100 B p50, no merge" "cask 100 B p50, merge"
        "cask 100 B p99.9, no merge" "cask 100 B longest, no merge" "cask 1 KiB p50, no merge" "cask 1 KiB p50, merge"
        "cask 1 KiB p99.9, no merge" "cask 1 KiB longest, no merge";
    "cask-merge" "us" Lower "buffered" [(THIRD, Against::Row("cask 100 B p99.9, no merge"))] "cask 100 B p99.9, merge";
    "cask-merge" "us" Lower "buffered" [(THIRD, Column(RAW))] "cask 100 B longest, merge" "cask 1 KiB longest, merge";
    "cask-merge" "MB/s" Higher "" [] "cask 100 B merged meanwhile" "cask 1 KiB merged meanwhile";
    "cask-merge" "us" Lower "buffered" [(THIRD, Against::Row("cask 1 KiB p99.9, no merge"))] "cask 1 KiB p99.9, merge";
    "cask-memory" "bytes/key" Lower "buffered" [] "cask memory 3 M, 16 B keys" "cask memory 3 M, 64 B keys"
        "cask memory 3.7 M, 16 B keys" "cask memory 3.7 M, 64 B keys" "cask memory 5 M, 16 B keys"
        "cask memory 5 M, 64 B keys";
    "cask-memory" "bytes/key" Lower "buffered" [(28.0, Itself)] "cask memory 8 M, 16 B keys" "cask memory 8 M, 64 B keys";
    "cask-memory" "bytes/key" Lower "buffered" [(20.0, Itself)] "cask memory 3 M, TTL adds"
        "cask memory 3.7 M, TTL adds" "cask memory 5 M, TTL adds" "cask memory 8 M, TTL adds";
    "cask-memory" "bytes/key" Lower "buffered" [] "cask memory 3 M, keydir" "cask memory 3.7 M, keydir"
        "cask memory 5 M, keydir" "cask memory 8 M, keydir";
    "cask-open" "M keys/s" Higher "" [(10.0, BestOf(&["armdb-varmap", "armdb-vartree"]))] "cask open 100 B, hints";
    "cask-open" "s" Lower "" [] "cask open 100 B, hints, time" "cask open 1 KiB, hints, time";
    "cask-open" "M keys" Lower "" [] "cask open 100 B, from the log" "cask open 1 KiB, from the log";
    "cask-open" "M keys/s" Higher "" [] "cask open 100 B, no hints";
    "cask-open" "M keys/s" Higher "" [] "cask open 1 KiB, hints";
    "cask-open" "GB/s" Higher "" [] "cask open 1 KiB, no hints";
    "ordered-scan" "us" Lower "" [(1.0, BestPeer)] "range of 100, all bytes";
    "ordered-scan" "us" Lower "" [(1.0, BestPeer)] "range of 100, keys";
    "ordered-scan" "us" Lower "" [(1.0, BestPeer)] "range of 100, fixed, all bytes" "range of 100, fixed, keys";
    "ordered-data" "ns/op" Lower "buffered" [] "new key beside ordered";
    "ordered-data" "ns/op" Lower "buffered" [(0.4, Against::Row("new key beside ordered"))] "new key, ordered";
    "ordered-data" "ns/op" Lower "buffered" [] "put beside ordered";
    "ordered-data" "ns/op" Lower "buffered" [(0.4, Against::Row("put beside ordered"))] "put, ordered";
    "ordered-data" "ns/op" Lower "" [] "get beside ordered";
    "ordered-data" "ns/op" Lower "" [(0.5, Against::Row("get beside ordered"))] "get, ordered";
    "ordered-data" "ns/op" Lower "buffered" [] "cask new key beside ordered";
    "ordered-data" "ns/op" Lower "buffered" [(0.4, Against::Row("cask new key beside ordered"))] "cask new key, ordered";
    "ordered-data" "ns/op" Lower "buffered" [] "cask put beside ordered";
    "ordered-data" "ns/op" Lower "buffered" [(0.4, Against::Row("cask put beside ordered"))] "cask put, ordered";
    "ordered-data" "ns/op" Lower "" [] "cask get beside ordered";
    "ordered-data" "ns/op" Lower "" [(0.5, Against::Row("cask get beside ordered"))] "cask get, ordered";
    "ordered-memory" "bytes/key" Lower "buffered" [(40.0, Itself)] "memory, order adds" "cask memory, order adds";
    "ordered-cold" "s" Lower "" [] "cold scan, equal memory" "cold scan" "cold scan, merged";
    "ordered-cold" "s" Lower "" [] "cold scan, equal memory, opening" "cold scan, opening" "cold scan, merged, opening";
    "public" "ms" Lower "sync" [(1.6, BestPeer)] "bulk load";
    "public" "ms" Lower "sync" [(1.08, BestPeer)] "individual writes";
    "public" "ms" Lower "sync" [(1.2, BestPeer)] "atomic batches";
    "public" "ms" Lower "" [(1.8, BestPeer)] "first reads, 4 threads";
    "public" "ms" Lower "" [(2.5, BestPeer)] "random reads";
    "public" "ms" Lower "" [(1.0, BestPeer)] "random reads, 8 threads" "random reads, 16 threads"
        "random reads, 32 threads" "ranges of 10, all bytes";
    "public" "ms" Lower "sync" [(2.5, BestPeer)] "removals";
    "public" "ms" Lower "sync" [(1.35, BestPeer)] "retain";
    "public" "ms" Lower "sync" [(1.3, BestPeer)] "extract_if";
    "public" "ms" Lower "sync" [(1.1, BestPeer)] "pop";
    "public" "MiB" Lower "" [(0.9, Column("redb"))] "size after compaction";
    "public" "ms" Lower "sync" [(1.5, BestPeer)] "sorted inserts";
    "public" "ms" Lower "sync" [(1.0, BestPeer)] "large values";
    "public" "times" Lower "sync" [(1.2, Itself)] "large values, written";
    "ycsb" "ns/op" Lower "buffered" [(1.5, BestPeer)] "YCSB A" "YCSB B";
    "ycsb" "ns/op" Lower "buffered" [(1.0, BestPeer)] "YCSB E, all bytes";
    "writers" "ns/op" Lower "buffered" [] "1 writer, fixed" "1 writer, cask" "1 writer, ordered";
    "writers" "ns/op" Lower "buffered" [(1.0, Against::Row("1 writer, fixed"))] "2 writers, fixed";
    "writers" "ns/op" Lower "buffered" [(1.0, Against::Row("1 writer, cask"))] "2 writers, cask";
    "writers" "ns/op" Lower "buffered" [(1.0, Against::Row("1 writer, ordered"))] "2 writers, ordered";
    "beside-load" "us" Lower "sync" [] "sync put beside a load, p50" "sync put beside a load, p99.9";
    "app-index" "us" Lower "buffered" [] "put by hand";
    "app-index" "us" Lower "buffered" [(1.0 / 1.15, Against::Row("put by hand")), (1.0, BestPeer)] "indexed put";
    "app-index" "us" Lower "sync" [] "put by hand, sync";
    "app-index" "us" Lower "sync" [(1.0 / 1.15, Against::Row("put by hand, sync")), (1.0, BestPeer)]
        "indexed put, sync";
    "app-queue" "us" Lower "buffered" [(1.0, BestPeer)] "queue job" "queue job, 16 a call";
    "app-queue" "us" Lower "sync" [(1.0, BestPeer)] "queue job, sync" "queue job, 16 a call, sync";
    "app-async" "ns/op" Lower "" [] "get beside async, fixed" "get beside async, cask";
    "app-async" "ns/op" Lower "" [(1.0 / 1.2, Against::Row("get beside async, fixed"))] "async get, fixed";
    "app-async" "ns/op" Lower "" [(1.0 / 1.2, Against::Row("get beside async, cask"))] "async get, cask";
    "overhead" "ns/op" Lower "" [] "map get, fixed" "map get, cask";
    "overhead" "ns/op" Lower "buffered" [] "map put, fixed" "map put, cask" "map update, fixed" "map update, cask"
        "update_with, fixed" "update_with, cask" "transaction of 2 gets and 2 puts";
    "replicate" "s" Lower "sync" [] "put_many before the copy";
    "replicate" "s" Lower "sync" [(3.0, BestPeer), (0.5, Against::Row("put_many before the copy"))] "copy to a new follower";
    "replicate" "k/s" Higher "sync" [(0.55, Column("no follower"))] "put with a follower";
    "raft" "k/s" Higher "sync" [] "one at a time" "one a flush, many in flight" "100 a flush";
    "raft" "bytes" Lower "" [(24.0, Itself)] "memory of an entry";
    "raft" "us" Lower "buffered" [(10_000.0, Itself)] "longest append beside a purge";
    "encryption" "k/s" Higher "buffered" [(0.8, Column("plain"))] "encrypted load by puts" "encrypted bulk load";
    "encryption" "k/s" Higher "" [(0.9, Column("plain"))] "encrypted get from disk";
    "encryption" "k/s" Higher "" [(0.98, Column("plain"))] "encrypted cached get";
    "encryption" "k/s" Higher "sync" [(0.9, Column("plain"))] "encrypted sync put, 64 threads";
    "archive" "k/s" Higher "sync" [(0.9, Column("no archive"))] "archived sync put, 1 thread" "archived sync put, 32 threads";
    "archive" "k/s" Higher "buffered" [] "archived put";
    "archive" "s" Lower "sync" [(3.0, Itself)] "archived sync put, 1 thread, age" "archived sync put, 32 threads, age";
    "archive" "s" Lower "buffered" [(3.0, Itself)] "archived put, age";
    "archive" "s" Lower "" [(1.0 / 1.5, Column("backup"))] "restore of a base" "restore of chunks";
    "large" "k/s" Higher "buffered" [(1.3, Column("fjall")), (1.3, Column("rocksdb"))] "large random load";
    "large" "ms" Lower "buffered" [(1.0, Column("fjall")), (1.0, Column("rocksdb"))] "large longest put";
    "large" "k/s" Higher "buffered" [(1.0, BestPeer)] "large sorted load";
    "large" "k/s" Higher "" [(1.0, BestPeer)] "large cold get";
    "large" "calls" Lower "" [(1.05, Itself)] "large reads per get";
    "large" "MB/s" Higher "" [(1.0, BestPeer), (0.7, Column(RAW))] "large cold scan";
    "large" "times" Lower "" [(1.0 / 1.05, BestPeer)] "large disk, merged";
    "large" "ms" Lower "" [(50.0, Itself)] "large open after close";
    "large" "ms" Lower "buffered" [(2000.0, Itself)] "large open after kill -9";
    "large" "MB" Lower "" [] "large peak memory";
};

/// The row of that name.
#[must_use]
pub fn row(id: &str) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.id == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_name_rows_that_are_there() {
        for (_, against) in ROWS.iter().flat_map(|row| row.bars) {
            if let Against::Row(other) = against {
                assert!(row(other).is_some(), "{other}");
            }
        }
    }

    #[test]
    fn no_two_rows_have_one_name() {
        let names: std::collections::HashSet<_> = ROWS.iter().map(|row| row.id).collect();
        assert_eq!(names.len(), ROWS.len());
    }
}
