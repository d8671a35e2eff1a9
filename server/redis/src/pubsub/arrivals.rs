//! Decides which group reports the expiry of a key that moves. The key expires on both, each by its own time.
//!
//! The source reports all that it removes up to its decision, and deletes these keys on the target, at the latest in the entry
//! that takes the hash slots. The target holds its own events back, and then reports those whose keys were not deleted.

use crate::keyspace::ownership::stored_by;
use slotcask_groups::State;
use slotcask_raft::cluster::watch::{Event, EventKind};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The ownership at one place in the log.
#[derive(Debug, Clone)]
pub struct Arrivals {
    pub state: Arc<State>,
    /// The arriving keys that have expired here.
    expired: Arc<BTreeSet<Arc<[u8]>>>,
}

impl Arrivals {
    pub fn new(state: Arc<State>) -> Self {
        Self { state, expired: Arc::default() }
    }

    /// Follows an event, which may be in a table of keys. At the end of a move, returns the keys that have expired.
    pub fn follow(&mut self, event: &Event, is_key: bool) -> Vec<Arc<[u8]>> {
        if let Some(state) = stored_by(event) {
            self.state = Arc::new(state);
            if self.state.incoming.is_none() {
                return std::mem::take(&mut self.expired).iter().cloned().collect();
            }
        } else if let Some(incoming) = self.state.incoming.as_ref().filter(|_| is_key) {
            let (key, has_expired) = match &event.kind {
                EventKind::Put { key, deadline_ms, .. } => {
                    (key, deadline_ms.is_some_and(|at| at <= event.time_ms))
                }
                EventKind::Expire { key, .. } => (key, true),
                EventKind::Delete { key, .. } => (key, false),
                _ => return Vec::new(),
            };
            if has_expired && incoming.hash_slots.has_key(key) {
                Arc::make_mut(&mut self.expired).insert(Arc::clone(key));
            } else if self.expired.contains(key) {
                Arc::make_mut(&mut self.expired).remove(key);
            }
        }
        Vec::new()
    }
}
