//! armdb 0.15: maps and trees over its bitcask and over its fixed slots; `balanced()` and 4 shards.

use crate::engine::{Durability, Engine, Outcome, Scan, Setup};
use crate::workload::Key;
use armdb::{CacheConfig, Config, FixedConfig};
use std::path::Path;
use std::time::Duration;

const SHARDS: usize = 4;

/// `enable_fsync` has no effect on the bitcask, but a sync batch of one write has.
fn const_config(setup: Setup) -> Config {
    let sync = setup.durability == Durability::Sync;
    Config::balanced().shard_count(SHARDS).sync_batch_size(u32::from(sync)).build()
}

/// By default the slots are also synced after 1,024 writes or 50 ms. The other peers do not sync during buffered rows.
fn fixed_config(setup: Setup) -> FixedConfig {
    let config = FixedConfig::balanced().shard_count(SHARDS);
    match setup.durability {
        Durability::Sync => config.enable_fsync(true).build(),
        Durability::Buffered => {
            config.sync_batch_size(u32::MAX).sync_interval(Duration::from_secs(3600)).build()
        }
    }
}

/// A sync batch of one write syncs each write before it returns. Depending on their length, values go through the block
/// cache or the value cache, so each gets the full cache size.
fn var_config(setup: Setup) -> Config {
    if setup.has_defaults {
        return Config::balanced().build();
    }
    let cache = |item: u64| {
        let bytes = setup.cache.unwrap_or(0);
        CacheConfig { max_size: bytes, estimated_items: (bytes / item).max(1000) as usize }
    };
    Config::balanced()
        .shard_count(SHARDS)
        .sync_batch_size(u32::from(setup.durability == Durability::Sync))
        .block_cache(cache(4 << 10))
        .value_cache(cache(16 << 10))
        .build()
}

macro_rules! engine {
    ($(#[$doc:meta])* $engine:ident($table:ty), $name:literal, $config:ident, $settle:ident { $($more:tt)* }) => {
        $(#[$doc])*
        pub struct $engine(pub(super) $table);

        #[allow(clippy::useless_conversion)] // Some tables take values as slices.
        impl Engine for $engine {
            const NAME: &'static str = $name;
            type Reader<'a> = &'a Self;

            fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
                Ok(Self(<$table>::open(dir, $config(setup))?))
            }

            fn reader(&self) -> Outcome<&Self> {
                Ok(self)
            }

            #[inline(always)]
            fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
                Ok(reader.0.get(key.try_into()?).map(|found| f(&found)))
            }

            #[inline]
            fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
                self.0.put(key.try_into()?, value.try_into()?)?;
                Ok(())
            }

            fn settle(&self) -> Outcome<()> {
                Ok(self.0.$settle()?)
            }

            fn close(self) -> Outcome<()> {
                Ok(self.0.close()?)
            }

            $($more)*
        }
    };
}

/// The iterators of trees copy values, even if only keys are needed.
macro_rules! pairs {
    () => {
        #[inline]
        fn pairs(
            reader: &&Self,
            scan: Scan<'_>,
            mut each: impl FnMut(&[u8], &[u8]),
        ) -> Outcome<()> {
            let key = |bytes: &[u8]| Key::try_from(bytes).expect("keys have 16 bytes");
            let (from, to) = (scan.bounds.0.map(key), scan.bounds.1.map(key));
            let range = reader.0.range_bounds(from.as_ref(), to.as_ref());
            for (key, value) in range.take(scan.count) {
                each(&key, &value);
            }
            Ok(())
        }
    };
}

engine!(
    /// Hash index over the bitcask, values of one length.
    ArmdbConst(armdb::ConstMap<Key, 64>), "armdb-const", const_config, flush_buffers {}
);
engine!(
    /// Fixed slots, written in place.
    ArmdbFixed(armdb::FixedMap<Key, 64>), "armdb-fixed", fixed_config, flush {}
);
engine!(
    /// Fixed slots with an ordered index, whose nodes hold the values.
    ArmdbFixedTree(armdb::FixedTree<Key, 64>), "armdb-fixedtree", fixed_config, flush { pairs!(); }
);
engine!(
    /// Hash index over the bitcask, values of any length.
    ArmdbVarMap(armdb::VarMap<Key>), "armdb-varmap", var_config, flush_buffers {}
);
engine!(
    /// Ordered index over the bitcask.
    ArmdbVarTree(armdb::VarTree<Key>), "armdb-vartree", var_config, flush_buffers { pairs!(); }
);
