//! A cluster as the store of a program: maps, transactions, leases and locks on any member.

pub(crate) mod adoption;
mod backing;
mod batch;
mod changes;
mod layers;
mod leases;
pub(crate) mod link;
mod store;
mod table;
mod transaction;
mod view;

pub use batch::Batch;
pub use changes::ClusterWatcher;
pub use layers::{IndexedMap, Job, Queue};
pub use leases::{Held, Leases, Lock};
pub use table::{ClusterTable, Map};
pub use transaction::Transaction;
pub use view::{ClusterView, MapView, Snapshot};
