//! RocksDB: the default column family.

use crate::engine::{Durability, Engine, Large, Outcome, Setup, Table};
use crate::large::workload::Workload;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, IngestExternalFileOptions, Options,
    ReadOptions, SstFileWriter, WaitForCompactOptions, WriteOptions,
};
use std::path::Path;

/// Number of log files that RocksDB reuses in synced rows.
const LOGS: usize = 2;
/// Mebibytes of each such file: more than a synced row writes.
const LOG_MIB: usize = 32;
/// Longest wait for compactions, in microseconds.
const COMPACTION_MICROS_MAX: u64 = 60_000_000;
/// Bytes of rows in one file of the sorted load: the default size of RocksDB's own files.
const FILE_SIZE: u64 = 64 << 20;
/// Bytes that a scan reads ahead.
const READ_AHEAD: usize = 2 << 20;

/// One database.
pub struct RocksDb {
    database: DB,
    options: Options,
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
    if let Table::Large { is_sequential, .. } = setup.table {
        options.increase_parallelism(2);
        options.set_bytes_per_sync(1 << 20);
        // This hint turns the kernel's read-ahead off.
        options.set_advise_random_on_open(!is_sequential);
    }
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
    type Reader<'a> = (&'a DB, ReadOptions);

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
        Ok(Self { database, options, writes })
    }

    fn reader(&self) -> Outcome<Self::Reader<'_>> {
        Ok((&self.database, ReadOptions::default()))
    }

    #[inline]
    fn get<T>(
        (database, reads): &Self::Reader<'_>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Outcome<Option<T>> {
        Ok(database.get_pinned_opt(key, reads)?.map(|found| f(&found)))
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

impl Large for RocksDb {
    const LOADS_RANDOMLY: bool = true;

    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self> {
        let opened = Self::open(dir, setup)?;
        let rows_per_file = FILE_SIZE / (workload.key_len + workload.value_len) as u64;
        let (mut generator, mut paths) = (workload.generator(), Vec::new());
        for first in (0..workload.rows).step_by(usize::try_from(rows_per_file)?) {
            let path = dir.join(format!("load-{first}"));
            let mut writer = SstFileWriter::create(&opened.options);
            writer.open(&path)?;
            for rank in first..workload.rows.min(first + rows_per_file) {
                let (key, value) = generator.row(rank);
                writer.put(key, value)?;
            }
            writer.finish()?;
            paths.push(path);
        }
        let mut ingestion = IngestExternalFileOptions::default();
        ingestion.set_move_files(true);
        opened.database.ingest_external_file_opts(&ingestion, paths)?;
        Ok(opened)
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let mut reads = ReadOptions::default();
        reads.fill_cache(false);
        reads.set_readahead_size(READ_AHEAD);
        let mut rows = self.database.raw_iterator_opt(reads);
        rows.seek_to_first();
        while let Some((key, value)) = rows.item() {
            each(key, value);
            rows.next();
        }
        Ok(rows.status()?)
    }

    fn merge(&self) -> Outcome<()> {
        self.database.flush()?;
        self.database.compact_range(None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }
}
