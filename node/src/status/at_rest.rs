//! Status of an open store without a server.

use super::{Epoch, Role, Shard, State, Status};
use slotcask::{Error, Store};

/// Returns the status of a store that takes no part in replication at the moment. It waits for no disk, so a
/// server must add `disk_full`.
///
/// # Errors
/// Errors of the store.
pub fn of_store(store: &Store, state: State) -> Result<Status, Error> {
    let shards = store.stats_in_memory()?.into_iter().map(|shard| Shard {
        shard: shard.shard,
        sequence: shard.last_sequence,
        durable: shard.durable_sequence,
        poisoned: shard.poisoned,
        damaged_records: shard.damaged_records,
        link: None,
    });
    let history = store.history();
    Ok(Status {
        encrypted: store.is_encrypted(),
        role: if store.is_copy() { Role::Follower } else { Role::Leader },
        state,
        store: Some(store.id().to_string()),
        epoch: history.last(),
        shards: shards.collect(),
        epochs: Epoch::of(&history),
        ..Status::default()
    })
}
