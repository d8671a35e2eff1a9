//! The settings of armdb's managed database `Db`, which its indexes and queues require.

use crate::engine::{Durability, Outcome};
use armdb::armour::Db;
use armdb::{CacheConfig, Config, FixedConfig, TxConfig};
use std::path::Path;
use std::time::Duration;

/// Opens a database with the default workers. With [`Durability::Sync`], each commit syncs the transaction log.
pub fn open(dir: &Path, durability: Durability) -> Outcome<Db> {
    let durable_by_default = durability == Durability::Sync;
    Ok(Db::open_with_tx_config(dir, TxConfig { durable_by_default, ..TxConfig::default() })?)
}

/// A bitcask collection. One shard is enough for one writer, and leaves a commit the fewest locks to take.
pub fn bitcask() -> Config {
    let cache = CacheConfig { max_size: 64 << 20, estimated_items: 16 << 10 };
    Config::balanced().shard_count(1).block_cache(cache).build()
}

/// A collection of fixed slots. A write outside a transaction syncs it once `sync_after` writes are pending; with
/// `None`, only the flush worker does. The preset would sync every 1,024 writes and every 50 ms.
pub fn fixed(sync_after: Option<u32>) -> FixedConfig {
    FixedConfig::balanced()
        .shard_count(1)
        .grow_step(100_000)
        .sync_batch_size(sync_after.unwrap_or(u32::MAX))
        .sync_interval(Duration::from_secs(3600))
        .build()
}
