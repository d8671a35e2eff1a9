//! redb 5: one table. Commits use quick repair, without which an opening after a kill would read the whole file.

use crate::engine::Outcome;
use crate::large::engine::{LargeEngine, Setup};
use redb::{Database, ReadableDatabase, ReadableTable, Table, TableDefinition};
use std::ops::Bound;
use std::path::Path;

type Bytes = &'static [u8];

const TABLE: TableDefinition<'static, Bytes, Bytes> = TableDefinition::new("bench");
/// Number of puts in a transaction.
const PUT_GROUP: usize = 1000;

/// One database with one table.
pub struct Redb {
    database: Database,
    pending: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Redb {
    fn write(
        &self,
        change: impl FnOnce(&mut Table<'_, Bytes, Bytes>) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_quick_repair(true);
        change(&mut transaction.open_table(TABLE)?)?;
        Ok(transaction.commit()?)
    }
}

impl LargeEngine for Redb {
    const NAME: &'static str = "redb";
    const LOADS_RANDOMLY: bool = false;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let mut builder = Database::builder();
        builder.set_cache_size(usize::try_from(setup.cache)?);
        Ok(Self { database: builder.create(dir.join("bench.redb"))?, pending: Vec::new() })
    }

    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self> {
        let opened = Self::open(dir, setup)?;
        opened.write(|table| {
            let mut cursor = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            setup.workload.each_sorted(|key, value| Ok(cursor.insert_before(key, value)?))?;
            Ok(cursor.close()?)
        })?;
        Ok(opened)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.pending.push((key.to_vec(), value.to_vec()));
        if self.pending.len() < PUT_GROUP { Ok(()) } else { self.sync() }
    }

    fn sync(&mut self) -> Outcome<()> {
        let pending = std::mem::take(&mut self.pending);
        if pending.is_empty() {
            return Ok(());
        }
        self.write(|table| {
            for (key, value) in &pending {
                table.insert(key.as_slice(), value.as_slice())?;
            }
            Ok(())
        })
    }

    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
        Ok(move |key: &[u8], value: &[u8]| {
            Ok(table.get(key)?.is_some_and(|found| found.value() == value))
        })
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
        for found in table.iter()? {
            let (key, value) = found?;
            each(key.value(), value.value());
        }
        Ok(())
    }
}
