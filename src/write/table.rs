//! What writes need from a table of any kind.

use crate::options::WriteOptions;
use crate::store::{StoreHandle, StoreInner};
use slotcask_format::record::{RecordKind, record_size};
use slotcask_format::schema::{TableKind, TableSchema};
use slotcask_shard::{
    Change, EXTENSION_ROOM, Error, HashedKey, Result, Row, ShardGuard, TableHead, WaitPolicy,
    WriteBlocked,
};
use std::time::Duration;

/// Current value of a key, read under the shard lock. Expired values count as missing.
pub(crate) struct Seen<'a> {
    pub value: Option<&'a [u8]>,
    pub expires_ms: Option<u64>,
    /// Sequence that must be durable before replying: the sequence of the value's record or, for a missing key, the
    /// shard's last sequence.
    pub sequence: u64,
    pub row: Row<'a>,
}

impl Seen<'_> {
    /// Expiry time of a value that replaces this one. `new_ms` is the expiry time from the options.
    #[inline]
    pub(crate) fn expiry_after(&self, options: &WriteOptions, new_ms: Option<u64>) -> Option<u64> {
        if options.keeps_ttl && self.value.is_some() { self.expires_ms } else { new_ms }
    }
}

/// The result of a conditional write, and the sequence that must be durable before returning it.
pub(crate) struct Decided<T> {
    pub answer: T,
    pub shard: usize,
    pub sequence: u64,
}

impl<T> Decided<T> {
    /// Waits for the durability that the options or the store require, then returns the result.
    #[inline]
    pub(crate) fn finish(
        self,
        store: &StoreInner,
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<T> {
        store.finish(self.shard, self.sequence, options, deadline)?;
        Ok(self.answer)
    }
}

/// Result of the closure that [`WriteTable::decide`] calls: an answer, and the sequence of the record if one was
/// written. `Err` means that the write cannot proceed yet.
pub(crate) type Decision<T> = std::result::Result<(T, Option<u64>), WriteBlocked>;

/// Any kind of table, for writes.
pub(crate) trait WriteTable {
    const KIND: TableKind;

    fn store(&self) -> &StoreHandle;
    fn head(&self) -> &TableHead;
    /// Returns the shard of a key, and the hashed key for lookups on that shard.
    fn locate<'a>(&'a self, key: &'a [u8]) -> (usize, HashedKey<'a>);
    /// Prefetches the memory for a put of a key.
    fn prefetch_put(&self, shard: usize, key: HashedKey<'_>);
    /// Prefetches the memory whose address depends on the result of [`WriteTable::prefetch_put`].
    fn prefetch_more(&self, _shard: usize, _key: HashedKey<'_>) {}
    /// Reads the memory that a put of a key will change, without the shard lock.
    fn touch(&self, shard: usize, hashed: HashedKey<'_>, key: &[u8]);
    /// Returns an error if the key or value has an invalid length. For a delete, `value` is `None`.
    fn check_lengths(&self, key: &[u8], value: Option<&[u8]>) -> Result<()>;
    /// Returns an error if the expected value of a compare-and-swap has a length that the table cannot store.
    fn check_expected(&self, _value: &[u8]) -> Result<()> {
        Ok(())
    }
    /// Returns the current value of a key, compressed, with the sequence of its record; `None` if the table has no
    /// compression.
    fn pack_current(&self, _key: &[u8]) -> Result<Option<(u64, Option<Vec<u8>>)>> {
        Ok(None)
    }
    /// Maximum size of a record with this key; `None` if that depends on the value.
    fn record_size_max(&self, _key: &[u8]) -> Option<usize> {
        None
    }

    /// Calls `f` under the shard lock with the current value of a key.
    fn decide<T>(
        &self,
        key: &[u8],
        policy: WaitPolicy,
        f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<T>,
    ) -> Result<Decided<T>>;

    /// Deletes a key. The answer is whether it existed.
    fn delete_accept(&self, key: &[u8], policy: WaitPolicy) -> Result<Decided<bool>> {
        let delete = Change::remove(key, RecordKind::Delete);
        self.decide(key, policy, |guard, seen| match seen.value {
            None => Ok((false, None)),
            Some(_) => Ok((true, Some(guard.write(seen.row, &delete)?))),
        })
    }

    /// Compresses a value, if the table uses compression and the result is shorter. Where possible, callers do this
    /// before taking the shard lock.
    #[inline]
    fn pack(&self, value: &[u8]) -> Option<Vec<u8>> {
        // No check of the algorithm is needed: a table with an unsupported compression cannot be opened.
        self.head().schema.compression.as_ref()?;
        slotcask_cask::compress(value)
    }

    /// Expiry time of a value that is written at `now_ms` with these options.
    fn expires_at(
        &self,
        options: &WriteOptions,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<Option<u64>> {
        let schema = &self.head().schema;
        if options.vanish.is_some() && schema.kind == TableKind::Fixed && !schema.deadlines {
            return Err(without_deadlines(schema, options));
        }
        options.vanishes_at(now_ms)
    }

    /// Expiry time of a value that is written now with these options.
    #[inline]
    fn expires_ms(&self, options: &WriteOptions) -> Result<Option<u64>> {
        self.expires_at(options, || self.store().now_ms())
    }
}

/// Checks that a pair of any length fits its table and a log segment.
#[inline(always)]
pub(crate) fn check_record(
    store: &StoreInner,
    table: &TableHead,
    key: &[u8],
    value: &[u8],
) -> Result<()> {
    let max = table.schema.value_len as usize;
    let size = record_size(EXTENSION_ROOM, key.len(), value.len());
    if value.len() <= max && size <= store.batch_len_max {
        return Ok(());
    }
    // Record sizes are multiples of 8 bytes.
    let log_max = store.batch_len_max / 8 * 8;
    let table = table.schema.name.clone();
    match log_max.checked_sub(record_size(EXTENSION_ROOM, 0, 0) + key.len()) {
        Some(room) => Err(Error::ValueTooLong { table, max: max.min(room), found: value.len() }),
        None => {
            let max = log_max - record_size(EXTENSION_ROOM, 0, 0);
            Err(Error::KeyTooLong { table, max, found: key.len() })
        }
    }
}

#[cold]
fn without_deadlines(schema: &TableSchema, options: &WriteOptions) -> Error {
    let reason = format!(
        "the slots of table {:?} have no room for a deadline; create a table with TableOptions::deadlines, or a cask table",
        schema.name
    );
    let option = if options.lease_id().is_some() { "lease" } else { "ttl" };
    Error::Options { option, reason }
}
