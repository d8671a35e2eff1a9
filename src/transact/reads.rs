//! Reads and writes of fixed tables and cask tables in transactions.

use super::TransactionBackend;
use crate::batch::BatchTable;
use crate::cask::CaskTable;
use crate::expiry::Expiry;
use crate::options::{Expiration, WriteOptions};
use crate::ordered::sources;
use crate::reads::Read;
use crate::table::Table;
use crate::view::TableView;
use slotcask_format::LeaseId;
use slotcask_shard::{Error, Result};
use slotcask_typed::{BackendTable, Malformed, Span, TransactTable, Writes};

impl Table {
    /// Fixed tables are always read in their current state.
    const fn view_in(&self, _: &TransactionBackend) -> Option<TableView<CaskTable>> {
        None
    }
}

impl CaskTable {
    /// The view through which a transaction reads this table, if it has a snapshot.
    fn view_in(&self, backend: &TransactionBackend) -> Option<TableView<Self>> {
        backend.snapshot.as_ref().map(|snapshot| self.at(snapshot))
    }
}

impl TransactionBackend {
    /// If a put keeps the expiry time of a value at the snapshot, returns options that state this time. The commit could
    /// not look it up, because the store may have removed the value by then.
    fn kept_at_snapshot(
        &self,
        view: impl FnOnce() -> Option<TableView<CaskTable>>,
        key: &[u8],
        options: Option<&WriteOptions>,
    ) -> Result<Option<WriteOptions>> {
        let keeping = options.filter(|options| options.keeps_ttl);
        let Some((options, view)) = keeping.and_then(|it| Some((it, view()?))) else {
            return Ok(None);
        };
        if self.batch.staged(&view.table.store, view.table.shared.id, key).is_some() {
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
        match $table.view_in($backend) {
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
                    let kept = backend.kept_at_snapshot(|| self.view_in(backend), key, options)?;
                    let options = kept.as_ref().or(options);
                    backend.enter(|batch| BatchTable::stage(self, batch, key, value, options))
                })
            }
        }
    };
}

transacted!(Table);
transacted!(CaskTable);
