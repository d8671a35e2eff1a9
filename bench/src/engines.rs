//! The engines that are compared.

#[cfg(feature = "peers")]
pub mod armdb;
#[cfg(feature = "peers")]
pub mod armdb_budget;
#[cfg(feature = "peers")]
pub mod armdb_jobs;
#[cfg(feature = "peers")]
mod armdb_managed;
#[cfg(feature = "peers")]
pub mod armdb_users;
#[cfg(feature = "peers")]
pub mod candystore;
#[cfg(feature = "peers")]
pub mod fjall;
#[cfg(feature = "peers")]
pub mod lmdb;
#[cfg(feature = "raft-peers")]
pub(crate) mod raft_logs;
#[cfg(feature = "peers")]
pub mod redb;
#[cfg(feature = "rocksdb")]
pub mod rocksdb;
pub mod slotcask;
pub mod slotcask_jobs;
pub mod slotcask_large;
pub mod slotcask_maps;
pub mod slotcask_users;
#[cfg(feature = "peers")]
pub mod surrealkv;
