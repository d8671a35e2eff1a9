//! The options of a watch.

use crate::error::{Error, Result};
use crate::watches::Watches;
use slotcask_format::schema::Placement;
use slotcask_watch::{Ask, KeyRange, Pairs, Position, Scope, Watcher};
use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

/// Builder for a watch on a table. Call [`Watch::start`] or [`Watch::scan`] to begin watching.
#[derive(Debug, Clone)]
#[must_use = "start begins the watch"]
pub struct Watch {
    table: Arc<dyn WatchedTable>,
    ask: Ask,
}

/// A table of any kind.
#[doc(hidden)]
pub trait WatchedTable: fmt::Debug + Send + Sync {
    /// The watches of the table's store.
    fn watches(&self) -> &Watches;
    /// Returns an error if the table cannot be read.
    fn check(&self) -> Result<()>;
    /// The shard of a key. Returns an error if the table cannot have this key.
    fn shard_of(&self, key: &[u8]) -> Result<usize>;
    /// Returns the key-value pairs in `scope`.
    fn pairs(&self, scope: &Scope) -> Result<Pairs>;
}

impl Watch {
    #[doc(hidden)]
    pub fn new(table: Arc<dyn WatchedTable>, id: u32, placement: &Placement) -> Self {
        let mut ask = Ask::new(id, Scope::Range(KeyRange::default()));
        if let Placement::Pinned(shard) = placement {
            ask.only = Some(*shard);
        }
        Self { table, ask }
    }

    /// Watches a single key.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.ask.scope = Scope::Key(key.as_ref().into());
        self
    }

    /// Watches keys that begin with `prefix`.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.ask.scope = Scope::Range(KeyRange::prefix(prefix.as_ref()));
        self
    }

    /// Watches a range of keys in byte order. The table need not be ordered.
    pub fn range<K: AsRef<[u8]>>(mut self, range: impl RangeBounds<K>) -> Self {
        self.ask.scope = Scope::Range(KeyRange::within(&range));
        self
    }

    /// Continues after `position`, which comes from an event or a watcher, on this or another copy of the store.
    pub fn from(mut self, position: Position) -> Self {
        self.ask.from = Some(position);
        self
    }

    /// Begins with the oldest change in the log and its kept history.
    pub fn from_oldest(mut self) -> Self {
        self.ask.from_oldest = true;
        self
    }

    /// Includes the previous value in each event. Writers to the table then have to look that value
    /// up. Default: false.
    pub fn previous(mut self, yes: bool) -> Self {
        self.ask.previous = yes;
        self
    }

    /// Excludes puts.
    pub fn no_puts(mut self) -> Self {
        self.ask.puts = false;
        self
    }

    /// Excludes all removals: deletes, expiries, range deletes and clears.
    pub fn no_deletes(mut self) -> Self {
        self.ask.deletes = false;
        self
    }

    /// Reports the current position at this interval while there are no other events. Default: never.
    pub fn progress(mut self, interval: Duration) -> Self {
        self.ask.progress = Some(interval).filter(|interval| !interval.is_zero());
        self
    }

    /// Limits the event buffer to `events` events and `bytes` bytes of keys and values. Further
    /// events are read from the log once the buffer has room. Default: 1024 events and 1 MiB.
    pub fn buffer(mut self, events: usize, bytes: usize) -> Self {
        (self.ask.events_max, self.ask.bytes_max) = (events, bytes);
        self
    }

    /// Begins the watch.
    ///
    /// # Errors
    /// Returns [`Error::Compacted`] or [`Error::Diverged`] if the watch cannot continue from the position. Returns
    /// [`Error::Options`] if the position belongs to another store, or a buffer limit is zero. Can also fail with
    /// [`Error::TooManyWatchers`], [`Error::KeyLength`], [`Error::KeyTooLong`], [`Error::TableDropped`],
    /// [`Error::ReadOnly`], [`Error::NoThread`], [`Error::Closed`] or [`Error::Reentered`].
    pub fn start(self) -> Result<Watcher> {
        let ask = self.checked()?;
        self.table.watches().watch(ask)
    }

    /// Reads the current key-value pairs in the watched range, and watches all later changes. No
    /// change is missed or reported twice. All pairs are held in memory, and any start position is
    /// ignored.
    ///
    /// # Errors
    /// Fails like [`Watch::start`], or if the table cannot be read. Returns [`Error::Compacted`] if the disk is too
    /// full to keep the changes made during the read.
    pub fn scan(mut self) -> Result<(Pairs, Watcher)> {
        (self.ask.from, self.ask.from_oldest) = (None, false);
        let ask = self.checked()?;
        self.table.watches().scan(&ask, || self.table.pairs(&ask.scope))
    }

    fn checked(&self) -> Result<Ask> {
        let mut ask = self.ask.clone();
        if ask.events_max == 0 || ask.bytes_max == 0 {
            let reason = "a watch needs room for an event and a byte at least".to_owned();
            return Err(Error::Options { option: "buffer", reason });
        }
        self.table.check()?;
        if let Scope::Key(key) = &ask.scope {
            ask.only = Some(self.table.shard_of(key)? as u8);
        }
        Ok(ask)
    }
}
