//! fjall 3: one keyspace. Tables of values of any length separate keys and values, so that values from 1 KiB go to blob
//! files.

use crate::engine::{
    Bounds, Durability, Engine, Large, LongKey, Outcome, Published, Scan, Setup, Table,
};
use crate::large::workload::Workload;
use fjall::config::CompressionPolicy;
use fjall::{
    CompressionType, Database, Guard, Keyspace, KeyspaceCreateOptions, OwnedWriteBatch, PersistMode,
};
use std::path::Path;

/// Number of rows in a batch, if no transaction is required. Larger batches only need more memory.
const GROUP: usize = 100_000;

/// One database with one keyspace.
pub struct Fjall {
    keyspace: Keyspace,
    database: Database,
    durability: Durability,
}

impl Engine for Fjall {
    const NAME: &'static str = "fjall";
    const SHARE: u64 = 4;
    type Reader<'a> = &'a Self;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let (mut builder, mut options) = (Database::builder(dir), KeyspaceCreateOptions::default());
        if let Some(bytes) = setup.cache {
            builder = builder.cache_size(bytes);
        }
        if let Table::Large { .. } = setup.table {
            builder = builder.worker_threads(2).journal_compression(CompressionType::None);
            options = options.data_block_compression_policy(CompressionPolicy::disabled());
        }
        let database = builder.open()?;
        let separation = (setup.table == Table::Cask && !setup.has_defaults).then(Default::default);
        // Saves a system call per put, which slotcask's buffered puts do not make either.
        let is_manual = !setup.has_defaults && setup.durability == Durability::Buffered;
        let options = options.with_kv_separation(separation).manual_journal_persist(is_manual);
        let keyspace = database.keyspace("bench", || options)?;
        Ok(Self { database, keyspace, durability: setup.durability })
    }

    fn reader(&self) -> Outcome<&Self> {
        Ok(self)
    }

    #[inline]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.keyspace.get(key)?.map(|found| f(&found)))
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.keyspace.insert(key, value)?;
        if self.durability == Durability::Sync {
            self.database.persist(PersistMode::SyncData)?;
        }
        Ok(())
    }

    fn settle(&self) -> Outcome<()> {
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }

    #[inline]
    fn pairs(reader: &&Self, scan: Scan<'_>, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        for found in reader.keyspace.range::<&[u8], _>(scan.bounds).take(scan.count) {
            let (key, value) = found.into_inner()?;
            each(&key, &value);
        }
        Ok(())
    }

    #[inline]
    fn keys(reader: &&Self, scan: Scan<'_>, mut each: impl FnMut(&[u8])) -> Outcome<()> {
        for found in reader.keyspace.range::<&[u8], _>(scan.bounds).take(scan.count) {
            each(&found.key()?);
        }
        Ok(())
    }
}

impl Fjall {
    /// Writes in batches of [`GROUP`] rows, and syncs at the end.
    fn in_groups<T>(
        &self,
        items: impl Iterator<Item = Outcome<T>>,
        mut write: impl FnMut(&mut OwnedWriteBatch, T),
    ) -> Outcome<()> {
        let mut batch = self.database.batch();
        for item in items {
            write(&mut batch, item?);
            if batch.len() == GROUP {
                std::mem::replace(&mut batch, self.database.batch()).commit()?;
            }
        }
        batch.commit()?;
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    /// Removes the pairs of an iteration for which `take` returns true.
    fn remove_if(
        &self,
        pairs: impl Iterator<Item = Guard>,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Outcome<u64> {
        let mut removed = 0;
        let pairs = pairs.map(|pair| -> Outcome<_> { Ok(pair.into_inner()?) });
        self.in_groups(pairs, |batch, (key, value)| {
            if take(&key, &value) {
                batch.remove(&self.keyspace, key);
                removed += 1;
            }
        })?;
        Ok(removed)
    }
}

impl Published for Fjall {
    fn load(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.in_groups(pairs.map(Ok), |batch, (key, value)| {
            batch.insert(&self.keyspace, key, value.as_ref());
        })
    }

    /// Creates separate table files for the new keys.
    fn append(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        let mut ingestion = self.keyspace.start_ingestion()?;
        for (key, value) in pairs {
            ingestion.write(key, value.as_ref())?;
        }
        Ok(ingestion.finish()?)
    }

    fn commit(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for (key, value) in pairs {
            batch.insert(&self.keyspace, key, value.as_ref());
        }
        Ok(batch.commit()?)
    }

    fn remove(&self, keys: impl Iterator<Item = LongKey>) -> Outcome<()> {
        self.in_groups(keys.map(Ok), |batch, key| batch.remove(&self.keyspace, key))
    }

    fn retain(&self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        self.remove_if(self.keyspace.iter(), |key, value| !keep(key, value))
    }

    fn extract(&self, bounds: Bounds<'_>, take: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        self.remove_if(self.keyspace.range::<&[u8], _>(bounds), take)
    }

    /// Uses one iterator from both ends. Searching for the first key each time would pass over all removed keys.
    fn pop(&self, count: u64, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let mut pairs = self.keyspace.iter();
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for number in 0..count {
            let end = if number % 2 == 0 { pairs.next() } else { pairs.next_back() };
            let (key, value) = end.ok_or("the table is empty")?.into_inner()?;
            each(&key, &value);
            batch.remove(&self.keyspace, key);
        }
        Ok(batch.commit()?)
    }

    fn compact(self, _: &Path) -> Outcome<Self> {
        self.merge().map(|()| self)
    }
}

impl Large for Fjall {
    const LOADS_RANDOMLY: bool = true;

    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self> {
        let opened = Self::open(dir, setup)?;
        let mut ingestion = opened.keyspace.start_ingestion()?;
        workload.each_sorted(|key, value| Ok(ingestion.write(key, value)?))?;
        ingestion.finish()?;
        Ok(opened)
    }

    fn merge(&self) -> Outcome<()> {
        self.keyspace.rotate_memtable_and_wait()?;
        Ok(self.keyspace.major_compact()?)
    }
}
