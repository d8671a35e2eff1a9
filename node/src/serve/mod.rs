//! `slotcask serve`: a store behind the Redis protocol.
//!
//! `run` starts and stops the server. `connection` reads commands (`request`), runs them (`commands`) on the keys
//! (`view`), and sends their answers (`reply`) in order (`outbox`). It sends the answer to a write when the write is
//! durable (`sync_queue`) and followers have it (`replicas`). Commands that may block run on the threads of `lanes`.

pub mod admin;
pub mod backups;
pub mod config;
pub mod descriptors;
pub mod etcd;
pub mod foreign_server;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod hand_over;
pub mod http;
pub mod leader_address;
pub mod loading;
pub mod member;
pub mod metrics;
pub mod ports;
pub mod process;
pub mod replication;
pub mod reserved;
pub mod restored;
pub mod role;
pub mod run;
pub mod signals;
pub mod startup;
pub mod status;

pub use crate::redis::connection::handshake::TLS_ONLY;
pub use crate::redis::keyspace::maxmemory::Policy;
pub use crate::redis::types::value::{Value as StoredValue, encode_string};
pub use config::with_file;
pub use ports::AuthClients;
pub use restored::advance_counters;
pub use role::promote_directory;
pub use run::run;
