//! The writes of maps as transactions, for tables that have no shorter way: those of a cluster, and those with indexes.

use super::{Backing, Outcome, Rest, after, read_some, step};
use crate::expiry::Expiry;
use crate::options::WriteOptions;
use slotcask_typed::{BackendTable, Keep, Span, Transaction, Update};
use std::ops::Bound::Unbounded;
use std::time::Duration;

/// A table whose writes are transactions on the table `R`.
pub trait InTransactions<R: Backing>: BackendTable<R::Backend> + Sized {
    /// The table that holds the rows.
    fn backing(&self) -> &R;

    /// The methods of [`Rows`](slotcask_typed::Rows) and [`BulkRows`](slotcask_typed::BulkRows), each as a transaction.
    fn via_transactions(&self) -> ViaTransactions<'_, Self, R> {
        ViaTransactions { table: self, rows: self.backing() }
    }
}

/// See [`InTransactions::via_transactions`].
#[derive(Debug)]
pub struct ViaTransactions<'a, T, R> {
    table: &'a T,
    rows: &'a R,
}

#[expect(missing_docs, reason = "the traits describe these methods")]
impl<T: BackendTable<R::Backend>, R: Backing> ViaTransactions<'_, T, R> {
    fn set(
        &self,
        tx: &Transaction<R::Backend>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Outcome<(), R> {
        tx.set_row(self.table, key, value, None)
    }

    pub fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Outcome<(), R> {
        self.rows.transact(options, |tx| self.set(tx, key, Some(value)))
    }

    pub fn put_many(&self, rows: &[(Vec<u8>, Vec<u8>)], options: &WriteOptions) -> Outcome<(), R> {
        let mut rest = rows;
        while !rest.is_empty() {
            let count = step(self.rows, options, |tx, limit| {
                let part = &rest[..limit.min(rest.len())];
                part.iter().try_for_each(|(key, value)| self.set(tx, key, Some(value)))?;
                Ok(part.len())
            })?;
            rest = &rest[count..];
        }
        Ok(())
    }

    pub fn put_if_absent(
        &self,
        key: &[u8],
        value: &[u8],
        options: &WriteOptions,
    ) -> Outcome<bool, R> {
        self.rows.transact(options, |tx| match tx.get_row(self.rows, key)? {
            Some(_) => Ok(false),
            None => self.set(tx, key, Some(value)).map(|()| true),
        })
    }

    pub fn take<A>(
        &self,
        key: &[u8],
        options: &WriteOptions,
        mut read: impl FnMut(&[u8]) -> Outcome<A, R>,
    ) -> Outcome<Option<A>, R> {
        self.rows.transact(options, |tx| {
            let Some(value) = tx.get_row(self.rows, key)? else { return Ok(None) };
            self.set(tx, key, None)?;
            read(&value).map(Some)
        })
    }

    pub fn pop<A>(
        &self,
        last: bool,
        mut read: impl FnMut(&[u8], &[u8]) -> Outcome<A, R>,
    ) -> Outcome<Option<A>, R> {
        let bytes = slotcask_typed::Map::<Vec<u8>, Vec<u8>, R>::new(self.rows.clone());
        self.rows.transact(&WriteOptions::new(), |tx| {
            let end =
                if last { tx.range_descending(&bytes, .., 1) } else { tx.range(&bytes, .., 1) };
            let Some((key, value)) = end?.pop() else { return Ok(None) };
            self.set(tx, &key, None)?;
            read(&key, &value).map(Some)
        })
    }

    pub fn update(
        &self,
        key: &[u8],
        options: Option<&WriteOptions>,
        f: Update<'_, R::Error>,
    ) -> Outcome<(), R> {
        let keeping = WriteOptions::new().keep_ttl();
        self.rows.transact(options.unwrap_or(&keeping), |tx| {
            let old = tx.get_row(self.rows, key)?;
            match f(old.as_deref())? {
                new if new == old && options.is_none() => Ok(()),
                new => self.set(tx, key, new.as_deref()),
            }
        })
    }

    pub fn expire(&self, key: &[u8], ttl: Option<Duration>) -> Outcome<Option<Expiry>, R> {
        let options = ttl.map_or_else(WriteOptions::new, |ttl| WriteOptions::new().ttl(ttl));
        let bytes = slotcask_typed::Map::<Vec<u8>, Vec<u8>, R>::new(self.rows.clone());
        self.rows.transact(&options, |tx| {
            let Some(value) = tx.get(&bytes, key)? else { return Ok(None) };
            let before = tx.expiry(&bytes, key)?;
            self.set(tx, key, Some(&value)).map(|()| before)
        })
    }

    /// Removes the rows of a range for which `keep` returns false, in steps.
    pub fn retain(&self, mut span: Span, keep: Keep<'_, R::Error>) -> Outcome<u64, R> {
        let mut removed = 0;
        loop {
            let (count, rest) = step(self.rows, &WriteOptions::new(), |tx, limit| {
                let ((rows, rest), mut count) = (read_some(tx, self.rows, &span, limit)?, 0);
                for (key, value) in rows {
                    if !keep(&key, &value)? {
                        self.set(tx, &key, None)?;
                        count += 1;
                    }
                }
                Ok((count, rest))
            })?;
            removed += count;
            let Rest::After(key) = rest else { return Ok(removed) };
            span.0 = after(Some(key));
        }
    }

    /// Removes the rows of a range, in steps unless the options forbid that.
    pub fn delete_range(&self, span: Span) -> Outcome<u64, R> {
        if !self.rows.has_atomic_range_deletes() {
            return self.retain(span, &mut |_, _| Ok(false));
        }
        self.rows.transact(&WriteOptions::new(), |tx| {
            let (mut span, mut removed) = (span.clone(), 0);
            loop {
                let (rows, rest) = read_some(tx, self.rows, &span, usize::MAX)?;
                rows.iter().try_for_each(|(key, _)| self.set(tx, key, None))?;
                removed += rows.len() as u64;
                let Rest::After(key) = rest else { return Ok(removed) };
                span.0 = after(Some(key));
            }
        })
    }

    /// As [`ViaTransactions::retain`], for all rows.
    pub fn retain_all(&self, keep: Keep<'_, R::Error>) -> Outcome<u64, R> {
        self.retain((Unbounded, Unbounded), keep)
    }
}
