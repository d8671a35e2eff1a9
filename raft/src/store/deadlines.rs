//! The expiring keys of a replicated store, ordered by expiry time. The leader proposes the removal of the expired
//! ones. Every member keeps this list in memory, because any member may become the leader.

use crate::error::Result;
use slotcask::{Store, TableKind};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

type Key = Arc<[u8]>;

#[derive(Debug, Default)]
pub(crate) struct Deadlines(BTreeMap<String, Table>);

#[derive(Debug, Default)]
struct Table {
    by_key: HashMap<Key, u64>,
    by_time: BTreeSet<(u64, Key)>,
}

impl Deadlines {
    /// Collects the expiring keys of a store. If any row has an expiry time, this reads all rows.
    pub(crate) fn of(store: &Store) -> Result<Self> {
        let mut deadlines = Self::default();
        if store.stats()?.shards.iter().all(|shard| shard.cask_deadlines == 0) {
            return Ok(deadlines);
        }
        for table in store.tables()?.iter().filter(|table| table.kind == TableKind::Cask) {
            let mut rows = store.open_cask(&table.name)?.iter();
            while let Some(row) = rows.next_record()? {
                deadlines.set(&table.name, row.key(), rows.expiry(&row).deadline_ms());
            }
        }
        Ok(deadlines)
    }

    /// Notes the expiry time of a key; `None` if it does not expire, or was removed.
    pub(crate) fn set(&mut self, table: &str, key: &[u8], expires_ms: Option<u64>) {
        if expires_ms.is_some() && !self.0.contains_key(table) {
            self.0.insert(table.to_owned(), Table::default());
        }
        let Some(keys) = self.0.get_mut(table) else { return };
        if let Some((key, before)) = keys.by_key.remove_entry(key) {
            keys.by_time.remove(&(before, key));
        }
        match expires_ms {
            Some(at) => {
                let key = Key::from(key);
                keys.by_key.insert(Arc::clone(&key), at);
                keys.by_time.insert((at, key));
            }
            None if keys.by_key.is_empty() => self.clear(table),
            None => {}
        }
    }

    /// Forgets all keys of a table.
    pub(crate) fn clear(&mut self, table: &str) {
        self.0.remove(table);
    }

    /// The earliest expiry time.
    pub(crate) fn next(&self) -> Option<u64> {
        self.0.values().filter_map(|keys| Some(keys.by_time.first()?.0)).min()
    }

    /// Tables and keys that have expired by `now_ms`.
    pub(crate) fn due(&self, now_ms: u64) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().flat_map(move |(table, keys)| {
            let due = keys.by_time.iter().take_while(move |(at, _)| *at <= now_ms);
            due.map(move |(_, key)| (table.as_str(), &**key))
        })
    }
}
