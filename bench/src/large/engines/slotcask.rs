//! slotcask: one large table with buffered writes. All other options are the defaults, which follow the memory limit.

use crate::bars::OURS;
use crate::engine::Outcome;
use crate::engines::slotcask::open_with;
use crate::large::engine::{LargeEngine, Setup};
use slotcask::{Durability, LargeOptions, LargeTable, Options, Store};
use std::path::Path;

/// Name of the table.
const TABLE: &str = "bench";

/// One store with one table.
pub struct Slotcask {
    table: LargeTable,
    store: Store,
}

fn open_store(dir: &Path) -> Outcome<Store> {
    open_with(dir, &Options::new().durability(Durability::Buffered))
}

impl LargeEngine for Slotcask {
    const NAME: &'static str = OURS;
    const LOADS_RANDOMLY: bool = true;

    fn open(dir: &Path, _: Setup) -> Outcome<Self> {
        let store = open_store(dir)?;
        Ok(Self { table: store.large(TABLE)?, store })
    }

    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self> {
        let store = open_store(dir)?;
        let mut loader = store.loader(TABLE, &LargeOptions::new())?;
        setup.workload.each_sorted(|key, value| Ok(loader.push(key, value)?))?;
        let table = loader.finish()?;
        Ok(Self { table, store })
    }

    #[inline]
    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.table.put(key, value)?;
        Ok(())
    }

    fn sync(&mut self) -> Outcome<()> {
        self.store.sync()?;
        Ok(())
    }

    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>> {
        Ok(|key: &[u8], value: &[u8]| {
            Ok(self.table.get_with(key, |found| found == value)? == Some(true))
        })
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let mut rows = self.table.scan()?;
        while let Some((key, value)) = rows.next_ref()? {
            each(key, value);
        }
        Ok(())
    }

    fn merge(&mut self) -> Outcome<()> {
        self.store.checkpoint()?;
        self.store.merge()?;
        Ok(())
    }

    fn close(self) -> Outcome<()> {
        drop(self.table);
        Ok(self.store.close()?)
    }
}
