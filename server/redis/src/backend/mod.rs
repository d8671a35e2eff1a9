//! Makes writes durable: on this server and its followers, or in a cluster.

pub mod durable;
pub mod evaluate;
pub mod format;
pub mod forward;
pub mod prepared;
pub mod reading;
pub mod replicas;
pub mod watching;
