//! The API of etcd 3.5, by gRPC and by JSON, on a store or on a cluster.
//!
//! [`Etcd`] serves connections. Writes go to one evaluator: the `writer` of a single server, or the leader of a cluster through
//! [`EtcdExtension`]. The `hub` publishes each durable state to readers and watchers, which run on the client's own member.

#![forbid(unsafe_code)]

mod api;
mod application;
mod auth;
pub mod bench;
mod budget;
mod call;
mod client;
mod connection;
pub mod copy;
mod gateway;
mod grpc;
mod http;
mod hub;
mod method;
mod metrics;
mod options;
mod probes;
mod readers;
mod restored;
mod retention;
mod server;
mod service;
mod stored;
mod subscription;
mod upkeep;
mod writer;

/// The earlier name of [`mod@bench`].
pub use crate::bench as load;
pub use auth::AuthOptions;
pub use call::Peer;
pub use client::Client;
// For the fuzz targets.
pub use application::{EtcdExtension, Routed};
#[doc(hidden)]
pub use gateway::check_json;
#[doc(hidden)]
pub use grpc::parse_timeout;
pub use http::Page;
#[doc(hidden)]
pub use method::methods;
pub use options::EtcdOptions;
pub use restored::{continue_after_damage, skip_revisions};
pub use server::Etcd;
pub use slotcask_mvcc::{Error, STATE_ROOM, change_in, wire};
pub use tonic::{Code, Status, Streaming};

/// The release of etcd whose behaviour the server has. Clients such as Kubernetes select features by it, and
/// kubeadm refuses releases before 3.5.24.
pub const VERSION: &str = "3.5.24";
