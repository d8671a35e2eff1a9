//! `slotcask serve`: a store behind the Redis protocol.
//!
//! `run` starts and stops the server. `connection` reads commands (`request`), runs them (`commands`) on the keys
//! (`view`), and sends their answers (`reply`) in order (`outbox`). It sends the answer to a write when the write is
//! durable (`sync_queue`) and followers have it (`replicas`). Commands that may block run on the threads of `lanes`.

mod absent;
mod answer_memory;
mod backups;
mod blocked;
mod changes;
mod channels;
mod client;
mod clients;
mod cluster;
mod commands;
mod config;
mod connected;
mod connection;
mod connections;
mod descriptors;
mod door;
mod drain;
mod ending;
mod error_codes;
pub mod etcd;
mod feed;
mod figures;
mod foreign_server;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod hand_over;
mod handshake;
mod histogram;
mod http;
mod keyspace;
mod lanes;
mod leader_address;
mod loading;
mod mailbox;
mod maxmemory;
mod metrics;
mod notifications;
mod outbox;
mod pause;
mod ports;
mod process;
mod registry;
mod replicas;
mod replication;
pub mod reserved;
mod role;
mod run;
mod server;
mod settings;
mod slow_log;
mod status;
mod sync_queue;
mod value;
mod view;

pub use cluster::advance_counters;
pub use config::with_file;
pub use connected::Connected;
pub use handshake::TLS_ONLY;
pub use maxmemory::Policy;
pub use ports::AuthClients;
pub use role::promote_directory;
pub use run::run;
pub use value::{Value as StoredValue, encode_string};
