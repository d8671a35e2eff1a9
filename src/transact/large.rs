//! Range reads of large tables in transactions.

use crate::large::{LargeRange, LargeRead, LargeTable};
use crate::reads::{Read, Seen};
use crate::transact::{KeyWalk, TransactionBackend};
use slotcask_large::View;
use slotcask_shard::{KeySpan, Result};
use slotcask_typed::Span;

/// The row at which a range of a transaction stands. A read of its key needs no second search.
#[derive(Debug, Default)]
pub(crate) struct Current {
    /// The table and the sequence of its view; `None` outside of a range.
    of: Option<(u32, u64)>,
    key: Vec<u8>,
    value: Vec<u8>,
    expires_ms: Option<u64>,
}

/// The live keys of a table.
struct Walk<'a> {
    table: &'a LargeTable,
    views: Vec<View>,
    now_ms: u64,
    range: Option<LargeRange>,
    expires_ms: Option<u64>,
}

impl KeyWalk for Walk<'_> {
    fn begin(&mut self, span: &KeySpan, descending: bool) {
        let range = LargeRange::new(self.table, (self.views.clone(), self.now_ms), span.clone());
        self.range = Some(range.directed(descending));
    }

    fn next(&mut self, backend: &mut TransactionBackend) -> Result<Option<&[u8]>> {
        let Some(range) = &mut self.range else { return Ok(None) };
        let Some((row, sequence)) = range.next_seen()? else { return Ok(None) };
        let current = backend.current();
        current.of = Some((self.table.shared.id, sequence));
        row.key.clone_into(&mut current.key);
        row.value.unwrap_or_default().clone_into(&mut current.value);
        current.expires_ms = row.expiry();
        self.expires_ms = self.expires_ms.into_iter().chain(current.expires_ms).min();
        Ok(Some(row.key))
    }
}

impl LargeTable {
    /// As [`LargeTable::see`], but takes the row from `current` if that has it.
    pub(crate) fn see_at<T>(
        &self,
        current: Option<&Current>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Seen<T>> {
        match current.filter(|current| current.key == key) {
            Some(Current { of: Some((table, sequence)), value, expires_ms, .. })
                if *table == self.shared.id =>
            {
                Ok(self.seen(key, Some((value, *expires_ms)), *sequence, f))
            }
            _ => self.see(key, f),
        }
    }

    /// See [`BackendTable::keys`](slotcask_typed::BackendTable::keys).
    pub(crate) fn keys_in(
        &self,
        backend: &mut TransactionBackend,
        (span, descending): (&Span, bool),
        f: &mut dyn FnMut(&mut TransactionBackend, &[u8]) -> Result<bool>,
    ) -> Result<Read> {
        backend.join_all(&self.store, self.parts().map(|(shard, _)| shard))?;
        let now_ms = slotcask_typed::Timed::now_ms(backend)?;
        let views = self.views()?.0;
        let mut walk = Walk { table: self, views, now_ms, range: None, expires_ms: None };
        let parts = backend.scan((self.shared.id, &mut walk), span, descending, f);
        backend.current().of = None;
        let (spans, keys): (_, Vec<_>) = parts?.into_iter().unzip();
        let (table, rows) = (self.local(), keys.iter().map(Vec::len).sum());
        let mut seen =
            self.parts().zip(&walk.views).map(|((shard, _), view)| (shard, view.sequence()));
        let (part, expires_ms) = (seen.next().ok_or_else(|| self.shared.gone())?, walk.expires_ms);
        Ok(LargeRead { table, part, others: seen.collect(), spans, rows, expires_ms }.into())
    }
}
