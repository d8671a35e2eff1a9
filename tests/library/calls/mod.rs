//! The calls of the library: tables, maps, batches, expiry, snapshots, watches and locks.

#[path = "../common/mod.rs"]
mod common;

mod batches;
mod calls_after_close;
mod catalogue;
mod catalogue_readers;
mod conditional;
mod crowded_shard;
mod error_page;
mod expired_rows;
mod expiry;
mod first_slice;
mod linearizable;
mod lock;
mod lock_timeout;
mod many_tables;
mod many_threads;
mod open_or_create;
mod put_options;
mod read_only;
mod snapshot_costs;
mod snapshots;
mod tickets;
mod transaction_costs;
mod unsafe_code;
mod watch;
mod write_options;
