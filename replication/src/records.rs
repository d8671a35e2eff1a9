//! Verifies received records before they reach the follower's store, and splits them at changes of the catalogue.

use crate::store::Run;
use slotcask_format::check::{at_most, equal};
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, decode,
};
use slotcask_format::schema::Ddl;
use slotcask_format::{Reason, Seed};
use std::collections::VecDeque;

/// Records that are applied together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// Number of the catalogue change in the piece's first batch, 0 for none.
    pub catalogue: u64,
    /// The records.
    pub run: Run,
}

/// Start of a piece: offset, sequence, and catalogue change.
pub type Cut = (usize, u64, u64);

/// Verifies that `run` continues the log after the sequence `after`, and splits it before each batch that changes the
/// catalogue. In waves, such a change begins its run, and becomes a piece of its own without a position.
///
/// # Errors
/// The first violated rule.
pub fn split(seed: Seed, run: Run, after: u64) -> Result<VecDeque<Piece>, Reason> {
    let mut cuts = check_run(seed, &run, after)?;
    if !run.position.is_empty() {
        equal("pieces of a wave", 1, cuts.len() as u64)?;
        if cuts[0].2 != 0 && run.first < run.last {
            cuts.push((decode(seed, &run.records)?.1, run.first + 1, 0));
        }
    }
    let Run { epoch, mut last, mut records, time_ms, mut position, .. } = run;
    let mut pieces = VecDeque::with_capacity(cuts.len());
    for (offset, first, catalogue) in cuts.into_iter().rev() {
        let records =
            if offset == 0 { std::mem::take(&mut records) } else { records.split_off(offset) };
        let position = if catalogue == 0 { std::mem::take(&mut position) } else { Vec::new() };
        let run = Run { epoch, first, last, time_ms, position, records };
        pieces.push_front(Piece { catalogue, run });
        last = first - 1;
    }
    Ok(pieces)
}

/// Verifies that `run` continues the log after the sequence `after`. Returns the places where the run can be split.
///
/// # Errors
/// The first violated rule.
pub fn check_run(seed: Seed, run: &Run, after: u64) -> Result<Vec<Cut>, Reason> {
    let next = after.checked_add(1);
    let mut expected =
        next.ok_or(Reason::Range { what: "last sequence", found: after, max: u64::MAX - 1 })?;
    equal("first sequence", expected, run.first)?;
    let mut cuts: Vec<Cut> = vec![(0, run.first, 0)];
    let mut batch = None;
    let mut at = 0;
    while at < run.records.len() {
        let (record, size) = decode(seed, &run.records[at..])?;
        equal("sequence", expected, record.sequence)?;
        equal("epoch of a record", run.epoch, record.epoch)?;
        let first = record.flags & (FLAG_BATCH | FLAG_BATCH_FIRST) != FLAG_BATCH;
        equal("begin of a batch", batch.is_none(), first)?;
        let (offset, sequence) = *batch.get_or_insert((at, record.sequence));
        let change = catalogue_change(&record)?;
        if change != 0 {
            if cuts.last().is_some_and(|cut| cut.0 == offset) {
                cuts.pop();
            }
            cuts.push((offset, sequence, change));
        }
        if record.flags & (FLAG_BATCH | FLAG_BATCH_LAST) != FLAG_BATCH {
            batch = None;
        }
        at += size;
        // Wraps to 0 after the highest sequence. No record has sequence 0.
        expected = expected.wrapping_add(1);
    }
    equal("open batches at the end", false, batch.is_some())?;
    equal("last sequence", run.last, expected.wrapping_sub(1))?;
    Ok(cuts)
}

/// Verifies live records of an image. Their sequences must not exceed `up_to`.
///
/// # Errors
/// The first violated rule.
pub fn check_live(seed: Seed, records: &[u8], up_to: u64) -> Result<(), Reason> {
    let mut at = 0;
    while at < records.len() {
        let (record, size) = decode(seed, &records[at..])?;
        at_most("sequence of a live record", record.sequence, up_to)?;
        catalogue_change(&record)?;
        at += size;
    }
    Ok(())
}

/// Number of the catalogue change in a record, 0 for none.
fn catalogue_change(record: &Record<'_>) -> Result<u64, Reason> {
    match record.kind {
        RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
            Ok(Ddl::decode(record.value)?.number)
        }
        _ => Ok(0),
    }
}
