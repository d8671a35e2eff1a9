//! Work on any number of rows, as a series of short transactions.

use super::{Backing, Failure, Outcome};
use crate::options::{Durability, WriteOptions};
use slotcask_shard::Error;
use slotcask_typed::{BackendTable, Span, Transaction};
use std::ops::Bound::{self, Excluded, Unbounded};
use std::time::Duration;

/// Maximum number of rows in a step.
pub(crate) const ROWS_MAX: usize = 256;
/// A step reads no further row once it has this many bytes.
pub(crate) const BYTES_MAX: usize = 1 << 20;
/// A step waits this often, and this long each time, for the rows of an ended lease to go.
const LEASE_WAITS: (u32, Duration) = (2000, Duration::from_millis(5));
/// A crash loses steps only together with their cursor, and the commit that ends the work makes all of them durable.
pub(crate) const SOON: WriteOptions = WriteOptions {
    durability: Some(Durability::Buffered),
    timeout: None,
    vanish: None,
    keeps_ttl: false,
};

/// Runs a transaction, and tells `f` how many rows to take. The number halves whenever `f` must run again, so a step
/// succeeds beside busy writers, and with large rows.
pub(crate) fn step<R: Backing, T>(
    table: &R,
    options: &WriteOptions,
    mut f: impl FnMut(&Transaction<R::Backend>, usize) -> Outcome<T, R>,
) -> Outcome<T, R> {
    let (mut limit, mut waits) = (2 * ROWS_MAX, 0);
    loop {
        let result = table.transact(options, |transaction| {
            limit = (limit / 2).max(1);
            f(transaction, limit)
        });
        let has_lost_lease =
            |error: &R::Error| matches!(error.of_store(), Some(Error::NoSuchLease { .. }));
        match result {
            Err(error) if error.is_too_large() && limit > 1 => {}
            // A row has expired between its read and the write that takes over its expiry time.
            Err(error)
                if options.vanish.is_none()
                    && error.of_store().is_some_and(is_past)
                    && waits < LEASE_WAITS.0 =>
            {
                waits += 1
            }
            Err(error)
                if has_lost_lease(&error)
                    && options.lease_id().is_none()
                    && waits < LEASE_WAITS.0 =>
            {
                waits += 1;
                std::thread::sleep(LEASE_WAITS.1);
            }
            result => return result,
        }
    }
}

const fn is_past(error: &Error) -> bool {
    matches!(error, Error::Deadline { deadline_ms: Some(at), now_ms } if *at <= *now_ms)
}

/// Whether a range goes on after the rows that were read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rest {
    None,
    After(Vec<u8>),
}

/// The start of the keys after a cursor.
pub(crate) fn after(cursor: Option<Vec<u8>>) -> Bound<Vec<u8>> {
    cursor.map_or(Unbounded, Excluded)
}

/// Reads the first rows of a range, `limit` at most. The transaction has not written to the range.
#[expect(clippy::type_complexity, reason = "rows of bytes")]
pub(crate) fn read_some<R: Backing>(
    transaction: &Transaction<R::Backend>,
    table: &R,
    span: &Span,
    limit: usize,
) -> Outcome<(Vec<(Vec<u8>, Vec<u8>)>, Rest), R> {
    let (mut rows, mut bytes, mut rest) = (Vec::new(), 0, Rest::None);
    transaction.with_reads(|backend, reads| {
        let read = BackendTable::keys(table, backend, span, false, &mut |backend, key| {
            let (value, read) = table.look(backend, key)?;
            reads.push(read);
            bytes += key.len() + value.as_ref().map_or(0, Vec::len);
            rows.extend(value.map(|value| (key.to_vec(), value)));
            if rows.len() >= limit || bytes >= BYTES_MAX {
                rest = Rest::After(key.to_vec());
            }
            Ok(rest == Rest::None)
        })?;
        reads.push(read);
        Ok(())
    })?;
    Ok((rows, rest))
}
