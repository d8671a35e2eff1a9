//! slotcask's typed maps with default options, as the guide teaches them. A get returns a copy of the value.

use super::slotcask::{Slotcask, TABLE, of_store, open};
use crate::engine::{Engine, Outcome, Setup};
use crate::workload::Key;
use slotcask::{LargeMap, Map};
use std::path::Path;

/// The map of `Store::map`.
pub type SlotcaskMap = Slotcask<Map<Key, Vec<u8>>>;
/// The map of `Store::large_map`.
pub type SlotcaskLargeMap = Slotcask<LargeMap<Key, Vec<u8>>>;

macro_rules! engine {
    ($type:ty, $map:ident) => {
        impl Engine for $type {
            of_store!();

            fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
                let store = open(dir, setup)?;
                Ok(Self { table: store.$map(TABLE)?, store })
            }

            #[inline]
            fn get<T>(
                reader: &&Self,
                key: &[u8],
                f: impl FnOnce(&[u8]) -> T,
            ) -> Outcome<Option<T>> {
                Ok(reader.table.get(<&Key>::try_from(key)?)?.map(|value| f(&value)))
            }

            fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
                Ok(self.table.put(<&Key>::try_from(key)?, value)?)
            }
        }
    };
}

engine!(SlotcaskMap, map);
engine!(SlotcaskLargeMap, large_map);
