//! The writes of typed maps, for all kinds of tables.

use super::byte_table::proxied;
use crate::batch::{Batch, BatchTable};
use crate::conditional;
use crate::either::{MapTable, either};
use crate::expiry::Expiry;
use crate::large::LargeTable;
use crate::options::WriteOptions;
use crate::ordered::pop;
use crate::reentry::refuse_in_update;
use crate::store::writable;
use crate::ticket::Ticket;
use slotcask_ordered::Direction;
use slotcask_shard::{Error, Result};
use slotcask_typed::{ExpireRows, Malformed, Rows, Span, Update};
use std::time::Duration;

/// As `either!`, for a type with one kind of table.
macro_rules! itself {
    ($self:expr, $table:ident => $call:expr) => {{
        let $table = $self;
        $call
    }};
}

/// The methods that call the table of bytes. `$each` runs code for that table.
macro_rules! writes {
    ($each:ident) => {
        type Options = WriteOptions;
        type Batch = Batch;
        type Expiry = Expiry;
        type Ticket = Ticket;

        fn unstorable(&self, error: Malformed) -> Error {
            crate::transact::backend::unstorable(self.name(), error)
        }

        fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<()> {
            writable!(self, table => Rows::put(table, key, value, options));
            $each!(self, table => table.put_with(key, value, options))
        }

        fn write(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<Ticket> {
            writable!(self, table => Rows::write(table, key, value, options));
            $each!(self, table => table.write_with(key, value, options))
        }

        fn put_many(&self, rows: &[(Vec<u8>, Vec<u8>)], options: &WriteOptions) -> Result<()> {
            writable!(self, table => Rows::put_many(table, rows, options));
            $each!(self, table => table.put_many_with(rows, options))
        }

        fn put_if_absent(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<bool> {
            writable!(self, table => Rows::put_if_absent(table, key, value, options));
            $each!(self, table => table.put_if_absent_with(key, value, options))
        }

        fn take<T>(
            &self,
            key: &[u8],
            options: &WriteOptions,
            read: impl FnMut(&[u8]) -> Result<T>,
        ) -> Result<Option<T>> {
            writable!(self, table => Rows::take(table, key, options, read));
            $each!(self, table => {
                let deadline = table.store.deadline(options);
                conditional::take(table, key, deadline, read)?.finish(&table.store, options, deadline)
            })
        }

        fn update(
            &self,
            key: &[u8],
            options: Option<&WriteOptions>,
            f: Update<'_, Error>,
        ) -> Result<()> {
            writable!(self, table => Rows::update(table, key, options, f));
            let keeping = WriteOptions::new().keep_ttl();
            let options = options.unwrap_or(&keeping);
            $each!(self, table => conditional::update(table, key, options, f).map(drop))
        }

        fn delete_range(&self, span: Span) -> Result<u64> {
            writable!(self, table => Rows::delete_range(table, span));
            $each!(self, table => table.delete_range(span))
        }

        fn stage(
            &self,
            batch: &mut Batch,
            key: &[u8],
            value: Option<&[u8]>,
            options: Option<&WriteOptions>,
        ) -> Result<()> {
            writable!(self, table => Rows::stage(table, batch, key, value, options));
            $each!(self, table => BatchTable::stage(table, batch, key, value, options))
        }

        fn expire(&self, key: &[u8], ttl: Option<Duration>) -> Result<Option<Expiry>> {
            writable!(self, table => Rows::expire(table, key, ttl));
            $each!(self, table => match ttl {
                Some(ttl) => table.expire_in(key, ttl),
                None => table.persist(key),
            })
        }
    };
}

impl Rows for MapTable {
    type Empty = bool;

    writes!(either);

    fn is_empty(&self) -> bool {
        either!(self, table => table.is_empty())
    }

    fn pop<T>(&self, last: bool, read: impl FnMut(&[u8], &[u8]) -> Result<T>) -> Result<Option<T>> {
        writable!(self, table => Rows::pop(table, last, read));
        refuse_in_update()?;
        let direction = if last { Direction::Descending } else { Direction::Ascending };
        either!(self, table => pop(table, direction, &WriteOptions::default(), read))
    }

    fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>> {
        proxied!(self, table => Rows::expiry(table, key));
        either!(self, table => table.expiry(key))
    }
}

impl Rows for LargeTable {
    type Empty = Result<bool>;

    writes!(itself);

    fn is_empty(&self) -> Result<bool> {
        Self::is_empty(self)
    }

    fn pop<T>(&self, last: bool, read: impl FnMut(&[u8], &[u8]) -> Result<T>) -> Result<Option<T>> {
        self.pop_with(last, read)
    }

    fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>> {
        Self::expiry(self, key)
    }
}

impl ExpireRows for MapTable {
    fn expire_at(&self, key: &[u8], deadline_ms: u64) -> Result<Option<Expiry>> {
        writable!(self, table => ExpireRows::expire_at(table, key, deadline_ms));
        either!(self, table => table.expire_at(key, deadline_ms))
    }
}

impl ExpireRows for LargeTable {
    fn expire_at(&self, key: &[u8], deadline_ms: u64) -> Result<Option<Expiry>> {
        Self::expire_at(self, key, deadline_ms)
    }
}
