//! LMDB, using heed. Commits are not synced; only scans and the sorted load read ahead.

use crate::engine::Outcome;
use crate::large::engine::{LargeEngine, Setup};
use slotcask_bench_lmdb::heed::{CommitOrAbort, Env, PutFlags};
use slotcask_bench_lmdb::{Table, open_unsynced};
use std::path::Path;

/// Rows in a transaction of the sorted load. LMDB keeps the changed pages of a transaction in memory.
const LOAD_GROUP: u64 = 100_000;
/// Number of puts in a transaction.
const PUT_GROUP: usize = 1000;

/// One environment with its unnamed table.
pub struct Lmdb {
    env: Env,
    table: Table,
    pending: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Lmdb {
    fn commit(&mut self) -> Outcome<()> {
        let mut transaction = self.env.write_txn()?;
        for (key, value) in self.pending.drain(..) {
            self.table.put(&mut transaction, &key, &value)?;
        }
        Ok(transaction.commit()?)
    }
}

impl LargeEngine for Lmdb {
    const NAME: &'static str = "lmdb";
    const LOADS_RANDOMLY: bool = false;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        // Only address space: the file grows as needed.
        let map_size = (setup.workload.bytes() * 4 + (1 << 30)).next_multiple_of(1 << 30);
        let env = open_unsynced(dir, usize::try_from(map_size)?, setup.sequential)?;
        let created =
            env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
                opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
            })?;
        let table = created.unwrap_commit();
        Ok(Self { env, table, pending: Vec::new() })
    }

    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self> {
        let (opened, rows) = (Self::open(dir, setup)?, setup.workload.rows);
        let mut generator = setup.workload.generator();
        for first in (0..rows).step_by(LOAD_GROUP as usize) {
            let mut transaction = opened.env.write_txn()?;
            for rank in first..rows.min(first + LOAD_GROUP) {
                let (key, value) = generator.row(rank);
                opened.table.put_with_flags(&mut transaction, PutFlags::APPEND, key, value)?;
            }
            transaction.commit()?;
        }
        Ok(opened)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.pending.push((key.to_vec(), value.to_vec()));
        if self.pending.len() < PUT_GROUP { Ok(()) } else { self.commit() }
    }

    fn sync(&mut self) -> Outcome<()> {
        self.commit()?;
        Ok(self.env.force_sync()?)
    }

    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>> {
        let transaction = self.env.read_txn()?;
        Ok(move |key: &[u8], value: &[u8]| Ok(self.table.get(&transaction, key)? == Some(value)))
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let transaction = self.env.read_txn()?;
        for found in self.table.iter(&transaction)? {
            let (key, value) = found?;
            each(key, value);
        }
        Ok(())
    }
}
