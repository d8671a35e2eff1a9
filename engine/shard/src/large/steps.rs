//! Steps of merges that share a commit.
//!
//! A manifest record lists all tables, and is far larger than a small one. The last steps of several
//! tables are therefore committed together, once their files outweigh the record.

use super::commit::Edit;
use super::space::Borrower;
use crate::error::{Error, Result};
use crate::shard::Shard;
use slotcask_format::BLOCK_SIZE;
use slotcask_large::{Job, LargeError, Part, Step};
use std::sync::Arc;

/// A step that is not committed yet.
pub(super) struct Pending {
    pub table: u32,
    part: Arc<Part>,
    /// The merge, and its position among those of the table.
    job: Job,
    pub at: usize,
    pub step: Step,
    now_ms: u64,
}

/// At most one step of each table.
#[derive(Default)]
pub(super) struct Steps {
    pub pending: Vec<Pending>,
    /// The bytes of the reserve that steps must leave, and those that they may still write.
    limits: Option<(u64, u64)>,
    /// No further step may join.
    pub is_full: bool,
    /// The close, which cancels all other steps, does these itself.
    is_closing: bool,
}

impl Steps {
    pub(super) fn of_close() -> Self {
        Self { is_closing: true, ..Self::default() }
    }
}

impl Shard {
    /// Does the next step of the merge at position `at` of a table.
    pub(super) fn add_step(
        &self,
        steps: &mut Steps,
        (table, part): (u32, &Arc<Part>),
        (at, job): (usize, &mut Job),
        now_ms: u64,
    ) -> Result<()> {
        let layers = part.layers();
        if layers.era != job.era {
            return Ok(());
        }
        let (leaves, room) = steps.limits.get_or_insert_with(|| {
            let leaves = self.reserve_needed(&self.lock().state_ref().large).spills;
            (leaves, self.bytes_per_commit())
        });
        let is_closing = steps.is_closing;
        let goes_on =
            &mut || (is_closing || self.may_merge_large()) && part.layers().era == job.era;
        let host = &mut Borrower { shard: self, leaves: *leaves, goes_on };
        let step = match job.step((part, &layers), now_ms, host) {
            // The store is being closed, or a clear or a range mark has removed inputs.
            Err(LargeError::Cancelled | LargeError::Revoked) => {
                steps.is_full = true;
                return Ok(());
            }
            Err(error) => {
                if let LargeError::Corrupt { path, .. } = &error {
                    job.end_at_damage(&layers, path);
                }
                let error = Error::of_large(error, self.id());
                // The commit frees the inputs of the other steps. Then this one is tried again.
                steps.is_full = error.is_out_of_resources() && !steps.pending.is_empty();
                return if steps.is_full { Ok(()) } else { Err(error) };
            }
            Ok(step) => step,
        };
        let bytes = step.written.as_ref().map_or(BLOCK_SIZE as u64, |piece| piece.file.size);
        *room = room.saturating_sub(bytes);
        // An unfinished merge holds files longer than their rows, and the reserve covers only one.
        steps.is_full = *room == 0 || !step.is_last() || !self.may_merge_large();
        let (part, job) = (Arc::clone(part), job.clone());
        steps.pending.push(Pending { table, part, job, at, step, now_ms });
        Ok(())
    }

    /// Commits the steps. Those of tables that were cleared or dropped meanwhile are void.
    pub(super) fn commit_pending(&self, pending: &[Pending]) -> Result<bool> {
        let edits = pending.iter().map(|Pending { table, part, job, step, now_ms, .. }| Edit {
            table: *table,
            part,
            era: job.era,
            written: step.written.as_slice(),
            memtables: 0,
            now_ms: *now_ms,
            layers: Box::new(|layers: &_| job.after(step, layers)),
        });
        if pending.is_empty() { Ok(false) } else { self.commit_layers(&edits.collect::<Vec<_>>()) }
    }
}
