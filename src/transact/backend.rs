//! The parts that the transactions of stores and clusters share.

use crate::expiry::Expiry;
use crate::options::WriteOptions;
use slotcask_shard::Error;
use slotcask_typed::{Malformed, Timed, TransactionBackend};

/// The backend of the transactions of a store or of a cluster.
pub trait Backend: Timed<Options = WriteOptions, Expiry = Expiry> {
    /// Options of the puts without their own.
    fn options(&self) -> WriteOptions;

    /// Makes the commit return `error`, because the transaction holds only a part of a write.
    fn spoil(&mut self, error: Self::Error);
}

/// The backend of a running transaction, with the tokens of its reads.
pub type Running<'a, G> = (&'a mut G, &'a mut Vec<<G as TransactionBackend>::Read>);

/// A value, with options that give another value the same expiry time or lease.
pub type Living = (Vec<u8>, WriteOptions);

/// The error for a value that cannot be encoded.
#[must_use]
pub fn unstorable(table: &str, Malformed { expected, reason }: Malformed) -> Error {
    Error::Unstorable { table: table.to_owned(), reason: format!("{expected}: {reason}") }
}
