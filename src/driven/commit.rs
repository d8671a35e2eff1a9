//! Commits the writes of a log entry straight from its bytes.

use crate::cask::CaskTable;
use crate::options::WriteOptions;
use crate::write::WriteTable;
use slotcask_format::lease::time_as_deadline;
use slotcask_format::record::RecordKind;
use slotcask_shard::{Absent, Change, Error, Result, WaitPolicy};

/// A put, or a delete if there is no value.
#[derive(Debug)]
pub struct RowWrite<'a> {
    /// The table of the row.
    pub table: CaskTable,
    /// The key of the row.
    pub key: &'a [u8],
    /// The new value, with its expiry time in milliseconds since 1970.
    pub value: Option<(&'a [u8], Option<u64>)>,
}

/// Applies writes in order and atomically, as a [`Batch`](crate::Batch) does, but without copying keys and values first.
///
/// # Errors
/// As [`Batch::put`](crate::Batch::put) and [`Batch::commit`](crate::Batch::commit).
///
/// # Panics
/// If the tables do not all belong to one store with one shard.
pub fn commit(writes: &[RowWrite<'_>]) -> Result<()> {
    let Some(store) = writes.first().map(|write| &write.table.store) else { return Ok(()) };
    store.check_writable("commit a batch")?;
    let packed: Vec<_> = writes.iter().map(|write| write.table.pack(write.value?.0)).collect();
    let mut steps = Vec::with_capacity(writes.len());
    for (RowWrite { table, key, value }, packed) in writes.iter().zip(&packed) {
        assert!(store.is(&table.store) && store.shards.len() == 1);
        table.check_lengths(key, value.map(|(value, _)| value))?;
        let change = match *value {
            Some((value, at)) => {
                Change::put(key, value, packed.as_deref(), at.map(time_as_deadline))
            }
            None => Change::remove(key, RecordKind::Delete),
        };
        steps.push((Some(table.locate(key).1), change));
    }
    let (found, max) = (steps.iter().map(|(_, change)| change.size()).sum(), store.batch_len_max);
    if found > max {
        return Err(Error::BatchTooLarge { found, max });
    }
    let sequence = store.accept(0, WaitPolicy::Until(None), |guard| {
        let sequence = guard.write_batch(&steps, Absent::Omitted)?;
        guard.state().count_batch();
        Ok(sequence)
    })?;
    store.finish(0, sequence, &WriteOptions::default(), None)
}
