//! A leader and followers in memory, over real connections on this machine.

#![allow(dead_code, reason = "each test needs a part of it")]

use slotcask_format::StoreId;
use slotcask_format::history::Epoch;
use slotcask_io::{Env, OsOptions};
use slotcask_replication::client::{ClientOptions, ReplicationClient, ShardStatus};
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::secret::Secret;
use slotcask_replication::server::{ReplicationServer, ServerOptions};
use slotcask_replication::store::LeaderStore;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Timeout that only a broken test reaches.
pub const PATIENCE: Duration = Duration::from_secs(60);
pub const STORE: StoreId = StoreId(*b"a-store-of-tests");

pub fn env() -> Env {
    Env::system(OsOptions::default())
}

pub fn leader(shards: u8) -> MemoryStore {
    MemoryStore::create(STORE, *b"node-the-leader!", shards)
}

pub fn follower(number: u8) -> MemoryStore {
    MemoryStore::empty([number; 16], 1)
}

pub fn loopback() -> ServerOptions {
    ServerOptions::new(SocketAddr::from(([127, 0, 0, 1], 0)))
}

pub fn serve(store: &MemoryStore, options: ServerOptions) -> ReplicationServer {
    ReplicationServer::start(env(), Arc::new(store.clone()), options).expect("a free port")
}

pub fn follow(
    store: &MemoryStore,
    address: SocketAddr,
    secret: Option<Secret>,
) -> ReplicationClient {
    let mut options = ClientOptions::new(address.to_string());
    options.secret = secret;
    follow_with(store, options)
}

pub fn follow_with(store: &MemoryStore, options: ClientOptions) -> ReplicationClient {
    ReplicationClient::start(env(), Arc::new(store.clone()), options).expect("threads")
}

/// Writes and flushes `count` values on each shard.
pub fn fill(store: &MemoryStore, shards: u8, from: u64, count: u64) {
    for shard in 0..shards {
        for number in from..from + count {
            let key = (number % 50).to_le_bytes();
            store.write(shard, &[(1, &key, Some(&number.to_le_bytes()))]);
        }
        store.flush(shard);
    }
}

/// Waits until `follower` has all durable records of `leader`.
pub fn caught_up(
    client: &ReplicationClient,
    leader: &MemoryStore,
    follower: &MemoryStore,
    shards: u8,
) {
    let ends: Vec<u64> = (0..shards).map(|shard| leader.flush(shard)).collect();
    let there = |status: &[ShardStatus]| {
        status.len() == ends.len()
            && status.iter().zip(&ends).all(|(one, end)| one.following && one.applied == *end)
    };
    assert!(client.wait(PATIENCE, there), "{:?}", client.status());
    for shard in 0..shards {
        assert_eq!(follower.contents(shard), leader.contents(shard), "shard {shard}");
        assert_eq!(follower.digest(shard), leader.digest(shard), "shard {shard}");
    }
}

/// Starts a server and a follower without a secret, and waits until the follower has caught up.
pub fn connect(
    leader: &MemoryStore,
    copy: &MemoryStore,
    shards: u8,
) -> (ReplicationServer, ReplicationClient) {
    let server = serve(leader, loopback());
    let client = follow(copy, server.address(), None);
    caught_up(&client, leader, copy, shards);
    (server, client)
}

pub fn epochs(store: &MemoryStore) -> Vec<Epoch> {
    LeaderStore::history(store).epochs.clone()
}
