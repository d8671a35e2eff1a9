//! Lets the shards of a store share the limits of their kept history.

use crate::shard::Shard;
use slotcask_format::slot::SlotLayout;
use slotcask_log::HistoryPeer;
use std::sync::{Arc, Weak};

/// Introduces the shards of a store to each other.
pub fn share_history(shards: &[Arc<Shard>]) {
    let peers: Arc<[Weak<dyn HistoryPeer>]> =
        shards.iter().map(|shard| Arc::downgrade(shard) as _).collect();
    shards.iter().for_each(|shard| shard.log.set_history_peers(Arc::clone(&peers)));
}

impl HistoryPeer for Shard {
    fn copy_bytes(&self) -> u64 {
        let guard = self.lock();
        let state = guard.state_ref();
        let tables = state.tables.iter().flatten();
        let fixed = tables.map(|it| it.len() * SlotLayout::of(it.schema()).slot_size as u64);
        let cask = state.usage.all().map(|(_, file)| file.live_bytes);
        let large = state.large.parts.values().map(|part| part.layers().bytes());
        fixed.chain(cask).chain(large).sum()
    }

    fn history_bytes(&self) -> u64 {
        self.log.history_bytes()
    }

    fn give_history_to_peer(&self) -> bool {
        self.log.give_history_to_peer()
    }
}
