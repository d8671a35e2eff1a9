//! Checks of requests that need no tables.

use crate::error::{Error, Result};
use crate::wire::{DeleteRangeRequest, Op, PutRequest, RangeRequest, RequestOp, TxnRequest};
use std::collections::BTreeSet;

/// Maximum key length in bytes. This is below the store's limit of 65,535, because the rows of a lease put its id
/// before the key.
pub const KEY_LEN_MAX: usize = 65_000;

/// Maximum number of operations in all nested transactions together, as a multiple of the limit for one branch.
pub const NESTED_FACTOR: usize = 32;

fn require(holds: bool, error: Error) -> Result<()> {
    if holds { Ok(()) } else { Err(error) }
}

/// Checks a range request.
///
/// # Errors
/// [`Error::EmptyKey`], [`Error::InvalidSort`].
pub fn check_range(request: &RangeRequest) -> Result<()> {
    require(!request.key.is_empty(), Error::EmptyKey)?;
    let is_known = (0..=RangeRequest::DESCEND).contains(&request.sort_order)
        && (0..=RangeRequest::BY_VALUE).contains(&request.sort_target);
    require(is_known, Error::InvalidSort)
}

/// Checks a put.
///
/// # Errors
/// [`Error::EmptyKey`], [`Error::ValueProvided`], [`Error::LeaseProvided`], [`Error::KeyTooLong`].
pub fn check_put(request: &PutRequest) -> Result<()> {
    let found = request.key.len();
    require(found > 0, Error::EmptyKey)?;
    require(!request.ignore_value || request.value.is_empty(), Error::ValueProvided)?;
    require(!request.ignore_lease || request.lease == 0, Error::LeaseProvided)?;
    require(found <= KEY_LEN_MAX, Error::KeyTooLong { found, max: KEY_LEN_MAX })
}

/// Checks a delete.
///
/// # Errors
/// [`Error::EmptyKey`].
pub fn check_delete(request: &DeleteRangeRequest) -> Result<()> {
    require(!request.key.is_empty(), Error::EmptyKey)
}

/// Checks a transaction. Its comparisons and each of its branches have at most `ops_max` items. The limit for a nested
/// transaction is `ops_max` minus the length of its parent's longest list.
///
/// # Errors
/// [`Error::TooManyOps`], [`Error::DuplicateKey`], and the errors of its operations.
pub fn check_txn(request: &TxnRequest, ops_max: usize) -> Result<()> {
    require(count_ops(request, ops_max)? <= ops_max * NESTED_FACTOR, Error::TooManyOps)?;
    Written::by(&request.success)?;
    Written::by(&request.failure).map(drop)
}

/// Checks all operations, and returns their number.
fn count_ops(request: &TxnRequest, ops_max: usize) -> Result<usize> {
    let TxnRequest { compare, success, failure } = request;
    let widest = compare.len().max(success.len()).max(failure.len());
    let rest = ops_max.checked_sub(widest).ok_or(Error::TooManyOps)?;
    require(compare.iter().all(|compare| !compare.key.is_empty()), Error::EmptyKey)?;
    let mut count = compare.len() + success.len() + failure.len();
    for op in success.iter().chain(failure) {
        match op.request.as_ref().ok_or(Error::KeyNotFound)? {
            Op::Range(range) => check_range(range)?,
            Op::Put(put) => check_put(put)?,
            Op::Delete(delete) => check_delete(delete)?,
            Op::Txn(nested) => count += count_ops(nested, rest)?,
        }
    }
    Ok(count)
}

/// The keys that a branch may write.
#[derive(Default)]
struct Written<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<&'a DeleteRangeRequest>,
}

impl<'a> Written<'a> {
    /// Refuses a branch that puts a key twice, or puts and deletes it.
    fn by(branch: &'a [RequestOp]) -> Result<Self> {
        let (mut all, mut puts, mut nested) = (Self::default(), Vec::new(), Vec::new());
        for op in branch {
            match &op.request {
                Some(Op::Delete(delete)) => all.deletes.push(delete),
                Some(Op::Put(put)) => puts.push(&*put.key),
                Some(Op::Txn(txn)) => nested.push(txn),
                _ => {}
            }
        }
        for txn in nested {
            // Only one of the two branches runs.
            let (success, failure) = (Self::by(&txn.success)?, Self::by(&txn.failure)?);
            success.puts.union(&failure.puts).try_for_each(|key| all.put(key))?;
            all.deletes.extend(success.deletes.into_iter().chain(failure.deletes));
        }
        puts.into_iter().try_for_each(|key| all.put(key))?;
        Ok(all)
    }

    fn put(&mut self, key: &'a [u8]) -> Result<()> {
        // etcd compares the range end literally here, so an open-ended delete conflicts with no put.
        let covers = |delete: &&DeleteRangeRequest| match &*delete.range_end {
            [] => delete.key == key,
            end => *delete.key <= *key && key < end,
        };
        require(self.puts.insert(key) && !self.deletes.iter().any(covers), Error::DuplicateKey)
    }
}
