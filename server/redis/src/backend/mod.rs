//! Makes writes durable: on this server and its followers, or in a cluster.

mod differences;
pub mod durable;
pub mod evaluate;
pub mod format;
pub mod forward;
pub mod lease;
pub mod prefetch;
pub mod prepared;
pub mod reading;
pub mod replicas;
#[cfg(test)]
mod tests;
pub mod tls_ports;
mod turns;
pub mod users;
pub mod watching;
