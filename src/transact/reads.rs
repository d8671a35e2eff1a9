//! Reads of transactions, and the conflict check at the commit, which needs no disk access.

use super::TransactionBackend;
use super::ranges::Scanned;
use crate::batch::BatchTable;
use crate::cask::{CaskRoute, CaskTable};
use crate::expiry::Expiry;
use crate::options::{Expiration, WriteOptions};
use crate::ordered::sources;
use crate::table::Table;
use crate::view::TableView;
use slotcask_cask::Location;
use slotcask_format::{LeaseId, mutants};
use slotcask_log::Guard;
use slotcask_shard::{Error, ReadSet, Result, ShardState};
use slotcask_typed::{BackendTable, Malformed, Span, TransactTable, Writes};

/// A read to compare at the commit.
#[derive(Debug)]
pub struct Read(What);

#[derive(Debug)]
enum What {
    /// A key of a fixed table, and the sequence of its value.
    Slot { table: Table, hash: u64, key: Vec<u8>, sequence: Option<u64> },
    /// A key of a cask table, and the location of its record. If a merge moves the record, the transaction runs again.
    Record { table: CaskTable, route: CaskRoute, at: Option<Location>, deadline_ms: Option<u64> },
    /// The keys of a range.
    Keys(Scanned),
    /// A key that has changed since the snapshot at which it was read.
    Past,
}

impl From<Scanned> for Read {
    fn from(scanned: Scanned) -> Self {
        Self(What::Keys(scanned))
    }
}

/// The current value in the table, without the writes of the transaction.
pub(crate) struct Seen<T> {
    pub value: Option<T>,
    pub expires_ms: Option<u64>,
    pub read: Read,
}

impl Read {
    /// Returns whether all reads would have the same result now.
    pub(crate) fn all_hold(reads: &[Self], guard: &Guard<'_, ShardState>) -> bool {
        mutants::active("transact_trusts_reads") || reads.iter().all(|read| read.holds(guard))
    }

    fn holds(&self, guard: &Guard<'_, ShardState>) -> bool {
        let presence_will_do = mutants::active("transact_compares_presence");
        match &self.0 {
            What::Slot { table, hash, key, sequence } => {
                let slots = guard.state_ref().table_ref(table.shared.id);
                let found = slots.and_then(|slots| slots.find(*hash, key));
                let live = found.filter(|(_, meta)| !table.is_over(meta));
                let now = live.map(|(_, meta)| meta.sequence);
                now == *sequence || presence_will_do && now.is_some() == sequence.is_some()
            }
            What::Record { table, route, at, deadline_ms } => {
                let now = table.keydir(route.shard).get(route.hash);
                let is_over = deadline_ms.is_some_and(|end| end <= table.store.now_ms());
                now == *at && !is_over || presence_will_do && now.is_some() == at.is_some()
            }
            What::Keys(scanned) => scanned.holds() || mutants::active("transact_forgets_ranges"),
            What::Past => false,
        }
    }

    /// Number of keys that a comparison looks at.
    pub(super) fn key_count(&self) -> usize {
        match &self.0 {
            What::Keys(scanned) => {
                1 + scanned.parts.iter().map(|(_, keys)| keys.len()).sum::<usize>()
            }
            _ => 1,
        }
    }

    /// Adds this read to a read set.
    pub(super) fn add_to(&self, set: &mut ReadSet) {
        match &self.0 {
            What::Slot { table, hash, .. } => set.add_key(table.shared.id, *hash),
            What::Record { table, route, .. } => set.add_key(table.shared.id, route.hash.stored),
            What::Keys(_) if mutants::active("transact_read_set_forgets_ranges") => {}
            What::Keys(Scanned { table, parts, .. }) => {
                parts.iter().for_each(|(span, _)| set.add_span(*table, span.clone()));
            }
            What::Past => {}
        }
    }
}

impl TransactionBackend {
    /// The view through which this transaction reads a table, if it has one.
    fn view_of(&self, table: u32) -> Option<&TableView<CaskTable>> {
        self.view.as_ref().filter(|view| view.table.shared.id == table)
    }

    /// If a put keeps the expiry time of a value at the snapshot, returns options that state this time. The commit could
    /// not look it up, because the store may have removed the value by then.
    fn kept_at_snapshot(
        &self,
        (table, key): (u32, &[u8]),
        options: Option<&WriteOptions>,
    ) -> Result<Option<WriteOptions>> {
        let keeping = options.filter(|options| options.keeps_ttl);
        let Some((view, options)) = self.view_of(table).zip(keeping) else { return Ok(None) };
        if self.batch.staged(&view.table.store, table, key).is_some() {
            return Ok(None);
        }
        view.table.check_key(key)?;
        let seen = view.see(key, |_| ())?;
        let end = |at| LeaseId::of_deadline(at).map_or(Expiration::At(at), Expiration::With);
        let vanish = seen.value.map_or(options.vanish, |()| seen.expires_ms.map(end));
        Ok(Some(WriteOptions { vanish, keeps_ttl: false, ..*options }))
    }
}

/// Reads a key of a table for a transaction, without the transaction's writes.
macro_rules! see {
    ($table:expr, $backend:expr, $key:expr, $f:expr) => {
        match $backend.view_of($table.shared.id) {
            Some(view) => view.see($key, $f),
            None => $table.see($key, $f),
        }
    };
}

macro_rules! transacted {
    ($table:ty) => {
        impl TransactTable<TransactionBackend> for $table {
            type Key = Vec<u8>;
            type Value = Vec<u8>;
            type Rows = Self;

            fn rows(&self) -> &Self {
                self
            }
        }

        impl BackendTable<TransactionBackend> for $table {
            fn malformed(&self, error: Malformed) -> Error {
                Error::Malformed { table: self.name().to_owned(), reason: error.to_string() }
            }

            fn staged(&self, backend: &TransactionBackend, key: &[u8]) -> Option<Option<Vec<u8>>> {
                let staged = backend.batch.staged(&self.store, self.shared.id, key);
                staged.map(|value| value.map(<[u8]>::to_vec))
            }

            fn writes(&self, backend: &TransactionBackend) -> Writes {
                backend.batch.writes(self.shared.id)
            }

            fn writes_in(
                &self,
                backend: &mut TransactionBackend,
                span: &Span,
                descending: bool,
                limit: usize,
            ) -> Writes {
                backend.batch.puts_in(self.shared.id, span, descending, limit)
            }

            fn look(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Vec<u8>>, Read)> {
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.route(key).shard))?;
                let seen =
                    backend.at_own_time(|backend| see!(self, backend, key, <[u8]>::to_vec))?;
                backend.conflicts.note_expiry(seen.expires_ms);
                backend.found_nothing = seen.value.is_none();
                Ok((seen.value, seen.read))
            }

            fn expiry(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Expiry>, Option<Read>)> {
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.route(key).shard))?;
                let (id, mut read) = (self.shared.id, None);
                let expiry = backend.at_own_time(|backend| {
                    let left = backend.batch.left((id, key), &backend.options, || {
                        let seen = see!(self, backend, key, |_| ())?;
                        read = Some((seen.read, seen.expires_ms));
                        Ok(seen.value.map(|_| seen.expires_ms))
                    })?;
                    Ok::<_, Error>(left.map(|left| Expiry::of(left, || self.store.now_ms())))
                })?;
                match &read {
                    Some((_, expires_ms)) => backend.conflicts.note_expiry(*expires_ms),
                    None if expiry.is_none_or(|expiry| expiry == Expiry::Never) => {}
                    // The closure knows the expiry time of its own put now, so the commit must store that time.
                    None => backend.batch.now_ms = backend.now_ms,
                }
                Ok((expiry, read.map(|(read, _)| read)))
            }

            fn keys(
                &self,
                backend: &mut TransactionBackend,
                span: &Span,
                descending: bool,
                f: &mut dyn FnMut(&mut TransactionBackend, &[u8]) -> Result<bool>,
            ) -> Result<Read> {
                let sources = sources(self)?;
                // Keys on several shards are refused, as in a batch.
                let mut shards = sources.iter().map(|(shard, _)| *shard);
                backend
                    .enter(|batch| shards.try_for_each(|shard| batch.join(&self.store, shard)))?;
                backend.scan((self.shared.id, sources), span, descending, f)
            }

            fn stage(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
                value: Option<&[u8]>,
                options: Option<&WriteOptions>,
            ) -> Result<()> {
                backend.at_own_time(|backend| {
                    let kept = backend.kept_at_snapshot((self.shared.id, key), options)?;
                    let options = kept.as_ref().or(options);
                    backend.enter(|batch| BatchTable::stage(self, batch, key, value, options))
                })
            }
        }
    };
}

transacted!(Table);
transacted!(CaskTable);

impl Table {
    /// Calls `f` with the value of a key. Also returns the `Read` to check at the commit.
    pub(crate) fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
        self.check_readable()?;
        let (route, mut value) = (self.route(key), vec![0; self.shared.layout.value_len]);
        let found = self.reader(route.shard).get(route.hash, key, &mut value);
        let meta = found.filter(|(_, meta)| !self.is_over(meta)).map(|(_, meta)| meta);
        let (table, key) = (self.clone(), key.to_vec());
        let sequence = meta.map(|meta| meta.sequence);
        Ok(Seen {
            value: meta.map(|_| f(&value)),
            expires_ms: meta.map(|meta| meta.deadline_ms).filter(|at| *at != 0),
            read: Read(What::Slot { table, hash: route.hash, key, sequence }),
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
            read: Read(What::Record { table: self.clone(), route, at, deadline_ms }),
        })
    }
}

impl TableView<CaskTable> {
    /// Calls `f` with the value of a key. The caller has fixed the time at that of the snapshot.
    fn see<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Seen<T>> {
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
        let current = |at| What::Record { table: self.table.clone(), route, at, deadline_ms };
        Ok(Seen {
            expires_ms: deadline_ms,
            value: record.map(|record| f(record.value())),
            read: Read(at.map_or(What::Past, current)),
        })
    }
}
