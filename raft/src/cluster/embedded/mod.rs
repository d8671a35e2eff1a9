//! A cluster as the store of a program: maps, transactions, leases and locks on any member.

pub(crate) mod adoption;
mod leases;
pub(crate) mod link;
mod store;
mod table;
mod transaction;

pub use leases::{Held, Leases, Lock};
pub use table::{ClusterTable, Map};
pub use transaction::Transaction;
