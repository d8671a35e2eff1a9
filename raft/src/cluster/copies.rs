//! Counts the members that have the writes that were answered so far.

use crate::cluster::member::Member;
use crate::cluster::peers::ANSWER_TIME;
use crate::cluster::wire::message::{Answer, Message};
use crate::consensus::NodeState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum number of counts that a member asks of the leader at once. Each holds one of the leader's connections.
pub(crate) const COUNTS_MAX: usize = 16;

/// Maximum wait of the leader for one request.
const STEP: Duration = Duration::from_secs(1);

/// The leader's count of its followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Copies {
    /// Index of the entry in question.
    pub index: u64,
    /// Number of followers that have the entry.
    pub count: u32,
    /// Number of followers that lack the entry, and answer.
    pub coming: u32,
}

impl Member {
    /// See [`Cluster::copies`](crate::Cluster::copies).
    pub(crate) async fn copies(self: Arc<Self>, wanted: usize, within: Duration) -> usize {
        let (began, mut index) = (Instant::now(), 0);
        let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
        // Answered writes are on a majority, whatever the leader can tell.
        let mut count = self.node.state().voters.len() as u32 / 2;
        loop {
            let _permit = if self.node.leads_in().is_some() {
                None
            } else {
                let left = within.saturating_sub(began.elapsed());
                let Ok(permit) = timeout(left, self.counting.acquire()).await else { break };
                permit.ok()
            };
            let step = within.saturating_sub(began.elapsed()).min(STEP);
            let Some(copies) = self.ask_for_copies(index, wanted, step).await else { break };
            (index, count) = (copies.index, count.max(copies.count));
            if count >= wanted || copies.coming == 0 || began.elapsed() >= within {
                break;
            }
        }
        count as usize
    }

    /// Asks the leader. `None` without one, and if it runs a release that does not count.
    async fn ask_for_copies(&self, index: u64, wanted: u32, within: Duration) -> Option<Copies> {
        let ((id, address), cluster) = (self.node.leader()?, *self.peers.cluster.get()?);
        if id == self.node.id() {
            return self.count_copies(index, wanted, within).await;
        }
        let message =
            Message::Copies { cluster, index, wanted, within_ms: within.as_millis() as u32 };
        match self.peers.ask_within(&address, &message, within + ANSWER_TIME).await {
            Ok(Answer::Copies(copies)) => Some(copies),
            _ => None,
        }
    }

    /// Waits until `wanted` followers have the entry at `index`, or the last entry if `index` is 0. `None` unless this
    /// member leads.
    pub(crate) async fn count_copies(
        &self,
        index: u64,
        wanted: u32,
        within: Duration,
    ) -> Option<Copies> {
        self.node.leads_in()?;
        let index = if index > 0 { index } else { self.node.log().state().last?.index };
        let count = |state: &NodeState| {
            let mut copies = Copies { index, count: 0, coming: 0 };
            for id in state.members.keys().filter(|id| **id != self.node.id()) {
                let heard = self.heard.lock();
                let heard = heard.get(id);
                // A member that has lost its directory keeps its old index until it is replaced.
                if heard.is_some_and(|heard| heard.occupant.is_some()) {
                    continue;
                }
                match state.matched.get(id).is_some_and(|matched| *matched >= index) {
                    true => copies.count += 1,
                    false => copies.coming += u32::from(heard.is_none_or(|it| it.is_reachable)),
                }
            }
            copies
        };
        let is_over = |state: &NodeState| {
            let copies = count(state);
            copies.count >= wanted || copies.coming == 0
        };
        // The count is valid after a timeout too.
        drop(self.node.wait_until(within.min(STEP), is_over).await);
        self.node.leads_in().map(|_| count(&self.node.state()))
    }
}
