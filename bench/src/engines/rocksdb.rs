//! RocksDB: the default column family.

use crate::engine::{Durability, Engine, Outcome, Setup};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Options, WaitForCompactOptions, WriteOptions,
};
use std::path::Path;

/// Number of log files that RocksDB reuses in synced rows.
const LOGS: usize = 2;
/// Mebibytes of each such file: more than a synced row writes.
const LOG_MIB: usize = 32;
/// Longest wait for compactions, in microseconds.
const COMPACTION_MICROS_MAX: u64 = 60_000_000;

/// One database.
pub struct RocksDb {
    database: DB,
    writes: WriteOptions,
}

fn tune(options: &mut Options, setup: Setup) -> Outcome<()> {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_bloom_filter(10.0, false);
    if let Some(bytes) = setup.cache {
        blocks.set_block_cache(&Cache::new_lru_cache(usize::try_from(bytes)?));
    }
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::None);
    options.set_max_write_buffer_number(4);
    match setup.durability {
        // Saves a system call per put, which slotcask's buffered puts do not make either.
        Durability::Buffered => options.set_manual_wal_flush(true),
        Durability::Sync => {
            options.set_recycle_log_file_num(LOGS);
            // The leader of a group then inserts for all writers, which saves each of them a wake-up.
            options.set_allow_concurrent_memtable_write(false);
        }
    }
    Ok(())
}

/// Writes log files for RocksDB to reuse. A sync of blocks that were written before needs no change of metadata.
fn write_logs(database: &DB) -> Outcome<()> {
    let value = vec![1; 1 << 20];
    for _ in 0..LOGS {
        (0..LOG_MIB).try_for_each(|_| database.put(b"filler", &value))?;
        database.flush_wal(true)?;
        database.flush()?;
    }
    Ok(())
}

impl Engine for RocksDb {
    const NAME: &'static str = "rocksdb";
    type Reader<'a> = &'a Self;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let mut options = Options::default();
        options.create_if_missing(true);
        if !setup.has_defaults {
            tune(&mut options, setup)?;
        }
        let (database, mut writes) = (DB::open(&options, dir)?, WriteOptions::default());
        if setup.durability == Durability::Sync {
            writes.set_sync(true);
            write_logs(&database)?;
        }
        Ok(Self { database, writes })
    }

    fn reader(&self) -> Outcome<&Self> {
        Ok(self)
    }

    #[inline]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.database.get_pinned(key)?.map(|found| f(&found)))
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.database.put_opt(key, value, &self.writes)?)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.database.flush_wal(true)?)
    }

    fn settle(&self) -> Outcome<()> {
        let mut waiting = WaitForCompactOptions::default();
        waiting.set_flush(true);
        waiting.set_timeout(COMPACTION_MICROS_MAX);
        Ok(self.database.wait_for_compact(&waiting)?)
    }

    fn close(self) -> Outcome<()> {
        // Otherwise the next opening would replay the log.
        Ok(self.database.flush()?)
    }
}
