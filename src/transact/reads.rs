//! Reads and writes of tables in transactions.

use super::TransactionBackend;
use super::large::Current;
use crate::batch::BatchTable;
use crate::cask::CaskTable;
use crate::expiry::Expiry;
use crate::large::LargeTable;
use crate::options::WriteOptions;
use crate::ordered::sources;
use crate::reads::{Read, Seen};
use crate::snapshot::Snapshot;
use crate::store::writable;
use crate::table::Table;
use crate::transact::backend::{Living, Running};
use crate::write::WriteTable;
use slotcask_cask::KeyHash;
use slotcask_shard::{Error, Result};
use slotcask_typed::{BackendTable, Malformed, Span, TransactTable, Writes};

/// The way in which a server's transaction reads cask tables.
#[derive(Debug, Default)]
pub(super) struct Reading {
    /// The state that is read, if it is not the current one.
    pub snapshot: Option<Snapshot>,
    /// Reads fail with [`Error::WouldBlock`] instead of reading the disk.
    pub is_cached_only: bool,
    /// The last such read: its table, its key's hash, and the expiry time of its value if there is one.
    last: Option<(u32, KeyHash, Option<Option<u64>>)>,
    /// Allocated by the first range of a large table.
    current: Option<Box<Current>>,
}

impl Table {
    /// Reads a key for a transaction, without the transaction's writes.
    fn see_in<T>(&self, _: &mut Reading, key: &[u8], f: impl FnMut(&[u8]) -> T) -> Result<Seen<T>> {
        self.see(key, f)
    }

    /// As `see_in`, for the expiry time alone.
    fn see_head_in(&self, reading: &mut Reading, key: &[u8]) -> Result<Seen<()>> {
        self.see_in(reading, key, |_| ())
    }

    /// The commit looks up the expiry times of fixed tables.
    const fn kept_in(
        &self,
        _: &TransactionBackend,
        _: &[u8],
        _: &WriteOptions,
    ) -> Result<Option<WriteOptions>> {
        Ok(None)
    }
}

impl CaskTable {
    /// Reads a key for a transaction, without the transaction's writes.
    fn see_in<T>(
        &self,
        reading: &mut Reading,
        key: &[u8],
        f: impl FnMut(&[u8]) -> T,
    ) -> Result<Seen<T>> {
        match &reading.snapshot {
            Some(snapshot) => {
                if reading.is_cached_only {
                    self.get_cached_with(key, |_| ())?.ok_or(Error::WouldBlock)?;
                }
                self.at(snapshot).see(key, f)
            }
            None if reading.is_cached_only => {
                let seen = self.see_cached(key, f)?;
                let left = seen.value.as_ref().map(|_| seen.expires_ms);
                reading.last = Some((self.shared.id, self.route(key).hash, left));
                Ok(seen)
            }
            None => self.see(key, f),
        }
    }

    /// As `see_in`, without reading a long value.
    fn see_head_in(&self, reading: &mut Reading, key: &[u8]) -> Result<Seen<()>> {
        if let Some(snapshot) = &reading.snapshot {
            return self.at(snapshot).see_head(key, !reading.is_cached_only);
        }
        let seen = self.see_head(key, !reading.is_cached_only)?;
        if reading.is_cached_only {
            let left = seen.value.map(|()| seen.expires_ms);
            reading.last = Some((self.shared.id, self.route(key).hash, left));
        }
        Ok(seen)
    }

    /// For a put that keeps an expiry time, returns options that state this time, if the transaction knows it. The commit
    /// could not look up that of a snapshot, because the store may have removed the value by then.
    fn kept_in(
        &self,
        backend: &TransactionBackend,
        key: &[u8],
        options: &WriteOptions,
    ) -> Result<Option<WriteOptions>> {
        let is_staged = || backend.batch.staged(&self.store, self.shared.id, key).is_some();
        let left = match (&backend.reading.snapshot, backend.reading.last) {
            (Some(snapshot), _) if !is_staged() => {
                self.check_key(key)?;
                let seen = self.at(snapshot).see_head(key, true)?;
                seen.value.map(|()| seen.expires_ms)
            }
            (None, Some((table, hash, left)))
                if (table, hash) == (self.shared.id, self.route(key).hash) && !is_staged() =>
            {
                left
            }
            _ => return Ok(None),
        };
        let vanish = left.map_or(options.vanish, |at| WriteOptions::ending(at).vanish);
        Ok(Some(WriteOptions { vanish, keeps_ttl: false, ..*options }))
    }
}

impl LargeTable {
    /// Reads a key for a transaction, without the transaction's writes.
    fn see_in<T>(
        &self,
        reading: &mut Reading,
        key: &[u8],
        f: impl FnMut(&[u8]) -> T,
    ) -> Result<Seen<T>> {
        self.see_at(reading.current.as_deref(), key, f)
    }

    /// As `see_in`, for the expiry time alone.
    fn see_head_in(&self, reading: &mut Reading, key: &[u8]) -> Result<Seen<()>> {
        self.see_in(reading, key, |_| ())
    }

    /// The commit looks up the expiry times of large tables.
    const fn kept_in(
        &self,
        _: &TransactionBackend,
        _: &[u8],
        _: &WriteOptions,
    ) -> Result<Option<WriteOptions>> {
        Ok(None)
    }
}

impl TransactionBackend {
    pub(crate) fn current(&mut self) -> &mut Current {
        self.reading.current.get_or_insert_default()
    }
}

macro_rules! transacted {
    ($table:ty) => {
        impl $table {
            /// Reads a key for a transaction, without the transaction's writes.
            #[inline(always)]
            fn look_in(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<Seen<Vec<u8>>> {
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.locate(key).0))?;
                let seen = backend.at_own_time(|backend| {
                    self.see_in(&mut backend.reading, key, <[u8]>::to_vec)
                })?;
                backend.conflicts.note_expiry(seen.expires_ms);
                backend.found_nothing = seen.value.is_none();
                Ok(seen)
            }

            /// See [`Backing::living`](crate::backing::Backing::living).
            pub(crate) fn living(
                &self,
                (backend, reads): Running<'_, TransactionBackend>,
                key: &[u8],
            ) -> Result<Option<Living>> {
                writable!(self, table => table.living((backend, reads), key));
                backend.batch.check_store(&self.store)?;
                if let Some(staged) = backend.batch.staged_with_options(self.shared.id, key) {
                    return Ok(
                        staged.map(|(value, own)| (value.to_vec(), own.unwrap_or(backend.options)))
                    );
                }
                let Seen { value, expires_ms, read } = self.look_in(backend, key)?;
                reads.push(read);
                Ok(value.map(|value| (value, WriteOptions::ending(expires_ms))))
            }
        }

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

            fn refused(&self, error: Malformed) -> Error {
                crate::transact::backend::unstorable(self.name(), error)
            }

            #[inline]
            fn staged(&self, backend: &TransactionBackend, key: &[u8]) -> Option<Option<Vec<u8>>> {
                if self.is_promoted() {
                    return self.forward(|table| Ok(table.staged(backend, key))).ok()?;
                }
                let staged = backend.batch.staged(&self.store, self.shared.id, key);
                staged.map(|value| value.map(<[u8]>::to_vec))
            }

            fn writes(&self, backend: &TransactionBackend) -> Writes {
                backend.batch.writes(self.current_id())
            }

            fn writes_in(
                &self,
                backend: &mut TransactionBackend,
                span: &Span,
                descending: bool,
                limit: usize,
            ) -> Writes {
                backend.batch.puts_in(self.current_id(), span, descending, limit)
            }

            fn look(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Vec<u8>>, Read)> {
                writable!(self, table => BackendTable::look(table, backend, key));
                let seen = self.look_in(backend, key)?;
                Ok((seen.value, seen.read))
            }

            fn expiry(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
            ) -> Result<(Option<Expiry>, Option<Read>)> {
                writable!(self, table => BackendTable::expiry(table, backend, key));
                self.check_key(key)?;
                backend.enter(|batch| batch.join(&self.store, self.locate(key).0))?;
                let (id, mut read) = (self.shared.id, None);
                let expiry = backend.at_own_time(|backend| {
                    let left = backend.batch.left((id, key), &backend.options, || {
                        let seen = self.see_head_in(&mut backend.reading, key)?;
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
                writable!(self, table => BackendTable::keys(table, backend, span, descending, f));
                self.keys_in(backend, (span, descending), f)
            }

            fn stage(
                &self,
                backend: &mut TransactionBackend,
                key: &[u8],
                value: Option<&[u8]>,
                options: Option<&WriteOptions>,
            ) -> Result<()> {
                writable!(self, table => BackendTable::stage(table, backend, key, value, options));
                if let Some(passes) = &backend.passes {
                    passes.refuse(&self.shared)?;
                }
                backend.at_own_time(|backend| {
                    let keeping = options.filter(|options| options.keeps_ttl);
                    let kept =
                        keeping.map_or(Ok(None), |options| self.kept_in(backend, key, options))?;
                    let options = kept.as_ref().or(options);
                    backend.enter(|batch| BatchTable::stage(self, batch, key, value, options))
                })
            }
        }
    };
}

transacted!(Table);
transacted!(CaskTable);
transacted!(LargeTable);

macro_rules! keys_in_memory {
    ($table:ty, $kind:ident) => {
        impl $table {
            fn keys_in(
                &self,
                backend: &mut TransactionBackend,
                range: (&Span, bool),
                f: &mut dyn FnMut(&mut TransactionBackend, &[u8]) -> Result<bool>,
            ) -> Result<Read> {
                let sources = sources(self)?;
                backend.join_all(&self.store, sources.shards())?;
                backend.scan_sources(
                    (crate::either::MapTable::$kind(self.local()), sources),
                    range,
                    f,
                )
            }
        }
    };
}

keys_in_memory!(Table, Fixed);
keys_in_memory!(CaskTable, Cask);
