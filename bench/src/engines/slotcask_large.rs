//! slotcask: one large table. The options are the defaults, which follow the memory limit.

use super::slotcask::{Slotcask, TABLE, of_store, open};
use crate::engine::{Engine, Large, Outcome, Setup};
use crate::large::workload::Workload;
use slotcask::{LargeOptions, LargeTable};
use std::path::Path;

/// The table of `Store::large`.
pub type SlotcaskLarge = Slotcask<LargeTable>;

impl Engine for SlotcaskLarge {
    of_store!();

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let store = open(dir, setup)?;
        Ok(Self { table: store.large(TABLE)?, store })
    }

    #[inline]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.table.get_with(key, f)?)
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.table.put(key, value)?)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.store.sync()?)
    }
}

impl Large for SlotcaskLarge {
    const LOADS_RANDOMLY: bool = true;

    fn load_sorted(dir: &Path, setup: Setup, workload: &Workload) -> Outcome<Self> {
        let store = open(dir, setup)?;
        let mut loader = store.loader(TABLE, &LargeOptions::new())?;
        workload.each_sorted(|key, value| Ok(loader.push(key, value)?))?;
        Ok(Self { table: loader.finish()?, store })
    }

    fn scan(&self, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let mut rows = self.table.scan()?;
        while let Some((key, value)) = rows.next_ref()? {
            each(key, value);
        }
        Ok(())
    }

    fn merge(&self) -> Outcome<()> {
        self.store.checkpoint()?;
        Ok(self.store.merge().map(drop)?)
    }
}
