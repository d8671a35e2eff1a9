//! Copies of a store: backups, followers, promotions, reshards.

mod absent_readers;
mod backup;
mod copies_go_on;
mod copy_takes_place;
mod kept_history;
mod leader_addr;
mod leases_followed;
mod promotion;
mod replication;
mod reshard;
mod restored;
mod sync_replicas;
mod tables_change;
mod targets;
mod watch_replicated;
