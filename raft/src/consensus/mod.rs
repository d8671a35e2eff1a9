//! Nodes that elect a leader and replicate entries, built on openraft. Only [`adapter`] exposes openraft's types, for
//! openraft's test suite and for programs that use openraft directly.

pub mod adapter;
pub(crate) mod in_order;
mod network;
mod node;
mod pulse;
mod receiving;
pub(crate) mod roster;
mod sending;
pub(crate) mod streaming;
mod timing;
mod vitals;
pub(crate) mod wire;

#[cfg(feature = "cluster")]
pub(crate) use adapter::sole_member;
pub use network::{Call, Connection, Transport};
#[cfg(feature = "cluster")]
pub(crate) use node::FILL_URGENT;
pub use node::{Members, Node, NodeConfig, NodeState};
