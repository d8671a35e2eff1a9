//! Replication of slotcask: a follower keeps a copy of its leader's store, shard by shard.
//!
//! `docs/internals/PROTOCOL.md` describes the wire format. The crate has four layers:
//!
//! - [`wire`]: encodes and decodes frames.
//! - [`leader`] and [`follower`]: the two sides of a session, as state machines without I/O, threads or clock. Each
//!   event produces one effect. [`decision`] is the table by which a leader answers a follower; [`barrier`]
//!   synchronizes the shards of a follower.
//! - [`work`]: the store operations of a session.
//! - [`server`] and [`client`]: network and threads, with one blocking connection and one thread for each pair of shard
//!   and follower.
//!
//! Stores implement [`store::LeaderStore`] and [`store::FollowerStore`]. For tests, [`memory::MemoryStore`] implements
//! both:
//!
//! ```
//! use slotcask_format::StoreId;
//! use slotcask_io::{Env, OsOptions};
//! use slotcask_replication::client::{ClientOptions, ReplicationClient};
//! use slotcask_replication::memory::MemoryStore;
//! use slotcask_replication::server::{ReplicationServer, ServerOptions};
//! use std::{sync::Arc, time::Duration};
//!
//! let env = Env::system(OsOptions::default());
//! let leader = MemoryStore::create(StoreId([7; 16]), [1; 16], 1);
//! let follower = MemoryStore::empty([2; 16], 1);
//!
//! let options = ServerOptions::new("127.0.0.1:0".parse()?);
//! let server = ReplicationServer::start(env.clone(), Arc::new(leader.clone()), options)?;
//! let options = ClientOptions::new(server.address().to_string());
//! let _client = ReplicationClient::start(env, Arc::new(follower.clone()), options)?;
//!
//! leader.write(0, &[(1, b"key", Some(b"value"))]);
//! let sequence = leader.flush(0);
//! server.progress().wait(0, sequence, 1, Duration::from_secs(30))?;
//! assert_eq!(follower.contents(0), leader.contents(0));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

pub mod barrier;
#[cfg(feature = "net")]
mod channel;
#[cfg(feature = "net")]
pub mod client;
pub mod decision;
mod divergence;
pub mod durable;
pub mod end;
pub mod follower;
#[cfg(feature = "net")]
mod greeting;
pub mod leader;
mod lineage;
#[cfg(feature = "memory")]
pub mod memory;
pub mod position;
pub mod progress;
pub mod reconnect;
pub mod records;
#[cfg(feature = "net")]
pub mod secret;
#[cfg(feature = "net")]
pub mod server;
mod shard_barrier;
pub mod store;
pub mod wire;
pub mod work;
