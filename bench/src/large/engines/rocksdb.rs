//! RocksDB: the default column family with Bloom filters and levelled compaction, without compression.

use crate::engine::Outcome;
use crate::large::engine::{LargeEngine, Setup};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, IngestExternalFileOptions, Options,
    ReadOptions, SstFileWriter, WriteOptions,
};
use std::path::Path;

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

impl LargeEngine for RocksDb {
    const NAME: &'static str = "rocksdb";
    const LOADS_RANDOMLY: bool = true;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_bloom_filter(10.0, false);
        blocks.set_block_cache(&Cache::new_lru_cache(usize::try_from(setup.cache)?));
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_block_based_table_factory(&blocks);
        options.set_compression_type(DBCompressionType::None);
        options.increase_parallelism(2);
        options.set_max_write_buffer_number(4);
        options.set_bytes_per_sync(1 << 20);
        // Saves a system call per put, which slotcask's buffered puts do not make either.
        options.set_manual_wal_flush(true);
        // This hint turns the kernel's read-ahead off.
        options.set_advise_random_on_open(!setup.sequential);
        Ok(Self { database: DB::open(&options, dir)?, options, writes: WriteOptions::default() })
    }

    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self> {
        let (opened, workload) = (Self::open(dir, setup)?, setup.workload);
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

    #[inline]
    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.database.put_opt(key, value, &self.writes)?)
    }

    fn sync(&mut self) -> Outcome<()> {
        Ok(self.database.flush_wal(true)?)
    }

    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>> {
        let reads = ReadOptions::default();
        Ok(move |key: &[u8], value: &[u8]| {
            Ok(self.database.get_pinned_opt(key, &reads)?.is_some_and(|found| *found == *value))
        })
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

    fn merge(&mut self) -> Outcome<()> {
        self.database.flush()?;
        self.database.compact_range(None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }

    fn close(self) -> Outcome<()> {
        // Otherwise the next opening would replay the log.
        Ok(self.database.flush()?)
    }
}
