//! Reads of transactions, and the conflict check at the commit, which needs no disk access.

use super::TransactionBackend;
use crate::batch::BatchTable;
use crate::cask::{CaskRoute, CaskTable};
use crate::expiry::Expiry;
use crate::options::WriteOptions;
use crate::ordered::sources;
use crate::table::Table;
use slotcask_cask::Location;
use slotcask_format::mutants;
use slotcask_log::Guard;
use slotcask_shard::scan::{Cursor, Source};
use slotcask_shard::{Error, Result, ShardState};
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
    /// The first keys of a range in reading order, and whether the read reached the end of the range.
    Keys { range: Range, keys: Vec<Vec<u8>>, is_whole: bool },
}

/// A range of keys and its direction.
#[derive(Debug)]
struct Range {
    sources: Vec<(usize, Source)>,
    span: Span,
    descending: bool,
}

impl Range {
    fn cursor(&self) -> Cursor {
        let (from, to) = self.span.clone();
        let mut cursor = Cursor::new(self.sources.clone(), from, to);
        if self.descending {
            cursor.turn();
        }
        cursor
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
            What::Keys { range, keys, is_whole } => {
                let mut cursor = range.cursor();
                let mut begins_so =
                    || keys.iter().all(|key| cursor.advance() && cursor.key() == key);
                begins_so() && !(*is_whole && cursor.advance())
                    || mutants::active("transact_forgets_ranges")
            }
        }
    }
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
                backend.batch.writes_in(self.shared.id, span, descending, limit)
            }

            fn look(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Vec<u8>>, Read)> {
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.route(key).shard))?;
                let seen = self.see(key, <[u8]>::to_vec)?;
                Ok((seen.value, seen.read))
            }

            fn expiry(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Expiry>, Option<Read>)> {
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.route(key).shard))?;
                let mut read = None;
                let left = backend.batch.left((self.shared.id, key), &backend.options, || {
                    let seen = self.see(key, |_| ())?;
                    read = Some(seen.read);
                    Ok(seen.value.map(|_| seen.expires_ms))
                })?;
                let expiry = left.map(|left| Expiry::of(left, || self.store.now_ms()));
                Ok((expiry, read))
            }

            fn keys(
                &self,
                backend: &mut TransactionBackend,
                span: &Span,
                descending: bool,
                f: &mut dyn FnMut(&mut TransactionBackend, &[u8]) -> Result<bool>,
            ) -> Result<Read> {
                let range = Range { sources: sources(self)?, span: span.clone(), descending };
                // Keys on several shards are refused, as in a batch.
                let mut shards = range.sources.iter().map(|(shard, _)| *shard);
                backend
                    .enter(|batch| shards.try_for_each(|shard| batch.join(&self.store, shard)))?;
                let mut cursor = range.cursor();
                let (mut keys, mut is_whole, mut goes_on) = (Vec::new(), false, true);
                while goes_on && !is_whole {
                    is_whole = !cursor.advance();
                    if !is_whole {
                        keys.push(cursor.key().to_vec());
                        goes_on = f(backend, cursor.key())?;
                    }
                }
                Ok(Read(What::Keys { range, keys, is_whole }))
            }

            fn stage(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
                value: Option<&[u8]>,
                options: Option<&WriteOptions>,
            ) -> Result<()> {
                backend.enter(|batch| BatchTable::stage(self, batch, key, value, options))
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
