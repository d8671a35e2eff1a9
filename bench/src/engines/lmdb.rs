//! LMDB, using heed. Each writing call is one transaction, synced at its end except in buffered rows. LMDB has no
//! cache of its own, and relies on the page cache.

use crate::engine::{Bounds, Durability, Engine, LongKey, Outcome, Published, Scan, Setup};
use crate::values::with_value;
use crate::workload::{Size, key};
use slotcask_bench_lmdb::heed::{
    CommitOrAbort, CompactionOption, Env, PutFlags, RoTxn, RwTxn, WithTls,
};
use slotcask_bench_lmdb::{Table, open, remove_if};
use std::ops::Bound::Unbounded;
use std::path::Path;

/// Reserved address space. The file grows as needed.
pub(crate) const MAP_SIZE: usize = 40 << 30;

/// One environment with its unnamed table.
pub struct Lmdb {
    env: Env,
    table: Table,
}

impl Lmdb {
    fn open_in(dir: &Path, durability: Durability) -> Outcome<Self> {
        let env = open(dir, MAP_SIZE, durability == Durability::Sync)?;
        let created =
            env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
                opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
            })?;
        let table = created.unwrap_commit();
        Ok(Self { env, table })
    }

    fn write<T>(&self, change: impl FnOnce(&mut RwTxn<'_>) -> Outcome<T>) -> Outcome<T> {
        let mut transaction = self.env.write_txn()?;
        let done = change(&mut transaction)?;
        transaction.commit()?;
        Ok(done)
    }

    fn load_with(
        &self,
        flags: PutFlags,
        mut pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>,
    ) -> Outcome<()> {
        self.write(|transaction| {
            pairs.try_for_each(|(key, value)| {
                Ok(self.table.put_with_flags(transaction, flags, &key, value.as_ref())?)
            })
        })
    }
}

impl Engine for Lmdb {
    const NAME: &'static str = "lmdb";
    /// A table in one read transaction.
    type Reader<'a> = (Table, RoTxn<'a, WithTls>);

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        Self::open_in(dir, setup.durability)
    }

    fn reader(&self) -> Outcome<Self::Reader<'_>> {
        Ok((self.table, self.env.read_txn()?))
    }

    #[inline]
    fn get<T>(
        (table, transaction): &Self::Reader<'_>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Outcome<Option<T>> {
        Ok(table.get(transaction, key)?.map(f))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.write(|transaction| Ok(self.table.put(transaction, key, value)?))
    }

    fn fill(&self, size: Size, keys: u64) -> Outcome<()> {
        self.write(|transaction| {
            (0..keys).try_for_each(|number| {
                with_value(number, 0, size.len, |value| {
                    Ok(self.table.put(transaction, &key(number), value)?)
                })
            })
        })
    }

    fn settle(&self) -> Outcome<()> {
        Ok(self.env.force_sync()?)
    }

    fn close(self) -> Outcome<()> {
        self.settle()?;
        self.env.prepare_for_closing().wait();
        Ok(())
    }

    #[inline]
    fn pairs(
        (table, transaction): &Self::Reader<'_>,
        scan: Scan<'_>,
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> Outcome<()> {
        for pair in table.range(transaction, &scan.bounds)?.take(scan.count) {
            let (key, value) = pair?;
            each(key, value);
        }
        Ok(())
    }
}

impl Published for Lmdb {
    fn load(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.load_with(PutFlags::empty(), pairs)
    }

    fn append(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.load_with(PutFlags::APPEND, pairs)
    }

    fn remove(&self, mut keys: impl Iterator<Item = LongKey>) -> Outcome<()> {
        self.write(|transaction| {
            keys.try_for_each(|key| {
                self.table.delete(transaction, &key)?;
                Ok(())
            })
        })
    }

    fn retain(&self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        self.extract((Unbounded, Unbounded), |key, value| !keep(key, value))
    }

    fn extract(&self, bounds: Bounds<'_>, take: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        self.write(|transaction| Ok(remove_if(self.table, transaction, bounds, take)?))
    }

    fn pop(&self, count: u64, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        self.write(|transaction| {
            for number in 0..count {
                let end = match number % 2 {
                    0 => self.table.first(transaction)?,
                    _ => self.table.last(transaction)?,
                };
                let (key, value) = end.ok_or("the table is empty")?;
                each(key, value);
                let key = key.to_vec();
                self.table.delete(transaction, &key)?;
            }
            Ok(())
        })
    }

    /// LMDB compacts by copying. The copy then replaces the file.
    fn compact(self, dir: &Path) -> Outcome<Self> {
        let copy = dir.join("copy.mdb");
        self.env.copy_to_path(&copy, CompactionOption::Enabled)?;
        self.env.prepare_for_closing().wait();
        std::fs::rename(copy, dir.join("data.mdb"))?;
        Self::open_in(dir, Durability::Sync)
    }
}
