//! Commands that administer the process, its followers, its backups and its cluster.

pub mod cluster_info;
pub mod groups;
pub mod info;
pub mod replication;
pub mod role_info;
pub mod sentinel;
