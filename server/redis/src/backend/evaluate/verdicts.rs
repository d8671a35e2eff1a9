//! Runs the verdicts on receipts in a leader's batch.

use super::Batch;
use crate::commands::Context;
use crate::receipts::{Id, Verdict};
use slotcask_resp::Replies;

impl Batch<'_> {
    /// Runs verdicts until the batch is full, and returns their number. Only one that fails has a reply.
    pub(super) fn judge(&mut self, replies: &mut Replies, verdicts: &[(Id, Verdict)]) -> usize {
        let ledger = &self.server.clients.waiters.ledger;
        let term = self.server.cluster.as_ref().and_then(|cluster| cluster.leads_in());
        for (done, (id, verdict)) in verdicts.iter().copied().enumerate() {
            let has_expired = || term.is_some_and(|term| ledger.lock().has_expired(term, id));
            let run = |context: &mut Context<'_>| match verdict {
                Verdict::Confirm => context.view.delete_receipt(id),
                Verdict::Expire if !has_expired() => Ok(()),
                Verdict::Return | Verdict::Expire => context.view.return_receipt(id),
            };
            if done > 0 && self.is_over || !self.call(replies, run) {
                return done;
            }
            if verdict == Verdict::Confirm {
                ledger.lock().forget(id);
            }
        }
        verdicts.len().max(1)
    }
}
