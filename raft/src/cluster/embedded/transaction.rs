//! Transactions on any member. The closure reads a snapshot of the member's store. Its writes go to the leader with digests
//! of its reads, which the leader compares with its own state.

use crate::cluster::embedded::link::Link;
use crate::cluster::embedded::overlay::WRITE_REST;
use crate::cluster::embedded::request::{Change, End, Hasher, Life, Place, Read, Refusal, Request};
use crate::cluster::embedded::table::ClusterTable;
use crate::error::{Error, Result};
use crate::log::ENTRY_LEN_MAX;
use slotcask::driven::Wanted;
use slotcask::{CaskTable, Expiry, Snapshot, Store, WriteOptions};
use slotcask_typed::{BackendTable, Malformed, Span, TransactTable, TransactionBackend, Writes};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

/// Default timeout for retrying a transaction after conflicts.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum backoff after a conflict, in microseconds. The backoff doubles with each retry.
const PAUSE_MAX_US: u64 = 16_000;

/// The handle for the reads and writes of a transaction; see [`Cluster::transact`](crate::Cluster::transact).
pub type Transaction = slotcask_typed::Transaction<Backend>;

type Value = Option<(Vec<u8>, Life)>;

/// State of a running transaction.
#[derive(Debug)]
pub struct Backend {
    link: Link,
    /// The snapshot, taken at the first read.
    snapshot: Option<(Store, Snapshot)>,
    reads: Vec<Read>,
    /// Buffered writes, by table and key.
    writes: BTreeMap<String, BTreeMap<Vec<u8>, Value>>,
    size: usize,
    /// Expiry of values without options of their own.
    life: Life,
    /// Value at the current position of a range iterator. The digest of the range covers it.
    current: Option<Vec<u8>>,
    /// True if a read bypassed the snapshot. The leader must then validate the reads even if there are no writes.
    must_compare: bool,
    /// The snapshot has ended: the closure must run again, regardless of its result.
    is_outdated: bool,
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
        let link = Self { deadline: timeout.map(|_| until), ..self.clone() };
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
    const fn new(link: Link, life: Life) -> Self {
        Self {
            link,
            snapshot: None,
            reads: Vec::new(),
            writes: BTreeMap::new(),
            size: 0,
            life,
            current: None,
            must_compare: false,
            is_outdated: false,
        }
    }

    /// Returns false if a read is outdated.
    fn commit(self) -> Result<bool> {
        drop(self.snapshot);
        let writes = self.writes.into_iter().flat_map(|(table, keys)| {
            keys.into_iter().map(move |(key, value)| Change { table: table.clone(), key, value })
        });
        let writes: Vec<_> = writes.collect();
        if writes.is_empty() && !self.must_compare {
            return Ok(true);
        }
        // Refuse a write inside another transaction's closure: each retry of that closure would repeat the write.
        if !writes.is_empty() && CLOSURES.get() > 0 {
            return Err(slotcask::Error::InTransaction.into());
        }
        match self.link.ask(&Request::Commit { reads: self.reads, writes })?.0 {
            Ok(_) => Ok(true),
            Err(Refusal::Conflict) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn check(&self, table: &ClusterTable) -> Result<()> {
        if self.link.member.peers.cluster.get() == table.link.member.peers.cluster.get() {
            return Ok(());
        }
        let reason = "the table belongs to another cluster".to_owned();
        Err(slotcask::Error::Options { option: "transaction", reason }.into())
    }

    /// Calls `f` with a table of the member's store and the snapshot.
    fn read<T>(
        &mut self,
        table: &ClusterTable,
        f: impl FnOnce(&CaskTable, &Snapshot) -> slotcask::Result<T>,
    ) -> Result<T> {
        self.check(table)?;
        let (store, snapshot) = match &self.snapshot {
            Some(taken) => taken,
            None => self.snapshot.insert(self.link.snapshot()?),
        };
        let read = store.open_cask(table.name()).and_then(|table| f(&table, snapshot));
        self.note(read)
    }

    /// Marks the transaction as outdated if `read` failed because the snapshot has ended, for example after the store
    /// was replaced by a copy from the leader.
    fn note<T>(&mut self, read: slotcask::Result<T>) -> Result<T> {
        use slotcask::Error::{Closed, SnapshotOver};
        self.is_outdated |= matches!(read, Err(Closed | SnapshotOver { .. }));
        Ok(read?)
    }

    fn staged(&self, table: &ClusterTable, key: &[u8]) -> Option<&Value> {
        self.writes.get(table.name())?.get(key)
    }

    fn seen(&mut self, table: &ClusterTable, place: Place, digest: u128) {
        self.reads.push(Read { table: table.name().to_owned(), place, digest });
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
        (self.writes, self.size) = Default::default();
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

    fn staged(&self, backend: &Backend, key: &[u8]) -> Option<Option<Vec<u8>>> {
        Some(backend.staged(self, key)?.as_ref().map(|(value, _)| value.clone()))
    }

    fn writes(&self, backend: &Backend) -> Writes {
        let writes = backend.writes.get(self.name()).into_iter().flatten();
        writes.map(|(key, value)| (key.clone(), value.clone().map(|(value, _)| value))).collect()
    }

    fn look(&self, backend: &mut Backend, key: &[u8]) -> Result<(Option<Vec<u8>>, ())> {
        if let Some(value) = backend.current.take() {
            return Ok((Some(value), ()));
        }
        let value = backend.read(self, |table, snapshot| table.at(snapshot).get(key))?;
        backend.seen(self, Place::Value(key.into()), Hasher::of_value(value.as_deref()));
        Ok((value, ()))
    }

    fn expiry(&self, backend: &mut Backend, key: &[u8]) -> Result<(Option<Expiry>, Option<()>)> {
        let staged = match backend.staged(self, key) {
            Some(None) => return Ok((None, None)),
            Some(Some((_, life))) => Some(*life),
            None => None,
        };
        let mut found = None;
        if staged.is_none_or(|life| life.keeps) {
            // A snapshot has no expiry times.
            backend.must_compare = true;
            found = backend.read(self, |table, _| table.expiry(key))?.map(|at| at.deadline_ms());
            backend.seen(self, Place::Expiry(key.into()), Hasher::of_expiry(found));
        }
        let now_ms = backend.link.member.time_ms();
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
        let pairs = backend.read(self, |table, snapshot| table.at(snapshot).range(span.clone()))?;
        let (mut hasher, mut count, mut limit) = (Hasher::default(), 0, u64::MAX);
        for pair in if descending { pairs.descending() } else { pairs } {
            let (key, value) = backend.note(pair)?;
            hasher.add(&key);
            hasher.add(&value);
            count += 1;
            backend.current = Some(value);
            let goes_on = f(backend, &key);
            backend.current = None;
            if !goes_on? {
                limit = count;
                break;
            }
        }
        backend.seen(self, Place::Range { span: span.clone(), descending, limit }, hasher.finish());
        Ok(())
    }

    fn stage(
        &self,
        backend: &mut Backend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        backend.check(self)?;
        // While the store is being replaced, only the leader checks the lengths.
        if let Ok(table) = self.local() {
            table.check_pair(key, value.unwrap_or_default())?;
        }
        let size_of = |len: usize| WRITE_REST + self.name().len() + key.len() + len;
        let mut life = options.map_or(backend.life, Life::from);
        let mut size = backend.size + size_of(value.map_or(0, <[u8]>::len));
        if let Some(before) = backend.staged(self, key) {
            size -= size_of(before.as_ref().map_or(0, |(value, _)| value.len()));
            if life.keeps {
                life = before.as_ref().map_or(Life { keeps: false, ..life }, |(_, life)| *life);
            }
        }
        if size > ENTRY_LEN_MAX {
            return Err(Error::TooLarge { what: "a write set", size, max: ENTRY_LEN_MAX });
        }
        backend.size = size;
        let keys = backend.writes.entry(self.name().to_owned()).or_default();
        keys.insert(key.into(), value.map(|value| (value.into(), life)));
        Ok(())
    }
}
