//! Watches report the changes of a table, in order and without gaps. `docs/library/COORDINATION.md` has the guarantees.

use crate::cask::CaskTable;
use crate::large::LargeTable;
use crate::reentry::refuse_in_update;
use crate::store::Store;
use crate::table::Table;
use slotcask_shard::{Result, WatchedTable, Watches};
use slotcask_watch::{ALL_TABLES, Ask, Scope};

pub use slotcask_shard::Watch;
pub use slotcask_watch::{
    CancelReason, Event, EventKind, Events, KeyRange, Pairs, Position, PositionError, Previous,
    Receiver, Watcher,
};

impl Store {
    /// Watches all tables from now on or after a position, including those that are created later. The events of a shard
    /// come in the order of its log; [`Event::origin`] names their tables. Only the server uses this.
    ///
    /// # Errors
    /// As [`Watch::start`].
    #[doc(hidden)]
    pub fn watch_all(&self, from: Option<Position>) -> Result<Watcher> {
        refuse_in_update()?;
        self.inner.check_open()?;
        let mut ask = Ask::new(ALL_TABLES, Scope::Range(KeyRange::default()));
        ask.from = from;
        // A full queue costs a second read of the log.
        (ask.events_max, ask.bytes_max) = (64 << 10, 8 << 20);
        self.inner.watches.watch(ask)
    }
}

macro_rules! watched {
    ($table:ty) => {
        impl WatchedTable for $table {
            fn watches(&self) -> &Watches {
                &self.store.watches
            }

            fn check(&self) -> Result<()> {
                refuse_in_update()?;
                self.check_readable().map(|()| self.store.log_expiries())
            }

            fn shard_of(&self, key: &[u8]) -> Result<usize> {
                self.check_key(key).map(|()| self.route(key).shard)
            }

            fn pairs(&self, scope: &Scope) -> Result<Pairs> {
                match scope {
                    Scope::Key(key) => {
                        let pair = self.get(key)?.map(|value| (key.to_vec(), value));
                        Ok(pair.into_iter().collect())
                    }
                    Scope::Range(range) if self.shared.schema.ordered => {
                        self.range::<&[u8]>(range.bounds())?.collect()
                    }
                    Scope::Range(range) => {
                        let is_in = |pair: &Result<(Vec<u8>, Vec<u8>)>| {
                            pair.as_ref().map_or(true, |(key, _)| range.contains(key))
                        };
                        self.iter().filter(is_in).collect()
                    }
                }
            }
        }
    };
}

watched!(Table);
watched!(CaskTable);

impl WatchedTable for LargeTable {
    fn watches(&self) -> &Watches {
        &self.store.watches
    }

    fn check(&self) -> Result<()> {
        refuse_in_update()?;
        self.check_readable().map(|()| self.store.log_expiries())
    }

    fn shard_of(&self, key: &[u8]) -> Result<usize> {
        self.check_key(key).map(|()| Self::shard_of(self, key))
    }

    fn pairs(&self, scope: &Scope) -> Result<Pairs> {
        match scope {
            Scope::Key(key) => self.range::<&[u8]>(&key[..]..=&key[..])?.collect(),
            Scope::Range(range) => self.range::<&[u8]>(range.bounds())?.collect(),
        }
    }
}
