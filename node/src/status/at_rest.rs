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
        sync_replicas: None,
        encrypted: store.is_encrypted(),
        role: if store.is_copy() { Role::Follower } else { Role::Leader },
        state,
        store: Some(store.id().to_string()),
        epoch: history.last(),
        id: None,
        leader: None,
        leader_clients: None,
        replicate: None,
        former_leader: None,
        has_led: false,
        former_followers: None,
        lag_records: None,
        lag_at_least: false,
        lag_bytes: None,
        lag_seconds: None,
        copy: None,
        backup: None,
        archive: None,
        last_error: None,
        disk_full: false,
        loss: None,
        aside: None,
        shards: shards.collect(),
        followers: Vec::new(),
        epochs: Epoch::of(&history),
    })
}
