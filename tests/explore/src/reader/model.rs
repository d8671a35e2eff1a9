//! The written records, and a check of the runs that readers get.

use slotcask_format::record::decode;
use slotcask_log::{LogIdent, Run};

/// An appended record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    pub epoch: u32,
    /// First and last sequence of its batch.
    pub batch: (u64, u64),
    /// First bytes of the value. They distinguish a record from an earlier one with the same sequence that a power loss
    /// removed.
    pub mark: u64,
}

/// All records from sequence 1 on.
#[derive(Debug, Default)]
pub struct Model(pub Vec<Written>);

impl Model {
    pub fn last(&self) -> u64 {
        self.0.len() as u64
    }

    fn at(&self, sequence: u64) -> Result<Written, String> {
        let found = self.0.get(sequence as usize - 1).copied();
        found.ok_or_else(|| format!("record {sequence} was never written"))
    }

    /// Checks that a run contains the right records for a reader at sequence `next`.
    pub fn check(
        &self,
        next: u64,
        run: &Run,
        bytes: &[u8],
        ident: &LogIdent,
    ) -> Result<(), String> {
        let wanted = self.at(next)?;
        // A reader that begins within a batch gets the whole batch.
        if run.first != wanted.batch.0 && run.first != next {
            return Err(format!("a reader that wants {next}, {wanted:?}, is given {run:?}"));
        }
        let (first, last) = (self.at(run.first)?, self.at(run.last)?);
        if first.batch.0 != run.first || last.batch.1 != run.last {
            return Err(format!("a run splits a batch: {run:?}, {first:?} to {last:?}"));
        }
        let mut rest = bytes;
        for sequence in run.first..=run.last {
            let (record, size) = decode(ident.record_seed(), rest)
                .map_err(|reason| format!("record {sequence} of {run:?}: {reason}"))?;
            let written = self.at(sequence)?;
            let mark = record.value.get(..8) == Some(&written.mark.to_le_bytes());
            if record.sequence != sequence || record.epoch != written.epoch || !mark {
                return Err(format!(
                    "record {} of epoch {} instead of {sequence}, {written:?}, in {run:?}",
                    record.sequence, record.epoch
                ));
            }
            if record.epoch != run.epoch {
                return Err(format!("a record of epoch {} in {run:?}", record.epoch));
            }
            rest = &rest[size..];
        }
        if rest.is_empty() { Ok(()) } else { Err(format!("more records than {run:?} names")) }
    }
}
