//! Statistics of a running store.

use slotcask_shard::{ShardStats, SnapshotStats, TableInfo};

/// Statistics of a store.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Statistics by shard. A read-only store reports the sequences, log and data files that it found when it was
    /// opened.
    pub shards: Vec<ShardStats>,
    /// Tables by name.
    pub tables: Vec<TableInfo>,
    /// Open snapshots, including those of iterators.
    pub snapshots: SnapshotStats,
}
