//! redb 5: one table. Each put is one commit, with `Durability::None` in buffered rows; each phase of the published
//! benchmark is one transaction.

use crate::engine::{
    self, Bounds, Durability, Engine, Large, LongKey, Outcome, Published, Put, Scan, Setup,
};
use crate::large::workload::Workload;
use crate::workload::{Key, Value};
use redb::{
    CompactionMode, Database, Durability::Immediate, ReadOnlyTable, ReadableDatabase,
    ReadableTable, Table, TableDefinition,
};
use std::hint::black_box;
use std::marker::PhantomData;
use std::ops::Bound;
use std::path::Path;

/// A table of fixed rows.
pub type RedbFixed = Redb<&'static Key, &'static Value>;
/// A table of values of any length.
pub type RedbCask = Redb<&'static Key, &'static [u8]>;
/// The table of the published benchmark, and the large table.
pub type RedbPublished = Redb<&'static [u8], &'static [u8]>;

/// One database with one table.
pub struct Redb<K, V> {
    database: Database,
    durability: redb::Durability,
    /// All commits of the large table are synced, and use quick repair. Without that, an opening after a kill would
    /// read the whole file.
    is_large: bool,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: redb::Key + 'static, V: redb::Value + 'static> Redb<K, V> {
    const TABLE: TableDefinition<'static, K, V> = TableDefinition::new("bench");

    #[inline]
    fn write<T>(
        &self,
        durability: redb::Durability,
        change: impl FnOnce(&mut Table<'_, K, V>) -> Outcome<T>,
    ) -> Outcome<T> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(durability)?;
        if self.is_large {
            transaction.set_quick_repair(true);
        }
        let done = change(&mut transaction.open_table(Self::TABLE)?)?;
        transaction.commit()?;
        Ok(done)
    }
}

impl<K: redb::Key + 'static, V: redb::Value + 'static> Engine for Redb<K, V> {
    const NAME: &'static str = "redb";
    const SHARE: u64 = 4;
    /// A table in one read transaction. A thread opens it once, which is the cheapest way to read.
    type Reader<'a> = ReadOnlyTable<K, V>;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let mut builder = Database::builder();
        if let Some(bytes) = setup.cache {
            builder.set_cache_size(usize::try_from(bytes)?);
        }
        let database = builder.create(dir.join("bench.redb"))?;
        let durability = match setup.durability {
            Durability::Buffered => redb::Durability::None,
            Durability::Sync => Immediate,
        };
        let is_large = matches!(setup.table, engine::Table::Large { .. });
        let opened = Self { database, durability, is_large, types: PhantomData };
        if !is_large && opened.reader().is_err() {
            opened.write(Immediate, |_| Ok(()))?;
        }
        Ok(opened)
    }

    fn reader(&self) -> Outcome<ReadOnlyTable<K, V>> {
        Ok(self.database.begin_read()?.open_table(Self::TABLE)?)
    }

    #[inline]
    fn get<T>(
        reader: &ReadOnlyTable<K, V>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Outcome<Option<T>> {
        let found = ReadableTable::get(reader, K::from_bytes(key))?;
        Ok(found.map(|found| f(V::as_bytes(&found.value()).as_ref())))
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.write(self.durability, |table| {
            table.insert(K::from_bytes(key), V::from_bytes(value))?;
            Ok(())
        })
    }

    fn put_all(&self, rows: impl FnOnce(Put<'_>) -> Outcome<()>) -> Outcome<()> {
        self.write(Immediate, |table| {
            rows(&mut |key, value| {
                Ok(table.insert(K::from_bytes(key), V::from_bytes(value)).map(drop)?)
            })
        })
    }

    fn settle(&self) -> Outcome<()> {
        if self.is_large { Ok(()) } else { self.write(Immediate, |_| Ok(())) }
    }

    #[inline]
    fn pairs(
        reader: &ReadOnlyTable<K, V>,
        scan: Scan<'_>,
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> Outcome<()> {
        let bounds = (scan.bounds.0.map(K::from_bytes), scan.bounds.1.map(K::from_bytes));
        for found in ReadableTable::range(reader, bounds)?.take(scan.count) {
            let (key, value) = found?;
            each(K::as_bytes(&key.value()).as_ref(), V::as_bytes(&value.value()).as_ref());
        }
        Ok(())
    }
}

impl Published for RedbPublished {
    fn load(&self, mut pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.put_all(|put| pairs.try_for_each(|(key, value)| put(&key, value.as_ref())))
    }

    fn append(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.write(Immediate, |table| {
            let mut cursor = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            for (key, value) in pairs {
                cursor.insert_before(key.as_slice(), value.as_ref())?;
            }
            Ok(cursor.close()?)
        })
    }

    fn remove(&self, mut keys: impl Iterator<Item = LongKey>) -> Outcome<()> {
        self.write(Immediate, |table| {
            keys.try_for_each(|key| {
                table.remove(key.as_slice())?;
                Ok(())
            })
        })
    }

    fn retain(&self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        self.write(Immediate, |table| {
            let mut removed = 0;
            table.retain(|key, value| {
                let stays = keep(key, value);
                removed += u64::from(!stays);
                stays
            })?;
            Ok(removed)
        })
    }

    fn extract(
        &self,
        bounds: Bounds<'_>,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Outcome<u64> {
        self.write(Immediate, |table| {
            let mut removed = 0;
            for pair in table.extract_if(bounds, |key, value| take(key, value))? {
                black_box(pair?);
                removed += 1;
            }
            Ok(removed)
        })
    }

    fn pop(&self, count: u64, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        self.write(Immediate, |table| {
            for number in 0..count {
                let end = if number % 2 == 0 { table.pop_first()? } else { table.pop_last()? };
                let (key, value) = end.ok_or("the table is empty")?;
                each(key.value(), value.value());
            }
            Ok(())
        })
    }

    fn compact(mut self, _: &Path) -> Outcome<Self> {
        self.database.compact(CompactionMode::Maximum)?;
        Ok(self)
    }
}

impl Large for RedbPublished {
    const LOADS_RANDOMLY: bool = false;

    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self> {
        let opened = Self::open(dir, setup)?;
        opened.write(Immediate, |table| {
            let mut cursor = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            workload.each_sorted(|key, value| Ok(cursor.insert_before(key, value)?))?;
            Ok(cursor.close()?)
        })?;
        Ok(opened)
    }
}
