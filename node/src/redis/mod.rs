//! The server for Redis clients.

pub mod backend;
pub mod commands;
pub mod connection;
pub mod drain;
pub mod effects;
pub mod error;
pub mod glob;
pub mod host;
pub mod keyspace;
pub mod lanes;
pub mod pause;
pub mod pubsub;
pub mod server;
pub mod settings;
pub mod stats;
pub mod types;
