//! Reads that a commit compares with the current rows. The comparison needs no disk access.

use crate::cask::{CaskRoute, CaskTable};
use crate::either::MapTable;
use crate::large::LargeRead;
use crate::table::{Route, Table};
use crate::view::TableView;
use slotcask_cask::{CacheKey, Excerpt, Location};
use slotcask_format::mutants;
use slotcask_shard::scan::{Cursor, Sources};
use slotcask_shard::{Error, KeySpan, ReadSet, Result, ShardGuard};
use std::sync::atomic::Ordering::Relaxed;

/// A read to compare at the commit.
#[derive(Debug)]
pub struct Read(What);

#[derive(Debug)]
enum What {
    /// A key of a fixed table, and the sequence of its value.
    Slot { table: Table, route: Route, key: Vec<u8>, sequence: Option<u64> },
    /// A key of a cask table, and the location of its record. If a merge moves the record, the transaction runs again.
    Record { table: CaskTable, route: CaskRoute, at: Option<Location>, deadline_ms: Option<u64> },
    /// The keys of a range.
    Keys(Scanned),
    /// Keys and ranges of a large table.
    Large(Box<LargeRead>),
    /// A key that has changed since the snapshot at which it was read.
    Past,
}

impl From<Scanned> for Read {
    fn from(scanned: Scanned) -> Self {
        Self(What::Keys(scanned))
    }
}

impl From<LargeRead> for Read {
    fn from(read: LargeRead) -> Self {
        Self(What::Large(Box::new(read)))
    }
}

/// The current value in the table, without the writes of the transaction.
pub(crate) struct Seen<T> {
    pub value: Option<T>,
    pub expires_ms: Option<u64>,
    pub read: Read,
}

impl Read {
    /// Returns whether all reads would have the same result now. The caller excludes writers, or discards the answer
    /// if one has interfered.
    pub(crate) fn all_hold(reads: &[Self]) -> bool {
        mutants::active("transact_trusts_reads") || reads.iter().all(Self::holds)
    }

    /// As [`Read::all_hold`], under the shard locks. Handles learn of a drop only when it is durable, but a write must
    /// conflict as soon as the drop is in the log.
    #[inline]
    pub(crate) fn all_hold_in(reads: &[Self], guards: &[ShardGuard<'_>]) -> bool {
        let has_table = |read: &Self| match &read.0 {
            What::Slot { table, route, .. } => guards.iter().all(|guard| {
                usize::from(guard.shard().number) != route.shard
                    || guard.state_ref().table_ref(table.shared.id).is_some()
            }),
            _ => true,
        };
        Self::all_hold(reads) && reads.iter().all(has_table)
    }

    fn holds(&self) -> bool {
        let presence_will_do = mutants::active("transact_compares_presence");
        match &self.0 {
            // The rows of a dropped or renamed table stay readable, but say nothing about the table that has its name. A
            // follower's handle goes on with that one.
            What::Slot { table, .. } if table.shared.is_retired(Relaxed) => false,
            What::Record { table, .. } if table.shared.is_retired(Relaxed) => false,
            What::Keys(scanned) if scanned.table.head().is_retired(Relaxed) => false,
            What::Large(read) if read.table.shared.is_retired(Relaxed) => false,
            What::Slot { table, route, key, sequence } => {
                let found = table.reader(route.shard).contains(route.hash, key);
                let now = found.filter(|meta| !table.is_over(meta)).map(|meta| meta.sequence);
                now == *sequence || presence_will_do && now.is_some() == sequence.is_some()
            }
            What::Record { table, route, at, deadline_ms } => {
                let now = table.keydir(route.shard).get(route.hash);
                let is_over = deadline_ms.is_some_and(|end| end <= table.store.now_ms());
                now == *at && !is_over || presence_will_do && now.is_some() == at.is_some()
            }
            What::Keys(scanned) => scanned.holds() || mutants::active("transact_forgets_ranges"),
            What::Large(read) => read.holds(),
            What::Past => false,
        }
    }

    /// Number of keys that a comparison looks at.
    pub(crate) fn key_count(&self) -> usize {
        match &self.0 {
            What::Keys(scanned) => {
                1 + scanned.parts.iter().map(|(_, keys)| keys.len()).sum::<usize>()
            }
            What::Large(read) => read.rows.max(1),
            _ => 1,
        }
    }

    /// Adds this read to the read set of a shard, if it concerns that shard.
    pub(crate) fn add_to(&self, set: &mut ReadSet, shard: usize) {
        match &self.0 {
            What::Slot { route, .. } if route.shard != shard => {}
            What::Record { route, .. } if route.shard != shard => {}
            What::Large(read) if read.parts().all(|(own, _)| *own != shard) => {}
            What::Slot { table, route, .. } => set.add_key(table.shared.id, route.hash),
            What::Record { table, route, .. } => set.add_key(table.shared.id, route.hash.stored),
            What::Keys(_) if mutants::active("transact_read_set_forgets_ranges") => {}
            What::Keys(Scanned { table, parts, .. }) => {
                parts.iter().for_each(|(span, _)| set.add_span(table.head().id, span.clone()));
            }
            What::Large(read) => read.add_to(set),
            What::Past => {}
        }
    }
}

/// The keys that a transaction has found in a range of a table.
#[derive(Debug)]
pub(crate) struct Scanned {
    pub table: MapTable,
    pub sources: Sources,
    /// The parts that were read, each with all its keys in ascending order.
    pub parts: Vec<(KeySpan, Vec<Vec<u8>>)>,
}

impl Scanned {
    pub(crate) fn cursor(&self, span: &KeySpan) -> Cursor {
        let (from, to) = span.bounds();
        Cursor::new(self.sources.clone(), from.map(<[u8]>::to_vec), to.map(<[u8]>::to_vec))
    }

    /// Returns whether the parts still have the same keys.
    fn holds(&self) -> bool {
        self.parts.iter().all(|(span, keys)| {
            let mut cursor = self.cursor(span);
            keys.iter().all(|key| cursor.advance() && cursor.key() == key) && !cursor.advance()
        })
    }
}

impl Table {
    /// Calls `f` with the value of a key. Also returns the `Read` to check at the commit.
    pub(crate) fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
        self.check_readable()?;
        let (route, mut value) = (self.route(key), vec![0; self.shared.layout.value_len]);
        let found = self.reader(route.shard).get(route.hash, key, &mut value);
        let meta = found.filter(|(_, meta)| !self.is_over(meta)).map(|(_, meta)| meta);
        let (table, key) = (self.local(), key.to_vec());
        let sequence = meta.map(|meta| meta.sequence);
        Ok(Seen {
            value: meta.map(|_| f(&value)),
            expires_ms: meta.map(|meta| meta.deadline_ms).filter(|at| *at != 0),
            read: Read(What::Slot { table, route, key, sequence }),
        })
    }
}

impl CaskTable {
    /// Calls `f` with the value of a key. Also returns the `Read` to check at the commit.
    pub(crate) fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
        self.check_readable()?;
        let route = self.route(key);
        // If the key has no live value, the commit checks that its keydir entry is the same as before the read.
        let before = self.keydir(route.shard).get(route.hash);
        let found = self.find(route, key)?;
        let at = found.as_ref().map_or(before, |found| Some(found.at));
        let deadline_ms = found.as_ref().and_then(|found| found.record.deadline_ms());
        Ok(Seen {
            value: found.map(|found| f(found.record.value())),
            expires_ms: deadline_ms,
            read: Read(What::Record { table: self.local(), route, at, deadline_ms }),
        })
    }
}

impl CaskTable {
    /// As [`CaskTable::see`], but returns [`Error::WouldBlock`] instead of reading the disk.
    pub(crate) fn see_cached<T>(
        &self,
        key: &[u8],
        mut f: impl FnMut(&[u8]) -> T,
    ) -> Result<Seen<T>> {
        let route = self.route(key);
        let keydir = self.keydir(route.shard);
        if keydir.ordered().is_some() {
            self.get_cached_with(key, |_| ())?.ok_or(Error::WouldBlock)?;
            return self.see(key, f);
        }
        self.check_readable()?;
        let (at, mut found) = (keydir.get(route.hash), None);
        if let Some(at) = at {
            let cache_key = CacheKey::new(self.shared.id, route.hash);
            let cached = self.store.shelves[route.shard].in_memory(cache_key, at, |record| {
                let is_visible =
                    self.is_of(route, key, at, record)? && self.is_live(record.deadline_ms());
                Ok::<_, Error>(is_visible.then(|| (f(record.value()), record.deadline_ms())))
            });
            found = cached.ok_or(Error::WouldBlock)??;
            keydir.note_read(route.hash);
        }
        let (value, deadline_ms) = found.map_or((None, None), |(value, at)| (Some(value), at));
        let read = Read(What::Record { table: self.local(), route, at, deadline_ms });
        Ok(Seen { value, expires_ms: deadline_ms, read })
    }
}

impl CaskTable {
    /// As [`CaskTable::see`] or [`CaskTable::see_cached`], without reading a long value.
    pub(crate) fn see_head(&self, key: &[u8], may_block: bool) -> Result<Seen<()>> {
        self.check_readable()?;
        let route = self.route(key);
        let before = self.keydir(route.shard).get(route.hash);
        let head = |at, found: Excerpt<'_>| (Some(at), found.head.deadline_ms());
        let found = self.glance(route, key, (&(0..0), may_block), head)?;
        let (at, deadline_ms) = found.unwrap_or((before, None));
        let read = Read(What::Record { table: self.local(), route, at, deadline_ms });
        Ok(Seen { value: found.map(drop), expires_ms: deadline_ms, read })
    }
}

impl TableView<CaskTable> {
    /// As `see`, without reading a long value that is still current. Unless `may_block` is set, the current record must
    /// be in memory.
    pub(crate) fn see_head(&self, key: &[u8], may_block: bool) -> Result<Seen<()>> {
        self.check()?;
        let route = self.table.route(key);
        let head = |at, it: Excerpt<'_>| self.sees(route, &it).then(|| (at, it.head.deadline_ms()));
        let found = self.table.glance(route, key, (&(0..0), may_block), head)?;
        let Some(Some((at, deadline_ms))) = found else {
            if !may_block {
                self.table.get_cached_with(key, |_| ())?.ok_or(Error::WouldBlock)?;
            }
            return self.see(key, |_| ());
        };
        let read = What::Record { table: self.table.local(), route, at: Some(at), deadline_ms };
        Ok(Seen { value: Some(()), expires_ms: deadline_ms, read: Read(read) })
    }

    /// Calls `f` with the value of a key. The caller has fixed the time at that of the snapshot.
    pub(crate) fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
        self.check()?;
        let route = self.table.route(key);
        let before = self.table.keydir(route.shard).get(route.hash);
        // `at` is the keydir entry that gives the same result as the snapshot, if there is one.
        let (record, at) = match self.table.find(route, key)? {
            Some(found) if self.snapshot.sees(route.shard, found.record.sequence()) => {
                (Some(found.record), Some(Some(found.at)))
            }
            found => {
                let past = self.read_past(route, key)?;
                let is_missing = found.is_none() && past.is_none();
                (past, is_missing.then_some(before))
            }
        };
        let record = record.filter(|it| self.snapshot.is_live(it.deadline_ms().unwrap_or(0)));
        let deadline_ms = record.as_ref().and_then(|record| record.deadline_ms());
        let current = |at| What::Record { table: self.table.local(), route, at, deadline_ms };
        Ok(Seen {
            expires_ms: deadline_ms,
            value: record.map(|record| f(record.value())),
            read: Read(at.map_or(What::Past, current)),
        })
    }
}
