//! A server for Redis clients on a store or a cluster. It knows no command line, role or backup: the process that runs it
//! implements [`Host`].
//!
//! A `connection` reads commands, and finds them in the tables of `commands`. A command reads and writes `types` through
//! a view of the `keyspace`, and records its `effects` on other clients. The `backend` commits the writes locally or in
//! the cluster, and the answer is sent when they are durable. Commands that may block run on the threads of `lanes`.
//! `acl` has the users, and `rules` their permissions. `groups` speaks the protocol of Redis Cluster.

// The layers, from the bottom up. A module imports only from its own layer and from lower ones. Only `backend` tells
// `commands` what differs in a cluster. `tests/library/calls/layer_rule.rs` checks both rules.
//
// 1. Plain values and signals: `error`, `settings`, `glob`, `drain`, `pause`.
// 2. Tools of commands: `words`, `selection`, `effects`, `lanes`.
// 3. Permissions and counters: `rules`, `stats`.
// 4. The shared state of a connection, without its socket: `client`.
// 5. The keys that clients cache: `tracking`.
// 6. The data: `keyspace`, `types`.
// 7. Work on a store without a server: `export`, `offline`.
// 8. The running server: `server`, `host`, `connection`, `commands`, `backend`, `acl`, `monitor`, `pubsub`, `waiters`, `receipts`, `sweeper`, `groups`.
// 9. Callers without a socket: `direct`, `fuzzing`.

#![forbid(unsafe_code)]

mod acl;
mod backend;
mod client;
mod commands;
mod connection;
mod direct;
mod drain;
mod effects;
mod error;
mod export;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod glob;
mod groups;
mod host;
mod keyspace;
mod lanes;
mod monitor;
pub mod offline;
mod pause;
mod pubsub;
mod receipts;
mod rules;
mod selection;
mod server;
mod settings;
mod stats;
mod sweeper;
mod tracking;
mod types;
mod waiters;
mod words;

pub use acl::{Guest, UserOptions, Users};
pub use backend::evaluate::Evaluator;
pub use backend::replicas::{Count, Replicas, Wait};
pub use backend::tls_ports::TLS_PORT;
pub use commands::session::selects_resp3;
pub use commands::table::names;
pub use commands::{Context, Done, Session};
pub use connection::clients::{Clients, LOOK_EVERY, Transfer};
pub use connection::handshake::TLS_ONLY;
pub use connection::loading::Loading;
pub use connection::stage::{Ending, Stage};
pub use direct::Direct;
pub use error::CommandError;
pub use error::denial::Denial;
pub use export::Export;
pub use glob::Pattern;
pub use groups::recovery::{Recovery, RecoveryError};
pub use host::{Admin, Deferred, Host, LoadingHost, Section};
pub use keyspace::Keyspace;
pub use pubsub::event::WatchEvent;
pub use pubsub::notifications::Notifications;
pub use selection::Selection;
pub use server::{Backend, Server};
pub use settings::{Patience, Policy, Settings};
pub use stats::counters::{Class, Counters, Refusal};
pub use types::value::{Value, encode_string};
pub use words::{integer, is, text};
