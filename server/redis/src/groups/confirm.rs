//! Ends the [doubt](slotcask_groups::Doubt) of a member that has started.

use crate::groups::link::{Failure, Link};
use crate::lanes;
use crate::server::Server;
use slotcask_groups::{Refusal, Step};
use std::sync::Arc;
use std::time::Duration;

const ASK_EVERY: Duration = Duration::from_millis(50);

impl Server {
    /// The reason why this member does not answer for its group's hash slots yet, unless the group was restored.
    pub fn doubt(&self) -> Option<Refusal> {
        self.keyspace.ownership.reason_of_doubt(&self.keyspace.ownership.latest())
    }
}

/// Runs until the doubt is over.
pub async fn run(server: Arc<Server>, link: Link) {
    let ownership = &server.keyspace.ownership;
    while ownership.doubts(&ownership.latest()) {
        // The evidence comes first, so that the state has all effects of it.
        let (doubt, leads) = (ownership.doubt.lock().clone(), link.0.leads_in().is_some());
        let is_confirmed = !leads
            && matches!(link.own(Step::PROBE, Vec::new()).await, Ok(_) | Err(Failure::Refused(_)));
        // A follower with other settings than its leader cannot catch up this way, and forwards its reads.
        let is_current = (leads || is_confirmed)
            && matches!(link.0.read().await, Ok(_) | Err(slotcask_raft::Error::NotReady { .. }));
        if is_current {
            let own = Arc::clone(&server);
            let evidence = (!is_confirmed).then_some(doubt);
            // After an error of the store, the next turn tries again.
            drop(lanes::run_apart(move || own.keyspace.confirm(evidence.as_ref())).await);
        } else {
            ownership.doubt.lock().listen_from(ownership.age_ms());
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}
