//! fjall 3: one keyspace with its default Bloom filters, without compression.

use crate::engine::Outcome;
use crate::large::engine::{LargeEngine, Setup};
use fjall::config::CompressionPolicy;
use fjall::{CompressionType, Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use std::path::Path;

/// One database with one keyspace.
pub struct Fjall {
    keyspace: Keyspace,
    database: Database,
}

impl LargeEngine for Fjall {
    const NAME: &'static str = "fjall";
    const LOADS_RANDOMLY: bool = true;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let database = Database::builder(dir)
            .cache_size(setup.cache)
            .worker_threads(2)
            .journal_compression(CompressionType::None)
            .open()?;
        let keyspace = database.keyspace("bench", || {
            KeyspaceCreateOptions::default()
                .data_block_compression_policy(CompressionPolicy::disabled())
                // Saves a system call per put, which slotcask's buffered puts do not make either.
                .manual_journal_persist(true)
        })?;
        Ok(Self { keyspace, database })
    }

    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self> {
        let opened = Self::open(dir, setup)?;
        let mut ingestion = opened.keyspace.start_ingestion()?;
        setup.workload.each_sorted(|key, value| Ok(ingestion.write(key, value)?))?;
        ingestion.finish()?;
        Ok(opened)
    }

    #[inline]
    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.keyspace.insert(key, value)?)
    }

    fn sync(&mut self) -> Outcome<()> {
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>> {
        Ok(|key: &[u8], value: &[u8]| {
            Ok(self.keyspace.get(key)?.is_some_and(|found| *found == *value))
        })
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        for found in self.keyspace.iter() {
            let (key, value) = found.into_inner()?;
            each(&key, &value);
        }
        Ok(())
    }

    fn merge(&mut self) -> Outcome<()> {
        self.keyspace.rotate_memtable_and_wait()?;
        Ok(self.keyspace.major_compact()?)
    }
}
