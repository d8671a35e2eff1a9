//! The calls of the library: tables, maps, batches, transactions, expiry, leases, snapshots, watches and locks.

mod batches;
mod busy_readers;
mod calls_after_close;
mod catalogue;
mod catalogue_readers;
mod conditional;
mod crowded_shard;
mod design_packages;
mod error_page;
mod example_programs;
#[cfg(feature = "replication")]
mod example_tour;
mod expired_rows;
mod expiry;
mod first_slice;
mod layer_rule;
mod leases;
mod linearizable;
mod lock;
mod lock_timeout;
mod many_tables;
mod many_threads;
#[cfg(feature = "serde")]
mod maps;
mod metrics;
mod moving_row;
mod only_tables;
mod open_or_create;
mod put_options;
mod ranges_over_shards;
mod read_only;
mod readers;
mod repeated_reads;
mod short_snapshots;
mod snapshot_costs;
mod snapshots;
mod test_targets;
mod thread_end;
pub mod tickets;
mod transaction_costs;
mod transactions;
mod unsafe_code;
mod watch;
mod watch_drops;
mod watch_quiet;
mod waves;
mod write_options;
