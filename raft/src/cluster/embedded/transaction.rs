//! Transactions on any member. The closure reads a snapshot of the member's store. Its writes go to the leader with digests
//! of its reads, which the leader compares with its own state.

use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::table::ClusterTable;
use crate::cluster::leader::batch;
use crate::cluster::leader::overlay::{Pending, WRITE_REST, bounds, no_writes};
use crate::cluster::reads::Reading;
use crate::cluster::wire::request::{
    Change, End, Hasher, Life, Place, Put, Read, Refusal, Request,
};
use crate::error::{Error, Result};
use crate::log::ENTRY_LEN_MAX;
use bytes::Bytes;
use slotcask::driven::Wanted;
use slotcask::{CaskTable, Expiry, TableView, WriteOptions};
use slotcask_format::field::Field;
use slotcask_typed::{BackendTable, Malformed, Span, TransactTable, TransactionBackend, Writes};
use std::cell::Cell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

/// Default timeout for retrying a transaction after conflicts.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum backoff after a conflict, in microseconds. The backoff doubles with each retry.
const PAUSE_MAX_US: u64 = 16_000;

/// Minimum bytes of an encoded write in addition to its table name, key and value.
const CHANGE_REST: usize = 9;

/// The handle for the reads and writes of a transaction; see [`Cluster::transact`](crate::Cluster::transact).
pub type Transaction = slotcask_typed::Transaction<Backend>;

/// The table, the first bound and the direction of a range.
type Origin = (Arc<str>, Bound<Vec<u8>>, bool);

/// State of a running transaction.
#[derive(Debug)]
pub struct Backend {
    link: Link,
    /// The snapshot, taken at the first read.
    reading: Option<Reading>,
    /// The distinct reads, and the length of their encoding.
    reads: HashSet<Read>,
    reads_len: usize,
    /// The last write to each key.
    pub(super) writes: Pending<Life>,
    /// For the start of a range, the key up to which the transaction has deleted all rows of its snapshot. The next
    /// range from that start begins there, so a loop of pops takes linear time.
    emptied: HashMap<Origin, Vec<u8>>,
    /// Expiry of values without options of their own.
    pub(super) life: Life,
    /// Value at the current position of a range iterator. The digest of the range covers it.
    current: Option<Vec<u8>>,
    /// The snapshot has ended: the closure must run again, regardless of its result.
    is_outdated: bool,
    /// The guarded tables that the transaction may write to.
    pub(super) passes: Vec<String>,
    /// The guards that the transaction found missing. If the leader has one of them, that is a conflict.
    pub(super) unguarded: BTreeSet<String>,
    /// The maps whose types the leader compares.
    typed: Vec<ClusterTable>,
    /// The transaction holds only a part of a write, which has failed with this error.
    pub(super) spoiled: Option<Error>,
}

thread_local! {
    /// Number of transaction closures that are running on this thread.
    static CLOSURES: Cell<u32> = const { Cell::new(0) };
}

/// Guard that counts one running closure in `CLOSURES`.
struct InClosure;

impl InClosure {
    fn enter() -> Self {
        CLOSURES.set(CLOSURES.get() + 1);
        Self
    }
}

impl Drop for InClosure {
    fn drop(&mut self) {
        CLOSURES.set(CLOSURES.get() - 1);
    }
}

impl From<&WriteOptions> for Life {
    fn from(options: &WriteOptions) -> Self {
        let wanted = Wanted::from(options);
        let after = |ttl: Duration| End::After(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        let end = wanted.ttl.map(after).or(wanted.deadline_ms.map(End::At));
        Self {
            keeps: wanted.keeps_ttl,
            end: end.or(wanted.lease.map(End::With)).unwrap_or_default(),
        }
    }
}

impl Link {
    /// Runs `f` until none of its reads is outdated at the commit.
    pub(crate) fn transact<T, E: From<Error>>(
        &self,
        options: &WriteOptions,
        mut f: impl FnMut(&Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let timeout = Wanted::from(options).timeout;
        let until = self.now().saturating_add(timeout.unwrap_or(TIMEOUT));
        let link = Self { deadline: timeout.map(|_| until).or(self.deadline), ..self.clone() };
        let mut pause_us = 250;
        loop {
            let transaction = Transaction::new(Backend::new(link.clone(), options.into()));
            let inside = InClosure::enter();
            let answer = f(&transaction);
            drop(inside);
            let (backend, _) = transaction.into_parts();
            if !backend.is_outdated {
                let answer = answer?;
                if backend.commit()? {
                    return Ok(answer);
                }
            }
            if self.now() >= until {
                return Err(Error::Store(slotcask::Error::TimedOut { accepted: false }).into());
            }
            // Back off randomly. Otherwise threads on the leader, whose reads are the freshest, would always win.
            std::thread::sleep(Duration::from_micros(self.random() % pause_us));
            pause_us = (pause_us * 2).min(PAUSE_MAX_US);
        }
    }
}

impl Backend {
    fn new(link: Link, life: Life) -> Self {
        Self {
            link,
            reading: None,
            reads: HashSet::new(),
            reads_len: 0,
            writes: no_writes(),
            emptied: HashMap::new(),
            life,
            current: None,
            is_outdated: false,
            passes: Vec::new(),
            unguarded: BTreeSet::new(),
            typed: Vec::new(),
            spoiled: None,
        }
    }

    /// Returns false if a read is outdated.
    fn commit(self) -> Result<bool> {
        drop(self.reading);
        self.spoiled.map_or(Ok(()), Err)?;
        // Watchers get the changes of a table in the order of the keys.
        let writes = self.writes.sorted().map(|(table, key, put)| Change {
            table: table.clone(),
            key: key.clone(),
            value: put.cloned(),
        });
        let writes: Vec<_> = writes.collect();
        drop(self.writes);
        if writes.is_empty() {
            return Ok(true);
        }
        // Refuse a write inside another transaction's closure: each retry of that closure would repeat the write.
        if CLOSURES.get() > 0 {
            return Err(slotcask::Error::InTransaction.into());
        }
        let is_read = |table: &ClusterTable| {
            self.reads.iter().any(|read| read.table == table.name() && read.place != Place::Types)
        };
        let is_blind = !self.typed.iter().all(is_read);
        let reads = self.reads.into_iter().collect();
        match self.link.ask(Request::Commit { reads, writes })?.0 {
            Ok(_) => Ok(true),
            Err(Refusal::Conflict) => {
                // A retry cannot help if a name has passed to a map of other types. A read of that map would say so.
                if is_blind
                    && let Some(reading) = self.typed.first().and_then(|_| self.link.read().ok())
                {
                    let mut opened = self.typed.iter().map(|table| table.rows_at(&reading));
                    opened.try_for_each(|rows| match rows {
                        Err(slotcask::Error::Closed | slotcask::Error::SnapshotOver { .. }) => {
                            Ok(())
                        }
                        rows => rows.map(drop),
                    })?;
                }
                Ok(false)
            }
            Err(Refusal::Guarded(guard)) if self.unguarded.contains(&guard) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Checks a table before its first use. Once tables may have been dropped or renamed, the leader compares its types.
    fn check(&mut self, table: &ClusterTable, has_guards: bool) -> Result<()> {
        table.check_cluster(&self.link, "transaction")?;
        let is_known = |it: &ClusterTable| it.name == table.name && it.types == table.types;
        if !has_guards || self.typed.iter().any(is_known) {
            return Ok(());
        }
        self.typed.push(table.clone());
        self.seen(
            table.name(),
            Place::Types,
            Hasher::of_value(table.types.as_deref().map(str::as_bytes)),
        )
    }

    /// Calls `f` with the snapshot, which the first call takes.
    pub(super) fn at_snapshot<T>(
        &mut self,
        f: impl FnOnce(&Reading) -> slotcask::Result<T>,
    ) -> Result<T> {
        let reading = match &self.reading {
            Some(taken) => taken,
            None => self.reading.insert(self.link.read()?),
        };
        let read = f(reading);
        self.note(read)
    }

    /// Calls `f` with a table at the snapshot.
    pub(super) fn read<T>(
        &mut self,
        table: &ClusterTable,
        f: impl FnOnce(TableView<CaskTable>) -> slotcask::Result<T>,
    ) -> Result<T> {
        table.check_cluster(&self.link, "transaction")?;
        let (read, has_guards) =
            self.at_snapshot(|it| Ok((f(table.rows_at(it)?)?, it.store().has_guards())))?;
        self.check(table, has_guards).map(|()| read)
    }

    /// Lets the transaction write to a guarded table, unless it has plain writes to it.
    pub(super) fn pass(&mut self, table: &str) -> Result<()> {
        if self.passes.iter().any(|passed| passed == table) {
            return Ok(());
        }
        if self.writes.history().any(|(written, ..)| written == table) {
            return Err(Refusal::Guarded(table.to_owned()).into());
        }
        self.passes.push(table.to_owned());
        self.seen(table, Place::Pass, 0)
    }

    /// Marks the transaction as outdated if `read` failed because the snapshot has ended, for example after the store
    /// was replaced by a copy from the leader.
    fn note<T>(&mut self, read: slotcask::Result<T>) -> Result<T> {
        use slotcask::Error::{Closed, SnapshotOver, TableDropped};
        self.is_outdated |= matches!(read, Err(Closed | SnapshotOver { .. } | TableDropped { .. }));
        Ok(read?)
    }

    pub(super) fn seen(&mut self, table: &str, place: Place, digest: u128) -> Result<()> {
        let read = Read { table: table.to_owned(), place, digest };
        let len = read.encoded_len();
        if self.reads.insert(read) {
            self.reads_len += len;
        }
        self.check_len(self.writes.size(), self.writes.count())
    }

    /// Refuses a transaction whose reads do not fit into one request with `count` writes of this size. A transaction
    /// without writes sends no request.
    const fn check_len(&self, size: usize, count: usize) -> Result<()> {
        let size = self.reads_len + size - count * (WRITE_REST - CHANGE_REST);
        if count > 0 && size > ENTRY_LEN_MAX {
            let what = "a transaction with its reads";
            return Err(Error::TooLarge { what, size, max: ENTRY_LEN_MAX });
        }
        Ok(())
    }
}

impl TransactionBackend for Backend {
    type Error = Error;
    type Read = ();
    type Options = WriteOptions;
    type Expiry = Expiry;

    /// No-op: reads from one snapshot are always consistent.
    fn compare(&mut self, _: &[()]) -> Result<()> {
        Ok(())
    }

    fn rollback(&mut self) {
        (self.writes, self.emptied) = (no_writes(), HashMap::new());
        self.spoiled = None;
    }
}

impl TransactTable<Backend> for ClusterTable {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Rows = Self;

    fn rows(&self) -> &Self {
        self
    }
}

impl BackendTable<Backend> for ClusterTable {
    fn malformed(&self, error: Malformed) -> Error {
        slotcask::Error::Malformed { table: self.name().to_owned(), reason: error.to_string() }
            .into()
    }

    fn refused(&self, error: Malformed) -> Error {
        slotcask::backing::unstorable(self.name(), error).into()
    }

    fn staged(&self, backend: &Backend, key: &[u8]) -> Option<Option<Vec<u8>>> {
        Some(backend.writes.get(self.name(), key)?.map(|put| put.bytes.to_vec()))
    }

    fn writes(&self, backend: &Backend) -> Writes {
        let own = backend.writes.history().filter(|(table, ..)| *table == self.name());
        own.map(|(_, key, put)| (key.clone(), put.map(|put| put.bytes.to_vec()))).collect()
    }

    /// Returns only puts, because `keys` omits the deleted keys.
    fn writes_in(
        &self,
        backend: &mut Backend,
        span: &Span,
        descending: bool,
        limit: usize,
    ) -> Writes {
        let puts = backend.writes.puts(self.name(), bounds(span), descending).take(limit);
        puts.map(|(key, put)| (key.to_vec(), Some(put.bytes.to_vec()))).collect()
    }

    fn look(&self, backend: &mut Backend, key: &[u8]) -> Result<(Option<Vec<u8>>, ())> {
        if let Some(value) = backend.current.take() {
            return Ok((Some(value), ()));
        }
        let value = backend.read(self, |rows| rows.get(key))?;
        backend.seen(self.name(), Place::Value(key.into()), Hasher::of_value(value.as_deref()))?;
        Ok((value, ()))
    }

    fn expiry(&self, backend: &mut Backend, key: &[u8]) -> Result<(Option<Expiry>, Option<()>)> {
        let staged = match backend.writes.get(self.name(), key) {
            Some(None) => return Ok((None, None)),
            Some(Some(put)) => Some(put.expiry),
            None => None,
        };
        let mut found = None;
        if staged.is_none_or(|life| life.keeps) {
            let record = backend.read(self, |rows| rows.record(key, true))?;
            found = record.map(|record| record.deadline_ms());
            backend.seen(self.name(), Place::Expiry(key.into()), Hasher::of_expiry(found))?;
        }
        let read_ms = backend.reading.as_ref().map_or(0, Reading::time_ms);
        let now_ms = backend.link.member.time_ms().max(read_ms);
        let own = staged.map(|life| match life.end {
            End::Never | End::With(_) => None,
            End::After(ms) => Some(now_ms.saturating_add(ms)),
            End::At(at) => Some(at),
        });
        let at = |deadline_ms: u64| {
            let left = Duration::from_millis(deadline_ms.saturating_sub(now_ms).max(1));
            Expiry::At { deadline_ms, left }
        };
        Ok((found.or(own).map(|end| end.map_or(Expiry::Never, at)), None))
    }

    fn keys(
        &self,
        backend: &mut Backend,
        span: &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut Backend, &[u8]) -> Result<bool>,
    ) -> Result<()> {
        let (mut span, start) = (span.clone(), if descending { &span.1 } else { &span.0 });
        let origin = (Arc::clone(&self.name), start.clone(), descending);
        // Earlier reads cover the rows that are skipped here.
        match backend.emptied.get(&origin).cloned() {
            Some(last) if !span.contains(&last) => return Ok(()),
            Some(last) if descending => span.1 = Bound::Excluded(last),
            Some(last) => span.0 = Bound::Excluded(last),
            None => {}
        }
        let pairs = backend.read(self, |rows| rows.range(span.clone()))?;
        let (mut hasher, mut count, mut limit) = (Hasher::default(), 0, u64::MAX);
        let (mut emptied, mut has_rows) = (None, false);
        for pair in if descending { pairs.descending() } else { pairs } {
            let (key, value) = backend.note(pair)?;
            hasher.add(&key);
            hasher.add(&value);
            count += 1;
            if backend.writes.get(self.name(), &key) == Some(None) {
                if !has_rows {
                    emptied = Some(key);
                }
                continue;
            }
            (has_rows, backend.current) = (true, Some(value));
            let goes_on = f(backend, &key);
            backend.current = None;
            if !goes_on? {
                limit = count;
                break;
            }
        }
        backend.emptied.extend(emptied.map(|last| (origin, last)));
        backend.seen(self.name(), Place::Range { span, descending, limit }, hasher.finish())
    }

    fn stage(
        &self,
        backend: &mut Backend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        let store = self.link.member.node.handler().machine().store();
        backend.check(self, store.has_guards())?;
        if backend.passes.iter().any(|passed| passed == self.name()) {
            // This write would use the pass of another handle.
            return Err(Refusal::Guarded(self.name().to_owned()).into());
        }
        // While the store is being replaced, only the leader checks the lengths.
        if let Ok(table) = store.open_cask(self.name()) {
            table.check_pair(key, value.unwrap_or_default())?;
        }
        let size_of = |len: usize| WRITE_REST + self.name().len() + key.len() + len;
        let mut life = options.map_or(backend.life, Life::from);
        let mut size = backend.writes.size() + size_of(value.map_or(0, <[u8]>::len));
        let mut count = backend.writes.count() + 1;
        if let Some(before) = backend.writes.get(self.name(), key) {
            size -= size_of(before.map_or(0, |put| put.bytes.len()));
            count -= 1;
            if life.keeps {
                life = before.map_or(Life { keeps: false, ..life }, |put| put.expiry);
            }
        }
        let max = batch::size_max(backend.link.member.evaluator.room());
        if size > max {
            return Err(Error::TooLarge { what: "a write set", size, max });
        }
        backend.check_len(size, count)?;
        let put = value.map(|value| Put { bytes: Bytes::copy_from_slice(value), expiry: life });
        backend.writes.replace(self.name().to_owned(), key.into(), put);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, ClusterOptions};

    #[test]
    fn a_loop_of_pops_reads_each_row_twice_at_most() {
        let (dir, secret) = (tempfile::tempdir().unwrap(), b"the secret of this test");
        let options = ClusterOptions::new(["127.0.0.1:0"], slotcask::Secret::new(secret).unwrap());
        let cluster = Cluster::open(dir.path(), &options).unwrap();
        cluster.wait_ready(Duration::from_secs(120)).unwrap();
        let map = cluster.map::<u32, u32>("map").unwrap();
        map.put_many(&(0..500).map(|key| (key, key)).collect::<Vec<_>>()).unwrap();
        let rows_of = |read: &Read| match read.place {
            Place::Range { limit, .. } => limit,
            _ => 1,
        };
        let rows = cluster.transact(|tx| {
            for key in 0..200 {
                assert_eq!(tx.pop_first(&map)?, Some((key, key)));
                assert_eq!(tx.pop_last(&map)?, Some((499 - key, 499 - key)));
            }
            Ok(tx.with_backend(|backend| backend.reads.iter().map(rows_of).sum::<u64>()))
        });
        assert!(rows.unwrap() <= 800);
        assert_eq!(map.len(), 100);
    }
}
