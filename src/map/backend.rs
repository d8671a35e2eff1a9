//! Typed maps in transactions. All calls go to the underlying table.

use crate::either::{MapTable, either};
use crate::expiry::Expiry;
use crate::options::WriteOptions;
use crate::reads::Read;
use crate::store::writable;
use crate::transact::TransactionBackend;
use slotcask_shard::{Error, Result};
use slotcask_typed::{BackendTable, Malformed, Span, Writes};

impl BackendTable<TransactionBackend> for MapTable {
    fn malformed(&self, error: Malformed) -> Error {
        either!(self, table => BackendTable::malformed(table, error))
    }

    fn refused(&self, error: Malformed) -> Error {
        crate::transact::backend::unstorable(self.name(), error)
    }

    #[inline]
    fn staged(&self, backend: &TransactionBackend, key: &[u8]) -> Option<Option<Vec<u8>>> {
        if self.is_promoted() {
            return self.forward(|table| Ok(table.staged(backend, key))).ok()?;
        }
        either!(self, table => table.staged(backend, key))
    }

    fn writes(&self, backend: &TransactionBackend) -> Writes {
        if self.is_promoted() {
            return self.forward(|table| Ok(table.writes(backend))).unwrap_or_default();
        }
        either!(self, table => table.writes(backend))
    }

    fn writes_in(
        &self,
        backend: &mut TransactionBackend,
        span: &Span,
        descending: bool,
        limit: usize,
    ) -> Writes {
        if self.is_promoted() {
            let writes =
                self.forward(|table| Ok(table.writes_in(backend, span, descending, limit)));
            return writes.unwrap_or_default();
        }
        either!(self, table => table.writes_in(backend, span, descending, limit))
    }

    fn look(
        &self,
        backend: &mut TransactionBackend,
        key: &[u8],
    ) -> Result<(Option<Vec<u8>>, Read)> {
        writable!(self, table => table.look(backend, key));
        either!(self, table => table.look(backend, key))
    }

    fn expiry(
        &self,
        backend: &mut TransactionBackend,
        key: &[u8],
    ) -> Result<(Option<Expiry>, Option<Read>)> {
        writable!(self, table => BackendTable::expiry(table, backend, key));
        either!(self, table => BackendTable::expiry(table, backend, key))
    }

    fn keys(
        &self,
        backend: &mut TransactionBackend,
        span: &Span,
        descending: bool,
        f: &mut dyn FnMut(&mut TransactionBackend, &[u8]) -> Result<bool>,
    ) -> Result<Read> {
        writable!(self, table => BackendTable::keys(table, backend, span, descending, f));
        either!(self, table => BackendTable::keys(table, backend, span, descending, f))
    }

    fn stage(
        &self,
        backend: &mut TransactionBackend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        writable!(self, table => BackendTable::stage(table, backend, key, value, options));
        either!(self, table => BackendTable::stage(table, backend, key, value, options))
    }
}
