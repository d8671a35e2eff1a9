//! The keys as a linearizable read of a cluster sees them: a snapshot, at the time of the cluster.

use crate::keyspace::tables::Table;
use crate::lanes::may_block;
use slotcask::{CaskTable, Error, Excerpt, Expiry, Snapshot};
use slotcask_raft::cluster::Reading;
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

/// Number of random draws before `RANDOMKEY` takes the first key of the snapshot.
const DRAWS: usize = 16;

/// Reason why the answer of a command must not be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The command has met a value that has expired, and whose removal is not logged yet.
    Unsettled,
    /// The snapshot has ended, for example because the table was cleared.
    Outdated,
    /// This member cannot read a value. Another member may have an intact copy.
    Unreadable,
}

/// The keys of one [`Reading`].
#[derive(Debug)]
pub struct Frozen {
    snapshot: Snapshot,
    time_ms: u64,
    is_settled: bool,
    /// Kept apart from the returned errors, because a script may catch those.
    flaw: Cell<Option<Flaw>>,
}

impl Frozen {
    /// Creates a view of the served keys.
    pub fn new(reading: &Reading) -> Self {
        Self {
            snapshot: reading.snapshot().clone(),
            time_ms: reading.time_ms(),
            is_settled: reading.is_settled(),
            flaw: Cell::default(),
        }
    }

    /// The time of the cluster, in milliseconds since 1970.
    pub const fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Takes the flaw of the reads since the last call.
    pub fn take_flaw(&self) -> Option<Flaw> {
        self.flaw.take()
    }

    fn note<T>(&self, read: Result<T, Error>) -> Result<T, Error> {
        match &read {
            Err(Error::SnapshotOver { .. } | Error::TableDropped { .. } | Error::Closed) => {
                self.flaw.set(Some(Flaw::Outdated));
            }
            Err(Error::Corrupt { .. } | Error::Io(_)) => self.flaw.set(Some(Flaw::Unreadable)),
            _ => {}
        }
        read
    }

    /// Ends the command unless the reading is settled.
    fn need_settled(&self) -> Result<(), Error> {
        if self.is_settled {
            return Ok(());
        }
        self.flaw.set(Some(Flaw::Unsettled));
        Err(Error::Conflict)
    }

    /// The rows.
    pub const fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// As [`CaskTable::excerpt`].
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn excerpt<T>(
        &self,
        (table, key): (&CaskTable, &[u8]),
        (range, may_block): (Range<usize>, bool),
        mut f: impl FnMut(Excerpt<'_>) -> T,
    ) -> Result<Option<T>, Error> {
        let pass = |found: Excerpt<'_>| (found.head.deadline_ms(), f(found));
        let found = self.note(table.at(&self.snapshot).excerpt(key, range, may_block, pass))?;
        let Some((deadline_ms, found)) = found else { return Ok(None) };
        if deadline_ms.is_some_and(|deadline_ms| deadline_ms <= self.time_ms) {
            self.need_settled()?;
        }
        Ok(Some(found))
    }

    /// Returns the bytes that the table has for a key.
    ///
    /// # Errors
    /// Errors of the table. [`Error::Conflict`] for [`Flaw::Unsettled`].
    pub fn stored(&self, table: &CaskTable, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.excerpt((table, key), (0..usize::MAX, may_block()), |found| found.bytes.to_vec())
    }

    /// Returns when the value of a key expires, or `None` if there is no value.
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn expiry(&self, table: &CaskTable, key: &[u8]) -> Result<Option<Expiry>, Error> {
        let at = |deadline_ms: u64| {
            let left = Duration::from_millis(deadline_ms.saturating_sub(self.time_ms).max(1));
            Expiry::At { deadline_ms, left }
        };
        let expiry = |found: Excerpt<'_>| found.head.deadline_ms().map_or(Expiry::Never, at);
        self.excerpt((table, key), (0..0, may_block()), expiry)
    }

    /// Number of keys.
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn len(&self, table: &CaskTable) -> Result<u64, Error> {
        self.need_settled()?;
        self.note(table.at(&self.snapshot).len())
    }

    /// Calls `f` with each key until it returns false.
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn for_each_key(
        &self,
        table: &CaskTable,
        mut f: impl FnMut(&[u8]) -> bool,
    ) -> Result<(), Error> {
        self.need_settled()?;
        let mut records = table.at(&self.snapshot).iter();
        while self.note(records.next_key())?.is_some_and(|key| f(&key)) {}
        Ok(())
    }

    /// Returns a page of `SCAN`, and the next cursor. As on a single server, the page comes from the current rows.
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn page(
        &self,
        table: &Table,
        (cursor, count): (u64, usize),
        keeps: &dyn Fn(Option<&[u8]>) -> bool,
    ) -> Result<(Vec<Vec<u8>>, u64), Error> {
        self.need_settled()?;
        self.note(table.pages.page_where(cursor, count, keeps))
    }

    /// Returns a random key.
    ///
    /// # Errors
    /// As [`Frozen::stored`].
    pub fn random_key(&self, table: &CaskTable) -> Result<Option<Vec<u8>>, Error> {
        for _ in 0..DRAWS {
            let Some(key) = self.note(table.random_key())? else { break };
            if self.expiry(table, &key)?.is_some() {
                return Ok(Some(key));
            }
        }
        self.need_settled()?;
        self.note(table.at(&self.snapshot).iter().next_key())
    }
}
