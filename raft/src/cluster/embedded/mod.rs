//! A cluster as the store of a program: maps, transactions, leases and locks on any member.

pub(crate) mod adoption;
pub(crate) mod leader;
mod leases;
pub(crate) mod lessor;
pub(crate) mod link;
mod overlay;
mod pending;
pub(crate) mod request;
mod store;
mod table;
mod transaction;

pub use leases::{Held, Leases, Lock};
pub use table::{ClusterTable, Map};
pub use transaction::Transaction;
