//! Splits the records of a flush into whole batches.

use slotcask_format::Reason;
use slotcask_format::checksum::Seed;
use slotcask_format::mutants;
use slotcask_format::record::{FLAG_BATCH, FLAG_BATCH_LAST, decode_vouched};
use std::ops::Range;

/// A batch, or a single record outside any batch. Readers never split a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unit {
    /// Range of its bytes within the records of the flush.
    pub bytes: Range<usize>,
    pub first: u64,
    pub last: u64,
    pub epoch: u32,
}

/// Returns the unit that begins at `from`, or `None` at the end of the flush. The caller has verified the checksum of
/// the flush.
///
/// # Errors
/// Fails if there is no valid record at `from`, or if the flush ends in the middle of a batch.
pub(crate) fn next_unit(seed: Seed, records: &[u8], from: usize) -> Result<Option<Unit>, Reason> {
    let mut end = from;
    let mut unit: Option<Unit> = None;
    while end < records.len() {
        let (record, size) = decode_vouched(seed, &records[end..])?;
        end += size;
        let whole = unit.get_or_insert(Unit {
            bytes: from..end,
            first: record.sequence,
            last: record.sequence,
            epoch: record.epoch,
        });
        whole.bytes.end = end;
        whole.last = record.sequence;
        let is_open = record.flags & FLAG_BATCH != 0 && record.flags & FLAG_BATCH_LAST == 0;
        if !is_open || mutants::active("reader_splits_batch") {
            return Ok(unit);
        }
    }
    match unit {
        None => Ok(None),
        Some(unit) => {
            Err(Reason::Short { expected: unit.bytes.end as u64 + 1, found: records.len() as u64 })
        }
    }
}
