//! The task that runs beside openraft, once per heartbeat interval. It triggers a leader's heartbeats, keeps a slow
//! follower from filling the leader's log, notices a stalled state machine, and stops the node after a panic.

use crate::consensus::NodeConfig;
use crate::consensus::adapter::{Machine, TypeConfig, id_from};
use crate::consensus::node::FILL_URGENT;
use crate::consensus::vitals::Vitals;
use crate::ids::LogId;
use crate::log::Group;
use crate::machine::StateMachine;
use futures_util::FutureExt;
use openraft::Raft;
use openraft::errors::Fatal;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::OneshotReceiverOf;
use openraft::type_config::async_runtime::watch::WatchReceiver;
use std::sync::Arc;

pub(super) struct Pulse<M: StateMachine> {
    pub raft: Raft<TypeConfig, Machine<M>>,
    pub log: Group,
    pub vitals: Arc<Vitals>,
    pub config: NodeConfig,
}

/// Purges the entries up to `index` that a snapshot covers.
///
/// openraft puts a purge off while any follower is being sent these entries. So the requests that carry them are ended,
/// and their followers get a snapshot.
pub(super) async fn purge<M: StateMachine>(
    raft: &Raft<TypeConfig, Machine<M>>,
    vitals: &Vitals,
    index: u64,
) -> Result<(), Fatal<TypeConfig>> {
    let covered = raft.metrics().borrow_watched().snapshot.as_ref().map(|last| last.index());
    raft.trigger().purge_log(index).await?;
    if let Some(covered) = covered {
        vitals.note_purge(index.min(covered));
    }
    // A request that waits for its retry holds its entries too. The empty list names all followers.
    raft.trigger().reset_backoff([]).await
}

impl<M: StateMachine> Pulse<M> {
    /// Runs until the node stops, or the sender of `dropped` is dropped.
    pub(super) async fn run(self, mut dropped: OneshotReceiverOf<TypeConfig, ()>) {
        let _guard = self.vitals.guard();
        let mut applied = None;
        while TypeConfig::timeout(self.config.heartbeat, &mut dropped).await.is_err() {
            // openraft's core reports an error in its metrics before it closes their channel, but not a panic.
            let mut metrics = self.raft.metrics();
            drop(metrics.borrow_and_update());
            let is_closed = matches!(metrics.changed().now_or_never(), Some(Err(_)));
            if metrics.borrow_watched().running_state.is_err() {
                return;
            }
            if is_closed || self.log.log().has_lost_thread() {
                self.vitals.note_panic();
            }
            if self.vitals.has_panicked() {
                drop(self.raft.shutdown().await);
                return;
            }
            let now = metrics.borrow_watched().last_applied.as_ref().map(id_from);
            self.note_stall(std::mem::replace(&mut applied, now), now);
            // An error means that openraft has stopped, which the next round sees.
            drop(self.lead().await);
        }
    }

    /// Notes whether the state machine stands still, given its last applied entry in the previous round and now.
    fn note_stall(&self, before: Option<LogId>, now: Option<LogId>) {
        let waits = before == now && self.log.state().committed > now;
        let mut since = self.vitals.stalled_since.lock();
        *since = waits.then(|| since.unwrap_or_else(TypeConfig::now));
    }

    /// Does the work of a leader.
    async fn lead(&self) -> Result<(), Fatal<TypeConfig>> {
        let unneeded = {
            let (id, metrics) = (*self.raft.node_id(), self.raft.metrics());
            let metrics = metrics.borrow_watched();
            if metrics.current_leader != Some(id) {
                return Ok(());
            }
            let snapshot = metrics.snapshot.as_ref().map(|last| last.index());
            snapshot.and_then(|last| last.checked_sub(self.config.keep_behind_snapshot))
        };
        self.raft.trigger().heartbeat().await?;
        match unneeded {
            Some(index) if self.log.log().fill() >= FILL_URGENT => {
                purge(&self.raft, &self.vitals, index).await
            }
            _ => Ok(()),
        }
    }
}
