//! LMDB, using heed. Each writing call is one transaction, synced at its end except in buffered rows. LMDB has no
//! cache of its own, and relies on the page cache.

use crate::engine::{
    self, Bounds, Durability, Engine, Large, LongKey, Outcome, Published, Put, Scan, Setup,
};
use crate::large::workload::Workload;
use slotcask_bench_lmdb::heed::{
    CommitOrAbort, CompactionOption, Env, PutFlags, RoTxn, RwTxn, WithTls,
};
use slotcask_bench_lmdb::{Table, open, open_unsynced, remove_if};
use std::ops::Bound::Unbounded;
use std::path::Path;

/// Reserved address space. The file grows as needed.
pub(crate) const MAP_SIZE: usize = 40 << 30;
/// Rows in a transaction of the large sorted load. LMDB keeps the changed pages of a transaction in memory.
const LOAD_GROUP: u64 = 100_000;

/// One environment with its unnamed table.
pub struct Lmdb {
    env: Env,
    table: Table,
}

/// Makes a change in one transaction.
pub(crate) fn write<T>(env: &Env, change: impl FnOnce(&mut RwTxn<'_>) -> Outcome<T>) -> Outcome<T> {
    let mut transaction = env.write_txn()?;
    let done = change(&mut transaction)?;
    transaction.commit()?;
    Ok(done)
}

impl Lmdb {
    fn of(env: Env) -> Outcome<Self> {
        let created =
            env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
                opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
            })?;
        let table = created.unwrap_commit();
        Ok(Self { env, table })
    }

    fn load_with(
        &self,
        flags: PutFlags,
        mut pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>,
    ) -> Outcome<()> {
        write(&self.env, |transaction| {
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
        let engine::Table::Large { bytes, is_sequential } = setup.table else {
            return Self::of(open(dir, MAP_SIZE, setup.durability == Durability::Sync)?);
        };
        let map_size = (bytes * 4 + (1 << 30)).next_multiple_of(1 << 30);
        Self::of(open_unsynced(dir, usize::try_from(map_size)?, is_sequential)?)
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
        write(&self.env, |transaction| Ok(self.table.put(transaction, key, value)?))
    }

    fn put_all(&self, rows: impl FnOnce(Put<'_>) -> Outcome<()>) -> Outcome<()> {
        write(&self.env, |transaction| {
            rows(&mut |key, value| Ok(self.table.put(transaction, key, value)?))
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
        write(&self.env, |transaction| {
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
        write(&self.env, |transaction| Ok(remove_if(self.table, transaction, bounds, take)?))
    }

    fn pop(&self, count: u64, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        write(&self.env, |transaction| {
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
        Self::of(open(dir, MAP_SIZE, true)?)
    }
}

impl Large for Lmdb {
    const LOADS_RANDOMLY: bool = false;

    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self> {
        let (opened, mut generator) = (Self::open(dir, setup)?, workload.generator());
        for first in (0..workload.rows).step_by(LOAD_GROUP as usize) {
            write(&opened.env, |transaction| {
                (first..workload.rows.min(first + LOAD_GROUP)).try_for_each(|rank| {
                    let (key, value) = generator.row(rank);
                    Ok(opened.table.put_with_flags(transaction, PutFlags::APPEND, key, value)?)
                })
            })?;
        }
        Ok(opened)
    }
}
